//! Scenarios: the steps of a rolling upgrade, and one to a simulated later release.

use std::path::Path;
use std::time::Duration;

use holdfast_host::wait;
use holdfast_lab::capture::retry;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::node::ParsedClusterStatus;
use holdfast_lab::cluster::topology::ChaosLab;
use holdfast_lab::error::expect_that;

use super::restart::CALL_RATE;
use super::steps::node_ids;

/// The leader checks the version once per second, and its last message from a member may be older than that.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Calls arrive for a few seconds, after which the tables of all nodes must converge.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long both releases take calls before their rows are checked.
const MIXED_RELEASE_TIME: Duration = Duration::from_millis(500);

/// The later release's session table rows have one more field.
///
/// While any old binary runs, the table keeps the old format version and no row has the field, because an old
/// binary would drop it. Finalizing the upgrade raises the version. A node that is downgraded after that must
/// refuse to start and log the reason.
pub(crate) fn to_next_release(fixture: &mut ChaosFixture) -> Result<()> {
    let nodes = node_ids(&fixture.bed);
    let (&first, &last) = nodes.first().zip(nodes.last()).expect("a cluster has nodes");
    let [old, next] = fixture.bed.programs()?;
    let version = wait_table_version(&fixture.bed, |version| version > 1)?;
    // Upgrade one node and roll it back, which must work before the finalization.
    replace_binary(fixture, first, &next, version)?;
    replace_binary(fixture, first, &old, version)?;
    for id in nodes {
        replace_binary(fixture, id, &next, version)?;
    }
    finalize(fixture)?;
    let raised = wait_table_version(&fixture.bed, |found| found > version)?;
    expect_new_field(fixture)?;
    expect_start_refused(fixture, last, [&old, &next], &format!("version {raised} of the session table"))?;
    expect_new_field(fixture)
}

/// Restarts a node with another binary while calls arrive, and checks that the table stays at `version`.
pub(super) fn replace_binary(fixture: &mut ChaosFixture, id: u8, program: &Path, version: u32) -> Result<()> {
    let mut seen = Vec::new();
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        let node = bed.node(id)?;
        node.terminate()?;
        node.set_program(program);
        node.start()?;
        std::thread::sleep(MIXED_RELEASE_TIME);
        seen = views(bed)?;
        Ok(())
    })?;
    expect_old_version(fixture, version, &seen);
    fixture.restore()?;
    // The releases are no longer mixed at the end of the scenario.
    fixture.check_forwarding();
    Ok(())
}

/// Finalizes the upgrade on a follower while calls arrive.
pub(super) fn finalize(fixture: &mut ChaosFixture) -> Result<()> {
    let follower = fixture.least_loaded_follower()?;
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        let done = retry(|| {
            bed.nodes[&follower].run_cli(&["cluster", "finalize"]).map_err(holdfast_host::Error::unmet)
        })?;
        Ok(expect_that(done["previous_version"] != done["table_version"], || {
            format!("the table version had risen without a command: {done}")
        })?)
    })
}

/// Starts a node with a binary that must refuse to start and give this reason, and then with its working one.
pub(super) fn expect_start_refused(
    fixture: &mut ChaosFixture,
    id: u8,
    [refused, working]: [&Path; 2],
    reason: &str,
) -> Result<()> {
    let mut output = String::new();
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        let node = bed.node(id)?;
        node.terminate()?;
        let (_, printed) = node.log_since(usize::MAX);
        node.set_program(refused);
        node.spawn()?;
        output = node.wait_failed_exit(printed)?;
        Ok(())
    })?;
    if !output.contains(reason) {
        fixture.violation(format!("node {id} does not say {reason:?}:\n{output}"));
    }
    fixture.note(format!("node {id} refuses to start: {reason}"));
    fixture.bed.node(id)?.set_program(working);
    fixture.restore()
}

/// Checks that the table has the old version and that no row has the new field.
fn expect_old_version(fixture: &mut ChaosFixture, version: u32, seen: &[(u8, ParsedClusterStatus)]) {
    for (id, view) in seen {
        if view.table_version != version {
            fixture.violation(format!("node {id}: the table has version {}", view.table_version));
        }
        if view.rows_of_next_version.is_some_and(|rows| rows > 0) {
            fixture.violation(format!("node {id}: rows with a field that old binaries lose: {view:?}"));
        }
    }
}

/// Waits until all nodes have the same table version and it satisfies `wanted`.
pub(super) fn wait_table_version(bed: &ChaosLab, wanted: impl Fn(u32) -> bool) -> Result<u32> {
    wait(bed, VERSION_TIMEOUT, "the same, higher table version on all nodes", |views| {
        let version = views.first()?.table_version;
        let same = views.iter().all(|view| view.table_version == version);
        (same && wanted(version)).then_some(version)
    })
}

/// Waits until all nodes have the new field in the same number of rows. Only new calls have it, because
/// existing rows are rewritten only when they change.
fn expect_new_field(fixture: &mut ChaosFixture) -> Result<()> {
    let mut rows = 0;
    fixture.measure_event_under_load(CALL_RATE, |bed| {
        rows = wait(bed, CONVERGENCE_TIMEOUT, "the new field, in as many rows on each node", |views| {
            let rows = views.first()?.rows_of_next_version?;
            let same = views.iter().all(|view| view.rows_of_next_version == Some(rows));
            (same && rows > 0).then_some(rows)
        })?;
        Ok(())
    })?;
    fixture.note(format!("each node had the new field in {rows} rows"));
    Ok(())
}

fn wait<T>(
    bed: &ChaosLab,
    limit: Duration,
    what: &str,
    check: impl Fn(&[ParsedClusterStatus]) -> Option<T>,
) -> Result<T> {
    let observe = || views(bed).map(|all| Vec::from_iter(all.into_iter().map(|(_, view)| view)));
    let views = wait::wait_for(what, limit, observe, |views| check(views).is_some())?;
    Ok(check(&views).expect("the wait has checked these views"))
}

/// Returns each node's cluster status.
fn views(bed: &ChaosLab) -> Result<Vec<(u8, ParsedClusterStatus)>> {
    let nodes = bed.nodes.values();
    nodes.map(|node| Ok((node.id, node.cluster_view()?))).collect()
}
