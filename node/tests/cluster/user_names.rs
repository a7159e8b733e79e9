//! Unusual user names in the lists, and as arguments of the commands.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use serde_json::Value;

use crate::fixture::{TestCluster, text};
use crate::mock_radius::MockRadius;
use crate::test_lac::{open_tunnel, place_call_as};

#[test]
fn unusual_user_names_round_trip_through_output_and_arguments() {
    let cluster = TestCluster::new();
    let radius = MockRadius::start(&cluster.address(0));
    let _daemons = cluster.start_three();
    cluster.edit(1, |text| text.to_owned() + &radius.login_section());
    let mut caller = open_tunnel(&cluster, 1, 1);
    let long = "x".repeat(253);
    let users = ["d'arcy", "jürgen", r"CORP\kim", "=1+1", "a\u{1b}[2J", &long];
    for (call, user) in (1..).zip(users) {
        let call = place_call_as(&mut caller, call, user);
        caller.until(user, |caller| caller.lac.line.calls[&call].client.is_up());
    }
    let query = |args: &[&str]| cluster.stdout(1, args);
    let json =
        |args: &[&str]| serde_json::from_str::<Value>(&query(&[args, &["--json"]].concat())).expect("JSON");
    for user in users {
        for option in ["--user", "--find"] {
            let found = json(&["sessions", option, user]);
            assert_eq!((&found[0]["user"], &found[1]), (&user.into(), &Value::Null));
        }
        assert_eq!(json(&["session", user])["user"], user);
        for command in [json(&["why", user]), serde_json::from_str(&query(&["export", user])).expect("JSON")]
        {
            assert_eq!(command["sessions"][0]["user"], user);
        }
        caller.step();
    }

    let (table, csv) = (query(&["sessions"]), query(&["sessions", "--csv"]));
    for list in [&table, &csv] {
        let shown = ["d'arcy", "jürgen", r"CORP\kim", r"a\x{1b}[2J"];
        assert!(shown.iter().all(|name| list.contains(name)), "{list}");
    }
    assert!(csv.contains(",'=1+1,") && csv.lines().count() == 1 + users.len(), "{csv}");
    for (list, column) in [
        (&["sessions"][..], "user"),
        (&["tunnels"], "host_name"),
        (&["sites"], "endpoint"),
        (&["pools"], "in_use"),
        (&["cluster", "status"], "sessions"),
    ] {
        let csv = query(&[list, &["--csv"]].concat());
        let header = csv.lines().next().unwrap_or_default();
        assert!(header.split(',').any(|name| name == column), "{list:?}: {csv}");
    }

    assert_eq!(json(&["disconnect", "--user", r"a\x{1b}[2J"])["sessions"], 1);
    let mut latin1 = cluster.command(&["disconnect", "--config", "1.toml", "--user"]);
    let output = latin1.arg(OsStr::from_bytes(b"j\xfcrgen")).output();
    let stderr = text(&output.expect("the program runs").stderr);
    assert!(stderr.contains(r"j\x{fc}rgen is not online"), "{stderr}");
}
