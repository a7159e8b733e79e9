//! Restart scenario that repeatedly kills the node at random times, with many sessions and a steady stream of
//! new calls.

use std::time::Duration;

use holdfast_lab::load_generator::{Command, HangUpMethod};
use rand::RngExt;

use super::fixture::{Error, RestartFixture, RestartParams};
use super::scenario_result::RestartResult;

/// Subscribers besides the established ones, for the calls that arrive meanwhile.
const EXTRA_SUBSCRIBERS: u32 = 400;
/// New calls per round. They are paced so that some setups are always in progress.
const CALLS: u32 = 60;
const CALL_RATE: f64 = 40.0;
/// Calls that end in each round.
const HANG_UPS: u32 = 30;
/// Upper bounds of the random uptime and downtime. Some kills hit the node during startup.
const LONGEST_UP: Duration = Duration::from_millis(2500);
const LONGEST_DOWN: Duration = Duration::from_millis(600);
/// Upper bound of a long downtime, such as an operator would cause.
const LONG_DOWNTIME: Duration = Duration::from_secs(8);
/// Every Nth round has a long downtime.
const LONG_DOWNTIME_EVERY: u32 = 10;

/// Kills the node `setting.rounds` times while it has `setting.sessions` sessions on `setting.tunnels`
/// tunnels and new calls arrive.
pub(crate) fn restart_storm(setting: &RestartParams) -> Result<RestartResult, Error> {
    let mut fixture = RestartFixture::open(setting, EXTRA_SUBSCRIBERS)?;
    for round in 0..setting.rounds {
        fixture.simulator.dial_paced(CALLS, CALL_RATE)?;
        fixture.sleep(LONGEST_UP);
        fixture.kill()?;
        let absent = round % LONG_DOWNTIME_EVERY == LONG_DOWNTIME_EVERY - 1;
        fixture.sleep(if absent { LONG_DOWNTIME } else { LONGEST_DOWN });
        if fixture.rng.random_bool(0.5) {
            fixture.simulator.request(&Command::HangUp {
                from: setting.sessions,
                sessions: Some(HANG_UPS),
                by: HangUpMethod::Disconnect,
            })?;
        }
        fixture.spawn()?;
        fixture.wait_for_acknowledgements()?;
    }
    fixture.finish("storm", setting)
}
