//! Detects that a wide Framed-IP-Netmask describes a network that subscribers share, and not the subnet of
//! one of them. A network counts as shared once two different users are online in it. Its route is then
//! withheld, so that it does not lead to one subscriber.
//!
//! Every node sees every session, so each node detects this independently and withdraws the route without a
//! commit. The session table only keeps the result for nodes that start later.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use holdfast_cluster::limits::SHARED_NETWORKS_MAX;
use holdfast_cluster::records::SessionRow;
use holdfast_cluster::table::SharedNetworks;
use holdfast_lns::rows::netmask;
use holdfast_protocol::SessionIds;
use ipnet::Ipv4Net;

/// The IPv4 address, the user and the netmask of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SubscriberAddressing {
    pub(crate) address: Ipv4Addr,
    /// A hash that the sessions of one user have in common.
    pub(crate) user: u64,
    /// The network of the session's wide netmask.
    pub(crate) claim: Option<Ipv4Net>,
}

/// The wide netmasks in use, and the networks that are known to be shared.
#[derive(Debug, Default)]
pub struct NetmaskIndex {
    /// The user of each address and session; a customer's lines can share an address. `None` serves only as the lower
    /// bound of a search.
    online: BTreeMap<(Ipv4Addr, Option<SessionIds>), u64>,
    /// The sessions whose netmask claims each network. Unless the network is in `shared`, only one user is
    /// online in it.
    claims: BTreeMap<Ipv4Net, BTreeSet<SessionIds>>,
    /// The shared networks, including `stored`. Beyond [`SHARED_NETWORKS_MAX`], a network is removed with its
    /// last claim.
    shared: BTreeSet<Ipv4Net>,
    stored: SharedNetworks,
    /// `[login] netmask_routes = "all"`.
    routes_all: bool,
    /// The sessions that have gained or lost their route, and whose forwarding entries do not show that yet.
    changed: BTreeSet<SessionIds>,
}

impl NetmaskIndex {
    /// Whether a netmask must not route this network.
    pub fn is_withheld(&self, network: Ipv4Net) -> bool {
        !self.routes_all && self.shared.contains(&network)
    }

    /// Returns all networks that a netmask must not route.
    pub fn withheld(&self) -> impl Iterator<Item = Ipv4Net> {
        self.shared.iter().copied().filter(|_| !self.routes_all)
    }

    /// The wide networks that a netmask routes to a subscriber now.
    pub fn routed(&self) -> impl Iterator<Item = Ipv4Net> {
        self.claims.keys().copied().filter(|network| !self.is_withheld(*network))
    }

    /// Returns the withheld networks that are not in the table yet, up to the table's limit.
    pub fn unstored(&self) -> Vec<(Ipv4Addr, u8)> {
        let free = self.shared.len().min(SHARED_NETWORKS_MAX).saturating_sub(self.stored.len());
        self.withheld().map(key).filter(|key| !self.stored.contains(key)).take(free).collect()
    }

    /// Returns the row, with its netmask's route removed if that route is withheld.
    pub fn effective(&self, row: &Arc<SessionRow>) -> Arc<SessionRow> {
        let mut row = row.clone();
        let claim = row.ppp.as_ref().and_then(netmask::wide_route);
        if claim.is_some_and(|network| self.is_withheld(network))
            && let Some(ppp) = &mut Arc::make_mut(&mut row).ppp
        {
            ppp.routes.pop();
        }
        row
    }

    /// Adds a shared network that another member has detected.
    pub fn adopt(&mut self, network: Ipv4Net) {
        if self.shared.len() < SHARED_NETWORKS_MAX {
            self.mark_shared(network);
        }
    }

    /// Whether the sessions that are online prove that the network is shared.
    pub fn is_contested(&self, network: Ipv4Net) -> bool {
        let mut users = self.users(network);
        self.claims.contains_key(&network)
            && users.next().is_some_and(|first| users.any(|user| user != first))
    }

    /// Forgets that a network is shared, unless the sessions online still prove it or the session table lists
    /// it.
    pub fn clear(&mut self, network: Ipv4Net) {
        if !self.is_contested(network) && !self.stored.contains(&key(network)) && self.shared.remove(&network)
        {
            self.note_change(network);
        }
    }

    /// Applies a change of a session. Returns the networks that the change proves to be shared.
    pub(crate) fn replace(
        &mut self,
        ids: SessionIds,
        before: Option<SubscriberAddressing>,
        after: Option<SubscriberAddressing>,
    ) -> Vec<Ipv4Net> {
        if before == after {
            return Vec::new();
        }
        if let Some(before) = before {
            self.remove(ids, before);
        }
        let mut found = after.map_or_else(Vec::new, |after| self.insert(ids, after));
        found.retain(|network| self.mark_shared(*network) && !self.routes_all);
        found
    }

    /// Applies the table's list of shared networks and the `netmask_routes` setting.
    pub(crate) fn sync(&mut self, stored: &SharedNetworks, routes_all: bool) {
        if !Arc::ptr_eq(stored, &self.stored) {
            let before = std::mem::replace(&mut self.stored, stored.clone());
            let network = |&(address, length)| Ipv4Net::new_assert(address, length);
            before.difference(stored).for_each(|key| self.clear(network(key)));
            stored.difference(&before).for_each(|key| _ = self.mark_shared(network(key)));
        }
        if std::mem::replace(&mut self.routes_all, routes_all) != routes_all {
            let claims = self.shared.iter().filter_map(|network| self.claims.get(network));
            self.changed.extend(claims.flatten());
        }
    }

    /// Up to `most` of the sessions that need a new forwarding entry.
    pub(crate) fn take_changed(&mut self, most: usize) -> Vec<SessionIds> {
        std::iter::from_fn(|| self.changed.pop_first()).take(most).collect()
    }

    fn insert(&mut self, ids: SessionIds, new: SubscriberAddressing) -> Vec<Ipv4Net> {
        let around = std::iter::successors(Some(Ipv4Net::from(new.address)), Ipv4Net::supernet);
        let mut found: Vec<_> = around
            .take_while(|_| !self.claims.is_empty())
            .filter(|network| self.claims.contains_key(network))
            .filter(|network| self.users(*network).next().is_some_and(|user| user != new.user))
            .collect();
        self.online.insert((new.address, Some(ids)), new.user);
        if let Some(network) = new.claim {
            let sessions = self.claims.entry(network).or_default();
            sessions.insert(ids);
            if sessions.len() == 1 && self.is_contested(network) {
                found.push(network);
            }
        }
        found
    }

    fn remove(&mut self, ids: SessionIds, old: SubscriberAddressing) {
        self.online.remove(&(old.address, Some(ids)));
        if let Some(network) = old.claim
            && let Some(sessions) = self.claims.get_mut(&network)
            && sessions.remove(&ids)
            && sessions.is_empty()
        {
            self.claims.remove(&network);
            if self.shared.len() > SHARED_NETWORKS_MAX {
                self.clear(network);
            }
        }
    }

    /// Marks a network as shared. Returns `false` if it already was.
    fn mark_shared(&mut self, network: Ipv4Net) -> bool {
        let is_new = self.shared.insert(network);
        if is_new {
            self.note_change(network);
        }
        is_new
    }

    fn note_change(&mut self, network: Ipv4Net) {
        self.changed.extend(self.claims.get(&network).into_iter().flatten());
    }

    fn users(&self, network: Ipv4Net) -> impl Iterator<Item = u64> {
        self.online
            .range((network.network(), None)..)
            .map_while(move |((address, _), user)| network.contains(address).then_some(*user))
    }
}

/// A network as the session table stores it.
pub fn key(network: Ipv4Net) -> (Ipv4Addr, u8) {
    (network.network(), network.prefix_len())
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    const NET: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(203, 0, 113, 0), 25);

    /// The last byte of the address, the user, and whether the reply has the netmask.
    type TestLogin = (u8, u64, bool);

    fn ids(host: u8) -> SessionIds {
        TunnelId::new(1).zip(SessionId::new(host.into())).expect("not zero")
    }

    fn subscriber((host, user, has_mask): TestLogin) -> Option<SubscriberAddressing> {
        Some(SubscriberAddressing {
            address: [203, 0, 113, host].into(),
            user,
            claim: has_mask.then_some(NET),
        })
    }

    fn online(logins: &[TestLogin]) -> NetmaskIndex {
        let mut netmasks = NetmaskIndex::default();
        for login in logins {
            netmasks.replace(ids(login.0), None, subscriber(*login));
        }
        netmasks
    }

    #[test]
    fn subnet_with_two_users_is_marked_shared_in_any_login_order() {
        for (logins, is_shared) in [
            (&[(1, 1, true), (2, 2, true)][..], true),
            (&[(1, 1, true), (2, 2, false)], true),
            (&[(1, 1, false), (9, 2, false), (2, 1, true)], true),
            (&[(1, 1, true), (2, 1, true)], false),
            (&[(1, 1, true), (128, 2, false)], false),
            (&[(1, 1, false), (2, 2, false)], false),
        ] {
            assert_eq!(online(logins).is_withheld(NET), is_shared, "{logins:?}");
        }
    }

    #[test]
    fn subnet_used_by_one_user_at_a_time_is_not_marked_shared() {
        let mut netmasks = online(&[(1, 1, true)]);
        netmasks.replace(ids(1), subscriber((1, 1, true)), None);
        netmasks.replace(ids(2), None, subscriber((2, 2, true)));
        assert!(netmasks.routed().eq([NET]));
    }

    #[test]
    fn subnet_stays_marked_shared_while_two_users_are_in_it() {
        let mut netmasks = online(&[(1, 1, true), (2, 2, false)]);
        assert_eq!(netmasks.take_changed(9), [ids(1)]);
        let stored = Arc::new(BTreeSet::from_iter(netmasks.unstored()));
        netmasks.sync(&stored, false);
        assert!(netmasks.unstored().is_empty());
        netmasks.sync(&Arc::default(), false);
        assert_eq!(netmasks.unstored(), [key(NET)]);

        netmasks.replace(ids(2), subscriber((2, 2, false)), None);
        for (stored, routes_all, is_withheld) in
            [(&stored, true, false), (&stored, false, true), (&Arc::default(), false, false)]
        {
            netmasks.sync(stored, routes_all);
            assert_eq!((netmasks.is_withheld(NET), netmasks.take_changed(9)), (is_withheld, vec![ids(1)]));
        }
    }

    #[test]
    fn shared_subnet_over_the_storage_limit_is_unrouted_only_while_in_use() {
        let mut netmasks = online(&[(1, 1, true)]);
        for number in 0..=SHARED_NETWORKS_MAX as u32 {
            netmasks.adopt(Ipv4Net::new_assert((number << 8).into(), 24));
        }
        netmasks.replace(ids(2), None, subscriber((2, 2, false)));
        assert!(netmasks.is_withheld(NET));
        assert_eq!(netmasks.unstored().len(), SHARED_NETWORKS_MAX);
        netmasks.replace(ids(1), subscriber((1, 1, true)), None);
        assert_eq!(netmasks.withheld().count(), SHARED_NETWORKS_MAX);
    }
}
