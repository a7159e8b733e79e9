//! Stores the IPv4 networks in which releases up to 0.4.0 have found the addresses of several subscribers. Nothing
//! reads them any more, but their log entries must replay, and a member that is rolled back needs them.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use super::{Refusal, Table};
use crate::commands::command::Kind;
use crate::commands::{ChangeSharedNetworks, Command};
use crate::limits::SHARED_NETWORKS_MAX;
use crate::records::Prefix;

/// The first address and the prefix length of each network. A change replaces the `Arc`.
pub type SharedNetworks = Arc<BTreeSet<(Ipv4Addr, u8)>>;

impl Command {
    /// Adds and removes shared networks.
    pub fn change_shared_networks(
        add: impl IntoIterator<Item = (Ipv4Addr, u8)>,
        remove: impl IntoIterator<Item = (Ipv4Addr, u8)>,
    ) -> Self {
        let (add, remove) = (encode(add), encode(remove));
        Self {
            kind: Some(Kind::ChangeSharedNetworks(ChangeSharedNetworks { add, remove })),
            ..Self::default()
        }
    }
}

impl Table {
    /// The IPv4 networks in which several subscribers have their addresses. Their changes produce no
    /// [`super::Effect`].
    pub fn shared_networks(&self) -> &SharedNetworks {
        &self.shared_networks
    }

    pub(super) fn change_shared_networks(
        &mut self,
        add: &[Prefix],
        remove: &[Prefix],
    ) -> Result<(), Refusal> {
        let mut networks = BTreeSet::clone(&self.shared_networks);
        for prefix in add {
            networks.insert(decode(prefix)?);
        }
        for prefix in remove {
            networks.remove(&decode(prefix)?);
        }
        if networks.len() > SHARED_NETWORKS_MAX {
            return Err(Refusal::Full("shared networks"));
        }
        self.shared_networks = Arc::new(networks);
        Ok(())
    }
}

pub(super) fn encode(networks: impl IntoIterator<Item = (Ipv4Addr, u8)>) -> Vec<Prefix> {
    let prefix =
        |(address, length): (Ipv4Addr, u8)| Prefix { length: length.into(), ..Prefix::host(address.into()) };
    networks.into_iter().map(prefix).collect()
}

fn decode(prefix: &Prefix) -> Result<(Ipv4Addr, u8), Refusal> {
    match (prefix.ip(), prefix.length) {
        (Some(IpAddr::V4(address)), length @ 1..32) if address.to_bits() << length == 0 => {
            Ok((address, length as u8))
        }
        _ => Err(Refusal::Malformed("not an IPv4 network")),
    }
}
