//! Scenarios that kill the owner at critical points of tunnel and call signalling.

use std::time::Duration;

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::{ChaosFixture, SPARE_SUBSCRIBERS};
use holdfast_lab::load_generator::{Command, HangUpMethod, ProtocolMilestone};
use rand::RngExt;

/// Kills per kind of trigger.
const ROUNDS: u32 = 2;
/// Calls per round. A few are enough, because only the timing of the kill matters.
const CALLS_PER_ROUND: u32 = 40;
/// How long the calls that are to be cleared may take to come up.
const DIAL_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum random delay before the killed node is restarted.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(1);

/// Kills the owner right after it has acknowledged a message. The acknowledged state must survive.
pub(super) fn acknowledged(fixture: &mut ChaosFixture) -> Result<()> {
    for _ in 0..ROUNDS {
        for moment in [
            ProtocolMilestone::HelloAcknowledged,
            ProtocolMilestone::CallTaken,
            ProtocolMilestone::CallConnected,
            ProtocolMilestone::CallCleared,
            ProtocolMilestone::Opened,
        ] {
            kill_at(fixture, moment)?;
        }
    }
    Ok(())
}

fn kill_at(fixture: &mut ChaosFixture, moment: ProtocolMilestone) -> Result<()> {
    let victim = fixture.busiest()?;
    let calls = CALLS_PER_ROUND.max(fixture.params.tunnels);
    let count = fixture.draw_kill_point(calls);
    let permanent = fixture.params.sessions;
    if moment == ProtocolMilestone::CallCleared {
        fixture.simulator.dial(calls, None)?;
        fixture
            .simulator
            .wait_until("the calls to be cleared", DIAL_TIMEOUT, |report| report.sessions_pending == 0)?;
    }
    fixture.measure_kill_at((moment, count, Duration::ZERO), victim, |simulator| match moment {
        // The simulator sends HELLOs continuously.
        ProtocolMilestone::HelloAcknowledged => Ok(()),
        ProtocolMilestone::CallCleared => {
            simulator.request(&Command::HangUp {
                from: permanent,
                sessions: None,
                by: HangUpMethod::Disconnect,
            })?;
            Ok(())
        }
        _ => Ok(simulator.dial(calls, None)?),
    })?;
    fixture.restore()
}

/// Kills the owner during a burst of calls. Established calls must survive, and the others must complete by
/// retransmission.
pub(crate) fn burst(fixture: &mut ChaosFixture) -> Result<()> {
    for _ in 0..ROUNDS {
        let victim = fixture.busiest()?;
        let count = fixture.draw_kill_point(SPARE_SUBSCRIBERS);
        let delay = Duration::from_micros(fixture.rng.random_range(0..30_000));
        fixture.measure_kill_at((ProtocolMilestone::ControlSent, count, delay), victim, |simulator| {
            Ok(simulator.dial_paced(SPARE_SUBSCRIBERS, f64::from(SPARE_SUBSCRIBERS) / 0.1)?)
        })?;
        fixture.sleep(MAX_RESTART_DELAY);
        fixture.restore()?;
    }
    Ok(())
}
