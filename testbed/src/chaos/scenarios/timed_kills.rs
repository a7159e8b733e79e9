//! Scenarios that kill the owner at critical points of tunnel and call signalling.

use std::time::Duration;

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::{EXTRA, Stage};
use holdfast_lab::load_generator::{Command, HangUp, Moment};
use rand::RngExt;

/// Kills per kind of trigger.
const ROUNDS: u32 = 2;
/// Calls per round. A few are enough, because only the timing of the kill matters.
const FEW: u32 = 40;
/// How long the calls that are to be cleared may take to come up.
const DIAL_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum random delay before the killed node is restarted.
const LONGEST_DOWN: Duration = Duration::from_secs(1);

/// Kills the owner right after it has acknowledged a message. The acknowledged state must survive.
pub fn acknowledged(stage: &mut Stage) -> Result<()> {
    for _ in 0..ROUNDS {
        for moment in [
            Moment::HelloAcknowledged,
            Moment::CallTaken,
            Moment::CallConnected,
            Moment::CallCleared,
            Moment::Opened,
        ] {
            at(stage, moment)?;
        }
    }
    Ok(())
}

fn at(stage: &mut Stage, moment: Moment) -> Result<()> {
    let victim = stage.owner()?;
    let count = stage.rng.random_range(1..=u64::from(FEW / 5));
    let permanent = stage.setting.sessions;
    if moment == Moment::CallCleared {
        stage.simulator.dial(FEW, None)?;
        stage
            .simulator
            .wait_until("the calls to be cleared", DIAL_TIMEOUT, |report| {
                report.sessions_pending == 0
            })?;
    }
    stage.event_at(
        (moment, count, Duration::ZERO),
        victim,
        |simulator| match moment {
            // The simulator sends HELLOs continuously.
            Moment::HelloAcknowledged => Ok(()),
            Moment::CallCleared => {
                simulator.ask(&Command::HangUp {
                    from: permanent,
                    sessions: None,
                    by: HangUp::Disconnect,
                })?;
                Ok(())
            }
            _ => Ok(simulator.dial(FEW, None)?),
        },
    )?;
    stage.restore()
}

/// Kills the owner during a burst of calls. Established calls must survive, and the others must complete by
/// retransmission or fail cleanly.
pub fn burst(stage: &mut Stage) -> Result<()> {
    for _ in 0..ROUNDS {
        let victim = stage.owner()?;
        let count = stage.rng.random_range(1..=u64::from(EXTRA / 5));
        let delay = Duration::from_micros(stage.rng.random_range(0..30_000));
        stage.event_at((Moment::ControlSent, count, delay), victim, |simulator| {
            Ok(simulator.dial_paced(EXTRA, f64::from(EXTRA) / 0.1)?)
        })?;
        stage.sleep(LONGEST_DOWN);
        stage.restore()?;
    }
    Ok(())
}
