//! Tests of Access-Accepts in the formats that open-source billing systems send.

use holdfast_lns::subscriber_profile::AddressAssignment;

use super::*;

fn mpd(rule: &str) -> RawAttribute<'_> {
    (12341, 7, rule.as_bytes())
}

#[test]
fn rate_attributes_use_their_vendors_unit_and_direction() {
    for (vendor, down, up, per_kilobit) in [
        (25506, 5, 2, 1_000_u32),
        (25506, 4, 1, 1_000),
        (13644, 2, 1, 1_000),
        (3902, 83, 89, 1),
        (3309, 2, 1, 1),
    ] {
        let [fast, slow] = [8_000, 2_000].map(|rate| (rate * per_kilobit).to_be_bytes());
        let login = login("", &[(vendor, down, &fast), (vendor, up, &slow)]);
        assert_eq!(login.rates(), (8_000, 2_000), "{vendor}");
    }
}

#[test]
fn a_zte_rate_in_bits_needs_its_unit_configured() {
    let sent: [RawAttribute<'_>; 1] = [(3902, 83, &2_048_000_u32.to_be_bytes())];
    login("", &sent).assert_rejected_for("ZTE-Rate-Ctrl-SCR-Down");
    let unit = "[[rate_attribute]]\nname = '26.3902.83'\ndirection = 'down'\nunit = 1";
    assert_eq!(login(unit, &sent).rates(), (2_048, 0));
}

#[test]
fn mpd_rates_for_all_traffic_apply_and_other_rules_reject() {
    let down = mpd("out#1#0=all shape 2048000 384000 768000");
    for (other, rates) in [
        ("in#1=all rate-limit 512000  96000 pass", (2_048, 512)),
        ("in#1#0=all pass", (2_048, 0)),
        ("out#2=all pass", (2_048, 0)),
        ("out#2=all shape 9000000", (2_048, 0)),
    ] {
        assert_eq!(login("", &[down, mpd(other)]).rates(), rates, "{other}");
    }
    for rule in
        ["in#1=all deny", "in#1=all shape 64000 deny", "in#1=flt1 pass", "in#1=all shape", "up#1=all", "all"]
    {
        login("", &[down, mpd(rule)]).assert_rejected_for("mpd-limit");
    }
}

#[test]
fn unsupported_attribute_rejects_the_login_only_if_its_value_restricts() {
    let cases: [(u32, u8, &[u8], &[u8]); 6] = [
        (4874, 67, &[1, 0, 0, 0], &[1, 0, 0, 9]),
        (13644, 3, &[0; 4], &[1, 0, 0, 0]),
        (12341, 154, &[0; 4], &[0, 0, 0, 1]),
        (9, 253, b"I0;1234", b"QV1000000"),
        (25506, 210, b"shell:roles=operator", b"url-redirect=http://192.0.2.80"),
        (9, 1, b"subscriber:accounting-list=a", b"prepaid-config=a"),
    ];
    for (vendor, kind, harmless, restricting) in cases {
        assert!(login("", &[(vendor, kind, harmless)]).profile.is_ok(), "{vendor}");
        assert!(login("", &[(vendor, kind, restricting)]).profile.is_err(), "{vendor}");
    }
}

#[test]
fn named_pool_overrides_an_all_zero_framed_ip_address() {
    for pool in [(0, 88, &b"p"[..]), cisco_av_pair("ip:addr-pool=p")] {
        let login = login("", &[(0, 8, &[0; 4]), (0, 9, &[255, 255, 255, 0]), pool]);
        assert_eq!(login.accepted().ipv4, Some(AddressAssignment::Pool(Some("p".to_owned()))));
        assert_eq!(login.accepted().network, None);
    }
}

#[test]
fn route_tags_are_read_from_every_kind_of_route() {
    for (vendor, kind, route, tags) in [
        (0, 22, "203.0.113.8/29 0.0.0.0 10 tag 7", &[7][..]),
        (0, 22, "203.0.113.8/29 0.0.0.0 tag 0", &[]),
        (0, 99, "2001:db8:5::/48 :: TAG 4294967295", &[u32::MAX]),
        (9, 1, "ip:route=203.0.113.8 255.255.255.248 0.0.0.0 tag 8", &[8]),
    ] {
        let login = login("", &[(vendor, kind, route.as_bytes())]);
        assert_eq!(Vec::from_iter(login.accepted().route_tags.iter().map(|(_, tag)| *tag)), tags, "{route}");
    }
}

#[test]
fn route_distance_becomes_the_metric_and_unused_options_are_reported() {
    for (kind, route, metric, reported) in [
        (22, "203.0.113.8/29 0.0.0.0 distance 240", 240, 0),
        (22, "203.0.113.8/29 tag 7 distance 12", 12, 0),
        (22, "203.0.113.8/29 0.0.0.0 tag red", 0, 1),
        (22, "203.0.113.8/29 0.0.0.0 10 pref 100", 10, 1),
        (22, "203.0.113.8/29 0.0.0.0 distance far", 0, 1),
        (22, "vrf default 203.0.113.8 255.255.255.248 0.0.0.0 5", 5, 0),
        (99, "2001:db8:5::/48 :: pref 100", 100, 0),
    ] {
        let login = login("", &[(0, kind, route.as_bytes())]);
        assert_eq!((login.accepted().routes[0].metric, login.reported.len()), (metric, reported), "{route}");
    }
    login("", &[cisco_av_pair("ip:route=vrf red 203.0.113.8 255.255.255.248")])
        .assert_rejected_for("Cisco-AVPair ip:route");
}

#[test]
fn the_earliest_expiry_date_applies_and_a_past_one_rejects() {
    let date = |text: &'static str| (14122, 9, text.as_bytes());
    let two = login("", &[date("2026-12-25T01:00:08+07:00"), date("2027-01-01T00:00:00Z")]);
    assert_eq!(two.accepted().grant.expires_unix_s, Some(NOW_UNIX_S + 8));
    for past in ["2026-12-24T18:00:00Z", "1970-01-01T00:00:00Z", "1969-12-31T00:00:00Z"] {
        assert_eq!(login("", &[date(past)]).profile, Err(EXPIRED.to_owned()), "{past}");
    }
    login("", &[date("tomorrow")]).assert_rejected_for("WISPr-Session-Terminate-Time");
}
