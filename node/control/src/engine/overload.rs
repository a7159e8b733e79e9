//! Connects a shard's tunnels to its window of call setups, and reports their backlog. See `docs/design/overload.md`.

pub(super) mod call_scheduler;
pub(super) mod fair_inbox;
pub(super) mod restore_pacing;
pub(super) mod setup_pacing;
pub(super) mod setup_packets_after_stall;
pub(super) mod setup_window;

use std::time::Duration;

use holdfast_lns::tunnel::CallAdmission;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_table::mass_redial::{Backlog, REPORT_INTERVAL};
use holdfast_telemetry::metrics::Counter;

use self::call_scheduler::{CALLS_WAITING_MAX, CallScheduler};
use self::setup_window::{LoadSample, SLOW_ENTRY};
use super::{ControlPlaneState, ShardContext, TunnelInput, session};

/// The history keeps fewer shed calls than this anyway.
const SHED_RECORDS_PER_REPORT: u32 = 64;

#[derive(Debug, Default)]
pub(super) struct OverloadState {
    pub(super) scheduler: CallScheduler,
    /// The logins that have been found in the queue of a RADIUS server since the last report. Each looks once a second.
    pub(super) queued_logins: u32,
    /// The calls that have been shed since the last report.
    shed_calls: u32,
    next_report: Duration,
}

impl OverloadState {
    /// Counts a shed call, and returns whether to log and record it.
    pub(super) fn sample_shed_call(&mut self) -> bool {
        self.shed_calls += 1;
        self.shed_calls <= SHED_RECORDS_PER_REPORT
    }
}

pub(super) fn admission(shard: &ShardContext) -> CallAdmission {
    let scheduler = &shard.overload.borrow().scheduler;
    let is_overloaded = scheduler.is_backlogged() || shard.starts.borrow().free_slots() == 0;
    CallAdmission {
        must_wait: is_overloaded && !is_planted(Bug::AllCallsAdmitted),
        is_queue_full: scheduler.waiting() >= CALLS_WAITING_MAX,
    }
}

/// Resizes the window, and fills it: first with the calls that are already connected, and then with new ones.
pub(super) fn start_calls(shard: &ShardContext, now: Duration, turn: Duration) {
    let (table, is_backlogged) = (&shard.shared.table, shard.overload.borrow().scheduler.is_backlogged());
    let capacity = table.entry_capacity();
    let sample = LoadSample {
        turn,
        commit_time: shard.commit_time.get(),
        queued_entries: (table.waiting() / capacity.max(1)) as u32,
    };
    shard.starts.borrow_mut().update_window(now, sample, is_backlogged);
    let limits = shard.starts.borrow_mut().update_limits(now, capacity);
    shard.shared.publish_start_limits(limits);
    session::start_due(shard, now);
    let mut state = shard.overload.borrow_mut();
    if shard.starts.borrow().window.is_strained(now) {
        table.published().mass_redial.note_strain(now, !shard.has_lease());
    }
    if !shard.starts.borrow().lacks_lease {
        let grants = state.scheduler.grant(now, shard.starts.borrow().free_slots());
        grants
            .into_iter()
            .for_each(|(tunnel, calls)| shard.send_to_tunnel(tunnel, TunnelInput::Admit(calls)));
    }
    if now >= state.next_report {
        (state.next_report, state.shed_calls) = (now + REPORT_INTERVAL, 0);
        report(shard, &mut state, now);
        // A tunnel refuses its waiting calls before a handover, but notices that only with an input.
        let leaving =
            state.scheduler.tunnels().filter(|id| shard.shared.gate.departures.holds_calls(id.group()));
        leaving.for_each(|tunnel| shard.send_to_tunnel(tunnel, TunnelInput::Wake));
    }
}

fn report(shard: &ShardContext, state: &mut OverloadState, now: Duration) {
    let (shared, starts) = (&shard.shared, shard.starts.borrow());
    let lac_window = state.scheduler.waiting_for_lacs() as u32;
    let own = (state.scheduler.waiting() + starts.queued_calls()) as u32 - lac_window;
    let has_slow_commits = shard.commit_time.get() > SLOW_ENTRY && !starts.window.is_short_of_cpu(now);
    let (cpu, commits) = if has_slow_commits { (0, own) } else { (own, 0) };
    let monitor = &shared.table.published().mass_redial;
    if starts.window.is_short_of_cpu(now) {
        monitor.note_cpu_shortage();
    }
    let radius = std::mem::take(&mut state.queued_logins);
    // Without a quorum, the calls wait for another reason.
    let backlog = (!shard.is_paused()).then_some(Backlog { cpu, commits, radius, lac_window });
    monitor.note_shard(shard.index, backlog.unwrap_or_default());
    if shard.index == 0 {
        report_node(shared, now);
    }
}

fn report_node(shared: &ControlPlaneState, now: Duration) {
    let monitor = &shared.table.published().mass_redial;
    let (before, message) =
        (monitor.current(), monitor.tick(now, shared.metrics.get(Counter::SessionsOpened)));
    shared.cluster.iter().zip(message).for_each(|(cluster, message)| cluster.broadcast(&message));
    match (before, monitor.current()) {
        (None, Some(redial)) => tracing::warn!("{redial}"),
        (Some(_), None) => tracing::info!("the mass redial is over"),
        _ => {}
    }
}
