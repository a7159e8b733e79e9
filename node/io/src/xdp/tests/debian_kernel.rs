//! Tests that need the bonding, 8021q and vrf modules. A host kernel may lack them, so only the suite `kernel` runs
//! these tests, in its emulated machine.

mod vrfs;

use std::collections::BTreeSet;

use nix::sys::socket::{MsgFlags, recv};

use super::end_to_end::raw_socket;
use super::nic_detection::{add_session, wait_for};
use super::*;

/// The router is reached through VLAN 7 on a bond of two members. `balance-xor` picks a member with the same
/// hash as `802.3ad`, but needs no LACP partner.
const BOND: &str = "ip link add bond0 type bond mode balance-xor xmit_hash_policy layer3+4
for member in 1 2; do
    ip link add member$member type veth peer name far$member
    ip link set member$member master bond0
    ip link set far$member up
done
ip link set bond0 up
ip link add link bond0 name vlan7 up type vlan id 7
ip addr add 198.18.0.1/24 dev vlan7
ip neigh replace 198.18.0.2 lladdr 02:00:00:00:00:02 dev vlan7 nud permanent
ip route replace default via 198.18.0.2 dev vlan7";

/// Whether a frame that ends with `payload` has arrived.
fn has_arrived(socket: &impl AsRawFd, payload: &[u8]) -> bool {
    let mut buffer = [0; 2048];
    while let Ok(length) = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT) {
        if buffer[..length].ends_with(payload) {
            return true;
        }
    }
    false
}

#[test]
#[ignore = "needs the bonding and 8021q modules"]
fn vlan_on_a_bond_uses_all_members_with_the_suggested_hash_policy() {
    build_network();
    shell(BOND);
    ["far1", "far2"].into_iter().for_each(enable_gro);
    let interfaces = ["access", "bond0"].map(str::to_owned);
    let fast = start_with(config(&interfaces), XdpRestartState::default());
    add_session(&fast);

    let text = wait_for(&fast, "refused", |status| status.why.is_some());
    let (_, remedy) = text.split_once("run: ").unwrap_or_else(|| panic!("{text}"));
    assert_eq!(remedy, "ip link set bond0 type bond xmit_hash_policy encap3+4");
    shell(remedy);
    wait_for(&fast, "on", |status| status.why.is_none());

    let (lac, far) = (raw_socket("lac"), ["far1", "far2"].map(raw_socket));
    let mut used = BTreeSet::new();
    for flow in 0..32 {
        let packet = udp(false, 4000 + 101 * flow, 7, 50);
        nix::unistd::write(&lac, &upstream(&packet)).expect("the frame is sent");
        let member = (0..10_000).find_map(|_| {
            std::thread::sleep(std::time::Duration::from_millis(1));
            far.iter().position(|socket| has_arrived(socket, &packet[20..]))
        });
        used.insert(member.unwrap_or_else(|| panic!("flow {flow}: {:?}", fast.counted())));
    }
    assert_eq!((used.len(), fast.counted().up), (2, 32));
}
