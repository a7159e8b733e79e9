//! Tests that accel-ppp's behaviour, from its options and its defaults, is either preserved or named in a warning at
//! the top of the new file.

use std::time::Duration;

use holdfast_config::Duplicate;

use super::*;

const RANGE: &str = "[client-ip-range]\n192.0.2.5/24\n";
const POOL: &str = "[ip-pool]\n10.0.0.0/24\n";
const MODULES: &str = "l2tp auth_pap radius ippool";

/// Imports a configuration with these modules and users. `rest` continues the `[radius]` section.
fn import_with_modules(modules: &str, rest: &str, users: &str) -> ImportResult {
    let modules = modules.replace(' ', "\n");
    let text = format!("[modules]\n{modules}\n[radius]\nserver=10.1.0.1,x\n{rest}");
    let mut find = |_: &str| Ok(source_file("users", users));
    import(SourceFormat::AccelPpp, source_file("old.conf", &text), &mut find, Path::new("n"))
        .expect("format matches")
}

fn import_with_options(rest: &str) -> ImportResult {
    import_with_modules(&format!("{MODULES} shaper"), &format!("{rest}\n{RANGE}{POOL}"), "")
}

#[test]
fn defaults_are_those_of_accel_ppp() {
    let config = config(&import_with_options("dae-server=0.0.0.0:3799,x"));
    assert_eq!((config.ppp.mtu, config.ppp.mru), (1420, 1420));
    assert_eq!(config.ppp.echo_interval, Duration::ZERO);
    assert_eq!(config.accounting.interim_interval, Duration::ZERO);
    assert_eq!(config.l2tp.setup_timeout.as_secs(), 60);
    assert_eq!(config.radius[0].timeout.as_secs(), 3);
    assert_eq!(config.node.host_name, "accel-ppp");
    assert_eq!((config.login.ipv4, config.login.ipv6), (true, false));
    assert!(!config.coa.policy.require_event_timestamp);
    assert_eq!(config.lacs[0].addresses[0].to_string(), "192.0.2.0/24");
    assert!(config.lacs[0].allowed && config.pools[0].default);
}

#[test]
fn realm_duplicate_login_interim_and_mtu_options_are_imported() {
    let config = config(&import_with_options(
        "strip-realm=1\ndefault-realm=isp\nacct-interim-interval=30\n[common]\nsingle-session=deny\n[ppp]\nmtu=1400 # tunnel\n",
    ));
    assert_eq!(config.login.radius_name(b"ada@old"), b"ada@isp");
    assert_eq!(config.login.duplicate, Duplicate::Refuse);
    assert_eq!(config.accounting.interim_interval.as_secs(), 60);
    assert_eq!(config.ppp.mtu, 1400);
}

#[test]
fn sections_of_modules_that_are_not_loaded_stay_off() {
    let rest = format!("dae-server=0.0.0.0:3799,x\n[shaper]\nrate-limit=512\n{RANGE}{POOL}");
    let imported = import_with_modules("l2tp auth_pap chap-secrets", &rest, "ada * hers * 10M\n");
    let config = config(&imported);
    assert!(config.radius.is_empty() && config.coa.listen.is_empty() && config.policies.is_empty());
    assert!(!config.pools[0].default);
    expect_warning(&imported, "user ada: imported without a rate limit");
    expect_warning(&imported, "[modules] ippool: is not loaded");
}

#[test]
fn lacs_are_denied_if_accel_ppp_denied_them_or_mppe_is_impossible() {
    for (imported, cause) in [
        (import_with_modules(MODULES, POOL, ""), "[client-ip-range]"),
        (
            import_with_modules(MODULES, &format!("[client-ip-range]\nlac.example\n{POOL}"), ""),
            "[client-ip-range]",
        ),
        (import_with_modules("pppoe radius ippool", &format!("{RANGE}{POOL}"), ""), "[modules] l2tp"),
        (import_with_options("[ppp]\nmppe=require"), "requires MPPE"),
    ] {
        let lacs = config(&imported).lacs;
        let allowed: Vec<_> =
            lacs.iter().filter(|lac| lac.allowed).map(|lac| format!("{:?}", lac.addresses)).collect();
        assert_eq!(allowed, ["[127.0.0.1/32]"], "{cause}");
        expect_warning(&imported, cause);
    }
    assert!(config(&import_with_options("[ppp]\nmppe=require\n[l2tp]\nmppe=deny")).lacs[0].allowed);
}

#[test]
fn mppe_is_imported_where_ms_chap_v2_is_loaded() {
    use holdfast_config::Mppe;
    for (value, mode) in [("require", Mppe::Required), ("prefer", Mppe::Optional), ("deny", Mppe::Off)] {
        let rest = format!("{RANGE}{POOL}[ppp]\nmppe={value}");
        let lacs = config(&import_with_modules("l2tp auth_mschap_v2 radius ippool", &rest, "")).lacs;
        assert_eq!((lacs[0].allowed, lacs[0].mppe), (true, mode));
    }
}

#[test]
fn mppe_follows_the_default_and_the_precedence_of_accel_ppp() {
    use holdfast_config::Mppe::{Off, Optional, Required};
    let policy = "MS-MPPE-Encryption-Policy".parse().expect("a name");
    for (first, lines, mode, follows_radius, note) in [
        ("", "", Optional, true, "offers MPPE to every client"),
        ("auth_pap", "", Off, true, "is now unencrypted"),
        ("auth_pap", "[ppp]\nmppe=prefere", Optional, true, "offers MS-CHAPv2 first"),
        ("", "[l2tp]\nmppe=allow", Optional, false, "offers MPPE to every client"),
        ("", "[ppp]\nmppe=require\nccp=0", Off, false, "ccp=0 disabled MPPE"),
        ("", "[ppp]\nmppe=require\n[l2tp]\nmppe=no", Required, true, "made MPPE optional"),
        ("", "[ppp]\nmppe=deny", Off, true, "still gave MPPE"),
    ] {
        let modules = format!("l2tp {first} auth_mschap_v2 radius ippool");
        let imported = import_with_modules(&modules, &format!("{RANGE}{POOL}{lines}"), "");
        let config = config(&imported);
        assert_eq!(
            (config.lacs[0].mppe, !config.aaa.attributes.ignores(&policy)),
            (mode, follows_radius),
            "{lines}"
        );
        expect_warning(&imported, note);
    }
    let both = config(&import_with_options("[shaper]\nattr=231\n[l2tp]\nmppe=deny"));
    assert_eq!(both.aaa.attributes.ignored.len(), 2);
}

#[test]
fn warnings_on_defaults_and_combinations_appear_only_if_relevant() {
    let ordered = |modules| import_with_modules(modules, &format!("{RANGE}{POOL}"), "");
    let nas = "nas-ip-address=10.1.0.9";
    for (applies, other, note) in [
        (
            import_with_options("dae-server=0.0.0.0:3799,x"),
            import_with_options(""),
            "counted it from the request",
        ),
        (import_with_options(""), import_with_options("acct-timeout=0"), "whose accounting got no answer"),
        (import_with_options("acct-on=0"), import_with_options("acct-on=1"), "Accounting-On: "),
        (
            import_with_options(nas),
            import_with_options(&format!("{nas}\nbind=10.1.0.8")),
            "from nas-ip-address",
        ),
        (import_with_options(""), import_with_options("[common]\ncheck-ip=1"), "have the same address"),
        (ordered("l2tp ippool radius"), ordered("l2tp radius ippool"), "is loaded before radius"),
    ] {
        expect_warning(&applies, note);
        assert!(!other.text.contains(note), "{note}");
    }
}

#[test]
fn named_pool_is_the_default_only_if_the_l2tp_section_selects_it() {
    let pools = |options: &str| {
        let rest = format!(
            "{RANGE}[ppp]\nipv6=allow\n[l2tp]\n{options}\n[ip-pool]\n10.0.0.0/24,name=unpaid\n10.1.0.0/24,name=default,next=unpaid\n\
             [ipv6-pool]\n2001:db8:100::/48,64,name=unpaid\n2001:db8:200::/48,64\ndelegate=2001:db8:400::/40,56,name=pd\n"
        );
        let config =
            config(&import_with_modules(&format!("{MODULES} ipv6pool ipv6_nd ipv6_dhcp"), &rest, ""));
        assert!(config.pools.iter().all(|pool| !pool.default));
        assert_eq!(config.pools[1].next.as_deref(), Some("unpaid"));
        let pools = config.login.pools;
        [pools.ipv4, pools.link, pools.delegated].map(Option::unwrap_or_default)
    };
    assert_eq!(pools(""), ["", "default_", ""]);
    assert_eq!(
        pools("ip-pool=default\nipv6-pool=unpaid\nipv6-pool-delegate=pd"),
        ["default", "unpaid", "pd"]
    );
    assert_eq!(pools("ip-pool=none\nipv6-pool=pd"), ["", "", ""]);
}

#[test]
fn rate_attributes_keep_their_unit_and_direction() {
    let written = |options: &str| {
        let imported = import_with_options(&format!("[shaper]\n{options}"));
        config(&imported);
        let sections = imported.text.split("\n[[rate_attribute]]\n").skip(1);
        let values = sections.flat_map(|section| section.lines().take(3));
        let values = values.filter_map(|line| line.split(' ').nth(2));
        values.collect::<Vec<_>>().join(" ").replace('"', "")
    };
    for (options, expected) in [
        ("", "Filter-Id both 1000"),
        ("attr=Filter-Id", "Filter-Id both 1000"),
        ("vendor=Cisco\nattr=Cisco-AVPair", ""),
        ("rate-multiplier=1000", "Filter-Id both 1000000"),
        ("vendor=Mikrotik\nattr=Mikrotik-Rate-Limit", "Mikrotik-Rate-Limit both 1000"),
        ("vendor=Mikrotik\nattr=8\nrate-multiplier=0.001", "26.14988.8 both 1"),
        ("attr-down=231", "231 down 1000 Filter-Id up 1000"),
    ] {
        assert_eq!(written(options), expected, "{options}");
    }
    expect_warning(
        &import_with_options("[shaper]\nattr=Our-Speed"),
        "[shaper] attr: Holdfast does not know the attribute Our-Speed",
    );
}

#[test]
fn session_timeout_and_user_rates_are_imported_as_policies() {
    let rest = format!(
        "[common]\nsession-timeout=3600\n[shaper]\nrate-limit=2000/1000\nrate-multiplier=1000\n{RANGE}{POOL}"
    );
    let config = config(&import_with_modules(
        "l2tp auth_pap chap-secrets ippool shaper",
        &rest,
        "ada * a * 10/5\nbob * b * 0\n",
    ));
    assert_eq!(config.aaa.default_policy.as_deref(), Some("default"));
    let policies = config.policies.iter();
    let policies: Vec<_> =
        policies.map(|p| (p.name.as_str(), p.rate_down, p.rate_up, p.session_timeout.as_secs())).collect();
    let expected =
        [("default", 2_000_000, 1_000_000, 3600), ("10/5", 10_000_000, 5_000_000, 3600), ("0", 0, 0, 3600)];
    assert_eq!(policies, expected);
}

#[test]
fn user_with_an_unknown_pool_is_not_imported() {
    let rest = format!("[chap-secrets]\ngw-ip-address=10.0.0.1\n{RANGE}{POOL}");
    let imported =
        import_with_modules("l2tp auth_pap chap-secrets ippool", &rest, "ada * a blocked\nbob * b *\n");
    assert_eq!(config(&imported).users.len(), 1);
    expect_warning(&imported, "user ada: is left out");
}

#[test]
fn legacy_auth_server_and_acct_server_options_are_imported() {
    let config = config(&import_with_options("auth-server=10.1.0.2:1645,a\nacct-server=10.1.0.3,b"));
    let ports: Vec<_> = config.radius.iter().map(|server| (server.auth_port, server.acct_port)).collect();
    assert_eq!(ports, [(1812, 1813), (1645, 0), (0, 1813)]);
}

#[test]
fn unsupported_options_are_listed_at_the_top_of_the_file() {
    for (lines, what) in [
        ("[auth]\nnoauth=1", "[auth] noauth: "),
        ("[shaper]\ntime-range=1,1:00-5:00", "[shaper] time-range: "),
        ("[ppp]\nipv6=require", "[ppp] ipv6: "),
        ("[ppp]\nmtu=100", "[ppp] mtu: left out"),
        ("[radius]\nstrip-realm=1", "[radius]: repeats a section"),
        ("$include", "$include: "),
    ] {
        let text = format!("[modules]\nl2tp\nradius\nshaper\n[radius]\nserver=10.1.0.1,x\n{lines}\n{POOL}");
        let text = import_text(SourceFormat::AccelPpp, &text).text;
        let top = text.split("\n[").next().expect("a first part");
        assert!(top.contains(what), "{what}: {top}");
    }
    let off = import_with_options("[auth]\nnoauth=0").notes.texts(NoteSeverity::Change);
    assert!(!off.join("\n").contains("noauth"));
}
