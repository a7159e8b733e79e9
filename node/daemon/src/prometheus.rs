//! Collects this node's Prometheus metrics. There are series per LAC, pool, server and packet thread, but never per
//! subscriber.
//!
//! A node reports only the sessions and tunnels that it owns, so a sum over all nodes counts each once.

use std::collections::BTreeMap;

use crate::watchers::fitness_poll;
use crate::watchers::readiness::ServiceProblem;
use holdfast_aaa::radius::client::{Health, ServerState};
use holdfast_api::{PoolStatus, PrefixPoolStatus};
use holdfast_cluster::Table;
use holdfast_cluster::records::TunnelState;
use holdfast_cluster::records::WithheldCause;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_members::config_consistency::MemberMismatch;
use holdfast_members::fitness::MissingCapability;
use holdfast_members::peers::credentials;
use holdfast_monitoring::http::exposition::MetricsPageBuilder;
use holdfast_telemetry::metrics::LimitRow;

use super::backend::{ProcessState, update_limit_usage};
use super::cluster::frozen_queries;
use super::queries::counters;
use crate::recovery::{hold_down, promotion};

/// Renders all metrics of this node in the Prometheus text format.
pub(crate) async fn render(shared: &NodeHandles, process: &ProcessState, is_ready: bool) -> String {
    let mut out = MetricsPageBuilder::default();
    process_metrics(&mut out, shared, process);
    out.gauge("ready", "1 if this node is ready to accept calls.", &[], u8::from(is_ready));
    hindered_metrics(&mut out, &process.hindrances(shared));
    lacking_metrics(&mut out, shared);
    super::queries::problems::metrics(&mut out, shared, process);
    table(&mut out, shared);
    process.finalization.metrics(&mut out, shared);
    members(&mut out, shared);
    let common = shared.common.clone();
    let load = shared.table.peek(move |table| {
        let lacs = common.config.load();
        let names = lacs.lacs.iter().map(|lac| lac.name.clone());
        LacLoad::from_table(table, names, &common)
    });
    let load = frozen_queries::unless_hung(process, load).await.flatten();
    for (lac, load) in load.unwrap_or_else(|| LacLoad::from_directory(shared)) {
        let labels = [("lac", lac.as_str())];
        out.gauge("tunnels", "Tunnels that this node owns.", &labels, load.tunnels);
        out.gauge(
            "sessions",
            "Sessions that this node owns, including calls that are being set up.",
            &labels,
            load.sessions,
        );
    }
    cluster_sessions(&mut out, shared);
    sessions_by_service(&mut out, shared);
    waiting_calls(&mut out, shared);
    unverified_sessions(&mut out, shared);
    let blackholes = shared.directory.blackholes.load().len();
    out.gauge(
        "blackholes",
        "Addresses and prefixes whose downloads an operator has stopped.",
        &[],
        blackholes,
    );
    ipv6_withheld(&mut out, shared);
    pools(&mut out, shared);
    vrfs(&mut out, shared);
    sites(&mut out, shared);
    aggregates(&mut out, shared);
    super::queries::quality::metrics(&mut out, shared, &process.quality);
    pseudowires(&mut out, shared, process);
    for server in shared.radius.servers() {
        radius(&mut out, &server);
    }
    update_limit_usage(shared);
    shared.metrics.limits().iter().for_each(|row| limit(&mut out, row));
    let mut rows = counters::rows(shared, &process.filters.load());
    rows.extend(shared.engine.subscribers.unknown_names().counters());
    rows.extend(shared.engine.subscribers.attribute_counts().counters());
    rows.iter().for_each(|row| out.row(row));
    out.text()
}

/// Without a quorum, a node keeps the sessions of the failed members online, but does not own them.
fn cluster_sessions(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    let is_isolated = shared.members.as_ref().is_some_and(|members| members.is_isolated());
    out.gauge(
        "cluster_sessions",
        "Sessions of the whole cluster, also during a ride-through; 0 on an isolated node.",
        &[],
        if is_isolated { 0 } else { shared.directory.sessions() },
    );
}

fn aggregates(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    for aggregate in shared.directory.aggregates().status(|_| true) {
        for (direction, side) in [("down", aggregate.down), ("up", aggregate.up)] {
            let labels = [("aggregate", aggregate.name.as_str()), ("direction", direction)];
            out.counter(
                "aggregate_bytes_total",
                "Bytes that this node has counted for the aggregate.",
                &labels,
                side.node_bytes,
            );
            out.gauge(
                "aggregate_limit_bytes_per_second",
                "The aggregate's rate for the whole cluster, or this node's last share while it is cut off; 0 means unlimited.",
                &labels,
                side.limit_bits_per_second / 8,
            );
            out.gauge(
                "aggregate_share_bytes_per_second",
                "While the aggregate is the bottleneck, the rate that a session of weight 1 gets; otherwise 0.",
                &labels,
                side.share_bits_per_second.unwrap_or(0) / 8,
            );
        }
    }
}

fn process_metrics(out: &mut MetricsPageBuilder, shared: &NodeHandles, process: &ProcessState) {
    let config = shared.config.load();
    let (node, id) = (config.node.name.as_str(), config.node.id.to_string());
    let labels = [("version", env!("CARGO_PKG_VERSION")), ("node", node), ("id", id.as_str())];
    out.gauge(
        "build_info",
        "Always 1; the labels give the Holdfast version and the node's name and ID.",
        &labels,
        1,
    );
    let uptime = clock::since_boot().saturating_sub(process.started);
    let started = clock::unix().saturating_sub(uptime).as_secs();
    out.gauge(
        "start_time_seconds",
        "Time at which the process became ready, in seconds since the Unix epoch.",
        &[],
        started,
    );
    if let Some(cluster) = &config.cluster {
        let node = config.node.id;
        let ends = credentials::expiry_warning(cluster, node).is_some()
            || !credentials::validate(cluster, node).is_empty();
        out.gauge(
            "certificate_ends_soon",
            "1 if the node's certificate expires within a month or is unusable.",
            &[],
            u8::from(ends),
        );
        out.gauge(
            "ride_through_remaining_seconds",
            "For how much longer the node keeps its tunnels alive without a quorum; 0 if it is not riding through.",
            &[],
            crate::watchers::ride_through_status::remaining(shared).map_or(0, |time| time.as_secs()),
        );
    }
    out.gauge(
        "tun_up",
        "1 if the TUN interface, which carries packets to and from the core, is up.",
        &[],
        u8::from(process.has_tun),
    );
}

/// The values of the `reason` label of the `hindered` metric.
const REASONS: [&str; 9] = [
    "isolated",
    "no_quorum",
    "no_way_to_lacs",
    "no_way_to_core",
    "not_announced",
    "stalling",
    "hung",
    "table_failed",
    "unfit",
];

const fn reason(one: &ServiceProblem) -> &'static str {
    match one {
        ServiceProblem::Isolated => REASONS[0],
        ServiceProblem::NoQuorum(_) => REASONS[1],
        ServiceProblem::NoRouteToLacs => REASONS[2],
        ServiceProblem::NoRouteToCore => REASONS[3],
        ServiceProblem::NotAnnounced(_) => REASONS[4],
        ServiceProblem::Stalling => REASONS[5],
        ServiceProblem::Hung => REASONS[6],
        ServiceProblem::Frozen(_) => REASONS[7],
        ServiceProblem::Unfit(_) => REASONS[8],
    }
}

/// Exports a series for every reason, even if it is 0, so that an alert can refer to it before it first
/// occurs.
fn hindered_metrics(out: &mut MetricsPageBuilder, present: &[ServiceProblem]) {
    for name in REASONS {
        let value = u8::from(present.iter().any(|one| reason(one) == name));
        let help = "1 while this condition impairs the node's service; /ready gives the remedy.";
        out.gauge("hindered", help, &[("reason", name)], value);
    }
}

fn waiting_calls(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    for (name, calls) in shared.table.published().mass_redial.own_backlog().by_bottleneck() {
        let help = "Calls of this node that wait for cpu, commits, radius or lac_window in a mass redial.";
        out.gauge("calls_waiting", help, &[("reason", name)], calls);
    }
}

/// Only configured names become labels, because subscribers choose their realms.
fn sessions_by_service(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    use std::collections::BTreeMap;
    const OTHER: &str = "(other)";
    let config = shared.config.load();
    let of_forwards = config.forwards.iter().flat_map(|forward| &forward.realms);
    let realms =
        config.realms.iter().map(|realm| &realm.name).chain(of_forwards).chain(&config.login.default_realm);
    let zeros = |names: Vec<String>| {
        BTreeMap::from_iter(names.into_iter().chain([OTHER.to_owned()]).map(|name| (name, 0)))
    };
    let mut realms = zeros(realms.map(|name| name.to_lowercase()).collect());
    let mut policies = zeros(config.policies.iter().map(|policy| policy.name.clone()).collect());
    let add = |counts: &mut BTreeMap<String, u64>, name: Option<&str>, count| {
        let name = name.filter(|name| counts.contains_key(*name)).unwrap_or(OTHER);
        *counts.get_mut(name).expect("it is listed") += count;
    };
    shared.directory.services().for_each(|policy, realm, count| {
        // Of two policies, that of the download names the product.
        let policy =
            holdfast_aaa::policy::stored_names(policy).filter(|name| policies.contains_key(*name)).last();
        add(&mut policies, policy, count);
        let realm = realm.or(config.login.default_realm.as_deref().map(str::as_bytes));
        add(&mut realms, realm.map(|it| String::from_utf8_lossy(it).to_lowercase()).as_deref(), count);
    });
    for (name, count) in policies {
        let help = "Online sessions in the cluster with this configured policy, or else with `(other)`.";
        out.gauge("policy_sessions", help, &[("name", &*name)], count);
    }
    for (name, count) in realms {
        let help =
            "Online sessions in the cluster in a realm that the configuration names, or else in `(other)`.";
        out.gauge("realm_sessions", help, &[("name", &*name)], count);
    }
}

fn unverified_sessions(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    for (name, count) in ["outage", "rejected"].into_iter().zip(shared.directory.unverified().counts()) {
        let help = "Unverified sessions in the cluster, from an outage of RADIUS or from rejected logins.";
        out.gauge("unverified_sessions", help, &[("reason", name)], count);
    }
}

fn ipv6_withheld(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    let groups = shared.directory.withheld().groups();
    for cause in (0..).map_while(|number| WithheldCause::try_from(number).ok()) {
        let count: usize =
            groups.iter().filter(|group| group.cause == cause).map(|group| group.sessions).sum();
        let help = "Sessions in the cluster that lack an IPv6 address, prefix or route of their login.";
        out.gauge("ipv6_withheld_sessions", help, &[("reason", cause.key())], count);
    }
}

fn lacking_metrics(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    let deficits = fitness_poll::lacks(shared, shared.config.load().node.id);
    for code in MissingCapability::CODES {
        let value = u8::from(deficits.iter().any(|missing| missing.code() == code));
        let help = "1 while this node lacks a filter, RADIUS servers or their replies.";
        out.gauge("lacking", help, &[("reason", code.name())], value);
    }
}

fn table(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    let published = shared.table.published();
    let status = published.status();
    frozen_queries::metrics(out, status.failure.as_ref());
    let has_leader = u8::from(status.leader_id != holdfast_cluster::NodeId::NONE);
    out.gauge("table_has_leader", "1 if this node knows the current Raft leader.", &[], has_leader);
    out.gauge(
        "silent_lines",
        "Primary and backup lines in the whole cluster that are marked as silent.",
        &[],
        shared.directory.customer_lines().silent().len(),
    );
    out.gauge(
        "unserved_rows",
        "Tunnels and sessions that this node does not serve because it cannot decode their stored state.",
        &[],
        shared.directory.undecodable().unserved(),
    );
    out.gauge("table_leads", "1 if this node is the Raft leader.", &[], u8::from(published.leads()));
    out.gauge("table_version", "Session table version that the cluster uses.", &[], published.version());
    out.gauge(
        "table_committed_entries",
        "Index of the last committed Raft log entry.",
        &[],
        status.commit_index,
    );
    out.gauge(
        "table_applied_entries",
        "Index of the last Raft log entry that this node has applied.",
        &[],
        status.applied_index,
    );
    out.gauge("table_log_bytes", "Size of the Raft log since the last snapshot.", &[], status.log_octets);
    out.gauge(
        "table_snapshot_bytes",
        "Size of the last snapshot of the session table.",
        &[],
        status.snapshot_octets,
    );
    out.gauge(
        "groups",
        "Tunnel groups that this node owns, out of 256.",
        &[],
        published.own_groups().count(),
    );
}

fn members(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    let Some(members) = &shared.members else { return };
    let config = shared.config.load();
    for member in &config.members {
        let id = member.id.to_string();
        let is_up = member.id == config.node.id || members.is_alive(member.id);
        let help = "1 if the member responds to this node.";
        out.gauge("member_up", help, &[("member", id.as_str())], u8::from(is_up));
    }
    for member in &config.members {
        let (help, is_out) =
            ("1 if the member is in maintenance.", shared.table.published().is_in_maintenance(member.id));
        out.gauge(
            "member_maintenance",
            help,
            &[("member", member.id.to_string().as_str())],
            u8::from(is_out),
        );
    }
    for member in &config.members {
        let differences = members.agreements().differences(member.id);
        let differs = differences.iter().any(|mismatch| !matches!(mismatch, MemberMismatch::Clock(_)));
        let help = "1 if the member's configuration differs from that of this node.";
        out.gauge("member_differs", help, &[("member", member.id.to_string().as_str())], u8::from(differs));
    }
    let help = "1 if this node is one of a pair, and the other does not answer.";
    out.gauge("promotion_needed", help, &[], u8::from(promotion::advice(config.node.id, members).is_some()));
    let help =
        "Time for which released addresses still go only to their last user, after a promotion or recovery.";
    out.gauge("addresses_held_seconds", help, &[], hold_down::remaining(shared).as_secs());
    let timing = members.timing();
    for (member, time) in &timing.round_trips {
        let (id, help) = (member.to_string(), "Round-trip time from this node to the member.");
        out.gauge("member_round_trip_seconds", help, &[("member", id.as_str())], time.as_secs_f64());
    }
    let help = "Time after which the cluster declares a silent member down.";
    out.gauge("failure_timeout_seconds", help, &[], timing.timers.timeout().as_secs_f64());
    let help =
        "The failure timeout that the members need; new calls can fail while it exceeds the one in use.";
    out.gauge("failure_timeout_needed_seconds", help, &[], timing.needed_timeout.as_secs_f64());
}

/// The tunnels and sessions of one LAC profile on this node.
#[derive(Debug, Default)]
struct LacLoad {
    tunnels: u64,
    sessions: u64,
}

impl LacLoad {
    /// Counts from the in-memory index of tunnels when the session table does not respond. Otherwise a
    /// cluster whose table has failed would seem to have lost all its sessions.
    fn from_directory(shared: &NodeHandles) -> BTreeMap<String, Self> {
        let mut all: BTreeMap<String, Self> = BTreeMap::new();
        for (id, facts, sessions) in frozen_queries::tunnels(shared) {
            if facts.state != TunnelState::Closed && shared.table.published().owns(id) {
                let load = all.entry(facts.profile.to_string()).or_default();
                load.tunnels += 1;
                load.sessions += sessions;
            }
        }
        all
    }

    /// Counts tunnels and sessions by LAC profile. Profiles without tunnels are included, so that monitoring
    /// sees them drop to zero. The cost is constant per tunnel, regardless of its sessions.
    fn from_table(
        table: &Table,
        names: impl Iterator<Item = String>,
        common: &holdfast_table::RuntimeHandles,
    ) -> BTreeMap<String, Self> {
        let mut all: BTreeMap<String, Self> = names.map(|name| (name, Self::default())).collect();
        for (id, tunnel) in table.tunnels().filter(|(id, _)| common.table.published().owns(*id)) {
            let row = tunnel.row();
            if row.state() == TunnelState::Closed {
                continue;
            }
            let load = all.entry(common.directory.profile_of(id, row)).or_default();
            load.tunnels += 1;
            load.sessions += tunnel.session_count() as u64;
        }
        all
    }
}

fn pools(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    let now = clock::since_boot();
    let pools = shared.engine.subscribers.pool_status(now);
    pools.iter().for_each(|status| pool(out, status));
    let prefixes = shared.engine.subscribers.prefix_status(now);
    prefixes.iter().for_each(|status| prefix_pool(out, status));
}

fn vrfs(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    for vrf in shared.vrfs.status(shared.directory.vrfs().in_use()) {
        let id = vrf.id.to_string();
        let labels = [("vrf", vrf.name.as_str()), ("id", &id)];
        out.gauge(
            "vrf_up",
            "1 while this node reaches the routers of the VRF.",
            &labels,
            u64::from(vrf.faults.is_empty()),
        );
        out.gauge("vrf_sessions", "Sessions in the VRF, in the whole cluster.", &labels, vrf.sessions);
    }
}

/// Exports a series for every configured pseudowire, so that an alert can refer to one that has never been
/// up.
fn pseudowires(out: &mut MetricsPageBuilder, shared: &NodeHandles, process: &ProcessState) {
    for wire in super::queries::pseudowires::all(shared, &process.checkpoint, 0) {
        let name = ("pseudowire", wire.name.as_str());
        out.gauge(
            "pseudowire_up",
            "1 while the Ethernet pseudowire forwards frames.",
            &[name],
            u8::from(wire.is_up()),
        );
        // Only the owner reports the totals of the cluster, so that a sum over the nodes is right.
        if wire.owner != shared.table.published().me() {
            continue;
        }
        out.gauge(
            "pseudowire_addresses",
            "MAC addresses that have been learned behind the peer.",
            &[name],
            wire.addresses,
        );
        out.counter(
            "pseudowire_drops_total",
            "Frames that were dropped in the pseudowire's session.",
            &[name],
            wire.drops,
        );
        for (direction, frames, bytes) in
            [("rx", wire.rx_frames, wire.rx_bytes), ("tx", wire.tx_frames, wire.tx_bytes)]
        {
            let labels = [name, ("direction", direction)];
            out.counter(
                "pseudowire_frames_total",
                "Frames of the pseudowire's session; rx is from the peer.",
                &labels,
                frames,
            );
            out.counter(
                "pseudowire_bytes_total",
                "Bytes of the pseudowire's frames, without the FCS.",
                &labels,
                bytes,
            );
        }
    }
}

fn sites(out: &mut MetricsPageBuilder, shared: &NodeHandles) {
    for site in super::queries::sites::list(shared, 0) {
        let help = "1 while the site-to-site session is up, regardless of which end dialled.";
        let is_reached = super::queries::sites::is_connected(&site);
        out.gauge("site_up", help, &[("site", site.name.as_str())], u8::from(is_reached));
    }
}

fn pool(out: &mut MetricsPageBuilder, status: &PoolStatus) {
    let labels = [("pool", status.name.as_str())];
    let values = [
        ("pool_addresses", "Assignable IPv4 addresses in the pool.", status.size),
        ("pool_addresses_in_use", "IPv4 addresses assigned to sessions on all nodes.", status.in_use),
        (
            "pool_addresses_resting",
            "IPv4 addresses in hold-down: released less than 30 s ago.",
            status.resting,
        ),
        ("pool_addresses_fixed", "IPv4 addresses reserved for users with a fixed address.", status.fixed),
    ];
    for (name, help, value) in values {
        out.gauge(name, help, &labels, value);
    }
}

fn prefix_pool(out: &mut MetricsPageBuilder, status: &PrefixPoolStatus) {
    let purpose = if status.delegated { "delegated" } else { "link" };
    let labels = [("pool", status.pool.as_str()), ("use", purpose)];
    out.gauge("pool_prefixes", "Assignable IPv6 prefixes in the pool.", &labels, status.size);
    out.gauge(
        "pool_prefixes_in_use",
        "IPv6 prefixes assigned to sessions on all nodes.",
        &labels,
        status.in_use,
    );
}

fn radius(out: &mut MetricsPageBuilder, server: &ServerState) {
    let labels = [
        ("group", server.group.as_str()),
        ("server", server.address.as_str()),
        ("purpose", server.purpose.name()),
    ];
    let is_up = u8::from(server.health == Health::Alive);
    out.gauge("radius_up", "1 if the RADIUS server is responding, or is untested.", &labels, is_up);
    let is_untested = u8::from(server.is_untested);
    out.gauge(
        "radius_untested",
        "1 if the RADIUS server has neither answered nor failed yet.",
        &labels,
        is_untested,
    );
    out.gauge(
        "radius_outstanding_requests",
        "Requests that are waiting for a reply.",
        &labels,
        server.outstanding,
    );
    let wait = server.counts.last_wait.as_secs_f64();
    out.gauge("radius_response_seconds", "Response time of the most recent reply.", &labels, wait);
    let counts = &server.counts;
    let counters = [
        ("radius_requests_total", "Requests sent, excluding retransmissions.", counts.sent),
        ("radius_retransmissions_total", "Requests retransmitted.", counts.retransmitted),
        ("radius_accepts_total", "Access-Accepts and Accounting-Responses received.", counts.accepted),
        ("radius_rejects_total", "Access-Rejects and Access-Challenges received.", counts.rejected),
        ("radius_timeouts_total", "Timeouts while waiting for a reply.", counts.timeouts),
        (
            "radius_dropped_total",
            "Replies dropped because they failed verification or matched no request.",
            counts.unverified + counts.unknown,
        ),
    ];
    for (name, help, value) in counters {
        out.counter(name, help, &labels, value);
    }
}

fn limit(out: &mut MetricsPageBuilder, row: &LimitRow) {
    let labels = [("limit", row.name.as_str()), ("unit", row.unit.as_str())];
    if let Some(value) = row.value {
        out.gauge(
            "limit",
            "Value of the limit, in the unit that the label gives; \"holdfast status --counters\" describes \
             each limit.",
            &labels,
            value,
        );
    }
    if let Some(current) = row.current {
        out.gauge("limit_current", "Current usage of the limited resource.", &labels, current);
    }
    out.counter("limit_hits_total", "Times that the limit was reached.", &labels, row.hits);
}
