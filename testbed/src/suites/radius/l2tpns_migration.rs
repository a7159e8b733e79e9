//! Tests a migration from l2tpns to Holdfast. Both serve the same LACs and use one FreeRADIUS, and the LACs
//! move one at a time.
//!
//! ```text
//!   namespace "access": LACs 10.73.0.11 and .12, FreeRADIUS 10.73.0.5
//!        |  bridge  |
//!   "old": l2tpns 10.73.0.1     "new": Holdfast 10.73.0.2, with the imported l2tpns configuration
//!        |  bridge  |
//!   namespace "core": a server 203.0.113.9, which reaches subscribers through the routes of the two LNSs
//! ```

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use holdfast_host::command::run;
use holdfast_host::{Error, Result, toolchain, wait};
use holdfast_lab::cleanup;
use holdfast_lab::daemon::Daemon;
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{AccountingRecord, FreeRadius, SECRET};
use holdfast_lab::l2tpns::L2tpns;
use holdfast_lab::load_generator::{
    AllowedAuthMethods, LoadGeneratorConfig, SessionReport, SessionState, Simulator,
};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::topology::Veth;

use super::Test;

pub(super) const TESTS: &[Test] = &[Test {
    name: "freeradius: migrate LACs from l2tpns to Holdfast one at a time, and back",
    run: migrate_and_roll_back,
}];

const RADIUS: Ipv4Addr = Ipv4Addr::new(10, 73, 0, 5);
const OLD: Ipv4Addr = Ipv4Addr::new(10, 73, 0, 1);
const NEW: Ipv4Addr = Ipv4Addr::new(10, 73, 0, 2);
const SERVER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 9);
/// A static subscriber address outside both pools.
const FIXED: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 77);
const OLD_POOL: &str = "100.66.0.0/24";
const NEW_POOL: &str = "100.67.0.0/24";
const LACS: [(&str, Ipv4Addr); 2] =
    [("north", Ipv4Addr::new(10, 73, 0, 11)), ("south", Ipv4Addr::new(10, 73, 0, 12))];
/// Subscribers that connect through each LAC. One more stays idle, to test a refused call.
const SUBSCRIBERS_PER_LAC: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns FreeRADIUS's users file. `north-0` has a static address.
fn users() -> String {
    let names =
        LACS.iter().flat_map(|(lac, _)| (0..=SUBSCRIBERS_PER_LAC).map(move |line| format!("{lac}-{line}")));
    let user = |name: String| match name.as_str() {
        "north-0" => format!("{name} Cleartext-Password := \"secret\"\n    Framed-IP-Address = {FIXED}\n\n"),
        _ => format!("{name} Cleartext-Password := \"secret\"\n\n"),
    };
    names.map(user).collect()
}

fn startup_config() -> String {
    format!(
        "set debug 3\nset hostname \"lns-old\"\nset bind_address {OLD}\nset peer_address 100.66.0.1\nset l2tp_secret \"carrier's own\"\n\
         set primary_radius {RADIUS}\nset radius_secret \"{SECRET}\"\nset radius_accounting yes\nset radius_authtypes \"pap\"\n\
         set primary_dns 203.0.113.53\nset send_garp no\nset cluster_interface core\nset cluster_hb_interval 1\n\
         set cluster_hb_timeout 15\nset cli_bind_address 127.0.0.1\nset ppp_restart_time 1\n"
    )
}

fn migrate_and_roll_back(program: &Path) -> Result<()> {
    let topology = MigrationTopology::build()?;
    let radius = FreeRadius::start_with_legacy_client(&topology.access, RADIUS, &users(), OLD)?;
    let old = L2tpns::start(&topology.old, &startup_config(), &format!("{OLD_POOL}\n"), &[])?;
    let new = HoldfastLns::import(program, &topology, &old)?;
    let blamed = |error: Error| {
        let (old, new) = (old.log(), new.daemon.tail());
        Error::unmet(format!("{error}\nl2tpns:\n{old}\nHoldfast:\n{new}\nFreeRADIUS:\n{}", radius.log()))
    };
    move_lacs(&topology, &new).and_then(|()| expect_accounted(&radius)).map_err(blamed)
}

/// Checks that each LNS sent accounting records for exactly the sessions of `north-0` that it served.
fn expect_accounted(radius: &FreeRadius) -> Result<()> {
    let sent_by = |nas: Ipv4Addr| -> Vec<String> {
        let mut records = radius.accounting();
        let nas = nas.to_string();
        let is = |record: &AccountingRecord, name: &str, value: &str| {
            record.get(name).is_some_and(|found| found == value)
        };
        records.retain(|record| is(record, "User-Name", "north-0") && is(record, "NAS-IP-Address", &nas));
        let status = |record: AccountingRecord| record["Acct-Status-Type"].clone();
        let mut statuses: Vec<String> = records.into_iter().map(status).collect();
        // Ignore retransmitted records.
        statuses.dedup();
        statuses
    };
    let is_accounted = || sent_by(OLD) == ["Start", "Stop", "Start"] && sent_by(NEW) == ["Start", "Stop"];
    let what = "a Start and a Stop of each LNS, and a Start";
    wait::wait_for(what, TIMEOUT, || Ok(radius.records()), |_| is_accounted()).map(drop)
}

/// Moves the LAC `north` to the new LNS, then `south`, and then `north` back.
fn move_lacs(topology: &MigrationTopology, new: &HoldfastLns) -> Result<()> {
    let mut north = topology.dial(0, OLD, OLD_POOL)?;
    let mut south = topology.dial(1, OLD, OLD_POOL)?;
    topology.expect_reached(&mut north, &topology.old)?;

    topology.drain_l2tpns(0, &mut north)?;
    let mut moved = topology.dial(0, NEW, NEW_POOL)?;
    topology.expect_reached(&mut moved, &topology.new)?;
    expect_undisturbed(&mut south)?;

    topology.drain_l2tpns(1, &mut south)?;
    let mut south = topology.dial(1, NEW, NEW_POOL)?;

    new.reject_new_calls("north")?;
    expect_refused(&mut moved)?;
    let output = new.command(&["disconnect", "--lac", "north", "--rate", "20/s"])?;
    expect_that(
        output.contains("4 sessions in 1 tunnel; disconnecting them at 20/s")
            && output.contains("4 sessions disconnected, 1 tunnel closed"),
        || output,
    )?;
    until_gone(&mut moved)?;
    let mut back = topology.dial(0, OLD, OLD_POOL)?;
    topology.expect_reached(&mut back, &topology.old)?;
    expect_undisturbed(&mut south)
}

fn expect_undisturbed(lac: &mut Simulator) -> Result<()> {
    let report = lac.report()?;
    let state = (report.sessions_open, report.sessions_lost, report.tunnels_lost);
    expect_that(state == (SUBSCRIBERS_PER_LAC.into(), 0, 0), || {
        format!("the other LAC is unaffected: {report:?}")
    })
}

/// Places one more call in the LAC's open tunnel, and expects it to be refused.
fn expect_refused(lac: &mut Simulator) -> Result<()> {
    lac.dial(1, None)?;
    lac.wait_until("the end of one more call", TIMEOUT, |report| {
        report.sessions_asked > u64::from(SUBSCRIBERS_PER_LAC) && report.sessions_pending == 0
    })?;
    let sessions = lac.sessions()?;
    let last = sessions.last();
    let is_refused = last.is_some_and(|last| last.state == SessionState::Failed);
    expect_that(is_refused, || format!("the call is refused: {sessions:?}"))
}

fn until_gone(lac: &mut Simulator) -> Result<()> {
    lac.wait_until("the end of the LAC's sessions", TIMEOUT, |report| report.sessions_open == 0)?;
    Ok(())
}

/// The test's network namespaces, which are removed on drop.
struct MigrationTopology {
    access: Namespace,
    old: Namespace,
    new: Namespace,
    core: Namespace,
}

impl MigrationTopology {
    fn build() -> Result<Self> {
        let create = Namespace::create;
        let topology = Self {
            access: create("access")?,
            old: create("old")?,
            new: create("new")?,
            core: create("core")?,
        };
        for (hub, network, addresses) in [
            (&topology.access, "10.73.0", vec![RADIUS, LACS[0].1, LACS[1].1]),
            (&topology.core, "203.0.113", vec![SERVER]),
        ] {
            hub.ip("link add hub type bridge")?;
            hub.ip("link set hub up")?;
            for address in addresses {
                hub.ip(&format!("addr add {address}/24 dev hub"))?;
            }
            let name = if network == "10.73.0" { "access" } else { "core" };
            for (lns, last) in [(&topology.old, 1), (&topology.new, 2)] {
                Veth::create([(hub, &format!("to{last}")), (lns, name)], "")?
                    .up_on_bridge("hub", format!("{network}.{last}/24"))?;
            }
        }
        for lns in [&topology.old, &topology.new] {
            lns.sysctl("ipv4/ip_forward", 1)?;
        }
        Ok(topology)
    }

    /// Connects a LAC's subscribers to an LNS, and checks their addresses.
    fn dial(&self, lac: usize, lns: Ipv4Addr, pool: &str) -> Result<Simulator> {
        let (name, address) = LACS[lac];
        let socket = self.access.enter(|| {
            let socket = UdpSocket::bind((address, 0))?;
            socket.set_nonblocking(true)?;
            Ok(socket)
        })?;
        let socket = socket.map_err(|source: std::io::Error| Error::io("a LAC's socket", source))?;
        let plan = LoadGeneratorConfig {
            target: SocketAddr::from((lns, 1701)),
            source: IpAddr::V4(address),
            sessions: SUBSCRIBERS_PER_LAC + 1,
            user: format!("{name}-%"),
            password: "secret".into(),
            authentication: AllowedAuthMethods::Pap,
            secret: Some("carrier's own".into()),
            host_name: name.into(),
            ..LoadGeneratorConfig::default()
        };
        let mut lac = Simulator::start_thread_on(&plan, vec![socket])?;
        // Start with one call: until the first tunnel is up, l2tpns treats a LAC's second SCCRQ as a
        // retransmission.
        for (lines, all) in [(1, 1), (SUBSCRIBERS_PER_LAC - 1, SUBSCRIBERS_PER_LAC)] {
            lac.dial(lines, None)?;
            lac.wait_until("all lines of the LAC", TIMEOUT, |report| report.sessions_open == u64::from(all))?;
        }
        let sessions = lac.sessions()?;
        sessions
            .iter()
            .take(SUBSCRIBERS_PER_LAC as usize)
            .try_for_each(|session| expect_address(session, name, pool))?;
        Ok(lac)
    }

    /// Checks that only `lns` has a route to the static address, and updates the core's routes as BGP would.
    fn update_core_routes(&self, lns: &Namespace) -> Result<()> {
        let is_old = lns.name() == self.old.name();
        let (other, last) = if is_old { (&self.new, 1) } else { (&self.old, 2) };
        let routes = |lns: &Namespace| lns.ip(&format!("route show {FIXED}/32"));
        let (here, there) = (routes(lns)?, routes(other)?);
        expect_that(!here.trim().is_empty() && there.trim().is_empty(), || {
            format!("expected a route to {FIXED} on this LNS only: {here:?}, {there:?}")
        })?;
        let fixed = format!("{FIXED}/32");
        for (net, last) in [(OLD_POOL, 1), (NEW_POOL, 2), (&fixed, last)] {
            let route = format!("route replace {net} via 203.0.113.{last}");
            self.core.ip(&route)?;
        }
        Ok(())
    }

    /// Checks that a server in the core answers the subscribers' pings, including those from the static
    /// address.
    fn expect_reached(&self, lac: &mut Simulator, lns: &Namespace) -> Result<()> {
        self.update_core_routes(lns)?;
        lac.ping_every(100, Some(SERVER))?;
        lac.wait_until("answers from the core", TIMEOUT, |report| {
            report.pings_answered >= 3 * u64::from(SUBSCRIBERS_PER_LAC)
        })?;
        lac.ping_every(0, Some(SERVER))?;
        let sessions = lac.sessions()?;
        let fixed = sessions.iter().find(|session| session.address == Some(FIXED));
        expect_that(fixed.is_some_and(|session| session.pings_answered > 0), || {
            format!("{FIXED} is reached from the core: {sessions:?}")
        })
    }

    /// Disconnects a LAC's sessions on l2tpns with the script from the manual.
    fn drain_l2tpns(&self, lac: usize, simulator: &mut Simulator) -> Result<()> {
        let (name, address) = LACS[lac];
        let script = manual_code_block("drop session")?.replace("lac=10.10.0.11", &format!("lac={address}"));
        run(self.old.command("bash").args(["-c", &script]))?;
        until_gone(simulator).map_err(|error| Error::unmet(format!("{name}: {error}")))
    }
}

/// Returns the code block of docs/migration.md that contains `text`.
fn manual_code_block(text: &str) -> Result<String> {
    let path = toolchain::workspace().join("docs/migration.md");
    let page = fs::read_to_string(&path).map_err(|source| Error::io(&path, source))?;
    let mut fragments = page.split("```").skip(1).step_by(2);
    let fragment = fragments.find(|fragment| fragment.contains(text));
    let fragment = fragment.and_then(|fragment| fragment.split_once('\n'));
    fragment
        .map(|(_, lines)| lines.to_owned())
        .ok_or_else(|| Error::unmet(format!("{} has no fragment with {text}", path.display())))
}

fn expect_address(session: &SessionReport, lac: &str, pool: &str) -> Result<()> {
    let is_fixed = lac == "north" && session.subscriber == 0;
    let pool: ipnet::Ipv4Net = pool.parse().expect("a prefix");
    let fits = |address: Ipv4Addr| {
        if is_fixed { address == FIXED } else { pool.contains(&address) }
    };
    expect_that(session.state == SessionState::Open && session.address.is_some_and(fits), || {
        format!("an address of {pool}, or the subscriber's fixed address: {lac} {session:?}")
    })
}

/// The new LNS.
struct HoldfastLns {
    daemon: Daemon,
    dir: tempfile::TempDir,
    program: std::path::PathBuf,
}

impl HoldfastLns {
    /// Imports the l2tpns configuration, changes the addresses that must differ while both servers run, and
    /// starts Holdfast.
    fn import(program: &Path, topology: &MigrationTopology, old: &L2tpns) -> Result<Self> {
        let io = |source| Error::io("the new configuration", source);
        let dir = cleanup::temporary_dir("holdfast-moving-").map_err(io)?;
        let file = dir.path().join("holdfast.toml");
        let mut command = Command::new(program);
        command.args(["import", "l2tpns"]).arg(old.configuration().join("startup-config"));
        run(command.arg("--output").arg(&file))?;
        run(Command::new(program).arg("check").arg("--config").arg(&file))?;
        let mode = fs::metadata(&file).map_err(io)?.permissions().mode();
        expect_that(mode & 0o077 == 0, || format!("others may read the secrets: {mode:o}"))?;
        let text = fs::read_to_string(&file).map_err(io)?;
        let text = text.replace(OLD_POOL, NEW_POOL).replace("100.66.0.1", "100.67.0.1");
        fs::write(&file, text.replace(&OLD.to_string(), &NEW.to_string())).map_err(io)?;
        let mut daemon = Daemon::with_config(topology.new.launcher(), program, &file, (NEW, 1701).into());
        let path_of = |name: &str| dir.path().join(name).display().to_string();
        daemon.set_environment("HOLDFAST_NODE__DATA_DIR", &path_of("data"));
        daemon.set_environment("HOLDFAST_API__SOCKET", &path_of("holdfast.sock"));
        daemon.start()?;
        Ok(Self { daemon, dir, program: program.to_owned() })
    }

    /// Rejects further calls from a LAC, with the LAC profile from the manual.
    fn reject_new_calls(&self, lac: &str) -> Result<()> {
        let file = self.dir.path().join("holdfast.toml");
        let io = |source| Error::io(&file, source);
        let profile = manual_code_block("allowed = false")?.replace("bras-north", lac);
        let text = fs::read_to_string(&file).map_err(io)?;
        fs::write(&file, text.replacen("[[lac]]\n", &(profile + "\n[[lac]]\n"), 1)).map_err(io)?;
        self.command(&["reload"]).map(drop)
    }

    /// Runs a `holdfast` command and returns its output.
    fn command(&self, words: &[&str]) -> Result<String> {
        let socket = self.dir.path().join("holdfast.sock");
        run(Command::new(&self.program).args(words).arg("--socket").arg(socket))
    }
}
