//! Derives from the kernel's policies and SAs which clients Holdfast can reach in transport mode. This module
//! does no I/O.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use holdfast_dataplane::ipsec::{Mark, SaPair, SasAndInterfaces};

use crate::netlink::ipsec::{Action, Policy, XfrmState};

/// The client's port if the policy names none. Most clients send from L2TP's own port.
const USUAL_PORT: u16 = 1701;

/// Why a transport-mode policy for L2TP cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum UnusablePolicyReason {
    #[error(
        "its SAs lack the unique marks that Holdfast needs; compare strongSwan's configuration with \
         \"holdfast ipsec swanctl-config\""
    )]
    NoMark,
    #[error(
        "a policy with a higher priority lets its datagrams pass in clear text; remove that policy (\"ip xfrm \
         policy\" lists it)"
    )]
    Bypassed,
    #[error(
        "two clients behind this NAT have the same mark; if this lasts, reconnect them, and compare strongSwan's \
         configuration with \"holdfast ipsec swanctl-config\""
    )]
    Ambiguous,
}

/// The result of [`find`].
#[derive(Debug, Default)]
pub(crate) struct FoundAssociations {
    /// The usable SAs, from the oldest to the newest.
    pub associations: Vec<SaPair>,
    /// The clients that cannot be served.
    pub unusable: Vec<(IpAddr, UnusablePolicyReason)>,
}

/// The SAs for datagrams from these local `ports`. An SA that is in `before` keeps the port that was learnt for it,
/// unless its policy names one: a new SA can briefly meet a leftover policy, because it is installed before its own.
pub(super) fn find(
    policies: &[Policy],
    states: &[XfrmState],
    ports: &[u16],
    before: &SasAndInterfaces,
) -> FoundAssociations {
    let mut by_ends: HashMap<_, Vec<&XfrmState>> = HashMap::new();
    for state in states {
        let key = (state.source, state.destination, state.mark.max(state.set_mark));
        by_ends.entry(key).or_default().push(state);
    }
    let passing: Vec<_> = policies.iter().filter(|policy| policy.action == Action::Pass).collect();
    let (mut usable, mut unusable) = (Vec::new(), Vec::new());
    for policy in policies {
        let Some((local, peer)) = l2tp_endpoints(policy, ports) else {
            continue;
        };
        let mark = policy.mark.0;
        let states = |from: IpAddr, to: IpAddr| by_ends.get(&(from, to, mark)).map_or(&[][..], Vec::as_slice);
        let (outbound, inbound) = (states(local.ip(), peer.ip()), states(peer.ip(), local.ip()));
        let Some(newest) = outbound.iter().max_by_key(|state| state.added) else {
            continue;
        };
        let is_bypass =
            |other: &&Policy| other.priority <= policy.priority && other.matches(local, peer, mark);
        let checked = match passing.iter().any(is_bypass) {
            true => Err(UnusablePolicyReason::Bypassed),
            false => check(policy, outbound, inbound),
        };
        let before = (policy.destination.1 == 0).then_some(before);
        match checked {
            Ok(mark) => usable.push((newest.added, association(mark, peer, newest, before))),
            Err(why) => unusable.push((peer.ip(), why)),
        }
    }
    usable.sort_by_key(|(added, sa)| (*added, sa.mark));
    let associations = usable.into_iter().map(|(_, sa)| sa).collect();
    FoundAssociations { associations, unusable }
}

/// Returns the local and remote endpoints if the policy encrypts L2TP in transport mode.
fn l2tp_endpoints(policy: &Policy, ports: &[u16]) -> Option<(SocketAddr, SocketAddr)> {
    let ((local, local_port), (peer, peer_port)) = (policy.source, policy.destination);
    let local_port = ports.iter().find(|port| [0, **port].contains(&local_port))?;
    let peer_port = if peer_port == 0 { USUAL_PORT } else { peer_port };
    (policy.action == Action::Transport && policy.is_for_local_udp())
        .then(|| ((local.addr(), *local_port).into(), (peer.addr(), peer_port).into()))
}

fn check(
    policy: &Policy,
    outbound: &[&XfrmState],
    inbound: &[&XfrmState],
) -> Result<Mark, UnusablePolicyReason> {
    let mark = Mark::new(policy.mark.0).filter(|_| policy.mark.1 == u32::MAX);
    let mark = mark.filter(|mark| inbound.iter().any(|state| state.set_mark == mark.get()));
    let sent_to = outbound.iter().map(|state| state.nat_ports.map(|(_, to)| to));
    let source_ports = inbound.iter().map(|state| state.nat_ports.map(|(from, _)| from));
    let mut nat_ports = sent_to.chain(source_ports);
    let first = nat_ports.next();
    match mark {
        None => Err(UnusablePolicyReason::NoMark),
        Some(_) if nat_ports.any(|port| Some(port) != first) => Err(UnusablePolicyReason::Ambiguous),
        Some(mark) => Ok(mark),
    }
}

fn association(
    mark: Mark,
    peer: SocketAddr,
    outbound: &XfrmState,
    before: Option<&SasAndInterfaces>,
) -> SaPair {
    let nat_port = outbound.nat_ports.map(|(_, to)| to);
    let known =
        before.and_then(|all| all.marked(mark.get(), peer.ip())).filter(|known| known.nat_port == nat_port);
    let nat = if nat_port.is_some() { ", NAT" } else { "" };
    SaPair {
        mark,
        peer: peer.ip(),
        nat_port,
        port: known.map_or_else(|| Arc::new(peer.port().into()), |known| known.port.clone()),
        description: format!("SPI {:08x}, {}{nat}", outbound.spi, outbound.cipher),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    const LOCAL: [u8; 4] = [192, 0, 2, 1];
    const NAT: [u8; 4] = [198, 51, 100, 9];

    /// Builds the policy and SAs that strongSwan installs for a client behind a NAT.
    pub(crate) fn client(mark: u32, nat_port: u16) -> (Policy, [XfrmState; 2]) {
        let [_, block] = Policy::guard(IpAddr::from(LOCAL).into(), 1701);
        let policy = Policy {
            destination: (IpAddr::from(NAT).into(), 52_000),
            priority: 366_000,
            mark: (mark, if mark == 0 { 0 } else { u32::MAX }),
            action: Action::Transport,
            ..block
        };
        let outbound = XfrmState {
            source: LOCAL.into(),
            destination: NAT.into(),
            spi: 0xc0de,
            mark,
            set_mark: 0,
            nat_ports: Some((4500, nat_port)),
            cipher: "cbc(aes)".to_owned(),
            added: u64::from(nat_port),
        };
        let inbound = XfrmState {
            source: NAT.into(),
            destination: LOCAL.into(),
            mark: 0,
            set_mark: mark,
            nat_ports: Some((nat_port, 4500)),
            ..outbound.clone()
        };
        (policy, [outbound, inbound])
    }

    fn found(clients: &[(Policy, [XfrmState; 2])], other: &[Policy]) -> FoundAssociations {
        let policies: Vec<_> = clients.iter().map(|(policy, _)| policy).chain(other).cloned().collect();
        let states: Vec<_> = clients.iter().flat_map(|(_, states)| states.clone()).collect();
        find(&policies, &states, &[1701], &SasAndInterfaces::default())
    }

    #[test]
    fn each_client_behind_a_nat_has_its_mark_and_port() {
        let guard = Policy::guard(IpAddr::from(LOCAL).into(), 1701);
        let found = found(&[client(2, 61_000), client(1, 4500)], &guard);
        let facts = |sa: &SaPair| (sa.mark.get(), sa.nat_port, sa.port.load(Relaxed));
        let seen: Vec<_> = found.associations.iter().map(facts).collect();
        assert_eq!(seen, [(1, Some(4500), 52_000), (2, Some(61_000), 52_000)]);
        assert_eq!(found.associations[0].description, "SPI 0000c0de, cbc(aes), NAT");
        assert!(found.unusable.is_empty());
    }

    #[test]
    fn earlier_port_is_kept_only_if_the_policy_names_none() {
        let before = SasAndInterfaces::new(Vec::new(), found(&[client(3, 4500)], &[]).associations);
        let ports = [1701, 0].map(|port| {
            let (mut policy, states) = client(3, 4500);
            policy.destination.1 = port;
            find(&[policy], &states, &[1701], &before).associations[0].port.load(Relaxed)
        });
        assert_eq!(ports, [1701, 52_000]);
    }

    #[test]
    fn unmarked_bypassed_or_ambiguous_sa_is_not_used() {
        let mut sets_no_mark = client(1, 4500);
        sets_no_mark.1[1].set_mark = 0;
        let bypass = Policy { priority: 175_000, mark: (0, 0), action: Action::Pass, ..client(1, 4500).0 };
        for (clients, other, why) in [
            (vec![client(0, 4500)], None, UnusablePolicyReason::NoMark),
            (vec![sets_no_mark], None, UnusablePolicyReason::NoMark),
            (vec![client(1, 4500)], Some(bypass), UnusablePolicyReason::Bypassed),
            (vec![client(1, 4500), client(1, 61_000)], None, UnusablePolicyReason::Ambiguous),
        ] {
            let found = found(&clients, other.as_slice());
            assert!(found.associations.is_empty(), "{why:?}");
            assert_eq!(found.unusable[0], (NAT.into(), why));
        }
    }
}
