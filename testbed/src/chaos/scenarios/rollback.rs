//! Scenario: an upgrade from the previous release, a rollback of all members, a second upgrade and its
//! finalization.
//!
//! The fixture has L2TPv3 over IP with RADIUS, site-to-site tunnels and an xl2tpd client. [`session_kinds`]
//! and the pseudowires add the other kinds of sessions.

mod session_kinds;

use std::path::Path;

use holdfast_cluster::limits::{COMMAND_VERSION, ROLLBACK_VERSION};
use holdfast_host::Error;
use holdfast_lab::capture::retry;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::ChaosLab;
use holdfast_lab::error::expect_that;
use holdfast_lab::load_generator::Command;
use holdfast_lab::node_program::{PREVIOUS_RELEASE, build_release};

use self::session_kinds::LacsAndNextLns;
use super::steps::node_ids;
use super::upgrade::{expect_start_refused, finalize, replace_binary, wait_table_version};
use super::{ethernet, radius};

/// Each HELLO adds a Raft log entry, which every later start replays. The usual rate would make ten restarts
/// too slow on a busy machine.
const HELLO_INTERVAL_MS: u64 = 200;

/// `old_version` is the table version of the release with which the nodes start. Nodes of an even older release
/// first pass through the previous one, without a finalization.
pub(crate) fn upgrade_and_roll_back(fixture: &mut ChaosFixture, old_version: u32) -> Result<()> {
    let [mut previous, new] = fixture.bed.programs()?;
    fixture
        .simulator
        .request(&Command::Probe { interval_ms: HELLO_INTERVAL_MS, repeat_ms: HELLO_INTERVAL_MS })?;
    wait_table_version(&fixture.bed, |version| version == old_version)?;
    if old_version < ROLLBACK_VERSION {
        expect_start_refused(fixture, 1, [&new, &previous], "upgrade all members to Holdfast 0.4.0 first")?;
        previous = build_release(PREVIOUS_RELEASE).map_err(Error::unmet)?;
        for id in node_ids(&fixture.bed) {
            replace_binary(fixture, id, &previous, old_version)?;
        }
    }
    let mut callers = LacsAndNextLns::start(&fixture.bed)?;
    callers.place_and_check(&fixture.bed)?;
    replace_all(fixture, &new)?;
    ethernet::with_pseudowires(fixture, |fixture, check_pseudowires| {
        let mut place_and_check = |fixture: &mut ChaosFixture, when| {
            callers.place_and_check(&fixture.bed)?;
            check_pseudowires(&fixture.bed)?;
            radius::check_accounting(fixture, when)
        };
        place_and_check(fixture, "after the upgrade")?;
        take_snapshots(&fixture.bed)?;
        // The previous release must read these calls from the log, and the earlier ones from the snapshot.
        place_and_check(fixture, "after the snapshots")?;

        replace_all(fixture, &previous)?;
        place_and_check(fixture, "after the rollback")?;

        replace_all(fixture, &new)?;
        finalize(fixture)?;
        wait_table_version(&fixture.bed, |version| version == COMMAND_VERSION)?;
        expect_start_refused(
            fixture,
            1,
            [&previous, &new],
            &format!("version {COMMAND_VERSION} of the session table"),
        )?;
        place_and_check(fixture, "after the second upgrade")
    })?;
    callers.close(&fixture.bed)
}

/// A rolling restart. While the releases are mixed, the finalization must be refused.
fn replace_all(fixture: &mut ChaosFixture, program: &Path) -> Result<()> {
    for (position, id) in node_ids(&fixture.bed).into_iter().enumerate() {
        if position > 0 {
            expect_refusal(&fixture.bed)?;
        }
        replace_binary(fixture, id, program, ROLLBACK_VERSION)?;
    }
    Ok(())
}

fn expect_refusal(bed: &ChaosLab) -> Result<()> {
    let answers: Vec<_> = bed.nodes.values().map(|node| node.run_cli(&["cluster", "finalize"])).collect();
    let text = format!("a cluster with two releases answers \"finalize\" with {answers:?}");
    // A member of the previous release has nothing to finalize, and says so without an error.
    let is_unchanged = answers.iter().flatten().all(|done| done["table_version"] == done["previous_version"]);
    let is_refused = is_unchanged && text.contains("runs an older release");
    Ok(expect_that(is_refused, || text)?)
}

/// Makes every member write a snapshot, as a side effect of the `forget` command.
fn take_snapshots(bed: &ChaosLab) -> Result<()> {
    let sizes = || -> Result<Vec<_>> {
        let nodes = bed.nodes.values();
        nodes.map(|node| Ok(node.run_cli(&["status"])?["table"]["snapshot_octets"].take())).collect()
    };
    let before = sizes()?;
    bed.nodes[&1].run_cli(&["forget", "unknown-user", "--yes"])?;
    Ok(retry(|| {
        let now = sizes().map_err(Error::unmet)?;
        expect_that(now.iter().zip(&before).all(|(now, before)| now != before), || {
            format!("a member has written no snapshot: the sizes were {before:?} and are {now:?}")
        })
    })?)
}
