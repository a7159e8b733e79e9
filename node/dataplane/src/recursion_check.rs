//! Tracks the local tunnel endpoint addresses and ports, to detect L2TP inside L2TP (S-100).

use std::net::{IpAddr, SocketAddr};

/// The local addresses and ports that tunnels use.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalEndpoints {
    /// Each address with the number of tunnels or sockets that use it. A node has few addresses, so a linear
    /// scan is fast.
    addresses: Vec<(IpAddr, u32)>,
    ports: Vec<u16>,
}

impl LocalEndpoints {
    /// The endpoints of a node that listens at `listen` and has no tunnel yet.
    pub(crate) fn new(listen: &[SocketAddr]) -> Self {
        let mut endpoints = Self::default();
        for address in listen {
            if !address.ip().is_unspecified() {
                endpoints.add(address.ip());
            }
            endpoints.ports.push(address.port());
        }
        endpoints
    }

    pub(crate) fn has_address(&self, address: IpAddr) -> bool {
        self.addresses.iter().any(|(known, _)| *known == address)
    }

    pub(crate) fn has_port(&self, port: u16) -> bool {
        self.ports.contains(&port)
    }

    pub(crate) fn add(&mut self, address: IpAddr) {
        match self.addresses.iter_mut().find(|(known, _)| *known == address) {
            Some((_, users)) => *users += 1,
            None => self.addresses.push((address, 1)),
        }
    }

    pub(crate) fn remove(&mut self, address: IpAddr) {
        if let Some(at) = self.addresses.iter().position(|(known, _)| *known == address) {
            self.addresses[at].1 -= 1;
            if self.addresses[at].1 == 0 {
                self.addresses.swap_remove(at);
            }
        }
    }
}
