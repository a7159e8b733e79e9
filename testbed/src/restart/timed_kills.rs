//! Restart scenarios that repeatedly kill the node at critical points of the protocol exchange.

use std::time::Duration;

use holdfast_lab::load_generator::{Command, HangUpMethod, ProtocolMilestone};
use rand::RngExt;

use super::fixture::{Error, RestartFixture, RestartParams};
use super::scenario_result::RestartResult;

/// Subscribers besides the established ones, for the calls of a round.
const EXTRA_SUBSCRIBERS: u32 = 200;
/// Timeout for a trigger to fire.
const TRIGGER_TIMEOUT: Duration = Duration::from_secs(10);
/// Upper bound of the node's random downtime.
const LONGEST_DOWN: Duration = Duration::from_secs(1);
/// Calls per round in scenarios that test timing rather than load.
const FEW_CALLS: u32 = 40;

/// The point at which the node is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KillPoint {
    /// A burst of messages has been sent, and few or none are acknowledged.
    Unacknowledged,
    /// A HELLO has just been acknowledged.
    Hello,
    /// During a burst of 200 calls in 0.1 s.
    Burst,
    /// An IPCP Configure-Ack is being held back: either by the clients, or by the node until it has stored
    /// the session.
    Held,
    /// A client has just seen IPCP open: from now on the session must never be lost.
    Opened,
}

impl KillPoint {
    fn name(self) -> &'static str {
        match self {
            Self::Unacknowledged => "unacknowledged",
            Self::Hello => "hello",
            Self::Burst => "burst",
            Self::Held => "held",
            Self::Opened => "opened",
        }
    }
}

/// Kills the node at `moment` `setting.rounds` times; between the rounds the calls come up and end again.
pub fn run_timed_kills(moment: KillPoint, setting: &RestartParams) -> Result<RestartResult, Error> {
    let mut stage = RestartFixture::open(setting, EXTRA_SUBSCRIBERS)?;
    for round in 0..setting.rounds {
        match moment {
            KillPoint::Unacknowledged => kill_unacknowledged(&mut stage)?,
            KillPoint::Hello => kill_after_hello(&mut stage, setting.tunnels)?,
            KillPoint::Burst => kill_in_burst(&mut stage)?,
            KillPoint::Held if round % 2 == 0 => kill_while_client_holds(&mut stage)?,
            KillPoint::Held => kill_while_node_holds(&mut stage)?,
            KillPoint::Opened => kill_after_opening(&mut stage)?,
        }
        stage.sleep(LONGEST_DOWN);
        stage.start()?;
        stage.simulator.request(&Command::Hold { on: false })?;
        stage.wait_for_setups()?;
        stage.simulator.request(&Command::HangUp {
            from: setting.sessions,
            sessions: None,
            by: HangUpMethod::Disconnect,
        })?;
        stage.wait_for_acknowledgements()?;
    }
    stage.finish(moment.name(), setting)
}

fn kill_unacknowledged(stage: &mut RestartFixture) -> Result<(), Error> {
    let (count, delay) = (
        stage.rng.random_range(1..=u64::from(FEW_CALLS)),
        random_micros(stage, 1500),
    );
    arm(stage, ProtocolMilestone::ControlSent, count, delay)?;
    stage.simulator.dial(FEW_CALLS, None)?;
    stage.await_kill(TRIGGER_TIMEOUT)
}

fn kill_after_hello(stage: &mut RestartFixture, tunnels: u32) -> Result<(), Error> {
    let (count, delay) = (
        stage.rng.random_range(1..=u64::from(tunnels)),
        random_micros(stage, 300),
    );
    arm(stage, ProtocolMilestone::HelloAcknowledged, count, delay)?;
    stage.simulator.request(&Command::Hello)?;
    stage.await_kill(TRIGGER_TIMEOUT)
}

fn kill_in_burst(stage: &mut RestartFixture) -> Result<(), Error> {
    let (count, delay) = (
        stage.rng.random_range(1..=u64::from(EXTRA_SUBSCRIBERS)),
        random_micros(stage, 30_000),
    );
    arm(stage, ProtocolMilestone::ControlSent, count, delay)?;
    stage
        .simulator
        .dial_paced(EXTRA_SUBSCRIBERS, f64::from(EXTRA_SUBSCRIBERS) / 0.1)?;
    stage.await_kill(TRIGGER_TIMEOUT)
}

fn kill_while_client_holds(stage: &mut RestartFixture) -> Result<(), Error> {
    stage.simulator.request(&Command::Hold { on: true })?;
    arm(
        stage,
        ProtocolMilestone::Held,
        u64::from(FEW_CALLS),
        Duration::ZERO,
    )?;
    stage.simulator.dial(FEW_CALLS, None)?;
    stage.await_kill(TRIGGER_TIMEOUT)
}

fn kill_while_node_holds(stage: &mut RestartFixture) -> Result<(), Error> {
    let (count, delay) = (
        stage.rng.random_range(1..=u64::from(FEW_CALLS)),
        random_micros(stage, 1000),
    );
    arm(stage, ProtocolMilestone::AddressAcknowledged, count, delay)?;
    stage.simulator.dial(FEW_CALLS, None)?;
    stage.await_kill(TRIGGER_TIMEOUT)
}

fn kill_after_opening(stage: &mut RestartFixture) -> Result<(), Error> {
    let count = stage.rng.random_range(1..=u64::from(FEW_CALLS));
    arm(stage, ProtocolMilestone::Opened, count, Duration::ZERO)?;
    stage.simulator.dial(FEW_CALLS, None)?;
    stage.await_kill(TRIGGER_TIMEOUT)
}

/// Arms a kill trigger. The simulator sends the signal itself, to avoid any delay.
fn arm(
    stage: &mut RestartFixture,
    moment: ProtocolMilestone,
    count: u64,
    delay: Duration,
) -> Result<(), Error> {
    let pid = stage.pid();
    stage.simulator.request(&Command::Disarm)?;
    Ok(stage.simulator.arm(moment, count, delay, Some(pid))?)
}

fn random_micros(stage: &mut RestartFixture, longest: u64) -> Duration {
    Duration::from_micros(stage.rng.random_range(0..=longest))
}
