//! Tests of `[[vrf]]` and the keys that refer to it.

use crate::test_config;

/// The pool has the same prefix as that of the default VRF.
const RED: &str = "[[vrf]]\nname = 'red'\nid = 1\n[[policy]]\nname = 'private'\nvrf = 'red'\n\
    [[pool]]\nname = 'red'\nvrf = 'red'\nprefixes = ['100.64.0.0/16']\nlink_prefixes = ['fd00::/48']\n\
    [[realm]]\nname = 'red.example'\nvrf = 'red'\n";

fn user(name: &str, keys: &str) -> String {
    format!(
        "[[user]]\nname = '{name}'\npassword = 'pw'\naddress = '100.64.0.9'\nlink_prefix = 'fd01::/64'\n{keys}\n"
    )
}

#[test]
fn addresses_are_unique_only_within_a_vrf() {
    let hub = user("hub", "vrf = 'red'\nroutes = ['0.0.0.0/0', '100.64.0.0/10', '::/0']");
    let config = test_config::with(&format!("{RED}{hub}{}", user("ada", "")));
    assert_eq!(Vec::from_iter(config.spaces().map(|space| space.networks().len())), [1, 2]);
    for other in [user("ada", "policy = 'private'"), user("ada@RED.example", "")] {
        let error = test_config::parse(&format!("{RED}{hub}{other}")).expect_err("a duplicate");
        assert!(error.to_string().contains("already assigned to the user \"hub\""), "{error}");
    }
}

#[test]
fn settings_that_cannot_be_applied_are_errors() {
    for (more, key) in [
        ("[[vrf]]\nname = 'default'\nid = 2", "vrf[1].name"),
        ("[[vrf]]\nname = 'a; b'\nid = 2", "vrf[1].name"),
        ("[[vrf]]\nname = 'blue'\nid = 1", "vrf[1].id"),
        ("[[vrf]]\nname = 'blue'\nid = 2\ndevice = 'red'", "vrf[1].device"),
        ("[[vrf]]\nname = 'blue'\nid = 2\ntable = 10001", "vrf[1].table"),
        ("[[vrf]]\nname = 'blue'\nid = 2\ntable = 254", "vrf[1].table"),
        ("[[vrf]]\nname = 'blue'\nid = 2\npassword = 'a\"b'", "vrf[1].password"),
        ("[[vrf]]\nname = 'blue'\nid = 2\nneighbours = ['10.0.0.1']", "vrf[1].neighbours"),
        ("[[pool]]\nname = 'x'\nvrf = 'red'\nprefixes = ['100.64.1.0/24']", "pool[2].prefixes"),
        ("[[pool]]\nname = 'x'\nprefixes = ['10.0.0.0/24']\nnext = 'red'", "pool[2].next"),
        ("[login]\npool = 'red'", "login.pool"),
        ("[aaa]\nquota_policy = 'private'", "aaa.quota_policy"),
        ("[aaa]\nunknown_policy = 'x'\n[[policy]]\nname = 'x'", "aaa.unknown_policy"),
        ("allowed_vrfs = ['default']", "realm[0].vrf"),
        (&user("ada", "vrf = 'green'"), "user[0].vrf"),
        (&user("ada", "pool = 'red'"), "user[0].pool"),
        (&user("ada", "routes = ['0.0.0.0/0']"), "user[0].routes"),
        (&user("ada", "vrf = 'default'\npolicy = 'private'"), "user[0].policy"),
    ] {
        let error = test_config::parse(&format!("{RED}{more}")).expect_err(more).to_string();
        assert!(error.contains(key), "{error}");
    }
}
