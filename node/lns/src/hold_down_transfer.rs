//! Reassigns an address or prefix to a different user during its hold-down.
//!
//! For 30 s after a network is released, the session table assigns it only to its previous user, because a
//! partitioned node may still forward for that user. The wait is unnecessary if RADIUS assigns the network to
//! another user and all forwarding nodes have applied the release. The session then claims the network under
//! the previous user's name and releases it under the new user's name. This transfers the hold-down to the
//! new user, who may use the network immediately.
//!
//! These steps go into the table as one change, together with the row that opens the session. The
//! intermediate rows are not open, so they cause no accounting and no forwarding.

use holdfast_cluster::records::{Grant, PppRow, Prefix, SessionRow};

/// A network in hold-down, and its previous user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReusedPrefix {
    /// The network as stored in the session table.
    pub network: Prefix,
    /// The previous user's name.
    pub from: Vec<u8>,
}

impl ReusedPrefix {
    /// Returns the intermediate rows to write, in order, before `row`.
    pub fn steps(self, row: &SessionRow) -> [SessionRow; 3] {
        let holder = row.user().unwrap_or_default();
        let step = |user: &[u8], addresses: Vec<Prefix>| SessionRow {
            ppp: Some(PppRow { user: user.to_vec(), ..PppRow::default() }),
            grant: Grant {
                addresses,
                link_prefix: None,
                delegated_prefix: None,
                routes: Vec::new(),
                ipv6: None,
                ..row.grant.clone()
            },
            ..row.clone()
        };
        [
            step(&self.from, vec![self.network.clone()]),
            step(holder, vec![self.network]),
            step(holder, Vec::new()),
        ]
    }
}
