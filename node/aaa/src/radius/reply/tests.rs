//! Tests of how Access-Accept and Access-Reject packets are interpreted.

use std::assert_matches;
use std::net::Ipv4Addr;
use std::sync::LazyLock;

use holdfast_cluster::records::Service;
use holdfast_config::values::reserved_networks::ROUTES_MAX;
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment};
use ipnet::IpNet;
use proptest::prelude::*;

use super::addresses_dns_and_mtu::{NAS_PICKS, USER_PICKS};
use super::*;
use crate::Policies;
use crate::fixtures::encoded;
use crate::radius::Builder;

fn request_info() -> AccessRequestInfo<'static> {
    // With a fallback policy, every policy or filter name is accepted.
    static POLICIES: LazyLock<Policies> = LazyLock::new(|| Policies::new(&[], &[], Some("fallback")));
    AccessRequestInfo {
        name: b"bob",
        user: "bob",
        ms_chap: false,
        group: "main",
        passes_on: true,
        this_lns: &[],
        context: AttributeContext { policies: &POLICIES, ..AttributeContext::default() },
    }
}

/// Builds and interprets a reply. Returns the decision, and the attributes that were ignored as invalid.
fn interpret_reply(
    code: Code,
    request: &AccessRequestInfo<'_>,
    write: impl FnOnce(&mut Builder),
) -> (LoginDecision, Vec<String>) {
    let octets = encoded(code, write);
    let ParsedReply { decision, findings, .. } = read(&Packet::parse(&octets).expect("well-formed"), request);
    let invalid = findings.iter().filter(|finding| matches!(finding.outcome, Outcome::Invalid(_)));
    (decision, invalid.map(ToString::to_string).collect())
}

fn decide(
    code: Code,
    request: &AccessRequestInfo<'_>,
    write: impl FnOnce(&mut Builder),
) -> Result<LoginDecision, String> {
    match interpret_reply(code, request, write).0 {
        LoginDecision::Unusable(why) => Err(why),
        decision => Ok(decision),
    }
}

fn accept(write: impl FnOnce(&mut Builder)) -> Result<SubscriberProfile, String> {
    match decide(Code::ACCESS_ACCEPT, &request_info(), write)? {
        LoginDecision::Accept(profile) => Ok(*profile),
        other => Err(format!("{other:?}")),
    }
}

#[track_caller]
fn refusal_of(code: Code, write: impl FnOnce(&mut Builder)) -> AccessRejectReason {
    match interpret_reply(code, &request_info(), write).0 {
        LoginDecision::Refuse(refusal) => refusal,
        other => panic!("{other:?}"),
    }
}

/// The session timeout, the idle timeout and the interim interval, in seconds.
fn timers(SubscriberProfile { grant, .. }: &SubscriberProfile) -> (u32, u32, u32) {
    (grant.session_timeout_s(), grant.idle_timeout_s(), grant.interim_interval_s())
}

/// The IPv6 networks and pools of a profile, in their order.
fn prefixes(profile: &SubscriberProfile) -> String {
    let all = profile.prefixes.iter().map(|(kind, source)| match source {
        PrefixAssignment::Fixed(net) => format!("{kind:?} {net}"),
        PrefixAssignment::Pool(name) => format!("{kind:?} pool {}", name.clone().unwrap_or_default()),
    });
    Vec::from_iter(all).join(", ")
}

fn net(text: &str) -> IpNet {
    text.parse().expect("a prefix")
}

#[test]
fn empty_accept_assigns_from_the_default_pool() {
    let profile = accept(|_| {}).expect("accepted");
    assert_eq!(profile.ipv4, Some(AddressAssignment::Pool(None)));
    assert_eq!((profile.user.as_str(), profile.grant.identity.server_group.as_str()), ("bob", "main"));
    assert_eq!(profile.grant.service, Service::default());
}

// This test is long because one reply contains all known attributes.
#[test]
fn all_known_reply_attributes_are_applied() {
    let profile = accept(|b| {
        b.text(1, "bob@isp")
            .u32(6, 2)
            .u32(7, 1)
            .ipv4(8, [10, 0, 0, 9].into())
            .ipv4(9, [255, 255, 255, 248].into());
        b.text(88, "ignored")
            .text(11, "customers")
            .text(11, "20M/5M")
            .u32(12, 1400)
            .text(18, "wel")
            .text(18, "come");
        b.text(22, "192.168.5.0/24 0.0.0.0 7")
            .text(22, "172.16.1.1")
            .octets(24, b"st")
            .octets(25, b"c1")
            .octets(25, b"c2");
        b.u32(27, 3600).u32(28, 600).u32(29, 1).u32(62, 2).u32(85, 300).octets(89, b"cui");
        b.octets(96, &[1; 8]).text(99, "2001:db8:5::/48 :: 3");
        b.prefix(97, "2001:db8:1::/64".parse().expect("a prefix")).text(100, "ignored");
        b.prefix(123, "2001:db8:100::/56".parse().expect("a prefix"));
        b.ipv6(169, "2001:db8::53".parse().expect("valid address"));
        b.vendor(311, 29, &[10, 0, 0, 54]).vendor(311, 28, &[10, 0, 0, 53]);
        b.octets(200, b"who knows").vendor(99999, 1, b"?");
    })
    .expect("accepted");
    assert_eq!(profile.ipv4, Some(AddressAssignment::Fixed([10, 0, 0, 9].into())));
    let routes: Vec<_> = profile.routes.iter().map(|route| (route.net, route.metric)).collect();
    let expected = [(net("192.168.5.0/24"), 7), (net("172.16.0.0/16"), 0), (net("2001:db8:5::/48"), 3)];
    assert_eq!(routes, expected);
    assert_eq!(profile.network.map(IpNet::V4), Some(net("10.0.0.8/29")));
    assert_eq!(profile.grant.service.filters, ["customers"]);
    assert_eq!(
        (profile.grant.service.rate_down, profile.grant.service.rate_up, profile.grant.service.mtu),
        (20_000_000, 5_000_000, 1400)
    );
    assert_eq!(profile.message, b"welcome");
    assert_eq!(timers(&profile), (3600, 600, 300));
    assert_eq!(profile.max_sessions, None, "Port-Limit is about the links of a bundle");
    assert_eq!(profile.interface_id, Some([1; 8]));
    assert_eq!(prefixes(&profile), "Link 2001:db8:1::/64, Delegated 2001:db8:100::/56");
    assert_eq!(profile.dns, [Ipv4Addr::new(10, 0, 0, 53), Ipv4Addr::new(10, 0, 0, 54)]);
    assert_eq!(profile.dns6.len(), 1);
    let identity = &profile.grant.identity;
    assert_eq!(identity.accounted_user, b"bob@isp");
    assert_eq!(profile.grant.classes, [b"c1".to_vec(), b"c2".to_vec()]);
    assert_eq!((identity.state.as_slice(), identity.chargeable_user.as_slice()), (&b"st"[..], &b"cui"[..]));
    assert_eq!(identity.termination_action, 1);
}

#[test]
fn special_addresses_and_pool_attributes_select_a_pool() {
    for picks in [NAS_PICKS, USER_PICKS] {
        let profile = accept(|b| _ = b.ipv4(8, picks).text(88, "gold"));
        assert_eq!(profile.expect("accepted").ipv4, Some(AddressAssignment::Pool(Some("gold".to_owned()))));
    }
    let pool = |vendor: u32, kind: u8, text: &str| {
        accept(|b| _ = b.vendor(vendor, kind, text.as_bytes())).expect("accepted").ipv4
    };
    assert_eq!(pool(9, 1, "ip:addr-pool=silver"), Some(AddressAssignment::Pool(Some("silver".to_owned()))));
    assert_eq!(pool(4874, 2, "bronze"), Some(AddressAssignment::Pool(Some("bronze".to_owned()))));
}

#[test]
fn ipv6_pool_attributes_select_prefix_pools() {
    let profile = accept(|b| _ = b.text(100, "link").text(171, "pd")).expect("accepted");
    assert_eq!(prefixes(&profile), "Link pool link, Delegated pool pd");
}

#[test]
fn vendor_rate_attributes_are_applied() {
    let rates = |vendor: u32, pairs: &[(u8, &[u8])]| {
        let profile = accept(|b| pairs.iter().for_each(|(kind, value)| _ = b.vendor(vendor, *kind, value)));
        profile.map(|profile| (profile.grant.service.rate_up, profile.grant.service.rate_down))
    };
    let mega = &1_000_000_u32.to_be_bytes()[..];
    let two_thousand = &2_000_u32.to_be_bytes()[..];
    assert_eq!(rates(14122, &[(7, mega), (8, two_thousand)]), Ok((1_000_000, 2_000)));
    assert_eq!(rates(2011, &[(2, mega), (5, two_thousand)]), Ok((1_000_000, 2_000)));
    assert_eq!(rates(10055, &[(1, two_thousand), (2, mega)]), Ok((2_000_000, 1_000_000_000)));
    assert_eq!(rates(14988, &[(8, b"1M/2M")]), Ok((1_000_000, 2_000_000)));
    assert_eq!(
        rates(9, &[(1, b"lcp:interface-config#1=rate-limit output 2000000 9000 9000")]),
        Ok((0, 2_000_000))
    );
    assert_eq!(rates(14122, &[(7, &[0; 4]), (8, mega)]), Ok((0, 1_000_000)), "0 is no limit");
    let wrong = rates(14122, &[(7, &[0, 0, 0, 9])]).expect_err("9 bit/s");
    assert!(wrong.starts_with("WISPr-Bandwidth-Max-Up: must be a rate"), "{wrong}");
}

/// An Accept with an unsupported Service-Type or Framed-Protocol is treated as a Reject.
#[test]
fn s_154_unsupported_service_is_treated_as_a_reject() {
    for (kind, value) in [(6, 1), (6, 8), (7, 2)] {
        let refusal = refusal_of(Code::ACCESS_ACCEPT, |b| _ = b.u32(kind, value).text(18, "no"));
        assert!(refusal.why.is_some(), "{kind}={value}");
        assert_eq!(refusal.message, b"no");
    }
}

/// Session-Timeout 0 means no limit, and an interim interval below the minimum is raised.
#[test]
fn s_156_zero_timeouts_are_unlimited_and_short_interims_are_raised() {
    let profile = accept(|b| _ = b.u32(27, 0).u32(28, 0).u32(85, 1)).expect("accepted");
    assert_eq!(timers(&profile), (0, 0, 60));
    let none = accept(|b| _ = b.u32(85, 0));
    assert_eq!(none.expect("accepted").grant.interim_interval_s(), 0);
}

/// A function that writes the reply, and the expected start of the error message.
type ErrorCase<'a> = (&'a dyn Fn(&mut Builder), &'a str);

/// Ignoring any of these attributes would lift a restriction.
#[test]
fn invalid_limit_rejects_the_login_and_names_the_attribute() {
    let cases: [ErrorCase<'_>; 5] = [
        (&|b| _ = b.octets(27, &[0; 3]), "Session-Timeout: must be 4 octets long"),
        (&|b| _ = b.octets(28, &[0; 3]), "Idle-Timeout: must be 4 octets long"),
        (&|b| _ = b.text(11, "10/"), "Filter-Id: must be a rate"),
        (&|b| _ = b.vendor(14988, 8, b"fast"), "Mikrotik-Rate-Limit: must be a rate"),
        (
            &|b| _ = b.vendor(9, 1, b"lcp:interface-config=rate-limit output much"),
            "Cisco-AVPair lcp:interface-config=rate-limit: must be \"rate-limit",
        ),
    ];
    for (write, beginning) in cases {
        let text = accept(write).expect_err(beginning);
        assert!(text.starts_with(beginning), "{text}");
    }
}

#[test]
fn common_framed_route_formats_are_parsed() {
    let routes = |kind: u8, text: &str| {
        let routes = accept(|b| _ = b.text(kind, text)).expect("accepted").routes;
        routes.iter().map(|route| (route.net.to_string(), route.metric)).collect::<Vec<_>>()
    };
    for (text, metric) in [
        ("198.51.100.16/28", 0),
        ("198.51.100.17/28 0.0.0.0 1", 1),
        (" 198.51.100.16/28  100.64.0.1  1 ", 1),
        ("198.51.100.16/28\t0.0.0.0\t1\r\n", 1),
        ("198.51.100.16/28 0.0.0.0 10 tag 3 pref 100", 10),
        ("198.51.100.16/28 0.0.0.0 tag 5", 0),
        ("198.51.100.16/28 gateway 1", 0),
        ("198.51.100.16 255.255.255.240", 0),
        ("198.51.100.16 255.255.255.240 0.0.0.0 7", 7),
    ] {
        assert_eq!(routes(22, text), [("198.51.100.16/28".to_owned(), metric)], "{text:?}");
    }
    assert_eq!(routes(99, "2001:db8:77::1/48 :: tag 5"), [("2001:db8:77::/48".to_owned(), 0)]);
    assert_eq!(routes(99, "2001:db8::1 :: 3"), [("2001:db8::1/128".to_owned(), 3)]);
    let cisco = accept(|b| _ = b.vendor(9, 1, b"ip:route=198.51.100.16 255.255.255.240"));
    assert_eq!(cisco.expect("accepted").routes[0].net, net("198.51.100.16/28"));
}

#[test]
fn cisco_pairs_give_the_first_and_the_second_dns_server() {
    let profile = accept(|b| {
        _ = b.vendor(9, 1, b"ip:secondary-dns=10.0.0.54").vendor(9, 1, b"ip:primary-dns=10.0.0.53")
    });
    assert_eq!(profile.expect("accepted").dns, [Ipv4Addr::new(10, 0, 0, 53), Ipv4Addr::new(10, 0, 0, 54)]);
}

#[test]
fn harmless_invalid_attributes_are_ignored_and_reported() {
    let cases: [ErrorCase<'_>; 13] = [
        (&|b| _ = b.octets(8, &[1]), "Framed-IP-Address: must be an IPv4 address"),
        (&|b| _ = b.ipv4(8, [127, 0, 0, 1].into()), "Framed-IP-Address: must be a valid host address"),
        (&|b| _ = b.ipv4(8, [224, 0, 0, 1].into()), "Framed-IP-Address: must be a valid host address"),
        (
            &|b| _ = b.ipv4(8, [10, 0, 0, 1].into()).ipv4(9, [255, 0, 255, 0].into()),
            "Framed-IP-Netmask: must be a contiguous netmask",
        ),
        (&|b| _ = b.u32(12, 63), "Framed-MTU: must be 64"),
        (&|b| _ = b.u32(12, 65_536), "Framed-MTU: must be 64"),
        (&|b| _ = b.text(22, "10.0.0.0/33 0.0.0.0 1"), "Framed-Route"),
        (&|b| _ = b.text(99, "fast"), "Framed-IPv6-Route"),
        (&|b| _ = b.octets(96, &[0; 8]), "Framed-Interface-Id"),
        (&|b| _ = b.octets(97, &[0, 64]), "Framed-IPv6-Prefix: must be a unicast address or prefix"),
        (&|b| _ = b.octets(123, &[0, 200]), "Delegated-IPv6-Prefix"),
        (&|b| _ = b.vendor(311, 28, &[0; 4]), "MS-Primary-DNS-Server"),
        (
            &|b| (0..=ROUTES_MAX).for_each(|_| _ = b.text(22, "10.0.0.0/24 0.0.0.0 1")),
            "Framed-Route: a subscriber may have at most 64 routes",
        ),
    ];
    for (write, beginning) in cases {
        let (decision, invalid) = interpret_reply(Code::ACCESS_ACCEPT, &request_info(), write);
        assert_matches!(decision, LoginDecision::Accept(_), "{beginning}");
        assert_matches!(&invalid[..], [only] if only.starts_with(beginning), "{beginning}");
    }
}

#[test]
fn ms_chap_accept_requires_a_valid_ms_chap2_success() {
    let ms_chap = AccessRequestInfo { ms_chap: true, ..request_info() };
    let proof = format!("S={}", "0123456789ABCDEF0123456789ABCDEF01234567");
    let accepted = decide(Code::ACCESS_ACCEPT, &ms_chap, |b| {
        _ = b.vendor(311, 26, format!("\x07{proof} M=hello").as_bytes())
    });
    let Ok(LoginDecision::Accept(profile)) = accepted else { panic!("{accepted:?}") };
    assert_eq!(profile.ms_chap_success, Some(proof.into_bytes()));
    let missing = decide(Code::ACCESS_ACCEPT, &ms_chap, |_| {});
    assert!(missing.expect_err("no proof").contains("missing, but required"));
    let broken = decide(Code::ACCESS_ACCEPT, &ms_chap, |b| _ = b.vendor(311, 26, b"\x07S=xyz"));
    assert!(broken.is_err());
}

#[test]
fn rejects_and_challenges_refuse_the_login_with_their_message() {
    let rejected = decide(Code::ACCESS_REJECT, &request_info(), |b| {
        _ = b.text(18, "unpaid").vendor(311, 2, b"\x07E=649 R=0 C=00 V=3 M=other")
    });
    let expected = AccessRejectReason { message: b"unpaid".to_vec(), ms_chap_error: Some(649), why: None };
    assert_eq!(rejected, Ok(LoginDecision::Refuse(expected)));
    let refusal = refusal_of(Code::ACCESS_REJECT, |b| _ = b.vendor(311, 2, b"\x07E=648 R=0 V=3 M=expired"));
    assert_eq!((refusal.message.as_slice(), refusal.ms_chap_error), (&b"expired"[..], Some(648)));
    let refusal = refusal_of(Code::ACCESS_CHALLENGE, |b| _ = b.octets(24, b"state").text(18, "token?"));
    assert!(refusal.why.is_some_and(|why| why.contains("Access-Challenge")));
    let refusal =
        refusal_of(Code::ACCESS_REJECT, |b| _ = b.octets(18, &[b'x'; 200]).octets(18, &[b'y'; 200]));
    assert_eq!(refusal.message.len(), 255);
}

#[test]
fn nas_filter_rules_are_reassembled_and_validated() {
    let (first, second) = ("permit in tcp from any to 192.0.2.1 80", "deny in ip from any to any");
    let rules = |fill: &dyn Fn(&mut Builder)| match decide(Code::ACCESS_ACCEPT, &request_info(), fill)? {
        LoginDecision::Accept(profile) => Ok::<_, String>(profile.grant.service.rules),
        other => panic!("{other:?}"),
    };
    let together = format!("{first}\0{second}");
    let (start, end) = together.split_at(50);
    for fill in [
        &(|b: &mut Builder| _ = b.octets(92, together.as_bytes())) as &dyn Fn(&mut Builder),
        &|b| _ = b.octets(92, start.as_bytes()).octets(92, end.as_bytes()),
        &|b| _ = b.octets(92, first.as_bytes()).octets(92, second.as_bytes()),
        &|b| _ = b.octets(92, format!("{together}\0").as_bytes()),
    ] {
        assert_eq!(rules(fill), Ok(vec![first.to_owned(), second.to_owned()]));
    }
    assert_eq!(rules(&|_| {}), Ok(Vec::new()));
    for wrong in [&b"allow all"[..], b"\0", b"deny in ip from any to any\xff", b"deny in ip from any"] {
        let error = rules(&|b| _ = b.octets(92, wrong)).expect_err("it is none");
        assert!(error.contains("NAS-Filter-Rule"), "{error}");
    }
    assert!(rules(&|b| (0..65).for_each(|_| _ = b.octets(92, b"deny in 1 from any to any"))).is_err());
}

proptest! {
    #[test]
    fn arbitrary_cisco_pairs_do_not_panic(
        key in prop::sample::select(holdfast_config::radius_attributes::table::all().map(|(known, _)| known.key).filter(|key| !key.is_empty()).collect::<Vec<_>>()),
        words in "( ?(permit|deny|any|host|tcp|icmp|eq|range|input|output|in|add-class\\(sub,\\(|shape\\(|\\)|[0-9]{1,7}|10\\.0\\.0\\.[0-9]|\\PC)){0,9}",
    ) {
        let separator = if key.contains('=') { ' ' } else { '=' };
        interpret_reply(Code::ACCESS_ACCEPT, &request_info(), |b| _ = b.vendor(9, 1, format!("{key}{separator}{words}").as_bytes()));
    }

    #[test]
    fn arbitrary_attributes_do_not_panic(
        attributes in prop::collection::vec((1..=255_u8, prop::collection::vec(any::<u8>(), 1..=60)), 0..12),
        vendors in prop::collection::vec(
            (prop::sample::select(vec![9_u32, 311, 2011, 4874, 6527, 10055, 14122, 14988]), 0..=162_u8, prop::collection::vec(any::<u8>(), 0..=50)),
            0..8,
        ),
        ms_chap: bool,
    ) {
        let asked = AccessRequestInfo { ms_chap, ..request_info() };
        let _ = decide(Code::ACCESS_ACCEPT, &asked, |builder| {
            for (kind, value) in &attributes {
                builder.octets(*kind, value);
            }
            for (vendor, kind, value) in &vendors {
                builder.vendor(*vendor, *kind, value);
            }
        });
    }
}

#[test]
fn reply_can_select_ipv6_only_or_ipv4_only() {
    let none = Ipv4Addr::UNSPECIFIED;
    let profile = accept(|b| _ = b.ipv4(8, none).text(100, "links")).expect("accepted");
    assert_eq!(profile.ipv4, None);
    assert_eq!(prefixes(&profile), "Link pool links");
    // A reply without IPv6 attributes assigns no prefixes.
    assert_eq!(prefixes(&accept(|_| {}).expect("accepted")), "");
}

#[test]
fn single_address_takes_no_prefix_and_fixes_the_interface_id_only_inside_one() {
    let address: std::net::Ipv6Addr = "2001:db8:7:9::a:b".parse().expect("valid address");
    let alike: [&dyn Fn(&mut Builder); 6] = [
        &|b| _ = b.ipv6(168, address),
        &|b| _ = b.prefix(97, address.into()).ipv6(168, address),
        &|b| _ = b.vendor(6527, 99, &address.octets()),
        &|b| _ = b.vendor(2011, 158, &address.octets()),
        &|b| _ = b.vendor(9, 1, b"addrv6=2001:db8:7:9::a:b"),
        &|b| _ = b.vendor(9, 1, b"ipv6:addrv6=2001:DB8:7:9::A:B").text(172, "unused"),
    ];
    for write in alike {
        let profile = accept(write).expect("accepted");
        assert_eq!((prefixes(&profile).as_str(), profile.interface_id), ("Link 2001:db8:7:9::a:b/128", None));
    }
    for (link, id) in [("2001:db8:7:9::/64", Some([0, 0, 0, 0, 0, 10, 0, 11])), ("2001:db8:7:a::/64", None)] {
        let profile = accept(|b| _ = b.ipv6(168, address).prefix(97, link.parse().expect("a prefix")))
            .expect("accepted");
        assert_eq!(
            (prefixes(&profile), profile.interface_id),
            (format!("Link {link}, Link {address}/128"), id)
        );
    }
    let pools = |write: fn(&mut Builder)| prefixes(&accept(write).expect("accepted"));
    assert_eq!(pools(|b| _ = b.text(172, "a")), "Link pool a");
    assert_eq!(pools(|b| _ = b.text(172, "a").text(100, "a")), "Link pool a");
    assert_eq!(pools(|b| _ = b.text(172, "a").text(100, "links")), "Link pool links, Link pool a");
}

#[test]
fn vendors_ipv6_attributes_mean_the_same_as_the_standard_ones() {
    for (vendor, kind, value, expected) in [
        (6527, 131, "p", "Delegated pool p"),
        (6527, 181, "p", "Link pool p"),
        (2011, 191, "p", "Delegated pool p"),
        (9, 1, "ipv6:delegated-ipv6-pool=p", "Delegated pool p"),
        (9, 1, "delegated-ipv6-pool=p", "Delegated pool p"),
        (9, 1, "ipv6:addr-pool=p", "Link pool p"),
        (9, 1, "ipv6:ipv6-addr-pool=p", "Link pool p"),
        (9, 1, "addr-pool=p", ""),
        (9, 1, "ipv6:stateful-ipv6-address-pool=p", "Link pool p"),
        (9, 1, "lcp:interface-config=peer default ipv6 pool p", "Link pool p"),
        (9, 1, "ipv6:prefix#1=2001:db8:1::/64 0 0 onlink autoconfig", "Link 2001:db8:1::/64"),
        (9, 1, "ipv6:delegated-prefix=2001:DB8:1::/48", "Delegated 2001:db8:1::/48"),
    ] {
        let profile = accept(|b| _ = b.vendor(vendor, kind, value.as_bytes())).expect("accepted");
        assert_eq!(prefixes(&profile), expected, "{value}");
    }
    let pairs =
        ["ipv6:route#1=2001:db8:b::/48", "ip:addr=192.0.2.9", "ipv6:ipv6-dns-servers-addr=2001:db8::53"];
    let profile =
        accept(|b| pairs.iter().for_each(|pair| _ = b.vendor(9, 1, pair.as_bytes()))).expect("accepted");
    assert_eq!((profile.routes[0].net, profile.dns6.len()), (net("2001:db8:b::/48"), 1));
    assert_eq!(profile.ipv4, Some(AddressAssignment::Fixed([192, 0, 2, 9].into())));
    for name in [&b"aftr.isp.example"[..], b"\x04aftr\x03isp\x07example\0"] {
        let profile = accept(|b| _ = b.octets(144, name)).expect("accepted");
        assert_eq!(profile.grant.ipv6.expect("a name").aftr_name, "aftr.isp.example");
    }
}

#[test]
fn no_address_prefix_or_pool_is_dropped_in_silence() {
    let prefix = |text: &str| text.parse().expect("a prefix");
    let mut b = Builder::new(Code::ACCESS_ACCEPT, 1);
    b.ipv4(8, [192, 0, 2, 1].into()).ipv4(8, [192, 0, 2, 2].into()).text(88, "a");
    b.text(100, "a").text(100, "b").text(171, "c").text(99, "nonsense").text(144, "no name");
    b.prefix(123, prefix("2001:db8:1::/48"))
        .prefix(123, prefix("2001:db8:2::/80"))
        .prefix(97, prefix("fe80::/64"));
    let octets = b.finish_reply(b"s", &[0; 16]).expect("packet fits");
    let reply = read(&Packet::parse(&octets).expect("well-formed"), &request_info());
    let LoginDecision::Accept(profile) = reply.decision else { panic!("{reply:?}") };
    assert_eq!(prefixes(&profile), "Link pool a, Delegated 2001:db8:1::/48, Delegated 2001:db8:2::/80");
    let reported = reply.findings.iter().filter(|finding| finding.outcome != Outcome::Applied);
    assert_eq!(
        Vec::from_iter(reported.map(|finding| finding.item.whole.kind)),
        [8, 88, 100, 171, 99, 144, 97]
    );
    let withheld = Vec::from_iter(profile.withheld.iter().map(|it| it.value.as_str()));
    assert_eq!(withheld, ["Framed-IPv6-Route", "DS-Lite-Tunnel-Name", "Framed-IPv6-Prefix"]);
}

#[test]
fn vendor_filter_and_policy_attributes_are_applied() {
    for (vendor, up, down) in [(4874, 10, 11), (4874, 106, 107), (9, 57, 58)] {
        let service = accept(|b| _ = b.vendor(vendor, up, b"garden").vendor(vendor, down, b"garden"));
        assert_eq!(service.expect("accepted").grant.service.filters, ["garden"]);
        let service = accept(|b| _ = b.vendor(vendor, up, b"in").vendor(vendor, down, b"out"));
        assert_eq!(service.expect("accepted").grant.service.filters, ["in", "out"]);
    }
    for (up, down) in [(37, 38), (55, 56)] {
        let named = accept(|b| _ = b.vendor(9, up, b"fast").vendor(9, down, b"slow")).expect("accepted");
        assert_eq!((named.grant.service.policy.as_str(), named.policy_down.as_str()), ("fast", "slow"));
    }
    for (pair, expected) in [
        (&b"ip:sub-qos-policy-in=fast"[..], ("fast", "")),
        (b"ip:sub-qos-policy-out=fast", ("", "fast")),
        (b"lcp:interface-config=service-policy input fast", ("fast", "")),
        (b"lcp:interface-config#1=service-policy output fast", ("", "fast")),
    ] {
        let named = accept(|b| _ = b.vendor(9, 1, pair)).expect("accepted");
        assert_eq!((named.grant.service.policy.as_str(), named.policy_down.as_str()), expected);
    }
}
