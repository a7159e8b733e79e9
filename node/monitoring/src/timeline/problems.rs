//! Derives events from the difference between the current problems and those that are open in the timeline. No I/O.
//!
//! Any member raises a problem that the timeline lacks, and the member that raised it last clears it. A problem
//! therefore stays one event across restarts, and members whose views differ do not undo each other's events.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_api::EventKind::{ProblemCleared, ProblemDismissed, ProblemRaised, ProblemWorsened};
use holdfast_api::{Condition, ConditionCode, EventKind, TimelineEvent};

use super::entry::{CLOCK_AHEAD_MAX_MS, Entry, EventId, truncated};

/// For how long this node must disagree with the timeline if its own view may be the outdated one.
pub(crate) const DOUBT_MS: u64 = 20_000;
/// A problem is backdated to its start by at most this time, so that its event has not expired already.
const BACKDATING_MAX_MS: u64 = 3_600_000;
/// An open problem whose event was deleted is recorded again, but not in the hour whose limit may have deleted it.
const RAISE_AGAIN_MS: u64 = 2 * BACKDATING_MAX_MS;

/// A member that was stopped on purpose counts as restarting for this long, as for the restart lock.
const PLANNED_ABSENCE_MS: u64 = 180_000;
/// The time in which a restarted node finds its members and its routers.
const START_UP_MS: u64 = 30_000;

/// See [`Condition::identity`].
type Identity = (u64, String, String);

#[derive(Debug)]
pub(crate) struct ProblemTracker {
    me: u64,
    /// The problems of the last update, each with the time of the event that it had, if any.
    seen: BTreeMap<Identity, Option<u64>>,
    /// Since when each doubtful change has been due.
    doubts: BTreeMap<Identity, u64>,
}

impl ProblemTracker {
    pub(super) fn new(me: u64) -> Self {
        Self { me, seen: BTreeMap::new(), doubts: BTreeMap::new() }
    }

    /// Returns the events to record. `acts_for` gets another node and whether a problem is one of the whole cluster.
    pub(super) fn update(
        &mut self,
        now_ms: u64,
        problems: &[Condition],
        entries: &[Arc<Entry>],
        acts_for: impl Fn(u64, bool) -> bool,
        id_at: impl Fn(u64) -> EventId,
    ) -> Vec<(EventId, TimelineEvent)> {
        let (mut last, mut events) = (last_events(now_ms, entries), Vec::new());
        let (seen, doubts) = (std::mem::take(&mut self.seen), std::mem::take(&mut self.doubts));
        let mut is_settled = |key: &Identity| {
            let since_ms = doubts.get(key).copied().unwrap_or(now_ms);
            self.doubts.insert(key.clone(), since_ms);
            now_ms.abs_diff(since_ms) >= DOUBT_MS
        };
        let own = problems.iter().filter(|it| [0, self.me].contains(&it.node));
        let is_cut_off =
            own.clone().any(|it| it.is_any(&[ConditionCode::NoQuorum, ConditionCode::TableFailed]));
        for (key, problem) in
            BTreeMap::from_iter(own.map(|it| ((it.node, &*it.code, truncated(&it.subject)), it)))
        {
            let (last, key) = (last.remove(&key), owned(key));
            let (last_ms, recorded_ms) = (last.map(|(id, _)| id.at_ms), seen.get(&key).copied().flatten());
            let since_ms = problem.since_unix_s.saturating_mul(1_000);
            let raised_ms = match last {
                Some((id, open)) if open.is(ProblemRaised) => {
                    let has_grown = id.recorder == self.me && problem.subscribers > open.subscribers;
                    events.extend(has_grown.then(|| (id, raised(problem))));
                    last_ms
                }
                // A limit has deleted the event.
                _ if recorded_ms > last_ms.max(now_ms.checked_sub(RAISE_AGAIN_MS)) => recorded_ms,
                Some((end, _)) if since_ms <= end.at_ms && !is_settled(&key) => None,
                // The member may be well, and this node the one that is cut off.
                _ if is_cut_off && problem.is_any(&[ConditionCode::MemberUnresponsive]) => None,
                _ if is_part_of_restart(now_ms, problem, entries) => None,
                // A member that is starting has not reported its routes yet, and members reload one after the other.
                _ if problem.is_any(&[ConditionCode::MemberNoRoute, ConditionCode::MemberDisagrees])
                    && !is_settled(&key) =>
                {
                    None
                }
                _ => {
                    // The start is known to the second. Its end keeps the problem behind the event that caused it.
                    let start_ms =
                        since_ms.saturating_add(999).clamp(now_ms.saturating_sub(BACKDATING_MAX_MS), now_ms);
                    let at_ms = start_ms.max(last_ms.unwrap_or(0).saturating_add(1));
                    events.push((id_at(at_ms), raised(problem)));
                    Some(at_ms)
                }
            };
            self.seen.insert(key, raised_ms);
        }
        for (key, (id, open)) in last.into_iter().filter(|(_, (_, it))| it.is(ProblemRaised)) {
            let (key, is_ours) =
                (owned(key), id.recorder == self.me || acts_for(id.recorder, open.node == 0));
            // A node without a quorum may not see a problem of the cluster that goes on.
            let is_observable = !is_cut_off || open.node != 0;
            if is_ours && is_observable && (seen.contains_key(&key) || is_settled(&key)) {
                let missing_since_ms = doubts.get(&key).copied().unwrap_or(now_ms);
                let is_worse = problems.iter().any(|it| it.is_worse_form_of(&key));
                let event = end(if is_worse { ProblemWorsened } else { ProblemCleared }, key);
                events.push((id_at(missing_since_ms.max(id.at_ms.saturating_add(1))), event));
            }
        }
        events
    }
}

/// Whether the problem is a normal stage of a planned restart. If it lasts longer, it is recorded from its start.
fn is_part_of_restart(now_ms: u64, problem: &Condition, entries: &[Arc<Entry>]) -> bool {
    use ConditionCode::{
        Isolated, MemberNoRoute, MemberNoUdp, NoQuorum, NoRouteToCore, NoRouteToLacs, NotAnnounced,
    };
    let since_ms = problem.since_unix_s.saturating_mul(1_000);
    let node = match problem {
        it if it.is_orderly_stop() => return now_ms.abs_diff(since_ms) < PLANNED_ABSENCE_MS,
        it if it.is_any(&[MemberNoRoute, MemberNoUdp]) => it.subject.parse().unwrap_or(0),
        it if it.is_any(&[Isolated, NoQuorum, NoRouteToCore, NoRouteToLacs, NotAnnounced]) => it.node,
        _ => return false,
    };
    let recent = entries.iter().rev().take_while(|entry| entry.id.at_ms.saturating_add(START_UP_MS) > now_ms);
    let last =
        recent.filter_map(|entry| entry.event()).find(|it| it.is(EventKind::Restart) && it.node == node);
    last.is_some_and(|event| ["restarted", "stopped"].contains(&event.code.as_str()))
}

/// Returns the event for a problem that an operator dismisses.
pub(crate) fn dismissal(problem: &Condition) -> TimelineEvent {
    end(ProblemDismissed, problem.identity())
}

/// Returns what the events of one problem, or of one mass disconnect, have in common.
pub(super) fn identity(event: &TimelineEvent) -> (u64, &str, &str) {
    (event.node, &event.code, &event.subject)
}

pub(crate) fn is_end(event: &TimelineEvent) -> bool {
    [ProblemCleared, ProblemWorsened, ProblemDismissed].into_iter().any(|kind| event.is(kind))
}

fn last_events(
    now_ms: u64,
    entries: &[Arc<Entry>],
) -> BTreeMap<(u64, &str, &str), (EventId, &TimelineEvent)> {
    let events = entries
        .iter()
        .take_while(|entry| entry.id.at_ms <= now_ms + CLOCK_AHEAD_MAX_MS)
        .filter_map(|entry| Some((entry.id, entry.event()?)));
    let mut last = BTreeMap::new();
    for (id, event) in events.filter(|(_, it)| it.is(ProblemRaised) || is_end(it)) {
        last.insert(identity(event), (id, event));
    }
    last
}

fn owned((node, code, subject): (u64, &str, &str)) -> Identity {
    (node, code.to_owned(), subject.to_owned())
}

pub(super) fn raised(problem: &Condition) -> TimelineEvent {
    let meaning = ConditionCode::ALL.iter().find(|(code, _)| *code == problem.code);
    let text = meaning.map_or("", |(_, text)| text.trim_end_matches('.'));
    TimelineEvent {
        node: problem.node,
        subject: problem.subject.clone(),
        detail: problem.text.clone(),
        subscribers: problem.subscribers,
        ..ProblemRaised.event(&problem.code, text)
    }
}

fn end(kind: EventKind, (node, code, subject): Identity) -> TimelineEvent {
    let how = match kind {
        ProblemDismissed => "was dismissed",
        ProblemWorsened => "has turned into a worse one",
        _ => "is over",
    };
    let detail = match subject.as_str() {
        "" => String::new(),
        member if code.starts_with("member_") => format!("the problem {code} of node {member} {how}"),
        subject => format!("the problem {code} of {subject} {how}"),
    };
    TimelineEvent { node, subject, detail, ..kind.event(&code, format!("the problem {code} {how}")) }
}
