//! Tests the keeper process on a standalone node. It keeps the XDP fast path running for `[tun] linger` after
//! the daemon exits. Covers restarts, upgrades, the expiry of that time, and shutdown.

use std::fs;
use std::net::{SocketAddrV4, UdpSocket};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::node_config::Settings;
use holdfast_lab::process::ProcessGroup;
use nix::sys::signal::{Signal, kill};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::FEW_SESSIONS;
use super::fixture::{KeeperFixture, Node, SLOW_PATH_TARGET, build_topology, settings, wait_for};
use super::packet_stream::PORT;
use crate::bench::forwarding::topology::{CORE, POOL, SERVER};

/// Longer than the fast path would keep forwarding without the daemon if linger were off.
const DOWNTIME: Duration = Duration::from_secs(2);
/// Number of points during startup at which the process is killed.
const STARTUP_KILLS: u32 = 6;
const OTHER_POOL: &str = "172.20.0.0/24";

/// Checks that kills, restarts and an upgrade to the binary `next` lose no packets.
pub(crate) fn restarts(program: &Path, next: &Path, sessions: u32, seed: u64) -> Result<()> {
    KeeperFixture::run_standalone(program, settings(), sessions, |fixture| {
        let refusals = fixture.node.unreachables_sent()?;
        // Send some packets through the daemon. Their counts are not on disk yet, and must survive the kill
        // too.
        wait_for("packets to take the slow path", || Ok(fixture.stream.round_to(SLOW_PATH_TARGET)))?;
        fixture.without_loss("kill -9", |node| node.inner.kill().map(|()| sleep(DOWNTIME)))?;
        expect_that(!fixture.stream.round_to(SLOW_PATH_TARGET), || {
            "the slow path forwards without a daemon".to_owned()
        })?;
        let started = Instant::now();
        fixture.without_loss("the next start", |node| node.start())?;
        let start = started.elapsed();
        expect_that(fixture.node.drops("backlog")? > 0, || {
            "packets that were queued for the daemon are not counted".to_owned()
        })?;
        fixture.expect_exact_counters()?;
        fixture.without_loss("kills during startup", |node| kill_while_starting(node, start, seed))?;
        fixture.without_loss("kill -9 of the keeper", kill_keeper)?;
        fixture.without_loss("an upgrade, with more shards and pools", |node| upgrade(node, next))?;
        fixture.without_loss("fewer shards and pools", shrink)?;
        wait_for("packets to take the slow path again", || Ok(fixture.stream.round_to(SLOW_PATH_TARGET)))?;
        expect_that(fixture.node.unreachables_sent()? == refusals, || {
            "a sender received ICMP Unreachable".to_owned()
        })?;
        fixture.expect_exact_counters()
    })
}

/// Checks that each release takes over the other's fast path and counters, with the keeper of either.
pub(crate) fn upgrade_and_rollback(previous: &Path, current: &Path) -> Result<()> {
    for (first, second) in [(previous, current), (current, previous)] {
        let bed = build_topology()?;
        // Only a table that the previous release has created allows a rollback.
        let mut node = Node::new(&bed, previous, settings())?;
        node.wait_for_keeper()?;
        node.inner.terminate()?;
        node.inner.daemon.set_program(first);
        node.start()?;
        kill_keeper(&mut node)?;
        KeeperFixture::run_scenario(node, FEW_SESSIONS, |stage| {
            for (program, is_killed) in [(second, true), (first, true), (second, false), (first, false)] {
                stage.without_loss("a change of release", |node| {
                    if is_killed {
                        node.inner.kill()?;
                    } else {
                        node.inner.terminate()?;
                    }
                    node.inner.daemon.set_program(program);
                    node.start()
                })?;
                stage.expect_exact_counters()?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

fn kill_while_starting(node: &mut Node<'_>, start: Duration, seed: u64) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(seed);
    for moment in 0..STARTUP_KILLS {
        node.inner.kill()?;
        node.inner.spawn()?;
        sleep((start / STARTUP_KILLS).mul_f32(moment as f32 + rng.random::<f32>()));
    }
    node.inner.kill()?;
    node.start()
}

fn kill_keeper(node: &mut Node<'_>) -> Result<()> {
    let first = node.keeper()?.ok_or_else(|| Error::unmet("there is no keeper"))?;
    kill(first, Signal::SIGKILL).map_err(Error::unmet)?;
    // The TUN descriptor is the last one that the keeper receives.
    let has_tun = |pid| {
        let mut descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        descriptors.any(|one| fs::read_link(one.path()).is_ok_and(|to| to.ends_with("net/tun")))
    };
    wait_for("another keeper", || Ok(node.keeper()?.is_some_and(|next| next != first && has_tun(next))))?;
    node.wait_for_keeper()
}

fn upgrade(node: &mut Node<'_>, next: &Path) -> Result<()> {
    node.inner.terminate()?;
    node.inner.daemon.set_program(next);
    node.configure("shards = 2", "shards = 3")?;
    node.configure(POOL, &format!("{POOL}\", \"{OTHER_POOL}"))?;
    node.start()?;
    expect_route(node, OTHER_POOL, true)
}

fn shrink(node: &mut Node<'_>) -> Result<()> {
    node.inner.kill()?;
    node.configure("shards = 3", "shards = 1")?;
    node.configure(&format!(", \"{OTHER_POOL}\""), "")?;
    // Add a stale subscriber route and an operator's route.
    node.bed.server.ip("route add 172.21.0.0/24 dev holdfast0 proto 171")?;
    node.bed.server.ip("route add 172.22.0.0/24 dev holdfast0")?;
    node.start()?;
    expect_route(node, OTHER_POOL, false)?;
    expect_route(node, "172.21.0.0/24", false)?;
    expect_route(node, "172.22.0.0/24", true)
}

fn expect_route(node: &Node<'_>, which: &str, present: bool) -> Result<()> {
    let what = format!("the route {which} to {}", if present { "come" } else { "go" });
    wait_for(&what, || Ok(node.bed.server.ip("route show table all")?.contains(which) == present))
}

/// Checks that restarts withdraw only stale routes from the routing table that BIRD announces.
pub(crate) fn routes_stay_announced(program: &Path) -> Result<()> {
    let sections = format!("[anycast]\naddresses = [\"{}\"]\n", SERVER.ip());
    KeeperFixture::run_standalone(program, Settings { sections, ..settings() }, FEW_SESSIONS, |fixture| {
        expect_route(&fixture.node, &format!("{POOL} dev holdfast0 table 1701"), true)?;
        let (bed, path) = (fixture.node.bed, fixture.node.inner.directory().join("routes"));
        let failed = |source| Error::io(&path, source);
        let file = fs::File::create(&path).map_err(failed)?;
        let _monitor = ProcessGroup::spawn(bed.server.command("ip").args(["monitor", "route"]).stdout(file))?;
        fixture.without_loss("kill -9 behind an anycast address", |node| {
            node.inner.kill().and_then(|()| node.start())
        })?;
        fixture.without_loss("a restart behind an anycast address", |node| {
            node.inner.terminate()?;
            bed.server
                .ip(&format!("route add {OTHER_POOL} dev holdfast0 proto 171 table 1701 metric 100"))?;
            node.start()
        })?;
        let withdrawn = || -> Result<Vec<String>> {
            let changes = fs::read_to_string(&path).map_err(failed)?;
            let deleted =
                changes.lines().filter(|line| line.starts_with("Deleted") && line.contains("table 1701"));
            Ok(deleted.map(str::to_owned).collect())
        };
        wait_for("stale routes to be withdrawn", || Ok(withdrawn()?.concat().contains(OTHER_POOL)))?;
        let withdrawn = withdrawn()?;
        expect_that(withdrawn.len() == 1, || withdrawn.join("\n"))
    })
}

/// Checks that subscribers cannot reach a protected router while the daemon is down or starting.
pub(crate) fn protection_survives_restart(program: &Path) -> Result<()> {
    KeeperFixture::run_standalone(program, settings(), 1000, |fixture| {
        fixture.under_load(
            |stream| stream.burst_to(SocketAddrV4::new(CORE, PORT + 1)),
            |node| {
                let router = node.bed.core.enter(|| UdpSocket::bind((CORE, PORT + 1)))?;
                let router = router.and_then(|socket| socket.set_nonblocking(true).map(|()| socket));
                let router = router.map_err(|source| Error::io("the router's socket", source))?;
                node.inner.kill()?;
                node.start()?;
                wait_for("packets to be refused", || Ok(node.drops("protected")? > 0))?;
                expect_that(router.recv(&mut [0]).is_err(), || {
                    "a subscriber has reached the router".to_owned()
                })
            },
        )
    })
}

/// Checks that the keeper cleans up when the linger time expires, and that traffic forwarded without the
/// daemon is still counted.
pub(crate) fn linger_expires(program: &Path) -> Result<()> {
    let settings = Settings { tun_lines: "linger = 2\n".to_owned(), ..settings() };
    KeeperFixture::run_standalone(program, settings, FEW_SESSIONS, |fixture| {
        fixture.node.inner.kill()?;
        fixture.wait_for_silence("the lease")?;
        fixture.node.wait_until_gone()?;
        fixture.node.start()?;
        fixture.expect_exact_counters()
    })
}

/// Checks that operator commands and incompatible configuration changes release the keeper's resources.
pub(crate) fn resources_are_released(program: &Path) -> Result<()> {
    KeeperFixture::run_standalone(program, settings(), FEW_SESSIONS, |fixture| {
        let refused = fixture.node.command("keeper --end");
        expect_that(refused.is_err(), || "the keeper has released a running node".to_owned())?;
        fixture.without_loss("SIGTERM", |node| node.inner.terminate())?;
        fixture.node.command("keeper --end")?;
        fixture.node.wait_until_gone()?;
        fixture.node.start()?;
        fixture.wait_for_packets()?;
        fixture.node.inner.kill()?;
        fixture.node.configure("[tun]", "[tun]\noffload = false")?;
        fixture.node.start()?;
        fixture.wait_for_packets()?;
        fixture.node.inner.kill()?;
        fixture.node.bed.server.ip("link del holdfast0")?;
        fixture.node.start()?;
        wait_for("packets to go through a new TUN", || Ok(fixture.stream.round_to(SLOW_PATH_TARGET)))?;
        fixture.expect_exact_counters()?;
        fixture.node.command_with_config("shutdown --disconnect")?;
        fixture.node.wait_until_gone()
    })
}
