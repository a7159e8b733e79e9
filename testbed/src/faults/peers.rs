//! Fault scenarios with a wrong tunnel secret, an unknown LAC, malformed packets, an exhausted pool and
//! address conflicts.

use holdfast_api::InjectedFault;
use holdfast_lab::load_generator::{Command, LoadGeneratorConfig};
use holdfast_lab::node_api;
use holdfast_lab::node_config::Settings;

use super::error::{Error, ScenarioOutcome, ensure, ensure_contains};
use super::fixture::{NodeFixture, REACTION_TIMEOUT, ensure_new_calls, ensure_undisturbed};
use super::{ScenarioRunOptions, datagrams};

const SESSIONS: u32 = 200;
const TUNNELS: u32 = 10;
/// Random datagrams sent from each LAC's socket.
const GARBAGE: u32 = 5_000;

const WITH_SECRET: &str = "host_name = \"*\"\nsecret = \"right\"\nrequire_challenge = true";

/// The LAC's secret differs from its profile's.
pub(crate) fn wrong_secret(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let settings = Settings { lac: WITH_SECRET, ..Settings::default() };
    let mut fixture = NodeFixture::start(setting, &settings)?;
    let right = LoadGeneratorConfig { secret: Some("right".into()), ..fixture.plan(1, 20) };
    let mut good = fixture.dial(&right, 20)?;
    // Three cases: the node detects the mismatch, the LAC detects it, and the LAC has no secret.
    for (secret, trusting) in [(Some("wrong"), true), (Some("wrong"), false), (None, false)] {
        let wrong = LoadGeneratorConfig { secret: secret.map(str::to_owned), trusting, ..fixture.plan(1, 1) };
        let mut bad = fixture.simulate(&wrong)?;
        bad.dial(1, None)?;
        bad.wait_until("the refusal", REACTION_TIMEOUT, |report| {
            report.sessions_lost + report.sessions_failed == 1
        })?;
    }
    fixture.expect_printed(&["wrong tunnel secret", "[[lac]]", "profile=\"any\""])?;
    fixture.expect_printed(&["the LAC does not authorize us"])?;
    let counted = fixture.counter("tunnel_secret_wrong_total")?;
    ensure(counted == 1, || format!("tunnel_secret_wrong_total is {counted}"))?;
    ensure_undisturbed(&mut good, 20)?;
    Ok(ScenarioOutcome::Held(format!(
        "refused, logged and counted ({counted}); the LAC with the correct secret is unaffected"
    )))
}

/// No profile matches the LAC's host name.
pub(crate) fn unknown_lac(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let settings = Settings { lac: r#"host_name = "lac0""#, ..Settings::default() };
    let mut fixture = NodeFixture::start(setting, &settings)?;
    let known = fixture.plan(1, 20);
    let mut good = fixture.dial(&known, 20)?;
    let unknown_lac = LoadGeneratorConfig { host_name: "stranger".into(), ..fixture.plan(1, 1) };
    let mut bad = fixture.simulate(&unknown_lac)?;
    bad.dial(1, None)?;
    let report = bad.wait_until("the refusal", REACTION_TIMEOUT, |report| report.sessions_failed == 1)?;
    let reason = report.failures.keys().next().cloned().unwrap_or_default();
    ensure_contains(&reason, &["StopCCN", "unknown LAC"])?;
    fixture.expect_printed(&["unknown LAC", "stranger", "[[lac]]", "127.0.0.1"])?;
    let counted = fixture.counter("lac_refused_total")?;
    ensure(counted == 1, || format!("lac_refused_total is {counted}"))?;
    ensure_undisturbed(&mut good, 20)?;
    Ok(ScenarioOutcome::Held(format!("refused by {reason}; the log names it and the remedy")))
}

/// Sends malformed packets from the address and port of established tunnels, some with valid IDs.
pub(crate) fn garbage(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let mut fixture = NodeFixture::start(setting, &Settings::default())?;
    let plan = fixture.plan(TUNNELS, SESSIONS + 20);
    let mut simulator = fixture.dial(&plan, SESSIONS)?;
    let mut sent = 0;
    for session in node_api::sessions(&fixture.socket())? {
        for octets in datagrams::hostile(session.tunnel_id, session.session_id) {
            simulator.request(&Command::Inject { lac: 0, octets: hex::encode(&octets) })?;
            sent += 1;
        }
    }
    simulator.request(&Command::InjectGarbage { count: GARBAGE, seed: setting.seed })?;
    ensure_undisturbed(&mut simulator, SESSIONS)?;
    ensure_new_calls(&mut simulator, "new calls", 20, SESSIONS + 20)?;
    let status = fixture.status()?;
    let counted = ["control_malformed_total", "control_dropped_total", "shard_drops_total"]
        .map(|name| node_api::counter(&status, name));
    ensure(counted.iter().sum::<u64>() > u64::from(GARBAGE) / 2, || {
        format!("too few malformed packets are counted: {counted:?}")
    })?;
    let lines = fixture.printed()?.lines().count();
    // Logging is rate-limited to a few lines per second and call site.
    ensure(lines < 2_000, || format!("the malformed packets caused {lines} log lines"))?;
    Ok(ScenarioOutcome::Held(format!(
        "{SESSIONS} sessions were unaffected by {} datagrams; {lines} log lines",
        sent + GARBAGE
    )))
}

/// More subscribers than addresses.
pub(crate) fn full_pool(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let settings = Settings { pool: "100.64.0.0/28", ..Settings::default() };
    let mut fixture = NodeFixture::start(setting, &settings)?;
    let size = fixture.status()?.pools.first().map_or(0, |pool| pool.size);
    let size = u32::try_from(size).unwrap_or(0);
    ensure(size > 0 && size < 16, || format!("a /28 has {size} addresses"))?;
    let plan = fixture.plan(1, size + 10);
    let mut simulator = fixture.dial(&plan, size)?;
    simulator.dial(10, None)?;
    let report =
        simulator.wait_until("the refusals", REACTION_TIMEOUT, |report| report.sessions_failed == 10)?;
    let reasons: Vec<_> = report.failures.keys().cloned().collect();
    ensure_contains(&reasons.join(", "), &["No address available"])?;
    ensure_undisturbed(&mut simulator, size)?;
    fixture.expect_printed(&["subscriber refused", "pool \"default\"", "prefix"])?;
    let counted = fixture.counter("pool_exhausted_total")?;
    ensure(counted >= 10, || format!("pool_exhausted_total is {counted}"))?;

    let shown = fixture.status()?.pools.first().map_or(0, |pool| pool.exhausted);
    ensure(shown >= 10, || "status does not show the exhausted pool".into())?;
    Ok(ScenarioOutcome::Held(format!("{size} sessions stay, 10 were refused: {}", reasons.join(", "))))
}

/// Makes the pools treat used addresses as free. The session table must reject those, and the new subscribers
/// must get other addresses.
pub(crate) fn address_in_use(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    const BEFORE: u32 = 8;
    const FORGOTTEN: usize = 3;
    let settings = Settings { pool: "100.64.0.0/28", ..Settings::default() };
    let mut fixture = NodeFixture::start_for_injection(setting, &settings)?;
    let size = fixture.status()?.pools.first().map_or(0, |pool| pool.size);
    let size = u32::try_from(size).unwrap_or(0);
    let plan = fixture.plan(2, size + 1);
    let mut simulator = fixture.dial(&plan, BEFORE)?;
    for session in node_api::sessions(&fixture.socket())?.iter().take(FORGOTTEN) {
        let address = session.address.as_ref().and_then(|address| address.parse().ok());
        let address = address.ok_or_else(|| Error::Violation("an open session shows no address".into()))?;
        node_api::inject(&fixture.socket(), InjectedFault::ForgetAddress(address))?;
    }
    simulator.dial(size - BEFORE, None)?;
    simulator
        .wait_until("the newcomers", REACTION_TIMEOUT, |report| report.sessions_open == u64::from(size))?;
    // For the last call, the pool can offer only the addresses that it wrongly considers free, so the call
    // must be refused.
    simulator.dial(1, None)?;
    simulator.wait_until("the last one's refusal", REACTION_TIMEOUT, |report| report.sessions_failed == 1)?;
    ensure_undisturbed(&mut simulator, size)?;
    let refused = fixture.counter("auth_address_refused_total")?;
    ensure(refused >= FORGOTTEN as u64, || format!("auth_address_refused_total is {refused}"))?;
    let mut addresses: Vec<_> =
        node_api::sessions(&fixture.socket())?.into_iter().filter_map(|session| session.address).collect();
    addresses.sort_unstable();
    addresses.dedup();
    ensure(addresses.len() == size as usize, || {
        format!("{} addresses for {size} sessions", addresses.len())
    })?;
    Ok(ScenarioOutcome::Held(format!(
        "{refused} conflicting addresses were refused, {size} sessions have an address each"
    )))
}
