//! The versions of the session table, and the first version of each feature.

/// The newest table version (format and meaning of commands and rows) that this binary supports. A log entry
/// of a newer version stops the replica. A table starts at version 1, and uses a version that all members
/// support ([`crate::Table::version`]).
///
/// * Version 2 adds `Assign`, `Move` and `Raise`.
/// * Version 3 checks which node proposed a change.
/// * Version 4 adds `Finalize`, and lets a session replace that of another user.
/// * Version 5 stores the CoA and Disconnect requests that were applied to a session.
/// * Version 6 tracks the time spent without a leader.
/// * Version 7 makes a full outbox drop from the subscriber line with the most pending accounting records.
/// * Version 8 adds outbound tunnels and switched sessions.
/// * Version 9 adds site-to-site tunnels.
/// * Version 10 stores the timers of failure detection, outgoing calls, the IPsec mode of a tunnel, MPPE
///   keys, L2TPv3 and rate limits derived from the line speed.
/// * Version 11 gives the nodes even shares of the groups, and has capacity for the addresses and accounting
///   records of a larger mass redial.
/// * Version 12 adds the extension lists of rows, and ride-through.
/// * Version 13 stores the networks that subscribers share, and expiry dates.
/// * Version 14 stores quotas and the state of backup lines, and lets a customer's lines share addresses.
/// * Version 15 gives each VRF its own addresses.
/// * Version 16 stores the tags of routes.
/// * Version 17 stores the NAS attributes of sessions, the sources of their limits, unanswered calls and the progress
///   towards the skip after a ride-through, marks unverified sessions, and gives pending accounting records an
///   extension list.
/// * Version 18 stores every value of a row in a named field.
///
/// A build with `--cfg holdfast_next` imitates a future release. It has one more version, in which rows gain
/// a field (`replica::next_release`). Such a build only serves to test upgrades, and is never released.
pub const COMMAND_VERSION: u32 = if cfg!(holdfast_next) { 19 } else { 18 };

/// The version of a table that has never been raised.
pub const FIRST_VERSION: u32 = 1;

/// The newest table version of the previous release, to which an upgrade can be rolled back.
pub const ROLLBACK_VERSION: u32 = 17;

/// The oldest table version at which a node serves. A starting node raises an older table to it, and no member may
/// support less. Only a finalization raises an existing table further.
pub const MINIMUM_VERSION: u32 = 17;

/// First table version in which only the owner node may change a tunnel. The check needs a version because an
/// older binary would accept changes that this one refuses.
pub(crate) const PROPOSER_CHECKED_FROM: u32 = 3;

/// First table version in which a pending Accounting Stop carries the session's traffic counters, and both
/// Start and Stop carry the local tunnel address.
pub const TRAFFIC_FINAL_FROM: u32 = 4;

/// First table version in which a session may explicitly take over the address of another user's session.
pub(crate) const REPLACE_ANY_FROM: u32 = 4;

/// First table version that tracks the time spent without a leader; see [`crate::Table::elapsed_ms`].
pub const ELAPSED_FROM: u32 = 6;

/// First table version in which a full outbox (the queue of pending accounting records) drops the oldest
/// record of the subscriber line with the most pending records, instead of the oldest record overall.
pub(crate) const FAIR_EVICTION_FROM: u32 = 7;

/// First table version with tunnel switching to other LNSs.
pub const SWITCHING_FROM: u32 = 8;

/// First table version with L2TPv3, for PPP and for Ethernet.
pub const L2TPV3_FROM: u32 = 10;

/// First table version that stores the failure timeout and the lease ([`crate::Timers`]).
pub const TIMERS_FROM: u32 = 10;

/// First table version in which `Assign` spreads the tunnel groups evenly over the nodes
/// ([`crate::table::GroupAssignment`]) instead of using rendezvous hashing.
pub const EVEN_SHARES_FROM: u32 = 11;

/// First table version in which [`outbox_max`](super::outbox_max) is higher, and
/// [`RELEASES_MAX`](super::RELEASES_MAX) never blocks the reuse of a released address.
pub(crate) const MASS_REDIAL_FROM: u32 = 11;

/// First table version in which a node without a quorum may acknowledge and discard control messages, because
/// every possible owner of a tunnel can skip the resulting gap in the sequence numbers.
pub const RIDE_THROUGH_FROM: u32 = 12;

/// First table version in which rows have [extension lists](crate::extensions).
pub(crate) const EXTENSIONS_FROM: u32 = 12;

/// First table version that stores [shared networks](crate::Table::shared_networks): IPv4 networks that
/// contain the addresses of several subscribers.
pub const SHARED_NETWORKS_FROM: u32 = 13;

/// First table version in which a customer's lines may share addresses, and a line may be marked as silent.
pub const MULTI_LINE_FROM: u32 = 14;

/// First table version in which a session may be in a [VRF](crate::records::Vrf).
pub const VRFS_FROM: u32 = 15;

/// First table version that stores [`NasAttributes`](crate::records::NasAttributes), and the
/// [extensions of pending accounting records](crate::Table::pending_extensions).
pub const NAS_ATTRIBUTES_FROM: u32 = 17;

/// First table version in which a session may have [`ServiceSources`](crate::records::ServiceSources).
pub const SERVICE_SOURCES_FROM: u32 = 17;

/// The newest supported version of the snapshot's contents. A newer snapshot is refused. Only a cluster that
/// was recovered writes version 2: it has a cluster generation, which a binary that supports only version 1
/// would drop.
pub(crate) const SNAPSHOT_VERSION: u32 = 2;
