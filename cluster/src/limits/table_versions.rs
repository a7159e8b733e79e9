//! The versions of the session table.

/// The newest table version (format and meaning of commands and rows) that this binary supports. A log entry
/// of a newer version stops the replica. A table starts at version 1, and uses a version that all members
/// support ([`crate::Table::version`]).
///
/// Version 18 stores every value of a row in a named field. [`crate::migrate`] has the earlier versions.
///
/// A build with `--cfg holdfast_next` imitates a future release. It has one more version, in which rows gain
/// a field (`replica::next_release`). Such a build only serves to test upgrades, and is never released.
pub const COMMAND_VERSION: u32 = if cfg!(holdfast_next) { 19 } else { 18 };

/// The first version with [`crate::records::Ipv6Grant`]. DHCPv6 leases addresses only from this version on, because a
/// member with an earlier release would refuse their renewal.
pub const IPV6_VERSION: u32 = 18;

/// The first version that stores which nodes are in maintenance.
pub const MAINTENANCE_VERSION: u32 = 18;

/// The first version that stores blackholes.
pub const BLACKHOLE_VERSION: u32 = 18;

/// The first version that stores intercept orders.
pub const INTERCEPT_VERSION: u32 = 18;

/// The first version that counts the ends of calls.
pub const CALL_ENDS_VERSION: u32 = 18;

/// The version of a table that has never been raised.
pub const FIRST_VERSION: u32 = 1;

/// The newest table version of the previous release, to which an upgrade can be rolled back.
pub const ROLLBACK_VERSION: u32 = 17;

/// The oldest table version at which a node serves. A starting node raises an older table to it, and no member may
/// support less. Only a finalization raises an existing table further.
pub const MINIMUM_VERSION: u32 = 17;

/// The newest supported version of the snapshot's contents. A newer snapshot is refused. Only a cluster that
/// was recovered writes version 2: it has a cluster generation, which a binary that supports only version 1
/// would drop.
pub(crate) const SNAPSHOT_VERSION: u32 = 2;
