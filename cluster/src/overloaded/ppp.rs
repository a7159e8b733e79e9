//! Accessors for the fields of a session's PPP state that also store unrelated values. In the list `ncps`,
//! entries other than IPCP and IPV6CP are not network protocols, but markers for other state.

use std::fmt;
use std::time::Duration;

use super::require;
use crate::extensions::Undecodable;
use crate::records::{NcpRow, PppRow};

const IPCP: u32 = 0x8021;
const IPV6CP: u32 = 0x8057;
/// Marker for a switched session, in which another LNS terminates PPP. The entry is open.
const SWITCHED: u32 = 0;
/// An entry in `ncps` with this protocol number and `open` set marks an Ethernet pseudowire that is up. The
/// number is that of PPP's Bridging Control Protocol, but a pseudowire runs no PPP.
const ETHERNET: u32 = 0x8031;
/// Marker for MPPE: a CCP entry that is never open, and whose `local` and `peer` hold the [`MppeKeys`].
const MPPE: u32 = 0x80fd;
/// Marker for a session that is ending: an LCP entry that is never open, and whose `request_id` holds the
/// Acct-Terminate-Cause.
const ENDING: u32 = 0xc021;

/// A session's MPPE keys. Each direction has the start key (16 bytes), the current key (16) and the number of
/// the next packet (8).
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct MppeKeys {
    /// The keys for packets to the peer.
    pub send: [u8; 40],
    /// The keys for packets from the peer.
    pub receive: [u8; 40],
}

/// When a session first opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Opened {
    /// The time on the replicated clock, which stops while the cluster has no leader
    /// ([`crate::Table::now_ms`]).
    pub table_ms: u64,
    /// The time on the replicated clock plus the time without a leader ([`crate::Table::elapsed_ms`]); 0
    /// before table version 6.
    pub elapsed_ms: u64,
}

impl PppRow {
    /// Whether any network protocol is open.
    pub fn is_open(&self) -> bool {
        self.ncps.iter().any(|ncp| ncp.open)
    }

    /// Counts the open network protocols (IPCP and IPV6CP). A switched session or an Ethernet pseudowire has
    /// neither, and counts as 1 while it is up.
    pub fn open_protocols(&self) -> usize {
        self.ncps.iter().filter(|ncp| ncp.open).count()
    }

    /// Returns the IPCP and IPV6CP entries, which have no overloaded fields.
    pub fn network_protocols(&self) -> impl Iterator<Item = &NcpRow> {
        self.ncps.iter().filter(|ncp| matches!(ncp.protocol, IPCP | IPV6CP))
    }

    /// The entry of IPV6CP, open or not.
    pub fn ipv6cp(&self) -> Option<&NcpRow> {
        self.entry(IPV6CP)
    }

    /// Replaces all entries, including the MPPE keys and the terminate cause.
    pub fn set_network_protocols(&mut self, protocols: impl IntoIterator<Item = NcpRow>) {
        self.ncps = protocols.into_iter().collect();
    }

    /// Marks the session as open because another LNS has accepted it.
    pub fn open_as_switched(&mut self, at: Opened) {
        self.open_as(SWITCHED, at);
    }

    /// Marks an Ethernet pseudowire as open.
    pub fn open_as_ethernet(&mut self, at: Opened) {
        self.open_as(ETHERNET, at);
    }

    /// Marks every protocol as not open, and keeps what was negotiated.
    pub fn close_protocols(&mut self) {
        self.ncps.iter_mut().for_each(|ncp| ncp.open = false);
    }

    /// The Acct-Terminate-Cause (RFC 2866 §5.10) of a session that is ending.
    pub fn terminate_cause(&self) -> Option<u32> {
        self.entry(ENDING).map(|mark| mark.request_id)
    }

    /// Marks the session as ending.
    pub fn set_terminate_cause(&mut self, cause: u32) {
        self.replace_entry(NcpRow { protocol: ENDING, request_id: cause, ..NcpRow::default() });
    }

    /// Whether the session has negotiated MPPE.
    pub fn has_mppe(&self) -> bool {
        self.entry(MPPE).is_some()
    }

    /// Returns the MPPE keys, or `None` unless [`Self::has_mppe`]. Invalid keys are an error, because a
    /// default would mean clear text.
    pub fn mppe_keys(&self) -> Result<Option<MppeKeys>, Undecodable> {
        let Some(entry) = self.entry(MPPE) else {
            return Ok(None);
        };
        match (entry.local.as_slice().try_into(), entry.peer.as_slice().try_into()) {
            (Ok(send), Ok(receive)) => Ok(Some(MppeKeys { send, receive })),
            _ => Err(Undecodable::Field("MPPE keys")),
        }
    }

    /// Adds or replaces the keys.
    pub fn set_mppe_keys(&mut self, keys: &MppeKeys) {
        self.replace_entry(NcpRow {
            protocol: MPPE,
            local: keys.send.to_vec(),
            peer: keys.receive.to_vec(),
            ..NcpRow::default()
        });
    }

    /// Returns when the session first opened, or `None` if it never has.
    pub fn opened(&self) -> Option<Opened> {
        (self.opened_ms > 0)
            .then_some(Opened { table_ms: self.opened_ms, elapsed_ms: self.opened_elapsed_ms })
    }

    /// Returns when the session first opened ([`Self::opened`]) on the replicated clock, or 0 if it never
    /// has.
    pub fn opened_table_ms(&self) -> u64 {
        self.opened_ms
    }

    /// Records when the session first opened.
    pub fn set_opened(&mut self, at: Opened) {
        (self.opened_ms, self.opened_elapsed_ms) = (at.table_ms.max(1), at.elapsed_ms);
    }

    /// Returns how long the session has been open. Pass the current [`crate::Table::elapsed_ms`].
    pub fn lasted(&self, elapsed_ms: u64) -> Duration {
        let opened_ms = match self.opened_elapsed_ms {
            0 if self.opened_ms == 1 => 0,
            0 => self.opened_ms,
            opened_ms => opened_ms,
        };
        Duration::from_millis(elapsed_ms.saturating_sub(opened_ms))
    }

    pub(super) fn check_encoding(&self) -> Result<(), Undecodable> {
        self.mppe_keys()?;
        let is_valid = |ncp: &NcpRow| match ncp.protocol {
            IPCP => (ncp.local.len(), ncp.peer.len()) == (4, 4),
            IPV6CP => (ncp.local.len(), ncp.peer.len()) == (8, 8),
            SWITCHED | ETHERNET => true,
            MPPE | ENDING => !ncp.open,
            _ => false,
        };
        require(self.ncps.iter().all(is_valid), "network protocols")
    }

    pub(crate) fn shrink_protocols(&mut self) {
        self.ncps.iter_mut().for_each(|ncp| crate::ids::reallocate_exact(&mut ncp.dns));
        crate::ids::reallocate_exact(&mut self.ncps);
    }

    fn open_as(&mut self, protocol: u32, at: Opened) {
        self.set_opened(at);
        self.ncps = vec![NcpRow { protocol, open: true, ..NcpRow::default() }];
    }

    fn entry(&self, protocol: u32) -> Option<&NcpRow> {
        self.ncps.iter().find(|ncp| ncp.protocol == protocol)
    }

    fn replace_entry(&mut self, entry: NcpRow) {
        self.ncps.retain(|ncp| ncp.protocol != entry.protocol);
        self.ncps.push(entry);
    }
}

impl fmt::Debug for MppeKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MppeKeys").finish_non_exhaustive()
    }
}

/// Leaves out the MPPE keys, so that no log line or panic message with a row shows them.
impl fmt::Debug for NcpRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut row = f.debug_struct("NcpRow");
        row.field("protocol", &self.protocol).field("open", &self.open);
        if self.protocol == MPPE {
            return row.finish_non_exhaustive();
        }
        row.field("request_id", &self.request_id)
            .field("request_hash", &self.request_hash)
            .field("local", &self.local)
            .field("peer", &self.peer)
            .field("dns", &self.dns)
            .field("fixed", &self.fixed)
            .finish()
    }
}
