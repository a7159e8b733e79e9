//! Collects the warnings (conditions) about this node and its LACs, site-to-site tunnels, pools and RADIUS
//! servers, and tracks when each began.

mod lac_loss;
mod pool_nearly_full;
mod unanswered_records;
mod unverified;
pub(crate) mod vrfs_down;

use std::collections::BTreeMap;

use crate::watchers::readiness::ServiceProblem;
use crate::watchers::{fitness_poll, removed_members, ride_through_status, thread_health};
use holdfast_api::frontend::human;
use holdfast_api::{Condition, ConditionCode as Code, EthernetInfo, RadiusStatus, SiteInfo};
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use parking_lot::Mutex;

use super::{fast_path, ipsec, pseudowires, sites};
use crate::backend::{ProcessState, radius_status};
use crate::cluster::status;
use crate::recovery::{hold_down, promotion};
pub(crate) use lac_loss::check_lac_loss;
use pool_nearly_full::pool_conditions;

/// A category of problems that is always checked together, so that a problem missing from a check has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProblemScope {
    Node,
    Cluster,
    Links,
}

/// When each current problem was first observed, in seconds since 1970.
#[derive(Debug, Default)]
pub struct ProblemStartTimes(Mutex<BTreeMap<ProblemScope, StartTimeByProblem>>);

type StartTimeByProblem = BTreeMap<(u64, String, String), u64>;

impl ProblemStartTimes {
    /// Sets the start time of each condition, and forgets the scope's conditions that have ended.
    pub(crate) fn stamp(&self, scope: ProblemScope, conditions: &mut [Condition]) {
        self.stamp_at(clock::unix().as_secs(), scope, conditions);
    }

    fn stamp_at(&self, now_s: u64, scope: ProblemScope, conditions: &mut [Condition]) {
        let mut scopes = self.0.lock();
        for condition in conditions.iter_mut() {
            let known = scopes.values().filter_map(|known| known.get(&condition.identity()));
            condition.since_unix_s = known.min().copied().unwrap_or(now_s);
        }
        scopes.insert(scope, conditions.iter().map(|cond| (cond.identity(), cond.since_unix_s)).collect());
    }
}

/// Returns the warning texts of `holdfast status`, and all conditions of this node.
pub(crate) fn node_conditions(shared: &NodeHandles, process: &ProcessState) -> (Vec<String>, Vec<Condition>) {
    let config = shared.config.load();
    let mut all = warnings(shared, process);
    let outages = process.history.outages().outages();
    let redial = shared.table.published().mass_redial.current().map(|redial| Condition {
        subscribers: Some(redial.backlog.total().into()),
        ..Code::MassRedial.with(redial.to_string())
    });
    let of_cluster = Vec::from_iter(
        redial.into_iter().chain(unverified::outage_sessions(shared)).chain(super::ipv6::conditions(shared)),
    );
    let texts = all.iter().chain(&of_cluster).chain(&outages).map(|cond| cond.text.clone()).collect();
    all.extend(shared.members.iter().flat_map(|members| status::certificate_conditions(&config, members)));
    all.iter_mut().for_each(|cond| cond.node = config.node.id.get());
    all.extend(pool_conditions(shared));
    all.extend(of_cluster);
    process.onsets.stamp(ProblemScope::Node, &mut all);
    all.extend(radius_conditions(shared, process));
    all.extend(outages);
    (texts, all)
}

/// Returns warnings if no supervisor or watch process would detect that this process has exited or frozen.
pub(crate) fn supervision_conditions(process: &ProcessState) -> impl Iterator<Item = Condition> + use<> {
    let unwatched =
        thread_health::missing_watch_warning(&process.pulses).map(|text| Code::Unwatched.with(text));
    let unsupervised = process.unsupervised().map(|text| Code::Unsupervised.with(text));
    unsupervised.into_iter().chain(unwatched)
}

/// Returns the conditions of LACs, sites and pseudowires, with the loss of LACs as of its last check.
pub(crate) fn link_conditions(
    process: &ProcessState,
    sites: &[SiteInfo],
    wires: &[EthernetInfo],
) -> Vec<Condition> {
    let because = |reason: &str| match reason {
        "" => String::new(),
        reason => format!(": {reason}"),
    };
    let sites = sites.iter().filter(|site| !sites::is_connected(site)).map(|site| {
        Code::SiteDown.about(&site.name, format!("site {} is down{}", site.name, because(&site.last_end)))
    });
    let wires = wires.iter().filter(|wire| !wire.is_up()).map(|wire| {
        let text = format!("pseudowire {} is down{}", wire.name, because(&wire.reason));
        Code::PseudowireDown.about(&wire.name, text)
    });
    let mut all: Vec<_> = sites.chain(wires).chain(process.problems.silent_lacs.lock().clone()).collect();
    process.onsets.stamp(ProblemScope::Links, &mut all);
    let mut lossy = process.history.outages().held(Code::LacLoss);
    lossy.retain(|it| !lac_loss::is_silent(process, &it.subject));
    all.extend(lossy);
    all
}

fn warnings(shared: &NodeHandles, process: &ProcessState) -> Vec<Condition> {
    let node = shared.config.load().node.id;
    let each = |code: Code, texts: Vec<String>| texts.into_iter().map(move |text| code.with(text));
    let when = |code: Code, text: Option<String>| text.map(|text| code.with(text));
    let is_removed = shared.members.as_ref().is_some_and(|members| members.is_removed(node));
    let is_full = shared.table.published().reserve_in_use();
    let full = "the disk of the data directory is full: new calls are refused; free some space";
    // A warning about the TUN interface or the host makes "no route to the core" redundant.
    let is_new = |one: &ServiceProblem| {
        (process.has_tun && !process.host.stop_traffic()) || *one != ServiceProblem::NoRouteToCore
    };
    let problems = process.hindrances(shared).into_iter().filter(is_new);
    let problems = problems.filter(|one| !matches!(one, ServiceProblem::Unfit(_)));
    (!process.has_tun)
        .then(|| Code::NoTun.with(&process.tun_text))
        .into_iter()
        .chain(
            process.host.all().iter().map(|fault| Code::HostState.about(fault.item.to_string(), &fault.text)),
        )
        .chain(vrfs_down::conditions(shared, |_| true))
        .chain(is_removed.then(|| Code::Removed.with(removed_members::removed_text(node))))
        .chain(is_full.then(|| Code::DiskFull.with(full)))
        .chain(when(Code::DiskLow, process.space.warning()))
        .chain(ride_through_status::condition(shared))
        .chain(problems.map(|one| one.condition()))
        .chain(fitness_poll::conditions(shared, node))
        .chain(shared.members.as_ref().and_then(|members| promotion::advice(node, members)))
        .chain(hold_down::condition(shared))
        .chain(process.checkpoint.missing_reports())
        .chain(unverified::test_accounts(shared))
        .chain(floods(shared))
        .chain(unanswered_records::conditions(shared))
        .chain(each(Code::Ipsec, ipsec::warnings(shared)))
        .chain(when(Code::NoIpTransport, process.over_ip.warning(&shared.engine.config.load())))
        .chain(each(Code::TrunkDown, pseudowires::warnings(shared)))
        .chain(each(Code::NicQueues, fast_path::warnings(&shared.dataplane)))
        .chain(process.packet_losses.load().iter().cloned())
        .chain(each(Code::LineMeasurement, process.quality.warnings()))
        .chain(crate::commands::reload::conditions(shared, &process.reloads))
        .chain(supervision_conditions(process))
        .chain(crate::background::conditions())
        .chain(undecodable_rows_condition(shared))
        .chain(when(Code::UnknownNames, shared.engine.subscribers.unknown_names().warning()))
        .collect()
}

fn undecodable_rows_condition(shared: &NodeHandles) -> Option<Condition> {
    let rows = shared.directory.undecodable().unserved() as u64;
    (rows > 0).then(|| {
        Code::UndecodableRows.with(format!(
            "this node cannot decode {} of the session table, and does not serve the affected sessions; \
             upgrade it if another member runs a newer release, or else disconnect the sessions that its \
             log names",
            human::count(rows, "row")
        ))
    })
}

fn radius_conditions(shared: &NodeHandles, process: &ProcessState) -> Vec<Condition> {
    let servers = Vec::from_iter(shared.radius.servers().into_iter().map(radius_status));
    let subject = |server: &RadiusStatus| format!("{} {}", server.purpose, server.address);
    let down = servers.iter().filter(|server| matches!(server.state.as_str(), "dead" | "on trial"));
    let down = down.map(|server| {
        let text = format!(
            "the RADIUS server {} does not answer {} requests; check the server, the route to it and the \
             shared secret",
            server.address, server.purpose
        );
        Condition {
            node: shared.config.load().node.id.get(),
            ..Code::RadiusDown.about(subject(server), text)
        }
    });
    // A new process assumes that every server is alive, so only an answer ends a problem of the previous one.
    let is_over = |name: &str, was_observed: bool| {
        let server = servers.iter().find(|server| subject(server) == name);
        let is_starting = servers.is_empty() && !shared.config.load().radius.is_empty();
        was_observed || server.map_or(!is_starting, |server| server.accepted + server.rejected > 0)
    };
    let monitor = process.history.outages();
    monitor.hold(Code::RadiusDown, down.collect(), is_over);
    monitor.held(Code::RadiusDown)
}

/// The text has no names, because it goes into the timeline.
fn floods(shared: &NodeHandles) -> Option<Condition> {
    let flooded = Vec::from_iter(shared.table.published().floods.lock().flooded());
    let (tunnel, session) = flooded.first()?;
    let count = flooded.len() as u64;
    let text = format!(
        "downloads are several times the rate limit of {}, as in an attack; see \"holdfast session {tunnel}/{session}\"",
        holdfast_api::frontend::human::count(count, "subscriber")
    );
    Some(Code::SubscriberFlooded.with(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_time_survives_text_changes_and_resets_when_condition_ends() {
        let onsets = ProblemStartTimes::default();
        let since = |now_s, scope, mut conditions: Vec<Condition>| {
            onsets.stamp_at(now_s, scope, &mut conditions);
            Vec::from_iter(conditions.iter().map(|cond| cond.since_unix_s))
        };
        let silent = |node: u8, text: &str| Code::MemberUnresponsive.about(node, text);
        assert_eq!(since(10, ProblemScope::Cluster, vec![silent(2, "one")]), [10]);
        assert_eq!(since(20, ProblemScope::Node, vec![]), [0; 0]);
        assert_eq!(since(30, ProblemScope::Cluster, vec![silent(2, "other"), silent(3, "")]), [10, 30]);
        assert_eq!(since(40, ProblemScope::Cluster, vec![silent(3, "")]), [30]);
        assert_eq!(since(50, ProblemScope::Cluster, vec![silent(2, "one")]), [50]);
    }
}
