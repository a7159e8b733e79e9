//! Tests of the selection of a VRF.

use holdfast_config::test_config;
use holdfast_lns::rows::ipv6::PrefixKind;

use super::*;
use crate::Policies;
use crate::fixtures::{STANDALONE_REQUEST, key};

#[test]
fn the_most_specific_setting_wins_and_a_reseller_stays_in_its_vrfs() {
    let vrf = |(id, name)| {
        format!("[[vrf]]\nname = '{name}'\nid = {id}\n[[policy]]\nname = '{name}'\nvrf = '{name}'\n")
    };
    let config = test_config::with(&format!(
        "{}[aaa]\ndefault_policy = 'cgnat'\n[[policy]]\nname = 'plain'\n[[realm]]\nname = 'firm'\nvrf = 'red'\n\
         [[realm]]\nname = 'reseller'\nallowed_vrfs = ['blue']\n",
        String::from_iter((1..).zip(["red", "blue", "cgnat"]).map(vrf))
    ));
    for (user, attribute, policy, expected) in [
        ("ada", None, "", Some("cgnat")),
        ("ada", None, "plain", Some("default")),
        ("ada", Some("default"), "", Some("default")),
        ("ada@firm", None, "", Some("red")),
        ("ada@firm", None, "blue", Some("blue")),
        ("ada", Some("red"), "blue", None),
        ("ada", Some("green"), "", None),
        ("ada@reseller", Some("blue"), "", Some("blue")),
        ("ada@RESELLER", Some("red"), "", None),
        ("ada@reseller", None, "red", None),
        ("ada@reseller", None, "plain", None),
    ] {
        let mut profile = SubscriberProfile::default();
        profile.vrf.named.extend(attribute.map(str::to_owned));
        profile.grant.service.policy = policy.to_owned();
        Policies::of(&config).complete_login(&mut profile).expect("a known policy");
        let space = select(&config, user.as_bytes(), &profile.vrf).ok();
        assert_eq!(space.map(AddressSpace::name), expected, "{user} {attribute:?} {policy}");
    }
}

const STRIP: &str = "[login]\nstrip_realm = true\n";
const ONLY_MAIN: &str = "[aaa]\nradius = ['main']\n";

fn realm(name: &str, groups: &[&str], keys: &str) -> String {
    format!("[[realm]]\nname = '{name}'\nradius = {groups:?}\n{keys}\n")
}

/// Has the VRFs red and blue, and the server groups `main`, `own` and `spare`. Leading keys belong to the `[[lac]]`.
fn with_groups(sections: &[&str]) -> Config {
    let server =
        |(last, group)| format!("[[radius]]\ngroup = '{group}'\naddress = '192.0.2.{last}'\nsecret = 's'\n");
    let servers = String::from_iter((1..).zip(["main", "own", "spare"]).map(server));
    test_config::with(&format!(
        "{}{servers}[[vrf]]\nname = 'red'\nid = 1\n[[vrf]]\nname = 'blue'\nid = 2\n",
        sections.concat()
    ))
}

/// The user, the group that accepts it, the VRF in the reply, and the resulting VRF or the key in the rejection.
type Login<'a> = (&'a str, &'a str, Option<&'a str>, Result<&'a str, &'a str>);

/// Also checks that a warning predicts each rejection, and that there is none without a rejection.
#[track_caller]
fn assert_logins(sections: &[&str], logins: &[Login<'_>]) {
    let config = with_groups(sections);
    let warnings = config.warnings().concat();
    for (user, group, named, expected) in logins {
        let mut profile = SubscriberProfile::default();
        profile.grant.identity.server_group = (*group).to_owned();
        profile.vrf.named.extend(named.map(str::to_owned));
        let result = authorize(&config, user.as_bytes(), &mut profile);
        match (result.map(AddressSpace::name).map_err(|why| why.to_string()), expected) {
            (Err(why), Err(key)) => {
                assert!(why.contains(key) && why.contains(&format!("group {group:?}")), "{user}: {why}");
                assert!(warnings.contains(&why), "{user}: {why}; {warnings}");
            }
            (result, _) => assert_eq!(result, expected.map_err(str::to_owned), "{user} at {group}"),
        }
    }
    assert_eq!(warnings.contains("RADIUS group"), logins.iter().any(|login| login.3.is_err()), "{warnings}");
}

#[test]
fn a_stripped_realm_selects_no_vrf_at_a_shared_server() {
    let firm = |groups| realm("firm", groups, "vrf = 'red'");
    let rejected_at = |group| ("ada@firm", group, None, Err("strip_realm"));
    assert_logins(&[&firm(&["main"])], &[("ada@firm", "main", None, Ok("red"))]);
    assert_logins(
        &[STRIP, ONLY_MAIN, &firm(&["main"])],
        &[
            rejected_at("main"),
            ("ada@x@FIRM", "main", None, Err("strip_realm")),
            ("ada@firm", "main", Some("red"), Ok("red")),
            ("ada@firm", "", None, Ok("red")),
            ("ada", "main", None, Ok("default")),
        ],
    );
    assert_logins(
        &[STRIP, "[aaa]\nradius = ['main', 'spare']\n", &firm(&["own", "main", "spare"])],
        &[("ada@firm", "own", None, Ok("red")), rejected_at("main"), rejected_at("spare")],
    );
    for other_use in [
        "[aaa]\nradius = ['main', 'own', 'spare']\n",
        "radius = ['own']\n",
        "[[radius]]\ngroup = 'main'\naddress = '192.0.2.2'\nsecret = 's'\n",
        &realm("rival", &["own"], "vrf = 'blue'"),
        &realm("homes", &["own"], ""),
    ] {
        assert_logins(&[other_use, STRIP, &firm(&["own"])], &[rejected_at("own")]);
    }
}

#[test]
fn a_realm_with_its_own_servers_keeps_its_vrf() {
    let realms = ["firm", "alias"].map(|name| realm(name, &["own", "spare"], "vrf = 'red'")).concat();
    let accepted_at = |group| ("ada@firm", group, None, Ok("red"));
    assert_logins(&[STRIP, ONLY_MAIN, &realms], &["own", "spare"].map(accepted_at));
    assert_logins(&[STRIP, &realms], &["own", "spare"].map(accepted_at));
}

#[test]
fn a_made_up_realm_does_not_leave_the_vrf_of_the_default_realm() {
    for (keys, named, elsewhere) in
        [("vrf = 'red'", None, None), ("allowed_vrfs = ['red']", Some("red"), Some("blue"))]
    {
        assert_logins(
            &[STRIP, "default_realm = 'Firm'\n", ONLY_MAIN, &realm("firm", &["main"], keys)],
            &[
                ("ada", "main", named, Ok("red")),
                ("ada@firm", "main", named, Ok("red")),
                ("ada@other", "main", elsewhere, Err("strip_realm")),
            ],
        );
    }
}

#[test]
fn allowed_vrfs_follow_a_resellers_servers_to_other_logins() {
    let reseller = realm("reseller", &["own", "spare"], "allowed_vrfs = ['blue']");
    let limited = |user, group| (user, group, Some("red"), Err("allowed_vrfs"));
    assert_logins(
        &[ONLY_MAIN, &reseller],
        &[("ada@reseller", "own", Some("blue"), Ok("blue")), ("ada", "main", Some("red"), Ok("red"))],
    );
    assert_logins(&[&reseller], &[("ada", "main", Some("red"), Ok("red"))]);
    assert_logins(
        &["[aaa]\nradius = ['main', 'spare', 'own']\n", &reseller],
        &[
            limited("ada", "own"),
            ("ada", "own", None, Ok("default")),
            ("ada", "spare", Some("red"), Ok("red")),
        ],
    );
    assert_logins(
        &[ONLY_MAIN, &reseller, &realm("firm", &["main", "own"], "")],
        &[limited("ada@firm", "own")],
    );
}

#[test]
fn a_realms_group_that_may_be_the_operators_own_gets_a_warning() {
    let reseller = realm("reseller", &["main"], "allowed_vrfs = ['blue']");
    let warnings = with_groups(&[ONLY_MAIN, &reseller]).warnings().concat();
    assert!(warnings.contains("includes the RADIUS group \"main\""), "{warnings}");
}

#[test]
fn neither_a_misspelled_policy_nor_letter_case_leaves_the_realms_vrf() {
    let fallback = "[aaa]\nunknown_policy = 'basic'\n[[policy]]\nname = 'basic'\nvrf = 'blue'\n";
    let config = with_groups(&[fallback, &realm("bank", &["main"], "vrf = 'red'")]);
    assert!(config.warnings().concat().contains("[aaa] unknown_policy selects"));
    // The lower case of the Kelvin sign is "k".
    for (user, policy, expected) in
        [("ada", "typo", Some("blue")), ("ada@bank", "typo", None), ("ada@ban\u{212a}", "", Some("red"))]
    {
        let mut profile = SubscriberProfile::default();
        profile.grant.service.policy = policy.to_owned();
        Policies::of(&config).complete_login(&mut profile).expect("a fallback");
        assert_eq!(
            authorize(&config, user.as_bytes(), &mut profile).ok().map(AddressSpace::name),
            expected,
            "{user}"
        );
    }
}

#[test]
fn an_accounting_group_in_first_place_does_not_lock_out_ordinary_subscribers() {
    let billing = "[[radius]]\ngroup = 'billing'\naddress = '192.0.2.9'\nauth_port = 0\nsecret = 's'\n";
    assert_logins(
        &[billing, &realm("firm", &["main"], "vrf = 'red'")],
        &[("ada", "main", None, Ok("default"))],
    );
}

#[test]
fn a_reseller_cannot_use_an_unknown_policy_or_a_second_realm_unnoticed() {
    let reseller = realm("reseller", &["own"], "allowed_vrfs = ['blue']");
    let aaa = "[aaa]\nradius = ['main', 'own']\nunknown_policy = 'basic'\n[[policy]]\nname = 'basic'\nvrf = 'red'\n";
    let config = with_groups(&[aaa, &reseller]);
    for (group, expected) in [("main", Some("red")), ("own", None)] {
        let mut profile = SubscriberProfile::default();
        (profile.grant.identity.server_group, profile.grant.service.policy) =
            (group.into(), "made-up".into());
        Policies::of(&config).complete_login(&mut profile).expect("a fallback");
        assert_eq!(authorize(&config, b"ada", &mut profile).ok().map(AddressSpace::name), expected);
    }
}

#[test]
fn by_default_a_resellers_server_selects_only_the_vrf_of_its_realm() {
    let realms = [
        realm("firm", &["own"], "vrf = 'red'"),
        realm("shop", &["own"], ""),
        realm("both", &["own"], "allowed_vrfs = ['red', 'blue']"),
    ];
    let config = with_groups(&["radius = ['spare']\n", &realms.concat()]);
    for (user, group, named, is_accepted) in [
        ("ada@firm", "own", "red", true),
        ("ada@firm", "own", "blue", false),
        ("ada@shop", "own", "default", true),
        ("ada@shop", "own", "red", false),
        ("ada@both", "own", "blue", true),
        ("ada", "spare", "red", false),
        ("ada", "main", "red", true),
        ("ada", "", "red", true),
    ] {
        let mut profile = SubscriberProfile::default();
        profile.grant.identity.server_group = group.to_owned();
        profile.vrf.named.push(named.to_owned());
        let result = authorize(&config, user.as_bytes(), &mut profile).map(AddressSpace::name);
        assert_eq!(result.ok(), is_accepted.then_some(named), "{user} at {group}");
    }
}

#[test]
fn pools_skip_the_addresses_of_servers() {
    let config = test_config::with(
        "[[pool]]\nname = 'small'\nprefixes = ['10.9.0.0/29']\nlink_prefixes = ['2001:db8::/63']\n\
         [ppp]\ndns = ['10.9.0.2']\ndns6 = ['2001:db8::53']\n[[radius]]\naddress = '10.9.0.4'\nsecret = 's'\n\
         [[coa_client]]\naddress = '0.0.0.0/0'\nsecret = 's'\n",
    );
    let (mut pools, mut prefixes) = Default::default();
    configure_pools(&config, &mut pools, &mut prefixes);
    let (now, pool) = (Duration::ZERO, Some("small"));
    let request = STANDALONE_REQUEST;
    let addresses =
        (0..9).map_while(|user| pools.default.reserve(now, pool, &user.to_string(), request).ok());
    assert_eq!(std::collections::BTreeSet::from_iter(addresses.map(|it| it.octets()[3])), [3, 5, 6].into());
    let links = (1..9).map_while(|id| {
        prefixes
            .default
            .reserve(now, (key(id), &id.to_string()), (PrefixKind::Link, pool), request, &[])
            .ok()?
    });
    assert_eq!(Vec::from_iter(links.map(|net| net.to_string())), ["2001:db8:0:1::/64"]);
}
