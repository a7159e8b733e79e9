use crate::test_config::parse_whole;

const FILE: &str = r#"
[ppp]
dns = ["192.0.2.53"]
[[radius]]
address = "192.0.2.9"
secret = "a long random secret"
test_user = "test"
test_password = "test"
[[pool]]
name = "homes"
prefixes = ["100.64.0.0/24"]
[[pool]]
name = "spare"
default = false
prefixes = ["100.65.0.0/16"]
[[filter]]
name = "closed"
rules = ["deny in ip from any to any"]
[[policy]]
name = "garden"
filters = ["closed"]
[[policy]]
name = "basic"
[[lac]]
name = "carrier"
addresses = ["192.0.2.0/28"]
secret = "tunnel"
outage_policy = "basic"
reject_policy = "garden"
unverified_pool = "spare"
unverified_realms = ["isp.example"]
"#;
const VRF: &str = "[[vrf]]\nname = \"red\"\nid = 1\ndevice = \"red\"\n";
const REALM: &str = "[[realm]]\nname = \"isp.example\"\nradius = [\"default\"]\n";

#[test]
fn settings_that_would_open_a_way_in_are_errors() {
    for (from, to, error) in [
        (r#"addresses = ["192.0.2.0/28"]"#, r#"host_name = "lac""#, "list the carrier's LACs"),
        ("192.0.2.0/28", "0.0.0.0/0", "list the carrier's LACs"),
        (r#"secret = "tunnel""#, "", "tunnel authentication"),
        ("outage_policy", "require_challenge = false\noutage_policy", "tunnel authentication"),
        ("outage_policy", "mppe = \"required\"\noutage_policy", "cannot be used with mppe"),
        (r#"["isp.example"]"#, "[]", "needs unverified_realms"),
        ("isp.example", "*", "each realm in full"),
        (r#"unverified_pool = "spare""#, "", "needs unverified_pool"),
        ("default = false", "", "use up the addresses"),
        ("default = false", "default = false\nnext = \"homes\"", "use up the addresses"),
        ("outage_policy", "pool = \"spare\"\noutage_policy", "use up the addresses"),
        (r#"filters = ["closed"]"#, "", "full access"),
        ("[[lac]]", "multi_line = \"backup\"\n[[lac]]", "vrf or multi_line"),
        ("[[lac]]", &format!("vrf = \"red\"\n{VRF}[[lac]]"), "vrf or multi_line"),
        (r#"name = "basic""#, r#"name = "other""#, "no [[policy]]"),
        (r#"test_user = "test""#, "", "needs a test account"),
        (r#"test_password = "test""#, "", "needs a test_password"),
        ("outage_policy", "radius = []\noutage_policy", "no realm of unverified_realms uses RADIUS"),
    ] {
        let found = parse_whole(&FILE.replace(from, to)).expect_err(error);
        assert!(found.contains(error), "{to}: {found}");
    }
}

#[test]
fn private_and_switched_realms_are_excluded_or_get_a_warning() {
    let forward = "[[forward]]\nname = \"f\"\nrealms = [\"isp.example\"]\nendpoints = [\"192.0.2.77\"]";
    let policy = "[aaa]\ndefault_policy = \"p\"\n[[policy]]\nname = \"p\"\nvrf = \"red\"";
    let stripped = "[login]\nstrip_realm = true\ndefault_realm = \"home\"\n\
                    [[realm]]\nname = \"home\"\nradius = [\"default\"]\nvrf = \"red\"";
    for (more, is_admitted, warning) in [
        ("", true, ""),
        (VRF, false, "may select a VRF"),
        (&format!("{VRF}{REALM}allowed_vrfs = [\"default\"]"), true, ""),
        ("[aaa]\nforward = true", true, "may select another LNS"),
        (r#"auth = ["ms-chap-v2"]"#, true, "MS-CHAPv2"),
        (&format!("{VRF}{REALM}vrf = \"red\""), false, "gets no unverified session"),
        (&format!("{VRF}{REALM}allowed_vrfs = [\"red\"]"), false, "gets no unverified session"),
        (&format!("{VRF}{policy}"), false, "gets no unverified session"),
        (forward, false, "gets no unverified session"),
        (&format!("{VRF}{stripped}"), false, "gets no unverified session"),
    ] {
        let config = parse_whole(&format!("{FILE}{more}")).expect(more);
        assert_eq!(config.has_outage_policy("carrier", b"ada@ISP.example"), is_admitted, "{more}");
        let found = super::warnings(&config).concat();
        assert!(found.contains(warning) && found.is_empty() == warning.is_empty(), "{more}: {found}");
    }
}

#[test]
fn rejected_logins_leave_half_of_the_room_for_an_outage() {
    for (file, expected) in [
        (FILE.to_owned(), 10_000),
        (FILE.replace("100.65.0.0/16", "100.65.0.0/20"), 2_048),
        (format!("{FILE}[login]\nmax_unverified = 10000"), 5_000),
        (FILE.replace("100.65.0.0/16", "100.65.0.0/20").replace("outage_policy = \"basic\"", ""), 10_000),
        (FILE.replace("100.65.0.0/16", "100.65.0.0/20").replace("reject_policy = \"garden\"", ""), 10_000),
    ] {
        assert_eq!(parse_whole(&file).expect("valid").max_rejected(), expected);
    }
}

#[test]
fn only_listed_realms_are_admitted() {
    let admitted = |text: &str| {
        let config = parse_whole(text).expect("valid");
        ["", "ada", "ada@isp.example", "ada@isp.example@other"]
            .map(|it| config.has_outage_policy("carrier", it.as_bytes()))
    };
    assert_eq!(admitted(FILE), [false, false, true, false]);
    assert_eq!(admitted(&FILE.replace("isp.example", "")), [false, true, false, false]);
    assert_eq!(
        admitted(&format!("{FILE}[login]\ndefault_realm = \"isp.example\"")),
        [false, true, true, false]
    );
}
