//! The list of all chaos scenarios, and the lab that each requires.

mod backup_lines;
mod degraded;
mod ethernet;
mod host_state;
pub(crate) mod ipsec;
mod ipv6;
mod kill;
pub(crate) mod l2tpv3;
mod links;
mod lost_limit;
mod members;
pub(crate) mod mppe;
mod network;
mod non_members;
mod pair;
pub(super) mod radius;
mod redial;
mod restart;
mod ride_through;
mod rollback;
pub(crate) mod routed_subscriber;
mod sick;
pub(crate) mod soak;
mod steps;
mod table_failure;
mod timed_kills;
mod upgrade;
mod verify;

use holdfast_cluster::limits::ROLLBACK_VERSION;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::node_program::PREVIOUS_RELEASE;

/// A scenario's name, description, requirements and entry point.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    pub name: &'static str,
    pub about: &'static str,
    pub needs: LabRequirement,
    pub play: fn(&mut ChaosFixture) -> Result<()>,
}

/// The kind of lab that a scenario requires. The labs are built in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LabRequirement {
    /// One node is enough.
    Anything,
    /// Several serving nodes.
    Cluster,
    /// Several serving nodes that are upgraded irreversibly, so other scenarios cannot share them.
    Upgrade,
    /// Several nodes that start with this release, and can return to the previous release, with FreeRADIUS, IPv6 and L2TPv3.
    RollbackTo(&'static str),
    /// Several serving nodes, between routers without a direct link.
    SplitRouters,
    /// Two serving nodes and a witness, which only votes in Raft.
    Witness,
    /// Two nodes without a witness.
    Pair,
    /// Two nodes that start with the previous release.
    PreviousPair,
    /// Several serving nodes, one of which is then promoted to a new one-member cluster.
    Recovery,
    /// Several nodes that serve, FreeRADIUS, and IPv6.
    Radius,
    /// Several nodes that switch all sessions to a next LNS in the core.
    NextLns,
    /// Several nodes whose LACs must use IPsec.
    Ipsec,
    /// Several nodes whose subscribers must use MPPE.
    Mppe,
    /// Several nodes whose LACs and site-to-site tunnels use L2TPv3.
    L2tpv3,
}

impl LabRequirement {
    /// The lab that meets this requirement. Scenarios with the same lab share it.
    pub(super) fn lab(self) -> Self {
        if self == Self::Anything { Self::Cluster } else { self }
    }
}

/// All scenarios, in the order in which `--all` runs them.
pub(crate) const ALL: &[Scenario] = &[
    Scenario {
        name: "kill-owner",
        about: "kill -9 the node that owns the most tunnel groups (the owner)",
        needs: LabRequirement::Anything,
        play: kill::owner,
    },
    Scenario {
        name: "kill-leader",
        about: "kill -9 the Raft leader",
        needs: LabRequirement::Cluster,
        play: kill::leader,
    },
    Scenario {
        name: "kill-forwarder",
        about: "kill -9 the node that owns the fewest groups and is not the leader",
        needs: LabRequirement::Cluster,
        play: kill::forwarder,
    },
    Scenario {
        name: "kill-many-threads",
        about: "kill -9 the owner while all nodes have 64 packet threads",
        needs: LabRequirement::Cluster,
        play: kill::owner_with_many_threads,
    },
    Scenario {
        name: "kill-machine",
        about: "the owner's host stops responding and forwarding, as in a power failure",
        needs: LabRequirement::Cluster,
        play: kill::machine,
    },
    Scenario {
        name: "stop-owner",
        about: "SIGSTOP the owner for 30 s, then SIGCONT",
        needs: LabRequirement::Cluster,
        play: kill::stop,
    },
    Scenario {
        name: "acknowledged-kill",
        about: "kill -9 right after the reply to a HELLO, ICRQ, ICCN or CDN, and right after IPCP opens",
        needs: LabRequirement::Anything,
        play: timed_kills::acknowledged,
    },
    Scenario {
        name: "burst-kill",
        about: "kill -9 during a burst of 200 calls in 0.1 s",
        needs: LabRequirement::Anything,
        play: timed_kills::burst,
    },
    Scenario {
        name: "rolling",
        about: "restart the nodes one at a time while calls arrive",
        needs: LabRequirement::Anything,
        play: restart::rolling,
    },
    Scenario {
        name: "restart-together",
        about: "request a restart of all nodes at once while calls arrive; they must restart one at a time",
        needs: LabRequirement::Cluster,
        play: restart::together,
    },
    Scenario {
        name: "lost-limit",
        about: "a session's XDP entry loses its rate limit, which the check of the forwarding state must find",
        needs: LabRequirement::Anything,
        play: lost_limit::play,
    },
    Scenario {
        name: "table-panic",
        about: "the session table panics on all nodes, which then get a fixed binary; needs a test build",
        needs: LabRequirement::Cluster,
        play: table_failure::panic,
    },
    Scenario {
        name: "failed-disks",
        about: "the disks of all nodes return errors for 75 s; then the nodes are restarted one by one",
        needs: LabRequirement::Cluster,
        play: table_failure::disks,
    },
    Scenario {
        name: "drain",
        about: "drain, restart and undrain each node in turn while calls arrive",
        needs: LabRequirement::Cluster,
        play: restart::drain,
    },
    Scenario {
        name: "maintenance",
        about: "a node in maintenance gets no traffic, also after it was killed and started again",
        needs: LabRequirement::Cluster,
        play: restart::maintenance,
    },
    Scenario {
        name: "power",
        about: "kill -9 all nodes at once and restart them within 15 s",
        needs: LabRequirement::Anything,
        play: restart::power,
    },
    Scenario {
        name: "site",
        about: "reach a host in a subscriber's routed network outside all pools while the owner hangs and is \
                killed",
        needs: LabRequirement::Cluster,
        play: routed_subscriber::routed_network,
    },
    Scenario {
        name: "backup-line",
        about: "a TCP download on a Linux CPE with two lines, while the primary line fails and returns, and each owner is killed",
        needs: LabRequirement::Cluster,
        play: backup_lines::linux_cpe,
    },
    Scenario {
        name: "backup-carrier",
        about: "5,000 customers keep their primary lines through faults of nodes, and switch when their carrier fails",
        needs: LabRequirement::Cluster,
        play: backup_lines::carrier_outage,
    },
    Scenario {
        name: "partition-owner",
        about: "partition the owner from the other nodes for 30 s",
        needs: LabRequirement::Cluster,
        play: network::partition_owner,
    },
    Scenario {
        name: "partition-leader",
        about: "partition the leader from the other nodes for 30 s",
        needs: LabRequirement::Cluster,
        play: network::partition_leader,
    },
    Scenario {
        name: "partition-one-way",
        about: "one-way partition of the owner: 15 s inbound, then 15 s outbound",
        needs: LabRequirement::Cluster,
        play: network::one_way,
    },
    Scenario {
        name: "udp-blocked",
        about: "block UDP, but not TCP, between the leader and the other nodes for 30 s",
        needs: LabRequirement::Cluster,
        play: network::without_udp,
    },
    Scenario {
        name: "udp-blocked-lossy",
        about: "block the UDP of the leader, then of another node, with 5% packet loss between the nodes",
        needs: LabRequirement::Cluster,
        play: network::lossy_without_udp,
    },
    Scenario {
        name: "routers-differ",
        about: "each router loses its link to a different node for 15 s",
        needs: LabRequirement::Cluster,
        play: network::routers_differ,
    },
    Scenario {
        name: "no-way-to-lacs",
        about: "no route to the LACs: on the owner for 90 s, the leader for 15 s, all nodes for 8 s",
        needs: LabRequirement::Cluster,
        play: network::no_route_to_lacs,
    },
    Scenario {
        name: "ecmp-return",
        about: "a node returns and the routers move ECMP flows to it",
        needs: LabRequirement::Cluster,
        play: network::ecmp_return,
    },
    Scenario {
        name: "lossy",
        about: "kill -9 the owner during 5% packet loss, duplication and reordering between the nodes",
        needs: LabRequirement::Cluster,
        play: network::lossy,
    },
    Scenario {
        name: "slow-disk",
        about: "delay each disk sync by 100 ms, for 15 s on the leader and 15 s on another node",
        needs: LabRequirement::Cluster,
        play: network::slow_disk,
    },
    Scenario {
        name: "stalled-disks",
        about: "block all syncs on all nodes for 15 s",
        needs: LabRequirement::Cluster,
        play: sick::stalled_disks,
    },
    Scenario {
        name: "throttled",
        about: "stop a follower, then the leader, for 250 of every 280 ms, for 45 s",
        needs: LabRequirement::Cluster,
        play: sick::throttled,
    },
    Scenario {
        name: "pauses",
        about: "stop the leader for 90 of every 100 ms, then for 2 of every 6 s, for 45 s each",
        needs: LabRequirement::Cluster,
        play: sick::other_pauses,
    },
    Scenario {
        name: "all-throttled",
        about: "stop all nodes for 250 of every 280 ms, for 45 s",
        needs: LabRequirement::Cluster,
        play: sick::all_throttled,
    },
    Scenario {
        name: "hung-thread",
        about: "stop the leader's control thread for 12 s",
        needs: LabRequirement::Cluster,
        play: sick::hung_thread,
    },
    Scenario {
        name: "blocked-log",
        about: "block the logs of all nodes for 45 s",
        needs: LabRequirement::Cluster,
        play: sick::blocked_log,
    },
    Scenario {
        name: "far-apart",
        about: "150 ms round-trip time between the nodes, then kill -9 the leader",
        needs: LabRequirement::Cluster,
        play: sick::high_latency,
    },
    Scenario {
        name: "unwatched",
        about: "kill a node's watch process; the node must warn about it",
        needs: LabRequirement::Cluster,
        play: sick::without_watch_process,
    },
    Scenario {
        name: "wrong-clock",
        about: "start a node with its clock a year behind, then correct the clock",
        needs: LabRequirement::Cluster,
        play: sick::wrong_clock,
    },
    Scenario {
        name: "stranger",
        about: "connect a node of another cluster and a duplicate of a member, and send garbage to the \
                members",
        needs: LabRequirement::Cluster,
        play: non_members::connect_non_members,
    },
    Scenario {
        name: "grow-shrink",
        about: "add two nodes one at a time, then remove two, while calls arrive",
        needs: LabRequirement::Cluster,
        play: members::grow_and_shrink,
    },
    Scenario {
        name: "replace",
        about: "a node fails permanently, is removed, and is replaced by a new node",
        needs: LabRequirement::Cluster,
        play: members::replace,
    },
    Scenario {
        name: "redial",
        about: "20,000 tunnels from 1,000 LACs close and reconnect, twice",
        needs: LabRequirement::Cluster,
        play: redial::waves,
    },
    Scenario {
        name: "storm",
        about: "30,000 tunnels connect at once, then close at once; no node may withdraw",
        needs: LabRequirement::Cluster,
        play: redial::storm,
    },
    Scenario {
        name: "counters-mixed",
        about: "upgrade two nodes, one with damaged counter files, and roll them back; checks the bills",
        needs: LabRequirement::RollbackTo(PREVIOUS_RELEASE),
        play: radius::counters::mixed,
    },
    Scenario {
        name: "upgrade-unfit",
        about: "the only upgraded member lacks a filter, and then [[radius]]",
        needs: LabRequirement::RollbackTo(PREVIOUS_RELEASE),
        play: radius::unfit::among_previous_release,
    },
    Scenario {
        name: "upgrade",
        about: "upgrade from the previous release, roll back, upgrade again and finalize, with calls of every kind",
        needs: LabRequirement::RollbackTo(PREVIOUS_RELEASE),
        play: |fixture| rollback::upgrade_and_roll_back(fixture, ROLLBACK_VERSION),
    },
    Scenario {
        name: "upgrade-16",
        about: "the same if the upgrade from 0.3.0 was never finalized; 0.3.0 itself is refused",
        needs: LabRequirement::RollbackTo("e967d1e"),
        play: |fixture| rollback::upgrade_and_roll_back(fixture, 16),
    },
    Scenario {
        name: "upgrade-11",
        about: "the same if the upgrade from 0.2.0 was never finalized; 0.2.0 itself is refused",
        needs: LabRequirement::RollbackTo("05707f7"),
        play: |fixture| rollback::upgrade_and_roll_back(fixture, 11),
    },
    Scenario {
        name: "upgrade-next",
        about: "rolling upgrade to a simulated later release while calls arrive; a late downgrade is \
                refused",
        needs: LabRequirement::Upgrade,
        play: upgrade::to_next_release,
    },
    Scenario {
        name: "core-link",
        about: "take down the owner's link to the core for 30 s, then that of all nodes for 8 s",
        needs: LabRequirement::SplitRouters,
        play: degraded::core_link,
    },
    Scenario {
        name: "lac-link-restart",
        about: "kill the owner, then the leader; restart each without its link to the LACs and tell it to \
                take groups",
        needs: LabRequirement::SplitRouters,
        play: degraded::lac_link_restart,
    },
    Scenario {
        name: "frozen",
        about: "SIGSTOP the owner and its parent process for 30 s while its BIRD keeps running",
        needs: LabRequirement::SplitRouters,
        play: degraded::frozen,
    },
    Scenario {
        name: "links",
        about: "random failures of one link, direction or protocol at a time, sometimes with a killed \
                process",
        needs: LabRequirement::SplitRouters,
        play: links::random_failures,
    },
    Scenario {
        name: "witness",
        about: "two nodes and a witness: kill -9 each of the three in turn",
        needs: LabRequirement::Witness,
        play: kill::each,
    },
    Scenario {
        name: "pair-promote",
        about: "two nodes: power off one for 45 s, promote the other, and bring the first back with its old data",
        needs: LabRequirement::Pair,
        play: pair::promote_each,
    },
    Scenario {
        name: "pair-mistake",
        about: "two nodes: promote one during a partition, then heal the partition",
        needs: LabRequirement::Pair,
        play: pair::promote_one_in_partition,
    },
    Scenario {
        name: "pair-restart",
        about: "two nodes: request a restart of both at once, then take one out for maintenance",
        needs: LabRequirement::Pair,
        play: pair::maintenance,
    },
    Scenario {
        name: "pair-split",
        about: "two nodes: promote both during a partition; only node 1 may carry on when it heals",
        needs: LabRequirement::Pair,
        play: pair::promote_both_in_partition,
    },
    Scenario {
        name: "pair-upgrade",
        about: "two nodes: upgrade from the previous release, promote one, roll back, upgrade and finalize",
        needs: LabRequirement::PreviousPair,
        play: pair::upgrade,
    },
    Scenario {
        name: "promote-survivor",
        about: "power off all nodes but one that lacks their last changes, and promote it after 45 s",
        needs: LabRequirement::Recovery,
        play: pair::promote_one_of_three,
    },
    Scenario {
        name: "forwarded",
        about: "tunnel switching: kill -9 each node in turn, then the leader under load",
        needs: LabRequirement::NextLns,
        play: kill::each_then_under_load,
    },
    Scenario {
        name: "forwarded-drain",
        about: "tunnel switching: drain, restart and undrain each node while calls arrive",
        needs: LabRequirement::NextLns,
        play: restart::drain,
    },
    Scenario {
        name: "forwarded-partition",
        about: "tunnel switching: partition the owner from the other nodes for 30 s",
        needs: LabRequirement::NextLns,
        play: network::partition_owner,
    },
    Scenario {
        name: "forwarded-power",
        about: "tunnel switching: kill -9 all nodes at once and restart them",
        needs: LabRequirement::NextLns,
        play: restart::power,
    },
    Scenario {
        name: "ipsec",
        about: "routed IPsec: kill -9 the node that announces the IPsec address, then cut the owner's IPsec interface",
        needs: LabRequirement::Ipsec,
        play: ipsec::kill_announcer_and_fail_owner_link,
    },
    Scenario {
        name: "mppe",
        about: "MPPE: hand an idle session over five times, then kill -9 the owner",
        needs: LabRequirement::Mppe,
        play: mppe::hand_over_and_kill,
    },
    Scenario {
        name: "mppe-no-udp",
        about: "MPPE: block UDP between the members, so that they pass packets over TLS",
        needs: LabRequirement::Mppe,
        play: mppe::without_udp,
    },
    Scenario {
        name: "l2tpv3",
        about: "L2TPv3 over IP, with digests and cookies: kill -9 the owner",
        needs: LabRequirement::L2tpv3,
        play: l2tpv3::kill_owner,
    },
    Scenario {
        name: "ethernet",
        about: "Ethernet pseudowires: kill -9, SIGSTOP, partition and drain the owner, and pull its trunk",
        needs: LabRequirement::L2tpv3,
        play: ethernet::fail_owner,
    },
    Scenario {
        name: "radius-kill",
        about: "kill -9 the owner before Access-Accept, before IPCP, after Accounting Start and during an \
                Interim-Update",
        needs: LabRequirement::Radius,
        play: radius::kills,
    },
    Scenario {
        name: "radius-unreachable",
        about: "one node gets no accounting replies, and then no RADIUS replies at all",
        needs: LabRequirement::Radius,
        play: radius::unfit::unreachable,
    },
    Scenario {
        name: "radius-down",
        about: "no node gets RADIUS replies; no tunnel may move",
        needs: LabRequirement::Radius,
        play: radius::unfit::down_for_all,
    },
    Scenario {
        name: "radius-missing",
        about: "a member starts without [[radius]]",
        needs: LabRequirement::Radius,
        play: radius::unfit::without_servers,
    },
    Scenario {
        name: "filter-missing",
        about: "a member starts without a filter that sessions use",
        needs: LabRequirement::Radius,
        play: radius::unfit::without_filter,
    },
    Scenario {
        name: "radius-orders",
        about: "send CoA and Disconnect requests to each node for other nodes' sessions; kill -9 the owner \
                and the receiver",
        needs: LabRequirement::Radius,
        play: radius::coa_and_disconnect,
    },
    Scenario {
        name: "radius-database",
        about: "kill -9 each node; FreeRADIUS (SQL accounting, Simultaneous-Use, sqlippool) must keep no \
                stale row or lease",
        needs: LabRequirement::Radius,
        play: radius::failovers,
    },
    Scenario {
        name: "no-quorum",
        about: "a majority is dead for 40 s while calls are placed and cleared; checks the bills",
        needs: LabRequirement::Radius,
        play: ride_through::short,
    },
    Scenario {
        name: "no-quorum-long",
        about: "a majority is dead for 5 minutes while calls are placed and cleared, with the default \
             keepalives",
        needs: LabRequirement::Radius,
        play: ride_through::long,
    },
    Scenario {
        name: "no-quorum-disks",
        about: "all disks stall for 2 minutes while calls are placed and cleared",
        needs: LabRequirement::Radius,
        play: ride_through::stalled_disks,
    },
    Scenario {
        name: "no-quorum-flapping",
        about: "the LACs' route flaps between a partitioned node and the working majority",
        needs: LabRequirement::Radius,
        play: ride_through::flapping,
    },
    Scenario {
        name: "no-quorum-limit",
        about: "a majority is dead for longer than the isolation limit",
        needs: LabRequirement::Cluster,
        play: ride_through::isolation_limit,
    },
    Scenario {
        name: "no-quorum-switched",
        about: "a majority is dead for 40 s, and all sessions are switched to another LNS",
        needs: LabRequirement::NextLns,
        play: ride_through::without_accounting,
    },
    Scenario {
        name: "counters-truncated",
        about: "a node restarts with truncated counter files",
        needs: LabRequirement::Radius,
        play: radius::counters::truncated,
    },
    Scenario {
        name: "counters-absent",
        about: "one node is down, and another dies just before it returns",
        needs: LabRequirement::Radius,
        play: radius::counters::absent,
    },
    Scenario {
        name: "counters-full",
        about: "the forwarding node has a full disk for longer than the idle timeout, and is killed",
        needs: LabRequirement::Radius,
        play: radius::counters::full_disk,
    },
    Scenario {
        name: "counters-stalled",
        about: "the forwarding node has a stalled disk for longer than the idle timeout, and is killed",
        needs: LabRequirement::Radius,
        play: radius::counters::stalled_disk,
    },
    Scenario {
        name: "counters-idle",
        about: "the forwarding node is partitioned for longer than the idle timeout",
        needs: LabRequirement::Radius,
        play: radius::counters::idle,
    },
    Scenario {
        name: "counters-automatic",
        about: "each node in turn loses its disk, with automatic membership",
        needs: LabRequirement::Radius,
        play: radius::counters::automatic,
    },
    Scenario {
        name: "counters-new-id",
        about: "a node loses its disk, and is replaced by one with a new ID",
        needs: LabRequirement::Radius,
        play: radius::counters::new_id,
    },
    Scenario {
        name: "ipv6",
        about: "kill -9 the owner of a real client's session; the client then renews its IPv6 address and \
                prefix, and rebinds them after a second kill",
        needs: LabRequirement::Radius,
        play: ipv6::renew_and_rebind,
    },
    Scenario {
        name: "host-state",
        about: "damage each link, address, route, sysctl and nftables table that a node needs, on one node and then on all",
        needs: LabRequirement::Radius,
        play: host_state::damage_each,
    },
    Scenario {
        name: "host-link",
        about: "set the TUN interface down on all nodes, then turn forwarding off on one",
        needs: LabRequirement::Radius,
        play: host_state::damage_some,
    },
    Scenario {
        name: "verify",
        about: "holdfast verify finds a pool that the core drops and a closed accounting port, and ignores an ICMP rate limit",
        needs: LabRequirement::Radius,
        play: verify::finds_faults,
    },
    Scenario {
        name: soak::NAME,
        about: "an hour of random overlapping faults, with lost quorum, mass redials and reloads; see --duration",
        needs: LabRequirement::Radius,
        play: soak::run,
    },
];
