//! Problems of a node or a cluster, with stable codes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A problem that an operator should look at.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Condition {
    /// The kind of problem, such as `no_quorum`. Codes are stable, and later releases may add more.
    pub code: String,
    /// The member, pool, server, LAC, site or pseudowire concerned, if the code can apply to several.
    pub subject: String,
    /// The node that has the problem; 0 for a problem of the whole cluster.
    pub node: u64,
    /// The cause and the remedy, for people. The wording may change.
    pub text: String,
    /// When a running node first observed it, in seconds since 1970.
    pub since_unix_s: u64,
    /// How many subscribers of the whole cluster are affected, if that is known.
    pub subscribers: Option<u64>,
}

macro_rules! codes {
    ($($variant:ident => $name:literal, $meaning:literal;)*) => {
        /// The condition codes of this release. Reports carry codes as text, because another member's release
        /// may have more of them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ConditionCode {
            $(#[doc = $meaning] $variant,)*
        }

        impl ConditionCode {
            /// Each code with its meaning, as the manual lists them.
            pub const ALL: &[(&str, &str)] = &[$(($name, $meaning),)*];

            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}

codes! {
    VrfDown => "vrf_down", "The node does not reach the routers of a VRF, or its host does not isolate the VRF.";
    NoTun => "no_tun", "The node has no TUN interface, so it forwards no traffic.";
    HostState => "host_state", "A setting of the node's host keeps it from forwarding, or another program keeps changing one.";
    Removed => "removed", "The node was removed from the cluster.";
    DiskFull => "disk_full", "The volume of the data directory is full.";
    DiskLow => "disk_low", "That volume is nearly full.";
    Isolated => "isolated", "The node is not in sync with the leader.";
    NoQuorum => "no_quorum", "The node cannot reach a majority of the members.";
    PromotionNeeded => "promotion_needed", "The other node of a pair does not answer.";
    AddressesHeld => "addresses_held", "After a promotion or recovery, released addresses go only to their last user.";
    RidingThrough => "riding_through", "The node has no quorum, and keeps established tunnels alive for a limited time.";
    NoRideThrough => "no_ride_through", "The node has no quorum, and cannot keep its tunnels alive.";
    CountersMissing => "counters_missing", "A member that may be forwarding does not report its traffic counters.";
    NoRouteToLacs => "no_route_to_lacs", "The node has no route to the LACs.";
    NoRouteToCore => "no_route_to_core", "The node has no route to the core.";
    NotAnnounced => "not_announced", "BIRD does not announce the node's routes.";
    Stalling => "stalling", "The node's threads stall repeatedly.";
    Hung => "hung", "A thread of the node has stopped.";
    TaskFailed => "task_failed", "A background task of the node has panicked in the last 15 minutes.";
    TableFailed => "table_failed", "The node's session table has failed, and the node is frozen.";
    Ipsec => "ipsec", "IPsec cannot be set up or enforced.";
    NoIpTransport => "no_ip_transport", "L2TPv3 over IP protocol 115 does not work.";
    TrunkDown => "trunk_down", "A trunk for pseudowires cannot be used.";
    NicQueues => "nic_queues", "A NIC has no transmit queue for some CPUs, whose packets therefore take the slow path.";
    FastPathMissed => "fast_path_missed", "For three minutes, a quarter of the node's packets and 10,000 per second have missed the fast path, although they could take it.";
    NicOverflow => "nic_overflow", "A NIC's receive ring has overflowed in each of the last three minutes.";
    LineMeasurement => "line_measurement", "Lines are not probed as configured, or the results are not stored.";
    Unsupervised => "unsupervised", "No supervisor would restart the daemon.";
    Unwatched => "unwatched", "No watch process would withdraw the routes of a frozen daemon.";
    UnknownNames => "unknown_names", "RADIUS has named a policy, filter or pool that is not configured.";
    UndecodableRows => "undecodable_rows", "The node does not serve some sessions, because it cannot decode their stored state.";
    CertificateExpires => "certificate_expires", "The node's cluster certificate expires within a month.";
    CertificateRevoked => "certificate_revoked", "The node's cluster certificate was revoked.";
    RadiusDown => "radius_down", "A RADIUS server does not answer.";
    RecordUnanswered => "record_unanswered", "A RADIUS server group does not acknowledge a particular accounting record.";
    RecordsWithoutServer => "records_without_server", "Accounting records wait for a RADIUS group that has no accounting server.";
    RecordsUndelivered => "records_undelivered", "A file has accounting records that could not be delivered.";
    RadiusUnreachable => "radius_unreachable", "A RADIUS server group answers other members, but not the node.";
    RadiusUnresolved => "radius_unresolved", "The DNS name of a RADIUS server cannot be resolved.";
    RadiusMissing => "radius_missing", "The node's configuration lacks RADIUS servers that the cluster uses.";
    TestAccountFails => "test_account_fails", "A RADIUS server rejects its test account, or does not answer it.";
    UnverifiedSessions => "unverified_sessions", "Subscribers are online without authentication, because RADIUS is or was down.";
    FilterMissing => "filter_missing", "The node's configuration lacks a filter that sessions use.";
    MassRedial => "mass_redial", "More calls arrive than can be set up, and wait for their turn.";
    PoolNearlyFull => "pool_nearly_full", "At least 95 % of a pool's addresses or prefixes are in use.";
    Ipv6Withheld => "ipv6_withheld", "Sessions lack an IPv6 address, prefix or route of their login, because a pool is exhausted or the value cannot be applied.";
    MemberNotAdded => "member_not_added", "A configured node is not a member.";
    MemberNotVoter => "member_not_voter", "A member is not a voter yet.";
    MemberNotConfigured => "member_not_configured", "A member is missing from the configuration.";
    MemberUnresponsive => "member_unresponsive", "A member does not answer.";
    MemberNoRoute => "member_no_route", "A member has no route to the LACs or to the core.";
    MemberDiskFull => "member_disk_full", "A member's volume is full.";
    MemberUnhealthy => "member_unhealthy", "A member stalls, or has a hung thread.";
    MemberFrozen => "member_frozen", "A member's session table has failed.";
    MemberNoUdp => "member_no_udp", "No UDP arrives from a member.";
    MemberDisagrees => "member_disagrees", "A member's configuration differs from that of the node that answers.";
    TableVersionHeld => "table_version_held", "Members with an older release hold back the version of the session table.";
    FailureTimeout => "failure_timeout", "The failure timeout is too short for the distance between the members.";
    SubscriberFlooded => "subscriber_flooded", "A subscriber gets several times the rate limit, as in an attack.";
    Maintenance => "maintenance", "An operator has taken a member out of service.";
    DrainUndone => "drain_undone", "A node was given tunnel groups while it was being drained.";
    RebalanceIncomplete => "rebalance_incomplete", "A rebalance has left out a running member.";
    RestartNeeded => "restart_needed", "The node has reloaded changes that wait for its restart.";
    BirdConfigOutdated => "bird_config_outdated", "BIRD's configuration was generated from other settings.";
    LacProfileMissing => "lac_profile_missing", "Open tunnels take no calls, because their `[[lac]]` was removed.";
    LacSilent => "lac_silent", "No line of a LAC answers, but its tunnels have not timed out yet.";
    LacLoss => "lac_loss", "The lines of a LAC lose 1 % of their packets or more.";
    SiteDown => "site_down", "A site-to-site link is down.";
    PseudowireDown => "pseudowire_down", "An Ethernet pseudowire is down.";
    LacOutage => "lac_outage", "Many subscribers of a LAC have gone offline together.";
    ProfileOutage => "profile_outage", "Many small LACs or VPN clients of a `[[lac]]` have stopped answering together.";
    LacCannotConnect => "lac_cannot_connect", "A configured LAC keeps trying to open a tunnel, and fails.";
    LoginsUnanswered => "logins_unanswered", "Logins fail because RADIUS sends no valid answer.";
    LoginsRejected => "logins_rejected", "All logins through a RADIUS group, or of the local users, are rejected.";
    PoolExhausted => "pool_exhausted", "Logins fail because a pool has no free address.";
    CallsRefused => "calls_refused", "Holdfast refuses calls, because of a limit or a fault of a node.";
    CallsFailing => "calls_failing", "All calls of a LAC fail during the L2TP or PPP negotiation.";
    SwitchingFailing => "switching_failing", "Logins fail because no next LNS accepts the sessions.";
}

impl ConditionCode {
    /// The problems that take subscribers offline, or keep them from logging in.
    pub const OUTAGES: [Self; 9] = [
        Self::LacOutage,
        Self::ProfileOutage,
        Self::LacCannotConnect,
        Self::LoginsUnanswered,
        Self::LoginsRejected,
        Self::PoolExhausted,
        Self::CallsRefused,
        Self::CallsFailing,
        Self::SwitchingFailing,
    ];

    /// Problems that end when they turn into a worse one of the same node and subject.
    const WORSENING: [(Self, Self); 6] = [
        (Self::RidingThrough, Self::NoRideThrough),
        (Self::DiskLow, Self::DiskFull),
        (Self::Stalling, Self::Hung),
        (Self::LacLoss, Self::LacSilent),
        (Self::LacLoss, Self::LacOutage),
        (Self::LacSilent, Self::LacOutage),
    ];

    /// Creates a condition with this code.
    pub fn with(self, text: impl Into<String>) -> Condition {
        self.about("", text)
    }

    /// Creates a condition with this code for a specific subject, such as a pool or a member.
    pub fn about(self, subject: impl ToString, text: impl Into<String>) -> Condition {
        Condition {
            code: self.name().to_owned(),
            subject: subject.to_string(),
            text: text.into(),
            ..Condition::default()
        }
    }
}

impl Condition {
    /// The words that mark an unresponsive member as one that has announced its stop.
    pub const ORDERLY_STOP: &str = " after an orderly stop";

    /// The advice for a LAC's outage whose subscribers only wait for their turn.
    pub const WAITS_FOR_REDIAL: &str = "They are waiting for their turn in the mass redial.";

    /// Whether this problem is a worse form of the one with this [`Self::identity`].
    pub fn is_worse_form_of(&self, (node, code, subject): &(u64, String, String)) -> bool {
        (self.node, &self.subject) == (*node, subject)
            && ConditionCode::WORSENING
                .iter()
                .any(|(mild, worse)| mild.name() == code && self.is_any(&[*worse]))
    }

    /// Whether the problem is a member that was stopped on purpose.
    pub fn is_orderly_stop(&self) -> bool {
        self.is_any(&[ConditionCode::MemberUnresponsive]) && self.text.contains(Self::ORDERLY_STOP)
    }

    /// Whether the problem is a mass redial, or lasts only because of one.
    pub fn is_of_mass_redial(&self) -> bool {
        self.is_any(&[ConditionCode::MassRedial])
            || (self.is_outage() && self.text.ends_with(Self::WAITS_FOR_REDIAL))
    }

    /// Whether the problem has one of these codes.
    pub fn is_any(&self, codes: &[ConditionCode]) -> bool {
        codes.iter().any(|code| code.name() == self.code)
    }

    /// See [`ConditionCode::OUTAGES`].
    pub fn is_outage(&self) -> bool {
        self.is_any(&ConditionCode::OUTAGES)
    }

    /// Whether an operator can dismiss the problem, because the proof that it is over may never come.
    pub fn is_dismissible(&self) -> bool {
        self.is_outage() || self.is_any(&[ConditionCode::LacLoss, ConditionCode::RadiusDown])
    }

    /// Returns a key that is stable while the problem lasts. It excludes the text, which may contain changing
    /// numbers.
    pub fn identity(&self) -> (u64, String, String) {
        (self.node, self.code.clone(), self.subject.clone())
    }
}
