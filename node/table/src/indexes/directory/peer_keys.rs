//! Finds tunnels by their peer key (the peer's address and tunnel ID), to detect retransmitted SCCRQs and
//! superseded tunnels.

use holdfast_cluster::Initiator;
use holdfast_cluster::records::TunnelState;
use holdfast_lns::admission::sccrq_duplicates::{ExistingPeerTunnel, PeerAddressAndTunnelId, RepeatedSccrq};
use holdfast_protocol::TunnelId;

use super::TunnelSessionIndex;

impl TunnelSessionIndex {
    /// Classifies an SCCRQ whose peer key a tunnel already holds. Returns `None` if the key is free.
    pub fn repeated(&self, key: &PeerAddressAndTunnelId, sccrq_hash: u64) -> Option<RepeatedSccrq> {
        self.peers.get_mut(key).map(|mut known| known.judge(sccrq_hash))
    }

    /// Finds the half-open tunnel for a StopCCN with tunnel ID 0, whose sender has not learned the ID yet.
    /// Established tunnels are never returned: their peers know the ID, so such a StopCCN could be forged.
    pub fn half_open(&self, key: &PeerAddressAndTunnelId) -> Option<TunnelId> {
        let known = self.peers.get(key)?;
        (!known.is_established()).then_some(known.tunnel)
    }

    /// Claims a peer key for a tunnel that is about to be proposed. Returns `false` if a half-open tunnel
    /// holds the key.
    pub fn claim(&self, key: PeerAddressAndTunnelId, new: ExistingPeerTunnel) -> bool {
        let mut claimed = true;
        self.peers.entry(key).and_modify(|known| claimed = known.give_way(new)).or_insert(new);
        claimed
    }

    /// Completes a claim. If the table rejected the tunnel, its ID is freed, it no longer counts towards its
    /// shard's load, and the key returns to its previous holder.
    pub fn claim_judged(&self, key: &PeerAddressAndTunnelId, tunnel: TunnelId, accepted: bool) {
        if accepted {
            return;
        }
        self.ids.give_back(tunnel);
        self.release_shard_slot(tunnel);
        self.release_peer_key(key, tunnel);
    }

    /// Releases a peer key if this tunnel holds it.
    pub(super) fn release_peer_key(&self, key: &PeerAddressAndTunnelId, tunnel: TunnelId) {
        let removed = self.peers.remove_if(key, |_, known| known.tunnel == tunnel);
        // If a half-open tunnel fails, the key returns to the established tunnel that held it before.
        if let Some(earlier) = removed.and_then(|(_, known)| known.withdrawn()) {
            self.peers.insert(*key, earlier);
        }
    }

    /// Returns, only once, the established tunnel that held the key of `tunnel` before its LAC restarted.
    pub(crate) fn superseded_by(&self, tunnel: TunnelId) -> Option<TunnelId> {
        let facts = self.tunnel(tunnel)?;
        let mut known = self.peers.get_mut(&(facts.peer, facts.peer_tunnel))?;
        known.take_superseded(tunnel)
    }

    /// Returns whether the LAC of `tunnel` has restarted and has a new tunnel with the same key. Unlike
    /// [`Self::superseded_by`], the answer does not depend on earlier calls.
    pub fn is_superseded(&self, tunnel: TunnelId) -> bool {
        let Some(facts) = self.tunnel(tunnel).filter(|facts| facts.initiator == Initiator::Peer) else {
            return false;
        };
        let key = (facts.peer, facts.peer_tunnel);
        let is_newer = self.key_holder_created_ms(&key) > Some(facts.created_ms);
        self.peers.get(&key).is_some_and(|known| {
            known.has_replaced(tunnel)
                || (is_newer && known.is_established() && facts.state == TunnelState::Established)
        })
    }

    /// When the stored tunnel that holds a peer key was created.
    pub fn key_holder_created_ms(&self, key: &PeerAddressAndTunnelId) -> Option<u64> {
        let holder = self.peers.get(key)?.tunnel;
        self.read_tunnel(holder, |facts| facts.created_ms)
    }
}
