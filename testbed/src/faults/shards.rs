//! Fault scenario that checks how tunnels and their traffic are distributed over shards (pairs of a packet
//! thread and a control thread).

use std::time::Duration;

use holdfast_lab::node_api;
use holdfast_lab::node_config::Settings;

use super::ScenarioRunOptions;
use super::error::{Error, ScenarioOutcome, ensure};
use super::fixture::{NodeFixture, ensure_undisturbed};

const SHARDS: usize = 4;
const TUNNELS: u32 = 100;
const SESSIONS: u32 = 400;
const TRAFFIC_DURATION: Duration = Duration::from_secs(4);

/// Checks that 100 tunnels with traffic in both directions spread evenly over 4 shards.
pub(crate) fn spread(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let settings = Settings { shards: SHARDS, ..Settings::default() };
    let mut fixture = NodeFixture::start(setting, &settings)?;
    let plan =
        holdfast_lab::load_generator::LoadGeneratorConfig { lacs: 10, ..fixture.plan(TUNNELS, SESSIONS) };
    let mut simulator = fixture.dial(&plan, SESSIONS)?;
    let before = fixture.status()?;
    simulator.ping_every(50, None)?;
    std::thread::sleep(TRAFFIC_DURATION);
    let after = fixture.status()?;
    ensure_undisturbed(&mut simulator, SESSIONS)?;

    let tunnels: Vec<_> = after.shards.iter().map(|shard| shard.tunnels).collect();
    let even = u64::from(TUNNELS) / SHARDS as u64;
    ensure(tunnels == vec![even; SHARDS], || format!("tunnels of the shards: {tunnels:?}"))?;
    let handed_over = node_api::counter(&after, "shard_handed_over_total")
        - node_api::counter(&before, "shard_handed_over_total");
    ensure(handed_over == 0, || {
        format!("{handed_over} datagrams arrived at another shard than their tunnel's")
    })?;
    // Each shard has a quarter of the sessions, so it must have a quarter of their datagrams.
    let received = |index: usize| after.shards[index].rx_packets - before.shards[index].rx_packets;
    let all: u64 = (0..SHARDS).map(received).sum();
    for (index, shard) in after.shards.iter().enumerate() {
        let (of_shard, fair) = (received(index), all * shard.sessions / u64::from(SESSIONS));
        ensure(of_shard.abs_diff(fair) <= fair / 20, || {
            format!("shard {index} received {of_shard} datagrams of {all}, its sessions sent about {fair}")
        })?;
    }
    Ok(ScenarioOutcome::Held(format!(
        "{TUNNELS} tunnels as {tunnels:?}; {all} datagrams, each at its tunnel's shard, none handed over"
    )))
}
