//! Scenarios: customers with a primary and a backup line that have the same address.

use std::fmt::Write as _;
use std::io::Write as _;
use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

use holdfast_api::{LineRole, SessionInfo};
use holdfast_host::apt::install_missing;
use holdfast_host::command::run;
use holdfast_host::wait;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::{ANYCAST, CORE};
use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, Simulator};

use super::steps::{reconfigure_all, spawn_lacs};
use super::{kill, network};

/// The CPE runs with the options from this page.
const MANUAL: &str = include_str!("../../../../docs/business-lines.md");
const POLICIES: &str = "\n[[policy]]\nname = 'primary'\nrate_down = '1M'\nmulti_line = 'backup'\n\
    [[policy]]\nname = 'backup'\nrate_down = '1M'\nmulti_line = 'backup'\nmetric = 10\n";
/// The policy of each line, which also begins its user name, and the UDP port of its LAC.
const LINES: [(&str, u16); 2] = [("primary", 1711), ("backup", 1712)];
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 1);
const CUSTOMERS: u32 = 5_000;
/// Longer than a line may be quiet.
const OBSERVATION_TIME: Duration = Duration::from_secs(15);
const WAIT_TIMEOUT: Duration = Duration::from_secs(150);
/// One second of a download.
const PROGRESS_BYTES: u64 = 125_000;

pub(crate) fn linux_cpe(fixture: &mut ChaosFixture) -> Result<()> {
    let played = with_customers(fixture, 1, download_through_faults);
    fixture.stop_real_client();
    played
}

fn download_through_faults(fixture: &mut ChaosFixture) -> Result<()> {
    dial_both_lines(fixture)?;
    wait(fixture, "both lines are up", |fixture| Ok(active_line(fixture)?.lines.len() == 2))?;
    start_download(fixture)?;
    // The backup line is idle, and its CPE seems to answer no echo. The primary line is full.
    let echoes = format!("udp dport {} @th,128,24 0xc02109", LINES[1].1);
    set_drops(fixture, std::slice::from_ref(&echoes))?;
    std::thread::sleep(OBSERVATION_TIME);
    let roles = Vec::from_iter(active_line(fixture)?.lines.iter().map(|line| (line.metric, line.role)));
    if roles != [(0, LineRole::Active), (10, LineRole::Standby)] {
        fixture.violation(format!("working lines have the roles {roles:?}"));
    }
    for (drops, user) in [(&primary_lines()[..], "backup0"), (&[], "primary0")] {
        expect_progress(fixture)?;
        set_drops(fixture, drops)?;
        if drops.is_empty() {
            // xl2tpd does not notice that pppd's keepalive has ended the call, so it never redials.
            let stop =
                "pid=$(cat /run/primary.pid); kill $pid; while [ -e /proc/$pid/exe ]; do sleep 0.1; done";
            fixture.real_client()?.guest().check(stop)?;
            start_xl2tpd(fixture, "primary")?;
        }
        let moved = wait(fixture, user, |fixture| Ok(active_line(fixture)?.user == user))?;
        let resumed = moved + expect_progress(fixture)?;
        fixture.note(format!(
            "{user} is active after {moved:.1?}, and has carried a second of TCP after {resumed:.1?}"
        ));
        let owner = active_line(fixture)?.owner.get() as u8;
        fixture.measure_event(|bed| bed.node(owner)?.kill())?;
        expect_progress(fixture)?;
        fixture.restore()?;
    }
    fixture.real_client()?.guest().check("killall xl2tpd")?;
    Ok(())
}

pub(crate) fn carrier_outage(fixture: &mut ChaosFixture) -> Result<()> {
    with_customers(fixture, CUSTOMERS, |fixture| {
        let mut carriers = [connect_carrier(fixture, LINES[0])?, connect_carrier(fixture, LINES[1])?];
        let before = switches(fixture)?;
        kill::machine(fixture)?;
        network::partition_owner(fixture)?;
        std::thread::sleep(OBSERVATION_TIME);
        if let wrong @ 1.. = switches(fixture)? - before {
            fixture.violation(format!("faults of nodes caused {wrong} switches"));
        }
        for (drops, what) in [(&primary_lines()[..], "switched"), (&[], "returned")] {
            let all = switches(fixture)? + u64::from(CUSTOMERS);
            set_drops(fixture, drops)?;
            let took = wait(fixture, what, |fixture| Ok(switches(fixture)? >= all))?;
            fixture.note(format!("{CUSTOMERS} customers have {what} after {took:.1?}"));
        }
        for carrier in &mut carriers {
            if let lost @ 1.. = u64::from(CUSTOMERS) - carrier.report()?.sessions_open {
                fixture.violation(format!("{lost} lines were disconnected"));
            }
            carrier.request(&Command::Close)?;
        }
        wait(fixture, "the lines are gone", |fixture| Ok(active_line(fixture).is_err())).map(drop)
    })
}

/// Adds two users for each customer to the configuration while `play` runs.
fn with_customers(
    fixture: &mut ChaosFixture,
    count: u32,
    play: fn(&mut ChaosFixture) -> Result<()>,
) -> Result<()> {
    install_missing(&[("nft", "nftables")])?;
    let mut sections = POLICIES.to_owned();
    for (number, (policy, _)) in (0..count).flat_map(|number| LINES.map(|line| (number, line))) {
        let address = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + number);
        let keys = format!("address = '{address}'\npolicy = '{policy}'\nline_group = 'customer{number}'");
        writeln!(sections, "[[user]]\nname = '{policy}{number}'\npassword = 'pw'\n{keys}")
            .expect("infallible write");
    }
    reconfigure_all(&fixture.bed, |text| text + &sections)?;
    let played = play(fixture);
    set_drops(fixture, &[])?;
    played.and(reconfigure_all(&fixture.bed, |text| text.replace(&sections, "")))
}

fn connect_carrier(fixture: &ChaosFixture, (policy, source_port): (&str, u16)) -> Result<Simulator> {
    let plan = LoadGeneratorConfig {
        source_port,
        tunnels: 10,
        sessions: CUSTOMERS,
        user: format!("{policy}%"),
        password: "pw".into(),
        host_name: format!("{policy}%"),
        ..fixture.bed.plan()
    };
    let mut carrier = spawn_lacs(&fixture.bed, &fixture.bed.with_version(plan))?;
    carrier.dial(CUSTOMERS, Some(100))?;
    carrier
        .wait_until("all lines up", WAIT_TIMEOUT, |report| report.sessions_open == u64::from(CUSTOMERS))?;
    Ok(carrier)
}

/// Replaces the real client's session with one xl2tpd and one pppd for each line. xl2tpd takes the place of PPPoE.
fn dial_both_lines(fixture: &ChaosFixture) -> Result<()> {
    let client = fixture.real_client()?;
    client.hang_up()?;
    let guest = client.guest();
    guest.check("while pidof pppd >/dev/null; do sleep 0.05; done")?;
    guest.write("ip-up", &Vec::from_iter(file_in_manual("ip-up.d/route")).join("\n"))?;
    guest.check("cat /share/ip-up >/etc/ppp/ip-up")?;
    for (name, port) in LINES {
        let options = file_in_manual(&format!("peers/{name}"))
            .filter(|line| !["plugin", "user", "persist"].iter().any(|word| line.starts_with(word)));
        let idle = if name == "backup" { "lcp-echo-interval 0" } else { "" };
        let own = format!("user {name}0 password pw mtu 1400 mru 1400 logfile /share/{name}.log {idle}\n");
        guest.write(name, &format!("{}\n{own}", Vec::from_iter(options).join("\n")))?;
        let tunnel = format!(
            "[global]\nport = {port}\nmax retries = 200\ncap backoff = 2\n[lac {name}]\nlns = {ANYCAST}\nautodial = yes\n\
             pppoptfile = /share/{name}\n"
        );
        guest.write(&format!("{name}.conf"), &tunnel)?;
        start_xl2tpd(fixture, name)?;
    }
    Ok(())
}

fn start_xl2tpd(fixture: &ChaosFixture, name: &str) -> Result<()> {
    fixture.real_client()?.guest().check(&format!(
        "/run-xl2tpd -D -c /share/{name}.conf -p /run/{name}.pid -C /run/{name} >/share/{name}.l2tp 2>&1 &"
    ))?;
    Ok(())
}

fn file_in_manual(name: &str) -> impl Iterator<Item = &'static str> + use<> {
    let (_, file) = MANUAL.split_once(&format!("# /etc/ppp/{name}")).expect("the manual has the file");
    file.lines().skip(1).take_while(|line| !["", "```"].contains(line))
}

/// Starts one TCP download, which ends when the CPE stops reading.
fn start_download(fixture: &ChaosFixture) -> Result<()> {
    let listener = fixture.bed.core.enter(|| TcpListener::bind((CORE, 0)))??;
    listener.set_nonblocking(true)?;
    let script = format!(
        "until ping -c 1 -W 1 {CORE}; do sleep 1; done; (sleep 3600 | nc {CORE} {}) >/share/download 2>&1 &",
        listener.local_addr()?.port()
    );
    fixture.real_client()?.guest().check(&script)?;
    let mut accepted = None;
    wait(fixture, "the download begins", |_| {
        Ok(accepted.insert(listener.accept()?.0).set_write_timeout(Some(WAIT_TIMEOUT)).is_ok())
    })?;
    let mut stream = accepted.expect("the wait has succeeded");
    std::thread::spawn(move || while stream.write_all(&[0; 4096]).is_ok() {});
    Ok(())
}

fn expect_progress(fixture: &ChaosFixture) -> Result<Duration> {
    let guest = fixture.real_client()?.guest();
    let received = || Ok::<_, Error>(guest.check("stat -c %s /share/download")?.trim().parse().unwrap_or(0));
    let before: u64 = received()?;
    wait(fixture, "the download continues", |_| Ok(received()? > before + PROGRESS_BYTES))
}

fn primary_lines() -> [String; 2] {
    ["sport", "dport"].map(|side| format!("udp {side} {}", LINES[0].1))
}

/// Drops the packets that match these nftables expressions between the LACs and the nodes.
fn set_drops(fixture: &ChaosFixture, matches: &[String]) -> Result<()> {
    let rules = String::from_iter(matches.iter().map(|packets| format!("{packets} drop; ")));
    let chain = format!("chain c {{ type filter hook forward priority 0; {rules}}}");
    let script = format!("add table ip lines; delete table ip lines; table ip lines {{ {chain}; }}");
    run(fixture.bed.router(1).namespace.command("nft").arg(script))?;
    Ok(())
}

/// The session that gets the first customer's downloads.
fn active_line(fixture: &ChaosFixture) -> Result<SessionInfo> {
    let shown = ask(fixture, &["session", &FIRST_ADDRESS.to_string()])?;
    serde_json::from_value(shown).map_err(|error| Error::Unmet(error.to_string()))
}

/// The number of customers in all switches of the timeline.
fn switches(fixture: &ChaosFixture) -> Result<u64> {
    let events = ask(fixture, &["events", "--kind", "line_switch"])?;
    Ok(events.as_array().into_iter().flatten().filter_map(|event| event["subscribers"].as_u64()).sum())
}

/// Runs a command on the first node. `--socket` saves the time to read 10,000 users.
fn ask(fixture: &ChaosFixture, arguments: &[&str]) -> Result<serde_json::Value> {
    let node = fixture.bed.nodes.values().next().expect("a lab has nodes");
    let mut command = node.namespace.command(fixture.bed.program());
    let text = run(command.args(arguments).args(["--json", "--socket"]).arg(node.socket()))?;
    serde_json::from_str(&text).map_err(|error| Error::Unmet(error.to_string()))
}

/// Returns how long it took until `holds` was true. An error counts as false until the timeout.
fn wait(
    fixture: &ChaosFixture,
    what: &str,
    mut holds: impl FnMut(&ChaosFixture) -> Result<bool>,
) -> Result<Duration> {
    let began = Instant::now();
    wait::wait_for(what, WAIT_TIMEOUT, || Ok(holds(fixture)), |last| matches!(last, Ok(true)))
        .map(|_| began.elapsed())
}
