//! Compares `holdfast radius audit` with real logins, for 200 users with the manual's exports of a real database.

use std::fs;

use holdfast_host::{Error, Result};
use holdfast_lab::cleanup;
use serde_json::Value;

use super::Test;
use super::fixture::{Isp, Setup};

pub(super) const LONG_TESTS: &[Test] = &[Test {
    name: "the audit gives the verdicts of real logins",
    setup: Setup {
        config: "[[policy]]\nname = 'gold'\nrate_down = '100M'\n[[filter]]\nname = '101'\nrules = ['permit both ip from any to any']\n",
        ..Setup::STANDALONE
    },
    run: same_verdicts,
}];

pub(super) const MANUAL: &str = include_str!("../../../../docs/migration.md");
const USERS: usize = 200;

type Row = (&'static str, &'static str, &'static str);

const OWN: [&[Row]; 13] = [
    &[],
    &[("Framed-IP-Address", "=", "198.51.100.NUMBER"), ("Framed-Compression", "=", "Van-Jacobson-TCP-IP")],
    &[("Filter-Id", "=", "gold")],
    &[("Filter-Id", ":=", "\"missing\"")],
    &[("Fall-Through", "=", "No"), ("Session-Timeout", ":=", "3600")],
    &[("Cisco-AVPair", "=", "ip:inacl=101"), ("Cisco-AVPair", "=", "lcp:interface-config=ip nat inside")],
    &[(
        "Cisco-AVPair",
        "+=",
        "lcp:interface-config=ip unnumbered Loopback0\\nip mtu 1400\\nip tcp adjust-mss 1360",
    )],
    &[("Framed-Pool", "=", "missing")],
    &[("Framed-Route", "+=", "10.9.NUMBER.0/24 0.0.0.0 1"), ("Mikrotik-Rate-Limit", "=", "2M/10M")],
    &[("Delegated-IPv6-Prefix", "=", "2001:db8:NUMBER::/48"), ("Framed-Interface-Id", "=", "0:0:0:7")],
    &[("Delegated-IPv6-Prefix-Pool", "=", "missing")],
    &[("Service-Type", "=", "Login-User")],
    &[("Cisco-AVPair", "+=", "ip:vrf-id=missing")],
];
const GROUPS: [&[Row]; 7] = [
    &[("Service-Type", ":=", "Framed-User"), ("Framed-Protocol", "=", "PPP"), ("Fall-Through", "=", "Yes")],
    &[("Filter-Id", ":=", "gold")],
    &[("Filter-Id", "=", "missing")],
    &[("Cisco-AVPair", "=", "lcp:interface-config=ip nat inside"), ("Fall-Through", "=", "Yes")],
    &[("Cisco-AVPair", ":=", "ip:sub-qos-policy-out=gold"), ("Cisco-AVPair", ":=", "ip:outacl=101")],
    &[("Framed-MTU", "=", "1400"), ("Fall-Through", "=", "Yes")],
    &[],
];

fn same_verdicts(isp: &mut Isp) -> Result<()> {
    fill_database(isp)?;
    let dir = cleanup::temporary_dir("holdfast-audit-").map_err(Error::unmet)?;
    let mut audit = isp.nodes[0].command(&["radius", "audit", "--json"]);
    for table in ["radreply", "radgroupreply", "radusergroup"] {
        let query = MANUAL.split('\'').find(|text| text.starts_with("SELECT") && text.ends_with(table));
        let file = dir.path().join(table);
        fs::write(&file, isp.database.export(query.expect("the manual has it"))?).map_err(Error::unmet)?;
        audit.arg(format!("--{table}")).arg(file);
    }
    let report: Value =
        serde_json::from_slice(&audit.output().map_err(Error::unmet)?.stdout).map_err(Error::unmet)?;
    let users = report["users"].as_array().expect("a list");
    assert_eq!(users.len(), USERS);
    for verdict in ["rejected", "changed", "same"] {
        assert!(report["counts"][verdict].as_u64() >= Some(20), "{}", report["counts"]);
    }
    for row in users {
        let (user, before) = (row["user"].as_str().expect("a name"), losses(isp)?);
        let call = isp.place_call(0, user, user);
        let login = isp.expect_login(call, row["verdict"] != "rejected");
        login.map_err(|error| Error::unmet(format!("{row}: {error}")))?;
        if row["verdict"] != "rejected" {
            let session = isp.nodes[0].ask(&["why", user])?;
            let has_loss = losses(isp)? > before || session.contains("withheld");
            assert_eq!(row["verdict"], if has_loss { "changed" } else { "same" }, "{row}: {session}");
        }
    }
    Ok(())
}

/// How often the node has ignored the one needed attribute that these replies have.
fn losses(isp: &Isp) -> Result<u64> {
    let counters = isp.nodes[0].ask(&["status", "--counters", "--json"])?;
    let status: Value = serde_json::from_str(&counters).map_err(Error::unmet)?;
    let rows = status["counters"].as_array().into_iter().flatten();
    Ok(rows
        .filter(|row| row["labels"].to_string().contains("ip nat"))
        .filter_map(|row| row["value"].as_u64())
        .sum())
}

fn fill_database(isp: &Isp) -> Result<()> {
    let insert = |table: &str, key: &str, name: &str, rows: &[Row]| {
        String::from_iter(rows.iter().map(|(attribute, op, value)| {
            format!("INSERT INTO {table} ({key}, attribute, op, value) VALUES ('{name}', '{attribute}', '{op}', '{value}');")
        }))
    };
    let mut sql = String::new();
    for (number, rows) in GROUPS.iter().enumerate() {
        sql += &insert("radgroupreply", "groupname", &format!("group{number}"), rows);
    }
    for number in 1..=USERS {
        let name = format!("user{number:03}@isp.example");
        isp.add_user(&name, &[])?;
        sql += &insert("radreply", "username", &name, OWN[number % OWN.len()])
            .replace("NUMBER", &number.to_string());
        for (priority, group) in [(2, number / 7 % GROUPS.len()), (1, number % GROUPS.len())] {
            sql += &format!(
                "INSERT INTO radusergroup (username, groupname, priority) VALUES ('{name}', 'group{group}', {priority});"
            );
        }
        isp.database.query(&std::mem::take(&mut sql))?;
    }
    Ok(())
}
