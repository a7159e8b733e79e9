//! Distinguishes a duplicate SCCRQ from the SCCRQ of a restarted LAC (S-10, S-11, S-13).
//!
//! An SCCRQ has no local tunnel ID, so it is identified by its source and the tunnel ID that the LAC assigned
//! ([`PeerAddressAndTunnelId`]). An identical SCCRQ with the same key is a duplicate, which the tunnel's
//! control channel acknowledges. A restarted LAC may reuse the key. Its SCCRQ then either differs, or keeps
//! arriving although the tunnel is established. The new tunnel is accepted, but the old one is closed only
//! when the new one is established, because an SCCRQ can be forged.
//!
//! The caller maintains the index from keys to tunnels.

use std::net::SocketAddr;

use holdfast_cluster::records::{TunnelRow, TunnelState};
use holdfast_protocol::TunnelId;

/// Identifies an SCCRQ: the peer's address and port, and the tunnel ID that it assigned (32 bits in L2TPv3).
pub type PeerAddressAndTunnelId = (SocketAddr, u32);

/// Duplicates of an SCCRQ that are tolerated after the SCCCN, because the network may reorder one.
const LATE_DUPLICATES: u32 = 1;

/// The classification of an SCCRQ whose key is already in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepeatedSccrq {
    /// A retransmission of the SCCRQ that created this tunnel. It goes to the tunnel's control channel.
    Duplicate(TunnelId),
    /// The LAC has restarted, but a half-open tunnel still holds the key. That tunnel times out within ten
    /// seconds.
    Busy,
    /// The LAC has restarted, so a new tunnel must be created.
    Restarted,
}

/// The tunnel that currently holds a [`PeerAddressAndTunnelId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExistingPeerTunnel {
    /// The local tunnel ID.
    pub tunnel: TunnelId,
    /// Hash of the tunnel's SCCRQ.
    sccrq_hash: u64,
    /// When the tunnel was created, on the session table's replicated clock.
    created_ms: u64,
    /// Whether the SCCCN has arrived.
    established: bool,
    /// Duplicates of the SCCRQ received after the SCCCN.
    late: u32,
    /// The established tunnel that held the key before.
    supersedes: Option<SupersededTunnel>,
}

/// An established tunnel whose key a newer tunnel has taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SupersededTunnel {
    tunnel: TunnelId,
    sccrq_hash: u64,
    created_ms: u64,
    late: u32,
}

impl ExistingPeerTunnel {
    /// Creates the entry for a new tunnel that is not yet in the session table.
    pub fn claimed(tunnel: TunnelId, sccrq_hash: u64, now_ms: u64) -> Self {
        Self { tunnel, sccrq_hash, created_ms: now_ms, established: false, late: 0, supersedes: None }
    }

    /// Creates the entry from a tunnel's row.
    pub fn of_row(tunnel: TunnelId, row: &TunnelRow) -> Self {
        let sccrq_hash = (*row.sccrq_hash).try_into().map_or(0, u64::from_be_bytes);
        Self {
            established: row.state() == TunnelState::Established,
            ..Self::claimed(tunnel, sccrq_hash, row.created_ms)
        }
    }

    /// Returns whether the SCCCN has arrived.
    pub fn is_established(&self) -> bool {
        self.established
    }

    /// Classifies an SCCRQ with this key, and counts late duplicates.
    pub fn judge(&mut self, sccrq_hash: u64) -> RepeatedSccrq {
        let same = self.sccrq_hash == sccrq_hash;
        match (self.established, same) {
            (false, true) => RepeatedSccrq::Duplicate(self.tunnel),
            (false, false) => RepeatedSccrq::Busy,
            (true, false) => RepeatedSccrq::Restarted,
            (true, true) => {
                self.late = self.late.saturating_add(1);
                if self.late <= LATE_DUPLICATES {
                    RepeatedSccrq::Duplicate(self.tunnel)
                } else {
                    RepeatedSccrq::Restarted
                }
            }
        }
    }

    /// Transfers the key to the tunnel `to`. Returns `false` if the current holder is half-open and therefore
    /// keeps the key.
    pub fn give_way(&mut self, to: Self) -> bool {
        if !self.established {
            return false;
        }
        *self = Self {
            supersedes: Some(SupersededTunnel {
                tunnel: self.tunnel,
                sccrq_hash: self.sccrq_hash,
                created_ms: self.created_ms,
                late: self.late,
            }),
            ..to
        };
        true
    }

    /// Undoes [`Self::give_way`] after the new tunnel has failed. Returns the previous holder of the key, if
    /// there was one.
    pub fn withdrawn(self) -> Option<Self> {
        self.supersedes.map(|earlier| Self {
            tunnel: earlier.tunnel,
            sccrq_hash: earlier.sccrq_hash,
            created_ms: earlier.created_ms,
            established: true,
            late: earlier.late,
            supersedes: None,
        })
    }

    /// Updates the entry from a stored tunnel that has this key. That is the key's current holder or, just
    /// after a process start, an older or newer tunnel with the same key.
    pub fn note(&mut self, row: Self) {
        if self.tunnel == row.tunnel {
            self.established = row.established;
        } else if self.supersedes.is_none_or(|earlier| earlier.tunnel != row.tunnel) {
            // Earlier releases have stored equal creation times. The current holder then counts as the newer tunnel.
            let (mut older, newer) =
                if row.created_ms > self.created_ms { (*self, row) } else { (row, *self) };
            if older.give_way(newer) {
                *self = older;
            }
        }
    }

    /// Returns whether the holder is established and has superseded `tunnel`, which must then be closed.
    pub fn has_replaced(&self, tunnel: TunnelId) -> bool {
        self.established && self.supersedes.is_some_and(|earlier| earlier.tunnel == tunnel)
    }

    /// Returns, only once, the old tunnel that must be closed now that `tunnel` is established.
    pub fn take_superseded(&mut self, tunnel: TunnelId) -> Option<TunnelId> {
        if self.tunnel == tunnel && self.established {
            self.supersedes.take().map(|earlier| earlier.tunnel)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tunnel(id: u16) -> TunnelId {
        TunnelId::new(id).expect("not zero")
    }

    fn half_open(id: u16, hash: u64) -> ExistingPeerTunnel {
        ExistingPeerTunnel::claimed(tunnel(id), hash, 0)
    }

    fn established(id: u16, hash: u64) -> ExistingPeerTunnel {
        ExistingPeerTunnel { established: true, ..half_open(id, hash) }
    }

    #[test]
    fn s_10_identical_sccrq_is_always_a_duplicate_while_half_open() {
        let mut known = half_open(1, 7);
        for _ in 0..10 {
            assert_eq!(known.judge(7), RepeatedSccrq::Duplicate(tunnel(1)));
        }
        assert!(!known.give_way(half_open(2, 7)), "two half-open tunnels never share a key");
    }

    #[test]
    fn s_10_different_sccrq_waits_for_the_half_open_tunnel_to_end() {
        assert_eq!(half_open(1, 7).judge(8), RepeatedSccrq::Busy);
    }

    #[test]
    fn s_11_second_duplicate_after_the_scccn_means_a_restarted_lac() {
        let mut known = half_open(1, 7);
        known.judge(7);
        known.judge(7);
        known.note(established(1, 7));
        assert_eq!(
            known.judge(7),
            RepeatedSccrq::Duplicate(tunnel(1)),
            "repeats before the SCCCN do not count"
        );
        assert_eq!(known.judge(7), RepeatedSccrq::Restarted);
    }

    #[test]
    fn s_11_different_sccrq_for_an_established_tunnel_means_a_restart() {
        assert_eq!(established(1, 7).judge(8), RepeatedSccrq::Restarted);
    }

    #[test]
    fn s_11_old_tunnel_is_closed_only_after_the_new_one_is_established() {
        let mut known = established(1, 7);
        assert!(known.give_way(half_open(2, 8)));
        assert_eq!(known.take_superseded(tunnel(2)), None, "not established yet");
        known.note(established(2, 8));
        assert_eq!(known.take_superseded(tunnel(1)), None);
        assert_eq!(known.take_superseded(tunnel(2)), Some(tunnel(1)));
        assert_eq!(known.take_superseded(tunnel(2)), None, "reported only once");
    }

    #[test]
    fn s_11_abandoned_replacement_tunnel_restores_the_previous_entry() {
        let mut known = established(1, 7);
        known.judge(7);
        let before = known;
        assert!(known.give_way(half_open(2, 8)));
        assert_eq!(known.withdrawn(), Some(before));
        assert_eq!(half_open(3, 7).withdrawn(), None);
    }

    #[test]
    fn s_11_superseded_tunnel_is_found_after_a_restart_in_either_order() {
        let old = established(9, 7);
        let new = ExistingPeerTunnel { created_ms: 5, ..established(2, 8) };
        for (first, second) in [(old, new), (new, old)] {
            let mut known = first;
            known.note(second);
            assert!(known.has_replaced(tunnel(9)) && !known.has_replaced(tunnel(2)));
            assert_eq!(known.take_superseded(tunnel(2)), Some(tunnel(9)));
        }
    }
}
