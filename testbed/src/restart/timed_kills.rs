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
pub(crate) enum KillPoint {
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
pub(crate) fn run_timed_kills(moment: KillPoint, setting: &RestartParams) -> Result<RestartResult, Error> {
    let mut fixture = RestartFixture::open(setting, EXTRA_SUBSCRIBERS)?;
    for round in 0..setting.rounds {
        match moment {
            KillPoint::Unacknowledged => {
                kill_during_calls(&mut fixture, ProtocolMilestone::ControlSent, 1500)?
            }
            KillPoint::Hello => kill_after_hello(&mut fixture, setting.tunnels)?,
            KillPoint::Burst => kill_in_burst(&mut fixture)?,
            KillPoint::Held if round % 2 == 0 => kill_while_client_holds(&mut fixture)?,
            KillPoint::Held => kill_during_calls(&mut fixture, ProtocolMilestone::AddressAcknowledged, 1000)?,
            KillPoint::Opened => kill_after_opening(&mut fixture)?,
        }
        fixture.sleep(LONGEST_DOWN);
        fixture.start()?;
        fixture.simulator.request(&Command::Hold { on: false })?;
        fixture.wait_for_setups()?;
        fixture.simulator.request(&Command::HangUp {
            from: setting.sessions,
            sessions: None,
            by: HangUpMethod::Disconnect,
        })?;
        fixture.wait_for_acknowledgements()?;
    }
    fixture.finish(moment.name(), setting)
}

fn kill_during_calls(
    fixture: &mut RestartFixture,
    moment: ProtocolMilestone,
    longest_delay_us: u64,
) -> Result<(), Error> {
    let count = fixture.rng.random_range(1..=u64::from(FEW_CALLS));
    let delay = random_micros(fixture, longest_delay_us);
    arm(fixture, moment, count, delay)?;
    fixture.simulator.dial(FEW_CALLS, None)?;
    fixture.await_kill(TRIGGER_TIMEOUT)
}

fn kill_after_hello(fixture: &mut RestartFixture, tunnels: u32) -> Result<(), Error> {
    let (count, delay) = (fixture.rng.random_range(1..=u64::from(tunnels)), random_micros(fixture, 300));
    arm(fixture, ProtocolMilestone::HelloAcknowledged, count, delay)?;
    fixture.simulator.request(&Command::Hello)?;
    fixture.await_kill(TRIGGER_TIMEOUT)
}

fn kill_in_burst(fixture: &mut RestartFixture) -> Result<(), Error> {
    let (count, delay) =
        (fixture.rng.random_range(1..=u64::from(EXTRA_SUBSCRIBERS)), random_micros(fixture, 30_000));
    arm(fixture, ProtocolMilestone::ControlSent, count, delay)?;
    fixture.simulator.dial_paced(EXTRA_SUBSCRIBERS, f64::from(EXTRA_SUBSCRIBERS) / 0.1)?;
    fixture.await_kill(TRIGGER_TIMEOUT)
}

fn kill_while_client_holds(fixture: &mut RestartFixture) -> Result<(), Error> {
    fixture.simulator.request(&Command::Hold { on: true })?;
    arm(fixture, ProtocolMilestone::Held, u64::from(FEW_CALLS), Duration::ZERO)?;
    fixture.simulator.dial(FEW_CALLS, None)?;
    fixture.await_kill(TRIGGER_TIMEOUT)
}

fn kill_after_opening(fixture: &mut RestartFixture) -> Result<(), Error> {
    let count = fixture.rng.random_range(1..=u64::from(FEW_CALLS));
    arm(fixture, ProtocolMilestone::Opened, count, Duration::ZERO)?;
    fixture.simulator.dial(FEW_CALLS, None)?;
    fixture.await_kill(TRIGGER_TIMEOUT)
}

/// Arms a kill trigger. The simulator sends the signal itself, to avoid any delay.
fn arm(
    fixture: &mut RestartFixture,
    moment: ProtocolMilestone,
    count: u64,
    delay: Duration,
) -> Result<(), Error> {
    let pid = fixture.pid();
    fixture.simulator.request(&Command::Disarm)?;
    Ok(fixture.simulator.arm(moment, count, delay, Some(pid))?)
}

fn random_micros(fixture: &mut RestartFixture, longest: u64) -> Duration {
    Duration::from_micros(fixture.rng.random_range(0..=longest))
}
