//! Allocates RADIUS packet identifiers: 256 per socket, on as many sockets as the load needs. The identifier that has
//! been free longest is used first, so that a late reply seldom matches a new request (RFC 2865 §3).

use std::collections::VecDeque;

/// Maximum sockets per server and purpose. Each socket can have 256 requests in flight.
pub const SOCKETS_MAX: u16 = 64;

/// A socket and an identifier on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SocketAndIdentifier {
    /// Socket number, starting at 0.
    pub socket: u16,
    /// The packet's Identifier field.
    pub id: u8,
}

/// The free identifiers of one server.
#[derive(Debug, Default)]
pub(crate) struct IdentifierPool {
    free: VecDeque<SocketAndIdentifier>,
    sockets: u16,
}

impl IdentifierPool {
    /// Whether an identifier is left.
    pub(crate) fn has_free(&self) -> bool {
        !self.free.is_empty() || self.sockets < SOCKETS_MAX
    }

    /// Allocates an identifier. Returns `None` if all identifiers of all sockets are in use.
    pub(super) fn allocate(&mut self) -> Option<SocketAndIdentifier> {
        if self.free.is_empty() && self.sockets < SOCKETS_MAX {
            let socket = self.sockets;
            self.sockets += 1;
            self.free.extend((0..=u8::MAX).map(|id| SocketAndIdentifier { socket, id }));
        }
        self.free.pop_front()
    }

    /// Frees an identifier for another request.
    pub(super) fn release(&mut self, slot: SocketAndIdentifier) {
        self.free.push_back(slot);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn sockets_are_added_on_demand_up_to_the_limit() {
        let mut slots = IdentifierPool::default();
        let first: Vec<SocketAndIdentifier> = (0..256).filter_map(|_| slots.allocate()).collect();
        assert!(first.iter().all(|slot| slot.socket == 0));
        let next = slots.allocate().expect("another socket");
        assert_eq!((next.socket, next.id), (1, 0));
        let all: BTreeSet<SocketAndIdentifier> =
            std::iter::from_fn(|| slots.allocate()).chain(first).chain([next]).collect();
        assert_eq!(all.len(), usize::from(SOCKETS_MAX) * 256);
        slots.release(next);
        assert_eq!(slots.allocate(), Some(next));
    }

    #[test]
    fn least_recently_used_identifier_is_allocated_first() {
        let mut slots = IdentifierPool::default();
        let slot = slots.allocate().expect("a slot");
        slots.release(slot);
        let others: Vec<SocketAndIdentifier> = (0..255).filter_map(|_| slots.allocate()).collect();
        assert!(!others.contains(&slot));
        assert_eq!(slots.allocate(), Some(slot));
    }
}
