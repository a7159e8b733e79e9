//! The DNS servers of each session, for the packet threads. Sessions with the same DNS servers share one list.

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::Arc;

use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows;

/// Minimum number of lists at which unused lists are pruned.
const PRUNE_THRESHOLD_MIN: usize = 64;

/// Interns the sessions' lists of DNS servers.
#[derive(Debug)]
pub(crate) struct DnsServerLists {
    known: HashSet<Arc<Vec<IpAddr>>>,
    /// The number of lists at which unused lists are pruned next.
    prune_at: usize,
}

impl Default for DnsServerLists {
    fn default() -> Self {
        Self { known: HashSet::new(), prune_at: PRUNE_THRESHOLD_MIN }
    }
}

impl DnsServerLists {
    /// Returns the shared list of a session's DNS servers.
    pub(crate) fn of(&mut self, row: &SessionRow) -> Arc<Vec<IpAddr>> {
        let servers = rows::dns_servers(row);
        if let Some(known) = self.known.get(&servers) {
            return known.clone();
        }
        if self.known.len() >= self.prune_at {
            self.known.retain(|list| Arc::strong_count(list) > 1);
            self.prune_at = PRUNE_THRESHOLD_MIN.max(2 * self.known.len());
        }
        let servers = Arc::new(servers);
        self.known.insert(servers.clone());
        servers
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::Grant;

    use super::*;

    fn row(server: u16) -> SessionRow {
        let server = std::net::Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, server);
        SessionRow {
            grant: Grant { dns6: vec![server.octets().to_vec()], ..Grant::default() },
            ..SessionRow::default()
        }
    }

    #[test]
    fn equal_lists_are_shared_and_unused_lists_are_pruned() {
        let mut servers = DnsServerLists::default();
        let first = servers.of(&row(1));
        assert_eq!(first.len(), 1);
        assert!(Arc::ptr_eq(&first, &servers.of(&row(1))));
        assert!(servers.of(&SessionRow::default()).is_empty());
        for number in 2..=u16::MAX / 8 {
            servers.of(&row(number));
            assert!(servers.known.len() <= PRUNE_THRESHOLD_MIN);
        }
        assert!(Arc::ptr_eq(&first, &servers.of(&row(1))), "the list is still in use");
    }
}
