//! Finds the SAs and policies of a crashed IKE daemon that conflict with those of its successor. This module
//! does no I/O.
//!
//! A restarted strongSwan counts its marks from 1 again, while the kernel still has the old SAs. Two clients
//! behind one NAT can then have the same mark, and the kernel cannot tell them apart. Old SAs without such a
//! conflict are kept, because their clients are still online.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

use holdfast_dataplane::ipsec::{IpsecRequirements, Mode};

use crate::netlink::ipsec::{Action, Policy, XfrmState};

/// The policies of one negotiation are installed together, but their timestamps can differ by this many seconds.
const SAME_NEGOTIATION_S: u64 = 1;

/// The SAs and policies to delete.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct OrphanedSasAndPolicies<'a> {
    pub states: Vec<&'a XfrmState>,
    pub policies: Vec<&'a Policy>,
}

/// All policies and SAs with one mark between one local and one remote address.
#[derive(Default)]
struct XfrmEntriesOfMark<'a> {
    policies: Vec<&'a Policy>,
    /// The outbound SAs, each with the client's port on the NAT, which identifies the client.
    outbound: Vec<(&'a XfrmState, Option<u16>)>,
    inbound: Vec<(&'a XfrmState, Option<u16>)>,
}

/// Finds the orphans. A mark is considered only if all its policies between two addresses protect L2TP on one
/// of the `listen` sockets.
pub(super) fn find<'a>(
    policies: &'a [Policy],
    states: &'a [XfrmState],
    rules: &IpsecRequirements,
    listen: &[SocketAddr],
) -> OrphanedSasAndPolicies<'a> {
    let mut all: HashMap<(IpAddr, IpAddr, u32), XfrmEntriesOfMark<'a>> = HashMap::new();
    for policy in policies.iter().filter(|policy| policy.mark.0 != 0) {
        let [local, remote] = policy.local_and_remote().map(|(net, _)| net.addr());
        all.entry((local, remote, policy.mark.0)).or_default().policies.push(policy);
    }
    all.retain(|_, marked| marked.policies.iter().all(|policy| is_ours(policy, rules, listen)));
    for state in states {
        let (from, to) = state.nat_ports.unzip();
        if let Some(marked) = all.get_mut(&(state.source, state.destination, state.mark)) {
            marked.outbound.push((state, to));
        } else if let Some(marked) = all.get_mut(&(state.destination, state.source, state.set_mark)) {
            marked.inbound.push((state, from));
        }
    }
    OrphanedSasAndPolicies {
        states: all.values().flat_map(XfrmEntriesOfMark::replaced_states).collect(),
        policies: all.values().flat_map(XfrmEntriesOfMark::replaced_policies).collect(),
    }
}

fn is_ours(policy: &Policy, rules: &IpsecRequirements, listen: &[SocketAddr]) -> bool {
    let [(local, port), (remote, _)] = policy.local_and_remote();
    let receives = |socket: &SocketAddr| {
        socket.port() == port && (socket.ip().is_unspecified() || socket.ip() == local.addr())
    };
    (policy.action, policy.mark.1, policy.interface_id) == (Action::Transport, u32::MAX, 0)
        && i32::from(policy.protocol) == libc::IPPROTO_UDP
        && port != 0
        && listen.iter().any(receives)
        && rules.mode(Some(local.addr()), remote.addr()) == Some(Mode::Transport)
}

impl<'a> XfrmEntriesOfMark<'a> {
    /// The SAs for which another client has newer ones in both directions. One direction is not enough: when
    /// a NAT changes a client's port, strongSwan updates the two SAs one after the other.
    fn replaced_states(&self) -> impl Iterator<Item = &'a XfrmState> {
        let newest =
            [&self.outbound, &self.inbound].map(|states| states.iter().max_by_key(|(state, _)| state.added));
        self.outbound.iter().chain(&self.inbound).filter_map(move |(old, old_port)| {
            let [(outbound, port), (inbound, inbound_port)] = [newest[0]?, newest[1]?];
            let is_older = old.added < outbound.added.min(inbound.added);
            (is_older && port == inbound_port && port != old_port).then_some(*old)
        })
    }

    /// Returns the policies that a later negotiation has superseded. strongSwan overwrites an old policy only
    /// if it has the same ports, and a leftover one could outrank the new policy.
    fn replaced_policies(&self) -> impl Iterator<Item = &'a Policy> {
        self.policies.iter().copied().filter(|old| {
            self.policies
                .iter()
                .any(|new| new.direction == old.direction && new.added > old.added + SAME_NEGOTIATION_S)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    // The client with the higher NAT port has the newer SAs.
    use crate::ipsec::associations::tests::client;

    fn orphans<'a>(policies: &'a [Policy], states: &'a [XfrmState]) -> OrphanedSasAndPolicies<'a> {
        let rules = IpsecRequirements { addresses: vec![[192, 0, 2, 1].into()], peers: Vec::new() };
        find(policies, states, &rules, &[([0; 4], 1701).into()])
    }

    #[test]
    fn only_the_older_client_with_a_reused_mark_loses_its_sas() {
        let (old, new, other) = (client(1, 4500), client(1, 61_000), client(2, 4501));
        let (policies, states) = ([new.0, other.0], [old.1, new.1, other.1].concat());
        let found = orphans(&policies, &states);
        assert_eq!(found.states, [&states[0], &states[1]]);
        assert!(found.policies.is_empty());
    }

    #[test]
    fn a_rekey_and_a_changing_nat_port_leave_no_orphans() {
        let (policy, old) = client(1, 4500);
        let rekeyed = old.clone().map(|state| XfrmState { added: 9000, ..state });
        let [_, moved] = client(1, 61_000).1;
        for states in [vec![old[0].clone(), moved], [old, rekeyed].concat()] {
            assert_eq!(orphans(std::slice::from_ref(&policy), &states), OrphanedSasAndPolicies::default());
        }
    }

    #[test]
    fn an_old_policy_for_another_port_is_an_orphan() {
        let (old, states) = client(1, 4500);
        for (added, count) in [(1, 0), (60, 1)] {
            let new = Policy { destination: (old.destination.0, 0), added, ..old };
            assert_eq!(orphans(&[old.clone(), new], &states).policies, vec![&old; count]);
        }
    }

    #[test]
    fn the_sas_of_other_services_are_never_orphans() {
        let (ours, old) = client(1, 4500);
        let states = [old, client(1, 61_000).1].concat();
        for foreign in [
            Policy { source: (ours.source.0, 4789), ..ours },
            Policy { source: (ours.source.0, 0), ..ours },
            Policy { protocol: 6, ..ours },
            Policy { mark: (1, 0xff), ..ours },
            Policy { interface_id: 7, ..ours },
            Policy { action: Action::Tunnel, ..ours },
        ] {
            let both = [foreign, Policy { added: 60, ..ours }];
            assert_eq!(orphans(&both[..1], &states), OrphanedSasAndPolicies::default(), "{both:?}");
            assert_eq!(orphans(&both, &states), OrphanedSasAndPolicies::default(), "{both:?}");
        }
        let listen = [([0; 4], 1701).into()];
        assert_eq!(
            find(&[ours], &states, &IpsecRequirements::default(), &listen),
            OrphanedSasAndPolicies::default()
        );
    }
}
