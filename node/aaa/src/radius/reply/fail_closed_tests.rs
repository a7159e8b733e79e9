//! Tests that every attribute of an Access-Accept is applied, rejected or reported, and checks which packets
//! the resulting filters permit.

mod billing;
mod quotas;

use std::assert_matches;
use std::path::Path;

use holdfast_config::Config;
use holdfast_config::radius_attributes::table;
use holdfast_dataplane::filter::packet_fields::TransportFields;
use holdfast_dataplane::filter::{Direction, FilterSet, PacketFields};
use holdfast_telemetry::dates;

use super::*;
use crate::radius::Builder;
use crate::{Filters, Policies};

/// 2026-12-24 18:00:00 UTC
const NOW_UNIX_S: u64 = 1_798_135_200;
const MEGA: u64 = 1_000_000;
const BASE: &str = r#"
[[pool]]
name = "p"
prefixes = ["100.64.0.0/24"]
[[lac]]
name = "all"
host_name = "*"
secret = "a long random secret"
[[radius]]
address = "192.0.2.5"
secret = "a long random secret"
[[filter]]
name = "garden"
rules = ["permit both ip from any to 192.0.2.80"]
[[filter]]
name = "garden6"
rules = ["permit both ip from any to 2001:db8::80"]
[[filter]]
name = "101"
rules = ["deny both ip from any to any"]
[[policy]]
name = "100M"
rate_down = "100M"
rate_up = "40M"
"#;
const FORWARD: &str = "[aaa]\nforward = true";

/// Vendor ID (0 for a standard attribute), type and value.
type RawAttribute<'a> = (u32, u8, &'a [u8]);

fn cisco_av_pair(text: &str) -> RawAttribute<'_> {
    (9, 1, text.as_bytes())
}

struct LoginResult {
    config: Config,
    /// The profile with its policies applied, or the reason for rejecting the login.
    profile: Result<SubscriberProfile, String>,
    /// Names of the attributes that were reported as ignored or invalid.
    reported: Vec<String>,
}

fn login(more: &str, attributes: &[RawAttribute<'_>]) -> LoginResult {
    let config = Config::parse(Path::new("h.toml"), &format!("{BASE}\n{more}"), []).expect("valid");
    let policies = Policies::of(&config);
    let mut builder = Builder::new(Code::ACCESS_ACCEPT, 1);
    for (vendor, kind, value) in attributes {
        match vendor {
            0 => builder.octets(*kind, value),
            _ => builder.vendor(*vendor, *kind, value),
        };
    }
    let bytes = builder.finish_reply(b"s", &[0; 16]).expect("packet fits");
    let request = AccessRequestInfo {
        name: b"bob",
        user: "bob",
        ms_chap: false,
        group: "main",
        passes_on: config.aaa.forward,
        this_lns: &[std::net::SocketAddr::from(([198, 51, 100, 99], 1701))],
        context: AttributeContext {
            policies: &policies,
            settings: &config.aaa.attributes,
            time: dates::WallTime { unix_s: NOW_UNIX_S, zone: dates::UTC },
            ..AttributeContext::default()
        },
    };
    let reading = read(&Packet::parse(&bytes).expect("well-formed"), &request);
    let is_reported =
        |finding: &&AttributeResult<'_>| matches!(finding.outcome, Outcome::Ignored(_) | Outcome::Invalid(_));
    let reported = reading.findings.iter().filter(is_reported);
    let reported = reported.map(|finding| finding.item.name.to_string()).collect();
    let profile = match reading.decision {
        LoginDecision::Accept(mut profile) => {
            policies.complete_login(&mut profile).map(|_| *profile).map_err(|unknown| unknown.to_string())
        }
        LoginDecision::Refuse(refusal) => Err(refusal.why.unwrap_or_default().to_owned()),
        LoginDecision::Unusable(why) | LoginDecision::UnknownName(_, why) => Err(why),
    };
    LoginResult { config, profile, reported }
}

impl LoginResult {
    fn accepted(&self) -> &SubscriberProfile {
        self.profile.as_ref().expect("accepted")
    }

    /// Returns the downstream and upstream rates in kbit/s.
    fn rates(&self) -> (u64, u64) {
        let service = &self.accepted().grant.service;
        (service.rate_down / 1_000, service.rate_up / 1_000)
    }

    /// Whether the subscriber can send to port 25 of this address, and receive from it.
    fn passes(&self, far: &str) -> (bool, bool) {
        let service = &self.accepted().grant.service;
        let set =
            Filters::new(&self.config.filters, &Filters::default()).set(&service.filters, &service.rules);
        let Ok(FilterSet::Filters(filters)) = set else { panic!("{service:?}") };
        let near = if far.contains(':') { "2001:db8:1::1" } else { "100.64.0.9" };
        let [near, far] =
            [(near, 50_000), (far, 25)].map(|(ip, port)| (ip.parse().expect("valid address"), port));
        let passes = |direction, (source, from), (destination, to)| {
            let transport = TransportFields::Tcp { source: from, destination: to, flags: 0x10 };
            let flow = PacketFields { source, destination, protocol: 6, transport };
            filters.iter().all(|filter| filter.passes(direction, &flow))
        };
        (passes(Direction::In, near, far), passes(Direction::Out, far, near))
    }

    #[track_caller]
    fn assert_rejected_for(&self, attribute: &str) {
        let why = self.profile.as_ref().expect_err("rejected");
        assert!(why.starts_with(&format!("{attribute}: ")), "{why}");
    }
}

const PORTAL: &str = "192.0.2.80";
const INTERNET: &str = "198.51.100.1";
const INTERNET6: &str = "2001:db8:ffff::1";

#[test]
fn a_named_access_list_applies_in_its_direction() {
    for (sent, expected) in [
        (&[cisco_av_pair("ip:inacl=garden")][..], (false, true)),
        (&[cisco_av_pair("ip:outacl=garden")], (true, false)),
        (&[cisco_av_pair("lcp:interface-config=ip access-group garden in")], (false, true)),
        (
            &[cisco_av_pair("lcp:interface-config#1=ip unnumbered Lo0\nip access-group garden out")],
            (true, false),
        ),
        (&[cisco_av_pair("lcp:interface-config=ipv4 access-group garden ingress")], (false, true)),
        (&[(0, 11, b"garden.in")], (false, true)),
        (&[(0, 11, b"garden.out")], (true, false)),
        (&[(0, 11, b"garden.in"), cisco_av_pair("ip:outacl=garden")], (false, false)),
        (&[(14988, 19, b"garden")], (false, false)),
    ] {
        let login = login("", sent);
        assert_eq!(login.passes(PORTAL), (true, true), "{sent:?}");
        assert_eq!(login.passes(INTERNET), expected, "{sent:?}");
        assert_eq!(login.passes(INTERNET6), expected, "IPv6 cannot bypass the filter: {sent:?}");
    }
    let both = login("", &[cisco_av_pair("ip:inacl=garden"), cisco_av_pair("ip:outacl=garden")]);
    assert_eq!(both.accepted().grant.service.filters, ["garden"]);
}

#[test]
fn exact_filter_name_takes_precedence_over_a_scope_suffix() {
    let more = "[[filter]]\nname = \"mail.in\"\nrules = [\"deny both tcp from any to any 25\"]";
    for sent in [(0, 11, &b"mail.in"[..]), cisco_av_pair("ip:inacl=mail")] {
        assert_eq!(login(more, &[sent]).passes(INTERNET), (false, false));
    }
}

#[test]
fn acl_entries_apply_in_sequence_order_with_an_implicit_deny() {
    let garden = login(
        "",
        &[
            cisco_av_pair("ip:inacl#10=deny ip any any"),
            cisco_av_pair("ip:inacl#9=permit ip any host 192.0.2.80"),
        ],
    );
    assert_eq!(
        [PORTAL, INTERNET, INTERNET6].map(|far| garden.passes(far)),
        [(true, true), (false, true), (false, true)]
    );
    let only_denies = login("", &[cisco_av_pair("ip:outacl#1=deny udp any any")]);
    assert_eq!(only_denies.passes(INTERNET), (true, false));
    let no_smtp = login(
        "",
        &[
            cisco_av_pair("ip:inacl#1=deny tcp any any eq smtp"),
            cisco_av_pair("ip:inacl#2=permit ip any any"),
        ],
    );
    assert_eq!(no_smtp.passes(INTERNET6), (false, true));
}

#[test]
fn each_address_family_may_have_its_own_access_list() {
    let open = cisco_av_pair("ip:inacl#1=permit ip any any");
    for v6 in
        [cisco_av_pair("ipv6:inacl=garden6"), cisco_av_pair("ipv6:inacl#1=permit ipv6 any host 2001:db8::80")]
    {
        for (v4, internet) in [
            (&[cisco_av_pair("ip:inacl=garden")][..], false),
            (&[cisco_av_pair("ip:inacl#1=permit ip any host 192.0.2.80")], false),
            (&[open], true),
            (&[], true),
        ] {
            let login = login("", &[v4, &[v6]].concat());
            let sends = [PORTAL, "2001:db8::80", INTERNET, INTERNET6].map(|far| login.passes(far).0);
            assert_eq!(sends, [true, true, internet, false], "{v4:?} {v6:?}");
        }
    }
}

#[test]
fn inapplicable_restriction_rejects_the_login_and_names_the_attribute() {
    for (sent, attribute) in [
        (cisco_av_pair("ip:inacl=nowhere"), "Cisco-AVPair ip:inacl"),
        (cisco_av_pair("ip:outacl#1=permit ip any any dscp ef"), "Cisco-AVPair ip:outacl"),
        (
            cisco_av_pair("lcp:interface-config=ip access-group garden"),
            "Cisco-AVPair lcp:interface-config=ip access-group",
        ),
        (
            cisco_av_pair("lcp:interface-config=ip unnumbered Lo0\\nip vrf forwarding a"),
            "Cisco-AVPair lcp:interface-config=ip vrf",
        ),
        (cisco_av_pair("subscriber:vrf-id*a"), "Cisco-AVPair ip:vrf-id"),
        (
            cisco_av_pair("ip:qos-policy-out=add-class(sub,(class-default,p2p),shape(64000))"),
            "Cisco-AVPair ip:qos-policy-out",
        ),
        (cisco_av_pair("ipv4:vrf-name=a"), "Cisco-AVPair ipv4:vrf-name"),
        (cisco_av_pair("ipv4:ipv4-inacl=nowhere"), "Cisco-AVPair ip:inacl"),
        (
            cisco_av_pair("lcp:interface-config=mtu 1492; ip access-g garden in"),
            "Cisco-AVPair lcp:interface-config=ip access-g",
        ),
        ((0, 11, b"nowhere.in"), "Filter-Id"),
        ((0, 88, b"\xff"), "Framed-Pool"),
        ((4874, 1, b"default:customers"), "ERX-Virtual-Router-Name"),
        ((9, 250, b"Ablocked"), "Cisco-Account-Info"),
        ((311, 7, &[0, 0, 0, 3]), "MS-MPPE-Encryption-Policy"),
        ((0, 26, b"\0\0\0\x09\x01\x63ip:inacl=garden"), "Attr-26.9"),
    ] {
        login("", &[sent]).assert_rejected_for(attribute);
        let ignored = login(&format!("[aaa]\nignore_attributes = [{attribute:?}]"), &[sent]);
        assert_eq!(ignored.passes(INTERNET), (true, true), "{attribute}");
        assert!(!ignored.reported.iter().any(|name| name == attribute));
    }
    let two_lists =
        [(0, 92, &b"deny in tcp from any to any 25"[..]), cisco_av_pair("ip:inacl#1=permit ip any any")];
    login("", &two_lists).assert_rejected_for("Cisco-AVPair ip:inacl");
}

#[test]
fn every_attribute_listed_as_unsupported_rejects_the_login() {
    let unsupported = table::all().filter(|(_, row)| matches!(row.action, Action::Unsupported(_)));
    for (known, _) in unsupported {
        let value = match known.key {
            "" => "required".to_owned(),
            command if command.contains('=') => format!("{command} required"),
            key => format!("{key}=required"),
        };
        let sent = (known.vendor.unwrap_or(0), known.kind, value.as_bytes());
        login("", &[sent]).assert_rejected_for(format!("{} {}", known.name, known.key).trim());
    }
}

#[test]
fn mppe_mode_follows_the_reply_and_weak_keys_reject_the_login() {
    use holdfast_ppp::mppe::Mode;
    let (allowed, required): (RawAttribute<'_>, RawAttribute<'_>) =
        ((311, 7, &[0, 0, 0, 1]), (311, 7, &[0, 0, 0, 2]));
    let (only_40, both): (RawAttribute<'_>, RawAttribute<'_>) =
        ((311, 8, &[0, 0, 0, 2]), (311, 8, &[0, 0, 0, 6]));
    let command = |text| [cisco_av_pair(text)];
    for (sent, mode) in [
        (&[allowed, both][..], None),
        (&[allowed, only_40], None),
        (&[required, both], Some(Mode::Required)),
        (&[required, allowed], Some(Mode::Required)),
        (&command("lcp:interface-config=ppp encrypt mppe auto"), Some(Mode::Optional)),
        (&command("lcp:interface-config=ppp encrypt mppe 128 req"), Some(Mode::Required)),
    ] {
        assert_eq!(login("", sent).accepted().mppe, mode, "{sent:?}");
    }
    login("", &[only_40, required]).assert_rejected_for("MS-MPPE-Encryption-Types");
    login("", &command("lcp:interface-config=ppp encrypt mppe 40 required"))
        .assert_rejected_for("Cisco-AVPair lcp:interface-config=ppp encrypt");
}

#[test]
fn ignored_attributes_are_reported() {
    for (sent, attribute) in [
        ((0, 62, &[0, 0, 0, 1][..]), "Port-Limit"),
        ((0, 200, b"?"), "Attr-200"),
        ((99_999, 1, b"?"), "Attr-26.99999.1"),
        ((0, 26, b"\0\0\x01\xad\0\0\0\x66x"), "Attr-26.429"),
        ((14988, 19, b"nowhere"), "Mikrotik-Address-List"),
        ((13644, 3, &[0; 4]), "pfSense-Max-Total-Octets"),
        ((4874, 25, b"default"), "ERX-Redirect-VR-Name"),
        ((311, 8, &[0, 0, 0, 2]), "MS-MPPE-Encryption-Types"),
        (cisco_av_pair("shell:priv-lvl=15"), "Cisco-AVPair shell:priv-lvl"),
    ] {
        let login = login("", &[sent]);
        assert!(login.accepted().next.is_empty());
        assert_eq!(login.reported, [attribute]);
    }
}

#[test]
fn rate_limits_of_every_vendor_are_applied() {
    let [one, two, kilo, two_kilo, zero] =
        [MEGA, 2 * MEGA, 1_000, 2_000, 0].map(|rate| (rate as u32).to_be_bytes());
    let lines =
        "lcp:interface-config=rate-limit input 1000000 8000 8000\\nrate-limit output 2000000 8000 8000";
    let cases: [&[RawAttribute<'_>]; 13] = [
        &[(2011, 2, &one), (2011, 3, &two), (2011, 6, &two)],
        &[(529, 197, &one), (529, 255, &two)],
        &[(0, 255, &two), (0, 197, &one)],
        &[(529, 197, &two), (529, 197, &one)],
        &[(0, 230, &kilo), (0, 231, &two_kilo)],
        &[(14559, 4, &kilo), (14559, 5, &two_kilo)],
        &[(9, 250, b"QU;1000000;D;2000000")],
        &[
            cisco_av_pair("qos-policy-in=add-class(sub,(class-default),police(1000000))"),
            cisco_av_pair("ip:qos-policy-out=add-class(sub, (class-default), shape(2000000))"),
        ],
        &[cisco_av_pair(lines)],
        &[cisco_av_pair(lines), cisco_av_pair("lcp:interface-config=rate-limit output 9000000 8000 8000")],
        &[
            cisco_av_pair("lcp:interface-config=rate-limit output access-group 101 100000000 8000 8000"),
            cisco_av_pair(lines),
        ],
        &[
            cisco_av_pair("lcp:interface-config#1=service-policy input 1000"),
            cisco_av_pair("lcp:interface-config#2=traffic-shape rate 2000000"),
        ],
        &[(14988, 8, b"1M/2M"), (14122, 8, &zero), (529, 197, &zero)],
    ];
    for sent in cases {
        assert_eq!(login("", sent).rates(), (2_000, 1_000), "{sent:?}");
    }
    assert_eq!(login("", &[(529, 197, &one)]).rates(), (1_000, 1_000));
    assert_eq!(login("", &[(529, 197, &one), (529, 255, &zero)]).rates(), (0, 1_000));
    assert_eq!(login("", &[cisco_av_pair("throttle=512")]).rates(), (512, 512));
    let group = cisco_av_pair("lcp:interface-config=rate-limit output access-group 101 1000000 8000 8000");
    let alone = login("", &[group]);
    assert_eq!((alone.rates(), alone.reported.len()), ((1_000, 0), 1));
    login("", &[cisco_av_pair(lines), group])
        .assert_rejected_for("Cisco-AVPair lcp:interface-config=rate-limit");
}

#[test]
fn overridden_attributes_are_reported() {
    let rates = [(0, 11, &b"10000/2000"[..]), (14988, 8, b"1M/1M")];
    let last = login("", &rates);
    assert_eq!((last.rates(), last.reported), ((1_000, 1_000), vec!["Filter-Id".to_owned()]));
    let configured = login("[[rate_attribute]]\nname = \"Filter-Id\"", &rates);
    assert_eq!(
        (configured.rates(), configured.reported),
        ((10_000, 2_000), vec!["Mikrotik-Rate-Limit".to_owned()])
    );
    let policies = login("", &[(9, 37, b"100M"), cisco_av_pair("ip:sub-qos-policy-in=garden")]);
    assert_eq!((policies.rates(), policies.passes(INTERNET)), ((100_000, 40_000), (false, false)));
}

#[test]
fn numeric_value_that_is_a_configured_name_is_not_parsed_as_a_rate() {
    let filter = login("", &[(0, 11, b"101")]);
    assert_eq!((filter.rates(), filter.passes(INTERNET)), ((0, 0), (false, false)));
    assert_eq!(login("", &[(0, 11, b"100M")]).rates(), (100_000, 40_000));
    assert_eq!(login("", &[(14988, 8, b"100M")]).rates(), (100_000, 40_000));
    assert_eq!(login("", &[(0, 11, b"512")]).rates(), (512, 512));
}

#[test]
fn rate_attribute_setting_overrides_the_default_interpretation() {
    let ten = 10_u32.to_be_bytes();
    for (keys, sent, expected) in [
        ("name = \"Mikrotik-Rate-Limit\"", (14988, 8, &b"1000/2000 0/0"[..]), (2_000, 1_000)),
        ("name = \"Filter-Id\"\nunit = 1000000", (0, 11, b"10/5"), (10_000, 5_000)),
        ("name = \"Filter-Id\"\nunit = 1000000", (0, 11, b"1000"), (1_000_000, 1_000_000)),
        ("name = \"Filter-Id\"\ndirection = \"up\"", (0, 11, b"10M/5M"), (0, 5_000)),
        ("name = \"Filter-Id\"", (0, 11, b"100M"), (100_000, 40_000)),
        ("name = \"Filter-Id\"", (0, 11, b"garden"), (0, 0)),
        ("name = \"26.9999.7\"\ndirection = \"down\"", (9999, 7, &ten), (10, 0)),
        ("name = \"26.9999.7\"", (9999, 7, b"20/5"), (20, 5)),
        ("name = \"Class\"", (0, 25, b"20/5"), (20, 5)),
        ("name = \"Class\"", (0, 25, b"a session"), (0, 0)),
        (
            "name = \"Filter-Id\"",
            (0, 11, b"lcp:interface-config#1=rate-limit output 2000000 8000 8000"),
            (2_000, 0),
        ),
        (
            "name = \"ip:qos-policy-out\"",
            cisco_av_pair("qos-policy-out=add-class(sub,(class-default),shape(2000))"),
            (2_000, 0),
        ),
    ] {
        assert_eq!(login(&format!("[[rate_attribute]]\n{keys}"), &[sent]).rates(), expected, "{keys}");
    }
    login("[[rate_attribute]]\nname = \"200\"", &[(0, 200, b"1,2000/2000")]).assert_rejected_for("Attr-200");
}

#[test]
fn default_policy_applies_if_the_reply_names_none() {
    let more = "[[policy]]\nname = \"basic\"\nrate_down = \"2M\"\nrate_up = \"1M\"\n[aaa]\ndefault_policy = \"basic\"";
    assert_eq!(login(more, &[]).rates(), (2_000, 1_000));
    assert_eq!(login(more, &[(0, 231, &9_000_u32.to_be_bytes())]).rates(), (9_000, 1_000));
    assert_eq!(login(more, &[(0, 11, b"100M")]).rates(), (100_000, 40_000));
    assert_eq!(login(more, &[(0, 11, b"100M.out")]).rates(), (100_000, 1_000));
    let garden = login(more, &[(0, 11, b"garden")]);
    assert_eq!((garden.rates(), garden.passes(INTERNET)), ((2_000, 1_000), (false, false)));
}

#[test]
fn login_with_tunnel_attributes_is_never_served_locally() {
    for (known, _) in table::all().filter(|(_, row)| matches!(row.action, Action::Tunnel(_))) {
        let value: &[u8] = if known.key.is_empty() { &[0, 0, 0, 3] } else { b"vpdn:tunnel-id=a" };
        let login = login(FORWARD, &[(known.vendor.unwrap_or(0), known.kind, value)]);
        assert!(
            login.profile.as_ref().is_err_and(|why| why.starts_with(known.name)),
            "{known:?}: {:?}",
            login.profile
        );
    }
    login(FORWARD, &[cisco_av_pair("ip-addresses=192.0.2.1")])
        .assert_rejected_for("Cisco-AVPair ip-addresses");
    login(FORWARD, &[(0, 26, b"\0\0\x13\x0a\x40\x02")]).assert_rejected_for("ERX-Tunnel-Group");
    let endpoint = (0, 67, &b"192.0.2.1"[..]);
    login(FORWARD, &[endpoint, (0, 64, &[0, 0, 0, 1])]).assert_rejected_for("Tunnel-Type");
    login(FORWARD, &[cisco_av_pair("vpdn:tunnel-id=a"), cisco_av_pair("vpdn:ip-addresses=?")])
        .assert_rejected_for("Cisco-AVPair vpdn:ip-addresses");
    let on_purpose =
        login(&format!("{FORWARD}\nignore_attributes = [\"Tunnel-Server-Endpoint\"]"), &[endpoint]);
    assert!(on_purpose.accepted().next.is_empty());
}

#[test]
fn reply_that_names_another_lns_without_an_endpoint_is_rejected_by_default() {
    let group = (4874, 64, &b"\x01shops"[..]);
    login("", &[group]).assert_rejected_for("ERX-Tunnel-Group");
    login("", &[cisco_av_pair("vpdn:vpdn-group=shops")]).assert_rejected_for("Cisco-AVPair vpdn:vpdn-group");
    login("", &[cisco_av_pair("ip-addresses=192.0.2.9")]).assert_rejected_for("Cisco-AVPair ip-addresses");
    let vlan = [(0, 64, &[0, 0, 0, 13][..]), (0, 81, b"100")];
    assert!(login("", &vlan).accepted().next.is_empty());
    assert!(login("[aaa]\nignore_attributes = ['ERX-Tunnel-Group']", &[group]).accepted().next.is_empty());
}

#[test]
fn broad_entry_of_ignore_attributes_does_not_hide_another_lns() {
    let reply = [cisco_av_pair("vpdn:ip-addresses=192.0.2.9"), cisco_av_pair("ip:vrf-id=a")];
    for broad in ["Cisco-AVPair", "26.9"] {
        let ignore = format!("ignore_attributes = ['{broad}']");
        login(&format!("[aaa]\n{ignore}"), &reply).assert_rejected_for("Cisco-AVPair vpdn:ip-addresses");
        assert_eq!(login(&format!("{FORWARD}\n{ignore}"), &reply).accepted().next.len(), 1);
    }
    assert!(login("[aaa]\nignore_attributes = ['vpdn:*']", &reply[..1]).accepted().next.is_empty());
}

#[test]
fn vpdn_group_beside_an_endpoint_is_applied() {
    let switched =
        login(FORWARD, &["vpdn:ip-addresses=192.0.2.9", "vpdn:vpdn-group=shops"].map(cisco_av_pair));
    assert_eq!((switched.accepted().next.len(), switched.reported.len()), (1, 0));
}

#[test]
fn switched_session_ignores_attributes_for_local_service() {
    let sent = [
        (0, 67, &b"192.0.2.1"[..]),
        (0, 6, &[0, 0, 0, 5]),
        (0, 27, &[0, 0, 0, 60]),
        (0, 8, &[0; 4]),
        (0, 11, b"nowhere"),
        cisco_av_pair("ip:vrf-id=a"),
    ];
    let switched = login(FORWARD, &sent);
    assert_eq!((switched.accepted().next.len(), switched.accepted().grant.session_timeout_s()), (1, 60));
    assert_eq!(switched.reported, ["Framed-IP-Address", "Filter-Id", "Cisco-AVPair ip:vrf-id"]);
    assert!(login("", &sent[..2]).profile.is_err(), "Outbound-User is for switching only");
}

#[test]
fn a_prefix_of_128_bits_is_an_address() {
    let address: std::net::Ipv6Addr = "2001:db8:7:9::a:b".parse().expect("valid address");
    let prefix = [&[0, 128], &address.octets()[..]].concat();
    let (as_prefix, as_address) = (login("", &[(0, 97, &prefix)]), login("", &[(0, 168, &address.octets())]));
    assert_eq!(as_prefix.accepted().prefixes[0].1.fixed(), Some(address.into()));
    assert_eq!(as_prefix.profile, as_address.profile);
}

#[test]
fn number_of_an_access_list_is_no_rate_unless_a_rate_attribute_says_so() {
    let rate =
        |more, id: &str| login(more, &[(0, 11, id.as_bytes())]).profile.map(|it| it.grant.service.rate_down);
    for number in ["1", "150", "199", "1300", "2699"] {
        assert_matches!(rate("", number), Err(why) if why.contains(number));
    }
    for (id, bits) in
        [("200", 200_000), ("1299", 1_299_000), ("2700", 2_700_000), ("150k", 150_000), ("150/150", 150_000)]
    {
        assert_eq!(rate("", id), Ok(bits), "{id}");
    }
    assert_eq!(
        rate("[[rate_attribute]]\nname = 'Filter-Id'\ndirection = 'both'\nunit = 1000", "2048"),
        Ok(2_048_000)
    );
}

#[test]
fn reply_with_endpoints_is_served_here_only_if_one_is_this_lns() {
    for (endpoints, is_local) in [
        ("198.51.100.99", true),
        ("198.51.100.1,198.51.100.2/198.51.100.99:1701", true),
        ("198.51.100.1", false),
        ("198.51.100.99:1702", false),
        ("?", false),
    ] {
        let pair = format!("vpdn:ip-addresses={endpoints}");
        for attribute in [(0, 67, endpoints.as_bytes()), cisco_av_pair(&pair)] {
            for settings in ["", FORWARD] {
                let profile = login(settings, &[attribute]).profile;
                assert_eq!(
                    profile.is_ok_and(|it| it.next.is_empty()),
                    is_local,
                    "{endpoints} with {settings:?}"
                );
            }
        }
    }
    assert_matches!(login("", &[(0, 67, b"198.51.100.1")]).profile, Err(why) if why.contains("[aaa] forward"));
}
