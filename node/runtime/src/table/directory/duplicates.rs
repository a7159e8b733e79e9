//! Finds tunnels by the peer's address and tunnel ID, to detect retransmitted SCCRQs and superseded tunnels.

use holdfast_protocol::TunnelId;

use super::Directory;
use crate::lns::repeats::{Known, PeerKey, Repeat};

impl Directory {
    /// What an SCCRQ under this key is; `None` if nobody holds the key.
    pub fn repeated(&self, key: &PeerKey, sccrq_hash: u64) -> Option<Repeat> {
        self.peers.get_mut(key).map(|mut known| known.judge(sccrq_hash))
    }

    /// The half-open tunnel that holds this key. An established one does not listen to messages without its id: its peer
    /// knows that, and whoever only guesses the peer's address does not.
    pub fn half_open(&self, key: &PeerKey) -> Option<TunnelId> {
        let known = self.peers.get(key)?;
        (!known.is_established()).then_some(known.tunnel)
    }

    /// A tunnel is about to be proposed for this key. `false` if another one holds it half-open.
    pub fn claim(&self, key: PeerKey, new: Known) -> bool {
        let mut claimed = true;
        self.peers
            .entry(key)
            .and_modify(|known| claimed = known.give_way(new))
            .or_insert(new);
        claimed
    }

    /// The claim has become a tunnel, which keeps its place, or, if it was refused, nothing: the key goes back to who had it.
    pub fn claim_judged(&self, key: &PeerKey, tunnel: TunnelId, accepted: bool) {
        if accepted {
            return;
        }
        self.ids.give_back(tunnel);
        self.unload(tunnel);
        self.disclaim(key, tunnel);
    }

    /// Lets a key go, if this tunnel holds it.
    pub(super) fn disclaim(&self, key: &PeerKey, tunnel: TunnelId) {
        let gone = self.peers.remove_if(key, |_, known| known.tunnel == tunnel);
        // A half-open tunnel that came to nothing leaves the key to the established one that had it before.
        if let Some(earlier) = gone.and_then(|(_, known)| known.withdrawn()) {
            self.peers.insert(*key, earlier);
        }
    }

    /// The established tunnel that held the key of `tunnel` before: its LAC has restarted and forgotten it. Told once.
    pub fn superseded_by(&self, tunnel: TunnelId) -> Option<TunnelId> {
        let facts = self.tunnel(tunnel)?;
        let mut known = self.peers.get_mut(&(facts.peer, facts.peer_tunnel))?;
        known.take_superseded(tunnel)
    }

    /// Whether the LAC of `tunnel` has restarted and has a new tunnel under its key; known from the rows alone.
    pub fn is_superseded(&self, tunnel: TunnelId) -> bool {
        self.tunnel(tunnel).is_some_and(|facts| {
            let known = self.peers.get(&(facts.peer, facts.peer_tunnel));
            known.is_some_and(|known| known.has_replaced(tunnel))
        })
    }
}
