//! Tests a share of the lines beside an old LNS, and the manual's recipe that steers the same share at the carrier.

use holdfast_host::{Error, Result};
use holdfast_lab::freeradius::{FreeRadius, SECRET};
use holdfast_lab::node_config::{NodeUnderTest, Settings};

use super::Test;
use super::audit::MANUAL;
use super::fixture::Row::{Closed, Open};
use super::fixture::{Isp, ONE_SESSION, Setup};

pub(super) const LONG_TESTS: &[Test] = &[Test {
    name: "a line has one bill wherever its share puts it, and the carrier's recipe agrees",
    setup: Setup {
        config: "[[forward]]\nname = 'old'\npercent = 90\nendpoints = ['10.10.1.9']\n",
        ..Setup::STANDALONE
    },
    run: one_bill,
}];

const USERS: usize = 40;

fn one_bill(isp: &mut Isp) -> Result<()> {
    let radius = |address: &str| format!("[[radius]]\naddress = '127.0.0.1'\nsecret = '{SECRET}'\n{address}");
    isp.namespace.ip("addr add 10.10.1.9/24 dev lo")?;
    let sections = radius("[aaa]\nnas_ip_address = '10.10.1.9'\nnas_identifier = 'old'\n");
    let old = Settings {
        shards: 1,
        listen: Some(([10, 10, 1, 9], 1701).into()),
        pool: "100.64.0.0/22",
        sections,
        ..Settings::default()
    };
    let mut old = NodeUnderTest::with(&isp.program, &old).map_err(Error::unmet)?;
    old.spawn()?;
    isp.until("the old LNS runs", true, |_| Ok(old.status().is_ok()))?;
    let users = Vec::from_iter((0..USERS).map(|number| format!("User{number:02}@isp.example")));
    let mut calls = Vec::new();
    for user in &users {
        isp.add_user(user, &[ONE_SESSION])?;
        calls.push(isp.dial(0, user)?);
    }
    isp.expect_rows("%", &[Open; USERS])?;
    let here = isp
        .database
        .query("SELECT username FROM radacct WHERE nasipaddress = '127.0.0.1' ORDER BY username")?;
    assert!((1..USERS / 3).contains(&here.lines().count()), "{here}");
    assert_eq!(Vec::from_iter(here.lines()), steered_to_holdfast(isp, &users)?);

    isp.nodes[0].reload(|config| config.replace("percent = 90", "percent = 0"))?;
    calls.into_iter().for_each(|call| isp.hang_up(call));
    isp.expect_rows("%", &[Closed(0); USERS])?;
    users.iter().try_for_each(|user| isp.dial(0, user).map(drop))?;
    isp.expect_count("radacct WHERE acctstoptime IS NULL AND nasipaddress = '127.0.0.1'", USERS)?;
    isp.expect_count("radacct", 2 * USERS)
}

/// Asks a server with the manual's recipe as a carrier would.
fn steered_to_holdfast(isp: &Isp, users: &[String]) -> Result<Vec<String>> {
    let recipe = MANUAL
        .split("```")
        .find(|block| block.contains("%{md5:"))
        .expect("the manual has it")
        .trim_prefix("text");
    let server = FreeRadius::start_as_shipped("DEFAULT Auth-Type := Accept\n", recipe)?;
    let sections = format!(
        "[[radius]]\naddress = '127.0.0.1'\nauth_port = {}\nsecret = '{SECRET}'\nrequire_message_authenticator = 'no'\n\
         [aaa]\nnas_identifier = 'carrier-lac'\nforward = true\n",
        server.auth_port
    );
    let carrier = NodeUnderTest::with(&isp.program, &Settings { sections, ..Settings::default() })
        .map_err(Error::unmet)?;
    let mut steered = Vec::new();
    for user in users {
        let report: serde_json::Value = carrier.json(&["radius", "test", user])?;
        let lns = report["session"]["switched_to"][0]
            .as_str()
            .ok_or_else(|| Error::unmet(format!("{report}\n{}", server.log())))?;
        steered.extend(lns.starts_with("192.0.2.1:").then(|| user.clone()));
    }
    Ok(steered)
}
