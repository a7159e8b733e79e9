//! Tests that subscribers get online while the database is down, and get their proper sessions afterwards.

use std::time::{Duration, Instant};

use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_host::{Error, Result};
use holdfast_lab::dialup::{DialupSettings, Xl2tpdClient};
use holdfast_lab::freeradius::ConfigEdit;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, Simulator, SimulatorReport};

use super::Test;
use super::fixture::{Isp, ONE_SESSION, Setup};
use super::subscribers::PASSWORD;

pub(super) const LONG_TESTS: &[Test] = &[
    Test {
        name: "unverified sessions: stock FreeRADIUS rejects all logins without its database, and none gets one",
        setup: Setup { config: SECTIONS, ..Setup::STANDALONE },
        run: stock_server,
    },
    Test {
        name: "unverified sessions: a line is disconnected only after its earlier Stop",
        setup: Setup { config: SECTIONS, radius: &[STAY_SILENT], ..Setup::STANDALONE },
        run: late_stops,
    },
    Test {
        name: "unverified sessions: 5,000 lines and pppd redial without the database, and a node is killed",
        setup: Setup { config: SECTIONS, radius: &[STAY_SILENT], has_real_client: true, ..Setup::CLUSTER },
        run: outage,
    },
];

/// The setting in docs/radius.md#unverified-sessions.
const STAY_SILENT: ConfigEdit<'_> = (
    "sites-available/default",
    "\nauthorize {",
    "\nauthorize {\nif (\"%{sql:SELECT 1 FROM radcheck LIMIT 1}\" != \"1\") {\ndo_not_respond\n}",
);
const SECTIONS: &str = r#"
[login]
pool = "homes"
link_pool = "homes"
[[pool]]
name = "homes"
prefixes = ["100.65.0.0/16"]
link_prefixes = ["2001:db8:1::/48"]
[[pool]]
name = "spare"
default = false
prefixes = ["100.66.0.0/16"]
link_prefixes = ["2001:db8:2::/48"]
[[filter]]
name = "closed"
rules = ["deny in ip from any to any"]
[[policy]]
name = "garden"
filters = ["closed"]
[[policy]]
name = "basic"
"#;
const LAC: &str = r#"[[lac]]
name = "carrier"
addresses = ["10.10.0.0/16"]
secret = "secret"
outage_policy = "basic"
reject_policy = "garden"
unverified_realms = ["isp.example"]
unverified_pool = "spare"
[[lac]]"#;
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(1_200);

/// The simulated lines of one LAC, which redial like CPEs.
struct Lines {
    lac: Simulator,
    count: u32,
}

impl Lines {
    /// Creates the accounts, switches unverified sessions on, and waits until all lines have their Start.
    fn connect(isp: &mut Isp, count: u32) -> Result<Self> {
        isp.add_user("test", &[])?;
        for (key, value) in [("Cleartext-Password", PASSWORD), ONE_SESSION] {
            isp.database.query(&format!(
                "INSERT INTO radcheck (username, attribute, op, value) \
                 SELECT CONCAT(seq, '@isp.example'), '{key}', ':=', '{value}' FROM seq_0_to_{count}"
            ))?;
        }
        let server = format!("[[radius]]\ntest_user = \"test\"\ntest_password = {PASSWORD:?}");
        for node in &isp.nodes {
            node.reload(|text| text.replace("[[lac]]", LAC).replace("[[radius]]", &server))?;
        }
        let plan = LoadGeneratorConfig {
            target: isp.nodes[0].daemon.address(),
            source: [10, 10, 1, 100].into(),
            tunnels: count.div_ceil(250),
            sessions: count,
            user: "%@isp.example".into(),
            password: PASSWORD.into(),
            secret: Some(PASSWORD.into()),
            ipv6: true,
            redial: true,
            ..LoadGeneratorConfig::default()
        };
        let mut lac = Simulator::start_thread(&plan)?;
        lac.dial(count, Some(200))?;
        isp.expect_count("radacct", count as usize)?;
        Ok(Self { lac, count })
    }

    fn restart_lac(&mut self) -> Result<()> {
        self.lac.request(&Command::Vanish { tunnels: None })?;
        self.lac.dial(self.count, None).map_err(Error::unmet)
    }

    fn until(&mut self, what: &str, is_done: impl Fn(&SimulatorReport) -> bool) -> Result<SimulatorReport> {
        self.lac.wait_until(what, WAIT_TIMEOUT, is_done).map_err(Error::unmet)
    }

    fn until_online(&mut self) -> Result<SimulatorReport> {
        let count = u64::from(self.count);
        self.until("all lines are online", |it| it.sessions_open == count)
    }

    /// Each line must be disconnected once, and its first redial must succeed.
    fn expect_recovery(&mut self, isp: &mut Isp, before: &SimulatorReport) -> Result<()> {
        let lost = before.sessions_lost + u64::from(self.count);
        let ended = self.lac.wait_until("all lines redial", RECOVERY_TIMEOUT, |it| it.sessions_lost >= lost);
        ended.map_err(|error| isp.failure(&error.to_string()))?;
        let after = self.until_online()?;
        assert_eq!((after.sessions_lost, after.sessions_failed), (lost, before.sessions_failed), "{after:?}");
        Ok(())
    }
}

/// Waits until exactly `count` sessions have this policy, IPv4 and IPv6.
fn expect_sessions(isp: &mut Isp, policy: &str, count: usize) -> Result<()> {
    isp.until(&format!("sessions with the policy {policy:?}"), count, |isp| {
        let all = isp.nodes[0].sessions()?.into_iter().filter(|it| it.state == "open" && it.policy == policy);
        Ok(all.filter(|it| it.address.is_some() && it.link_prefix.is_some()).count())
    })
}

/// Each of the users must have one closed row and one open row, and no row may have an unverified address.
fn expect_bills(isp: &mut Isp, users: usize) -> Result<()> {
    let right =
        "(SELECT 1 FROM radacct GROUP BY username HAVING COUNT(*) = 2 AND COUNT(acctstoptime) = 1) AS users";
    isp.expect_count(right, users)?;
    isp.expect_count("radacct WHERE framedipaddress NOT LIKE '100.65.%'", 0)?;
    expect_sessions(isp, "", users)
}

fn stock_server(isp: &mut Isp) -> Result<()> {
    let mut lines = Lines::connect(isp, 5)?;
    isp.database.query("DELETE FROM radcheck WHERE username = '1@isp.example'")?;
    lines.restart_lac()?;
    lines.until_online()?;
    expect_sessions(isp, "garden", 1)?;

    isp.database.stop()?;
    lines.restart_lac()?;
    assert_eq!(lines.until("the lines fail repeatedly", |it| it.sessions_failed >= 20)?.sessions_open, 0);
    assert!(isp.status(0)?.conditions.iter().any(|it| it.text.contains("rejects its test account")));
    Ok(())
}

fn late_stops(isp: &mut Isp) -> Result<()> {
    let mut lines = Lines::connect(isp, 5)?;
    isp.database.query("RENAME TABLE radacct TO damaged")?;
    isp.database.stop()?;
    // FreeRADIUS rejects such a name without its database, which would end the outage state again and again.
    let (target, user) = (isp.nodes[0].daemon.address(), "with a space".into());
    let plan = LoadGeneratorConfig { target, user, redial: true, ..LoadGeneratorConfig::default() };
    let mut faulty = Simulator::start_thread(&plan)?;
    faulty.dial(1, None)?;
    lines.restart_lac()?;
    let before = lines.until_online()?;
    isp.database.start()?;
    isp.until("the test account works", false, |isp| {
        Ok(isp.status(0)?.conditions.iter().any(|it| it.code == "test_account_fails"))
    })?;
    // Longer than the server's probation.
    isp.run_for(Duration::from_secs(80));
    assert_eq!(lines.until_online()?.sessions_lost, before.sessions_lost);
    isp.database.query("RENAME TABLE damaged TO radacct")?;
    lines.expect_recovery(isp, &before)?;
    expect_bills(isp, 5)
}

fn outage(isp: &mut Isp) -> Result<()> {
    const LINES: usize = 5_000;
    let (mut lines, guest) = (Lines::connect(isp, LINES as u32)?, boot_guest(isp)?);
    let mut dialup = DialupSettings::new([10, 10, 1, 1].into(), &format!("{LINES}@isp.example"), PASSWORD);
    (dialup.secret, dialup.ppp_options) = (Some(PASSWORD.into()), vec!["+ipv6".into()]);
    let (mut pppd, _) = Xl2tpdClient::connect(&guest, &dialup)?;

    isp.database.stop()?;
    let start = Instant::now();
    lines.restart_lac()?;
    pppd.hang_up()?;
    let before = lines.until_online()?;
    println!("      all lines were online {:.0} s after the LAC's restart", start.elapsed().as_secs_f32());
    redial(&mut pppd, [100, 66])?;
    expect_sessions(isp, "basic", LINES + 1)?;

    // The LACs send to the first node, so another one must own their tunnels when it is killed.
    isp.nodes[0].ask(&["cluster", "drain", "1"])?;
    assert!(isp.nodes[0].tunnels()?.iter().any(|it| it.owner.get() == 2 && it.sessions > 0));
    isp.nodes[1].kill()?;
    isp.database.start()?;
    let start = Instant::now();
    lines.expect_recovery(isp, &before)?;
    println!(
        "      all had their proper sessions {:.0} s after the database's start",
        start.elapsed().as_secs_f32()
    );
    pppd.wait_down(WAIT_TIMEOUT)?;
    pppd.hang_up()?;
    redial(&mut pppd, [100, 65])?;
    expect_bills(isp, LINES + 1)
}

fn boot_guest(isp: &Isp) -> Result<Guest> {
    isp.namespace.ip("tuntap add guest0 mode tap")?;
    isp.namespace.bring_up("guest0", "10.10.2.1/24")?;
    let (image, dir) = (Image::prepare()?, isp.nodes[0].directory().join("guest"));
    let guest = Guest::boot(&image, &image.client(), &isp.namespace, "guest0", &dir, [10, 10, 2, 2].into())?;
    guest.check("ip addr add 10.10.2.2/24 dev eth0; ip route add 10.10.1.0/24 via 10.10.2.1")?;
    Ok(guest)
}

fn redial(pppd: &mut Xl2tpdClient<'_>, network: [u8; 2]) -> Result<()> {
    pppd.dial()?;
    assert_eq!(pppd.wait_up()?.local.octets()[..2], network);
    pppd.wait_ipv6_up()?;
    // A node without a TUN interface answers only for the gateway of its first pool.
    pppd.guest.check("ping -c 1 -w 30 100.64.0.1").map(drop)
}
