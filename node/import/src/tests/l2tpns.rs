//! Tests that l2tpns's behaviour, from its variables and its defaults, is either preserved or named in a warning at the
//! top of the new file.

use holdfast_config::{AddressConflict, Duplicate};

use super::*;

fn import_with_commands(lines: &str) -> ImportResult {
    let text = format!("set primary_radius 10.1.0.1\nset radius_secret s\n{lines}");
    let mut find = |name: &str| match name.ends_with("ip_pool") {
        true => Ok(source_file("ip_pool", "10.0.0.0/24 # homes: north\n")),
        false => Err("there is none".to_owned()),
    };
    import(SourceFormat::L2tpns, source_file("old", &text), &mut find, Path::new("n"))
        .expect("format matches")
}

#[test]
fn defaults_are_those_of_l2tpns() {
    let imported = import_with_commands("");
    let config = config(&imported);
    assert!(config.aaa.forward && !config.login.ipv6 && !config.coa.policy.require_event_timestamp);
    assert_eq!(config.coa.policy.clients[0].net.to_string(), "0.0.0.0/0");
    assert_eq!(config.login.duplicate, Duplicate::Replace);
    assert_eq!(config.ppp.address_conflict, AddressConflict::Replace);
    assert!(config.accounting.interim_interval.is_zero());
    assert_eq!((config.ppp.echo_interval.as_secs(), config.ppp.echo_failures), (10, 24));
    expect_warning(&imported, "Session-Timeout = 0");
}

#[test]
fn guest_accounts_and_duplicate_login_rules_are_converted() {
    let login =
        config(&import_with_commands("set guest_account \"guest, trial\"\nload plugin stripdomain\n")).login;
    let rules = ["Guest", "trial", "ada"].map(|user| login.duplicate_of(user));
    assert_eq!(rules, [Duplicate::Allow, Duplicate::Allow, Duplicate::Replace]);
    assert!(login.strip_realm);
    let config =
        config(&import_with_commands("set allow_duplicate_users yes\nset kill_timedout_sessions no\n"));
    assert_eq!(config.login.duplicate, Duplicate::Allow);
    assert!(!config.ppp.echo_interval.is_zero(), "that variable is about Session-Timeout");
}

#[test]
fn setforward_matches_any_part_of_the_user_name() {
    let lines = "setforward /shop@carrier 192.0.2.1 1701 old\nsetforward @b.example 192.0.2.2 1702 s\n\
                 setforward /shop@carrier 192.0.2.3 1701 new\n";
    let on = config(&import_with_commands(lines));
    let secret = |user: &str| on.forward("any", Some(user.as_bytes()))?.secret.clone();
    assert_eq!(secret("ada/shop@carrier.example"), Some(Secret::new("new")));
    assert_eq!(secret("ada@b.example"), Some(Secret::new("s")));
    assert_eq!(secret("ada@carrier.example"), None);
    let off = config(&import_with_commands(&format!("{lines}set disable_lac_func yes\n")));
    assert!(off.forwards.is_empty() && !off.aaa.forward);
    expect_warning(&import_with_commands("setforward @a lns.example 1701 hush\n"), "setforward: is left out");
}

#[test]
fn a_filter_never_permits_more_than_its_access_list() {
    let imported = import_with_commands(
        "ip access-list extended a\npermit tcp any any match-any +fin\ndeny ip any 10.0.0.1 0.0.255.0\n\
         ip access-list extended a\npermit tcp any h 192.0.2.1 estab\n",
    );
    config(&imported);
    let rules = imported.text.lines().filter_map(|line| line.trim().strip_prefix('"')?.split('"').next());
    let expected = [
        "deny in ip from any to 10.0.0.0/16",
        "permit in tcp from any to 192.0.2.1 established",
        "deny in ip from any to any",
    ];
    assert_eq!(rules.take(3).collect::<Vec<_>>(), expected);
    expect_warning(&imported, "old:4: permit: is missing");
    expect_warning(&imported, "old:5: deny: now denies more");
}

#[test]
fn unsupported_plugins_and_variables_are_listed_at_the_top() {
    let imported = import_with_commands(
        "load plugin garden\nload plugin autothrottle\nset packet_limit 50\nset disable_no_spoof no\n",
    );
    for what in ["load plugin garden: ", "set packet_limit: "] {
        expect_warning(&imported, what);
    }
    assert!(!imported.notes.texts(NoteSeverity::Change).join("\n").contains("spoof"));
    assert_eq!(config(&imported).policies[0].rate_down, 28_000);
}
