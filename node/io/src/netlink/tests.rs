//! Tests of requests and replies: with prepared replies, and with the kernel in a new network namespace.

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;

use holdfast_dataplane::vrf::{DAEMON_MAC, VrfId};

use super::ipsec::{Policy, XfrmNotification};
use super::*;
use crate::test_namespace::{enter_namespace, shell};

const DONE: u16 = libc::NLMSG_DONE as u16;
const ERROR: u16 = libc::NLMSG_ERROR as u16;

fn reply(kind: u16, flags: libc::c_int, sequence: u32, payload: &[u8]) -> Vec<u8> {
    let mut message = NetlinkRequest::new(kind, flags);
    message.push_bytes(payload);
    let mut message = message.finish(super::OWN_SEQUENCES | sequence);
    message.resize(message.len().next_multiple_of(4), 0);
    message
}

fn ack(sequence: u32, error: i32) -> Vec<u8> {
    reply(ERROR, 0, sequence, &(-error).to_ne_bytes())
}

/// Runs `ask` on a socket that receives these datagrams, and then times out at once.
fn answered_by<T>(datagrams: &[&[u8]], ask: impl FnOnce(&mut Netlink) -> T) -> T {
    let (socket, kernel) = UnixDatagram::pair().expect("sockets");
    socket.set_nonblocking(true).expect("a socket");
    for datagram in datagrams {
        kernel.send(datagram).expect("sent");
    }
    ask(&mut Netlink { socket: OwnedFd::from(socket).into(), sequence: 0 })
}

fn dump(netlink: &mut Netlink) -> io::Result<Vec<Vec<u8>>> {
    netlink.request_dump(&NetlinkRequest::new(26, libc::NLM_F_DUMP), |it| Some(it.to_vec()))
}

/// Moves this thread to a new network namespace, and runs a script there. `$ODD` is a name that is not UTF-8.
fn in_namespace(script: &str) -> Netlink {
    enter_namespace();
    shell(&format!("ODD=$(printf 'caf\\351'); ip link set lo up\n{script}"));
    Netlink::open().expect("a socket")
}

fn find_link(netlink: &mut Netlink, name: &str) -> Option<Link> {
    netlink.links().expect("a dump").into_iter().find(|link| link.name == name)
}

#[test]
fn ack_is_matched_by_sequence_number_and_truncated_ack_is_ignored() {
    let error = |answer: &[u8]| answered_by(&[answer], |it| it.set_link(1, true)).err()?.raw_os_error();
    let refused = ack(1, libc::ENODEV);
    assert_eq!(error(&refused), Some(libc::ENODEV));
    assert_eq!(error(&ack(2, libc::ENODEV)), Some(libc::EAGAIN));
    for length in 0..refused.len() {
        assert_eq!(error(&refused[..length]), Some(libc::EAGAIN));
    }
    answered_by(&[&ack(7, libc::EPERM), &ack(1, 0)], |it| it.set_link(1, true)).expect("accepted");
}

#[test]
fn datagram_is_split_into_messages_and_truncation_is_tolerated() {
    let answer = [reply(24, 0, 1, b"one"), reply(24, 0, 0, b"old"), reply(24, 0, 1, b"two")].concat();
    let read = |answer: &[u8]| answered_by(&[answer, &reply(DONE, 0, 1, &[])], dump).expect("a dump");
    assert_eq!(read(&answer), [b"one", b"two"]);
    for length in 0..answer.len() - 1 {
        assert!(read(&answer[..length]).len() < 2, "{length}");
    }
}

#[test]
fn final_message_of_a_dump_can_carry_an_error() {
    for kind in [DONE, ERROR] {
        let end = |error: i32| answered_by(&[&reply(kind, 0, 1, &error.to_ne_bytes())], dump);
        assert!(end(0).is_ok());
        assert_eq!(end(-libc::EPERM).expect_err("refused").raw_os_error(), Some(libc::EPERM));
    }
}

#[test]
fn interrupted_dump_is_repeated() {
    let interrupted = [reply(24, libc::NLM_F_DUMP_INTR, 1, b"two"), reply(DONE, 0, 1, &[])].concat();
    let complete = [reply(24, 0, 2, b"one"), reply(24, 0, 2, b"two"), reply(DONE, 0, 2, &[])].concat();
    let found = answered_by(&[&interrupted, &complete], dump).expect("the second dump is complete");
    assert_eq!(found, [b"one", b"two"]);
}

#[test]
fn route_in_the_reply_to_another_lookup_is_ignored() {
    let route = [libc::AF_INET as u8, 0, 0, 0, 0, 0, 0, libc::RTN_UNICAST, 0, 0, 0, 0];
    for (sequence, is_found) in [(1, true), (2, false)] {
        let route = reply(libc::RTM_NEWROUTE, 0, sequence, &route);
        let found = answered_by(&[&route, &ack(1, 0)], |it| it.find_route(None, INTERNET[0]));
        assert_eq!(found.expect("answered").is_some(), is_found);
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn names_that_are_not_utf8_hide_no_link_address_or_rule() {
    let mut netlink = in_namespace(
        "ip link add $ODD mtu 1400 type veth peer name plain; ip link set plain alias $ODD
         ip address add 192.0.2.1/24 dev $ODD; ip rule add iif $ODD priority 7 blackhole",
    );
    let links = netlink.links().expect("a dump");
    let link = |name: &str| links.iter().find(|link| link.name == name).expect("listed");
    let odd = link("caf\u{fffd}");
    assert_eq!((odd.kind.as_str(), odd.mtu, odd.below), ("veth", 1400, Some(link("plain").index)));
    let address = InterfaceAddress { interface: odd.index, net: "192.0.2.1/24".parse().expect("a network") };
    assert!(netlink.ipv4_addresses().expect("a dump").contains(&address));
    let rule =
        RoutingRule { priority: 7, input: Some(odd.name.clone()), is_blackhole: true, ..Default::default() };
    assert!(netlink.routing_rules().expect("a dump").contains(&rule));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn link_with_a_message_of_more_than_32_kib_is_listed() {
    let mut netlink = in_namespace(
        "ip link add big type veth peer name small
         seq -f 'link property add dev big altname %0120g' 400 | ip -batch -",
    );
    assert!(find_link(&mut netlink, "big").is_some());
}

#[test]
#[ignore = "needs root: run by the test command"]
fn rules_and_routes_of_a_vrf_are_written_read_back_and_removed() {
    let mut netlink = in_namespace("ip link add wire up type veth peer name peer; ip link set peer up");
    let interface = find_link(&mut netlink, "wire").expect("listed").index;
    let rules =
        [(Dropped::All, false), (Dropped::IcmpTo([192, 0, 2, 1].into()), false), (Dropped::Unrouted, true)]
            .map(|(dropped, is_ipv6)| DropRule { dropped, is_ipv6, input: "wire".into() });
    let routes = ["198.51.100.0/24", "2001:db8::/48"].map(|to| Route {
        to: to.parse().expect("a network"),
        interface,
        table: 1000,
        protocol: ROUTE_PROTOCOL,
        metric: 5,
    });
    for is_wanted in [true, false] {
        for rule in &rules {
            netlink.set_drop_rule(rule, is_wanted).expect("accepted");
        }
        for route in routes.iter().chain(&routes) {
            netlink.set_vrf_route(route, is_wanted).expect("accepted, also when repeated");
        }
        let found = Vec::from_iter(netlink.routing_rules().expect("a dump").iter().filter_map(DropRule::of));
        assert_eq!(found, if is_wanted { &rules[..] } else { &[] });
        assert_eq!(netlink.all_our_routes().expect("a dump"), if is_wanted { &routes[..] } else { &[] });
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn macvlan_is_created_configured_and_removed() {
    let mut netlink = in_namespace("ip link add wire up type veth peer name peer");
    let changes = Netlink::watch_interfaces(Duration::from_millis(1)).expect("a socket");
    let wire = find_link(&mut netlink, "wire").expect("listed");
    // Index 0 means no master, so that the kernel needs no VRF support.
    netlink.add_macvlan("red", VrfId(3), &wire, &Link::default()).expect("accepted");
    assert!(changes.wait_for_change());
    let index = find_link(&mut netlink, "red").expect("listed").index;
    netlink.set_mtu(index, 1400).and_then(|()| netlink.set_link(index, true)).expect("accepted");
    let red = find_link(&mut netlink, "red").expect("listed");
    assert_eq!((red.kind.as_str(), red.mtu, red.is_up), ("macvlan", 1400, true));
    assert_eq!((red.address, red.below), (Some(VrfId(3).mac()), Some(wire.index)));
    for (is_ipv6, is_new) in [(false, true), (false, false), (true, true), (true, false)] {
        assert_eq!(netlink.add_daemon_neighbour(is_ipv6, index).expect("accepted"), is_new);
        netlink.add_unreachable_default(is_ipv6, 1000).expect("accepted, also when repeated");
    }
    let neighbours = netlink.neighbours().expect("a dump");
    assert_eq!(neighbours.iter().filter(|it| it.mac == Some(DAEMON_MAC) && !it.is_learnt).count(), 2);
    let mut defaults = 0;
    netlink.for_each_route(|route, _| defaults += usize::from(route.table == 1000)).expect("a dump");
    assert_eq!(defaults, 2);
    netlink.remove_link(index).expect("accepted");
    assert_eq!(find_link(&mut netlink, "red"), None);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn ipsec_policy_is_installed_announced_and_deleted() {
    in_namespace("");
    let mut xfrm = Netlink::open_protocol(libc::NETLINK_XFRM).expect("XFRM");
    let mut notices = Netlink::watch_ipsec().expect("XFRM");
    assert!(matches!(notices.next_ipsec_notice(Duration::ZERO), XfrmNotification::Nothing));
    let [_, guard] = Policy::guard("192.0.2.1/32".parse().expect("a network"), 1701);
    xfrm.add_guard(&guard).expect("accepted");
    let installed = xfrm.ipsec_policies().expect("a dump");
    assert!(matches!(&installed[..], [policy] if policy.is_installed_form_of(&guard)), "{installed:?}");
    let notice = notices.next_ipsec_notice(Duration::from_secs(20));
    assert!(matches!(&notice, XfrmNotification::Changed(added) if *added == installed), "{notice:?}");
    xfrm.delete_ipsec_policy(&installed[0]).expect("accepted");
    assert_eq!(xfrm.ipsec_policies().expect("a dump"), []);
}
