use super::*;
use crate::TableUpdate;
use crate::samples::entries;

const LNS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
const NAT: &str = "198.51.100.9";
const VTI: u32 = 7;
const ETHERNET: u32 = 2;

fn at(ip: &str, port: u16) -> SocketAddr {
    SocketAddr::new(ip.parse().unwrap(), port)
}

fn number(value: u32) -> NonZeroU32 {
    NonZeroU32::new(value).unwrap()
}

/// SAs with clients behind one NAT, each given by its mark and the NAT's port.
fn set_channels(table: &mut ForwardingTable, clients: &[(u32, u16)]) {
    let associations = clients.iter().map(|(mark, nat_port)| SaPair {
        mark: number(*mark),
        peer: NAT.parse().unwrap(),
        nat_port: Some(*nat_port),
        port: Arc::new(1701.into()),
        description: String::new(),
    });
    let channels = SasAndInterfaces::new(vec![(number(VTI), "vti0".to_owned())], associations.collect());
    table.apply(TableUpdate::IpsecChannels(Arc::new(channels)));
}

/// 198.51.100.0/24 must use transport mode, and 203.0.113.0/24 routed mode except for one host.
fn table() -> ForwardingTable {
    let mut table = ForwardingTable::new(&[]);
    let peers = [
        ("203.0.113.99/32", None),
        ("198.51.100.0/24", Some(Mode::Transport)),
        ("203.0.113.0/24", Some(Mode::Routed)),
        ("2001:db8::/32", Some(Mode::Routed)),
    ];
    table.apply(TableUpdate::IpsecRules(Arc::new(IpsecRequirements {
        addresses: Vec::new(),
        peers: peers.map(|(net, mode)| (net.parse().unwrap(), mode)).to_vec(),
    })));
    set_channels(&mut table, &[(1, 4500), (2, 61_000)]);
    table
}

fn open(table: &mut ForwardingTable, id: u16, peer: SocketAddr, ipsec: Option<Mode>) {
    let mut entry = entries::tunnel(id);
    (entry.peer, entry.ipsec) = (peer, ipsec);
    table.apply(TableUpdate::Tunnel(entry));
}

fn receive(table: &ForwardingTable, id: u16, from: SocketAddr, mark: u32, interface: u32) -> bool {
    let [high, low] = id.to_be_bytes();
    let zlb = [0xc8, 2, 0, 12, high, low, 0, 0, 0, 0, 0, 0];
    admits(table, table.ipsec().arrival(from, LNS, mark, interface), LNS, &zlb)
}

fn egress(table: &ForwardingTable, id: u16, payload: PayloadKind) -> Option<(SocketAddr, IpsecPath)> {
    table.ipsec().egress(table.tunnel(id).unwrap(), payload)
}

#[test]
fn sccrq_needs_the_ipsec_protection_of_the_first_matching_rule() {
    let table = table();
    for (from, mark, interface, is_admitted) in [
        (NAT, 1, ETHERNET, true),
        (NAT, 0, ETHERNET, false),
        (NAT, 3, ETHERNET, false),
        (NAT, 0, VTI, false),
        ("198.51.100.8", 1, ETHERNET, false),
        ("203.0.113.1", 0, VTI, true),
        ("203.0.113.1", 1, ETHERNET, false),
        ("203.0.113.99", 0, ETHERNET, true),
        ("10.0.0.1", 0, ETHERNET, true),
    ] {
        let admitted = receive(&table, 0, at(from, 1701), mark, interface);
        assert_eq!(admitted, is_admitted, "{from}, mark {mark}, interface {interface}");
    }
}

#[test]
fn clients_behind_one_nat_each_use_their_own_sa() {
    let mut table = table();
    for (id, mark, nat_port, own_port) in [(4, 1, 4500, 1701), (5, 2, 61_000, 52_000)] {
        let (seen_as, _) = table.ipsec().arrival(at(NAT, own_port), LNS, mark, ETHERNET);
        assert_eq!(seen_as, at(NAT, nat_port));
        open(&mut table, id, seen_as, Some(Mode::Transport));
        assert!(receive(&table, id, at(NAT, own_port), mark, ETHERNET));
        let expected = (at(NAT, own_port), IpsecPath::Sa(number(mark)));
        assert_eq!(egress(&table, id, PayloadKind::Data), Some(expected));
    }
    receive(&table, 4, at(NAT, 1701), 2, ETHERNET);
    let (_, via) = egress(&table, 4, PayloadKind::Data).unwrap();
    assert_eq!(via, IpsecPath::Sa(number(1)), "a neighbour cannot take the tunnel");
}

#[test]
fn ip_protocol_115_is_protected_only_in_routed_mode() {
    let table = table();
    let sccrq = [0, 0, 0, 0, 0xc8, 3, 0, 12, 0, 0, 0, 0, 0, 0, 0, 0];
    let is_admitted = |ip, mark, interface| {
        admits(&table, table.ipsec().arrival(at(ip, 0), LNS, mark, interface), LNS, &sccrq)
    };
    assert!(!is_admitted(NAT, 1, ETHERNET) && !is_admitted("203.0.113.7", 0, ETHERNET));
    assert!(is_admitted("203.0.113.7", 0, VTI));
}

#[test]
fn an_scccn_for_an_unknown_tunnel_needs_the_protection_of_its_addresses() {
    let table = table();
    let scccn = [0xc8, 2, 0, 20, 0, 99, 0, 0, 0, 1, 0, 1, 0x80, 8, 0, 0, 0, 0, 0, 3];
    let is_admitted = |interface| {
        admits(&table, table.ipsec().arrival(at("203.0.113.7", 1701), LNS, 0, interface), LNS, &scccn)
    };
    assert!(is_admitted(VTI) && !is_admitted(ETHERNET));
}

#[test]
fn a_new_sa_carries_data_only_after_the_peer_has_used_it() {
    let mut table = table();
    open(&mut table, 4, at(NAT, 4500), Some(Mode::Transport));
    assert!(receive(&table, 4, at(NAT, 1701), 1, ETHERNET));
    set_channels(&mut table, &[]);
    assert_eq!(egress(&table, 4, PayloadKind::Control), None);
    assert!(!receive(&table, 4, at(NAT, 1701), 1, ETHERNET));
    // After a restart of the IKE daemon, the old mark belongs to another client.
    set_channels(&mut table, &[(1, 61_000), (9, 4500)]);
    let new = Some((at(NAT, 1701), IpsecPath::Sa(number(9))));
    assert_eq!(egress(&table, 4, PayloadKind::Data), None);
    assert_eq!(egress(&table, 4, PayloadKind::Control), new);
    assert!(receive(&table, 4, at(NAT, 1701), 9, ETHERNET));
    assert_eq!(egress(&table, 4, PayloadKind::Data), new);
}

#[test]
fn a_routed_tunnel_uses_only_an_ipsec_interface() {
    let (mut table, lac) = (table(), at("203.0.113.1", 1701));
    open(&mut table, 4, lac, Some(Mode::Routed));
    assert!(receive(&table, 4, lac, 0, VTI) && !receive(&table, 4, lac, 0, ETHERNET));
    for (route, expected) in [(0, None), (ETHERNET, None), (VTI, Some(IpsecPath::Interface(number(VTI))))] {
        table.tunnel(4).unwrap().shared.set_channel(route);
        assert_eq!(egress(&table, 4, PayloadKind::Control).map(|(_, via)| via), expected);
    }
    open(&mut table, 5, at("2001:db8::1", 1701), Some(Mode::Routed));
    table.tunnel(5).unwrap().shared.set_channel(VTI);
    assert_eq!(egress(&table, 5, PayloadKind::Control), None);
}

#[test]
fn tunnel_is_blocked_if_its_ipsec_mode_differs_from_the_configured_one() {
    let (mut table, lac) = (table(), at("203.0.113.1", 1701));
    open(&mut table, 4, lac, None);
    open(&mut table, 5, lac, Some(Mode::Routed));
    let is_blocked = |table: &ForwardingTable, id| {
        egress(table, id, PayloadKind::Control).is_none() && !receive(table, id, lac, 0, VTI)
    };
    assert!(is_blocked(&table, 4) && !is_blocked(&table, 5));
    table.apply(TableUpdate::IpsecRules(Arc::default()));
    assert!(!is_blocked(&table, 4) && is_blocked(&table, 5));
}

#[test]
fn reply_to_an_ipsec_peer_without_a_tunnel_is_never_sent_in_clear_text() {
    let table = table();
    let via = |peer| Some(table.ipsec().stray_egress(None, peer, PayloadKind::Control)?.1);
    assert_eq!(via(at(NAT, 4500)), Some(IpsecPath::Sa(number(1))));
    assert_eq!(via(at(NAT, 1701)), None);
    assert_eq!(via(at("203.0.113.1", 1701)), Some(IpsecPath::Interface(number(VTI))));
    assert_eq!(via(at("10.0.0.1", 1701)), Some(IpsecPath::Plain));
}

#[test]
fn sa_is_replaced_only_by_a_newer_sa_of_the_same_client() {
    let mut table = table();
    set_channels(&mut table, &[(7, 4500), (8, 61_000), (1, 4500)]);
    let successor = |mark, port| table.ipsec().channels.successor(mark, at(NAT, port));
    assert_eq!(successor(7, 4500), Some(number(1)));
    assert_eq!((successor(1, 4500), successor(8, 61_000)), (None, None));
}
