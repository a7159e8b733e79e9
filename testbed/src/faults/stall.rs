//! Fault scenario: a node stalls, as if its host had been suspended, and must discard its backlog.

use std::net::UdpSocket;
use std::time::Duration;

use holdfast_lab::load_generator::Command;
use holdfast_lab::node_api::{self, drops};
use holdfast_lab::node_config::Settings;

use super::ScenarioRunOptions;
use super::error::{Error, ScenarioOutcome, ensure};
use super::fixture::{NodeFixture, ensure_undisturbed};

const SESSIONS: u32 = 200;
const TUNNELS: u32 = 10;
const ROUNDS: u64 = 3;
/// Datagrams for an unknown tunnel that are sent during each stall.
const STRAY_DATAGRAMS: u64 = 100;
/// Duration of a stall, well above the node's detection threshold of 200 ms.
const STALL: Duration = Duration::from_secs(1);
/// A data message for an unknown tunnel. If the node processed it, the `unknown_tunnel` counter would rise.
const UNKNOWN: [u8; 8] = [0, 2, 0x12, 0x34, 0, 1, 0xff, 3];

/// Freezes the node, sends datagrams and resumes it, three times. HELLOs sent during a stall are answered
/// only when retransmitted.
pub(crate) fn discards_backlog(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start(setting, &Settings::default())?;
    let plan = fixture.plan(TUNNELS, SESSIONS);
    let mut simulator = fixture.dial(&plan, SESSIONS)?;
    let sender = UdpSocket::bind("127.0.0.1:0")?;
    for _ in 0..ROUNDS {
        let before = drops(&fixture.status()?, "backlog");
        let daemon = &fixture.node().daemon;
        daemon.freeze()?;
        simulator.request(&Command::Hello)?;
        for _ in 0..STRAY_DATAGRAMS {
            sender.send_to(&UNKNOWN, plan.target)?;
        }
        std::thread::sleep(STALL);
        daemon.thaw()?;
        fixture.wait("the backlog is discarded", |status| {
            drops(status, "backlog") >= before + STRAY_DATAGRAMS
        })?;
        ensure_undisturbed(&mut simulator, SESSIONS)?;
    }
    let status = fixture.status()?;
    let handled = drops(&status, "unknown_tunnel");
    ensure(handled == 0, || format!("{handled} datagrams were handled that had waited through a stall"))?;
    Ok(ScenarioOutcome::Held(format!(
        "{ROUNDS} times, {} datagrams discarded in {} stalls of packet threads; {SESSIONS} sessions \
         undisturbed",
        drops(&status, "backlog"),
        node_api::counter(&status, "shard_stalls_total")
    )))
}
