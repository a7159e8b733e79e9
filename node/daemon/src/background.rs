//! Starts this crate's background tasks, and reports the failed tasks of the whole daemon.

use std::sync::Arc;

use holdfast_api::{Condition, ConditionCode};
use holdfast_io::clock;
use holdfast_io::coa_socket::CoaSocket;
use holdfast_io::tasks::{self, Phase, Task, Tasks};

use crate::NodeBackend;
use crate::cluster::handover::{self, failback_driver};
use crate::cluster::member_rpc::MemberRpc;
use crate::cluster::{
    auto_membership, finalization, first_announcement, leader_commands, pseudowire_failover, rolling_restart,
    witness_role,
};
use crate::commands::{coa, reload};
use crate::queries::{local_diagnosis, problems, trace};

/// Starts the tasks for a node that has become ready.
pub fn spawn(tasks: &mut Tasks, members: &Arc<MemberRpc>, coa_sockets: Vec<CoaSocket>) {
    let NodeBackend { shared, process, .. } = &**members.backend();
    // These supervise themselves, because their receiver, socket or state must survive a restart.
    tasks.add(Phase::Stopping, tokio::spawn(handover::serve(shared.clone())));
    tasks.add(Phase::Serving, tokio::spawn(leader_commands::serve(shared.clone())));
    tasks.add(Phase::Serving, tokio::spawn(failback_driver::run(shared.clone(), process.pulses.clone())));
    tasks.add(Phase::Serving, tokio::spawn(local_diagnosis::serve(shared.clone())));
    tasks.add(Phase::Serving, tokio::spawn(trace::serve(shared.clone())));
    tasks.add(Phase::Serving, tokio::spawn(trace::serve_packets(shared.clone())));
    coa::start(shared, coa_sockets).into_iter().for_each(|task| tasks.add(Phase::Serving, task));

    tasks.spawn(Task::essential("restart-failback"), shared, rolling_restart::take_share_after_restart);
    tasks.spawn(Task::essential("witness-role"), shared, witness_role::follow_role_changes);
    tasks.spawn(Task::essential("membership"), shared, auto_membership::reconcile_membership);
    tasks.spawn(Task::essential("pseudowire-reports"), shared, pseudowire_failover::report);
    tasks.spawn(Task::essential("pseudowire-handover"), shared, pseudowire_failover::hand_over);
    tasks.spawn(Task::optional("finalization"), members, finalization::run_countdown);
    tasks.spawn(Task::optional("drop-samples"), shared, local_diagnosis::sample_drops);
    tasks.spawn(Task::essential("radius-names"), members.backend(), reload::radius_names::follow);
    tasks.spawn(Task::optional("bird-version"), members.backend(), reload::watch_bird);
    tasks.spawn(Task::optional("first-announcement"), members.backend(), first_announcement::watch);
    tasks.spawn(Task::optional("problem-reports"), members, MemberRpc::keep_reporting);
    tasks.spawn(Task::optional("problem-checks"), members.backend(), problems::keep_checking);
    tasks.spawn(Task::optional("intercept-audit"), members.backend(), crate::intercepts::keep_auditing);
    crate::intercepts::start_sender(members.backend());
}

/// Returns a problem for each task that has panicked recently.
pub(crate) fn conditions() -> impl Iterator<Item = Condition> {
    let now = clock::since_boot();
    let failures = tasks::failures(now).into_iter();
    failures.map(move |failure| ConditionCode::TaskFailed.about(failure.name(), failure.text(now)))
}

/// Describes the essential tasks that keep failing.
pub(crate) fn unready_reasons() -> impl Iterator<Item = String> {
    let now = clock::since_boot();
    let failures = tasks::failures(now).into_iter();
    failures.filter(move |failure| failure.prevents_readiness(now)).map(move |failure| failure.text(now))
}
