//! Fault scenarios with a Raft log that is corrupt, torn or from a newer release.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use holdfast_lab::load_generator::Simulator;
use holdfast_lab::node_config::Settings;

use super::ScenarioRunOptions;
use super::error::{Error, ScenarioOutcome, ensure, ensure_contains};
use super::fixture::{NodeFixture, ensure_undisturbed};

const SESSIONS: u32 = 200;
const TUNNELS: u32 = 10;
/// Offset of the first frame in a segment.
const FRAMES_OFFSET: u64 = 4096;
/// Offset of the format version in a segment.
const VERSION_OFFSET: u64 = 8;

/// Sets up sessions and kills the node. Also returns its last log segment and the bytes used in it.
fn killed_node(setting: &ScenarioRunOptions) -> Result<(NodeFixture, Simulator, PathBuf, u64), Error> {
    let mut fixture = NodeFixture::start(setting, &Settings::default())?;
    let plan = fixture.plan(TUNNELS, SESSIONS);
    let simulator = fixture.dial(&plan, SESSIONS)?;
    fixture.node().daemon.kill()?;
    let segment = last_segment(fixture.node().data_dir())?;
    let used = used_bytes(&segment)?;
    ensure(used > 2 * FRAMES_OFFSET, || format!("{} has only {used} bytes", segment.display()))?;
    Ok((fixture, simulator, segment, used))
}

fn last_segment(dir: &Path) -> Result<PathBuf, Error> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("segment-") {
            segments.push(path);
        }
    }
    let last = segments.into_iter().max();
    last.ok_or_else(|| Error::Violation(format!("no log in {}", dir.display())))
}

/// Returns the segment's length without the preallocated zeros, including padding.
fn used_bytes(segment: &Path) -> Result<u64, Error> {
    let octets = fs::read(segment)?;
    let used = octets.iter().rposition(|octet| *octet != 0).map_or(0, |last| last + 1);
    Ok(used.next_multiple_of(8) as u64)
}

/// Changes one byte of a file and returns its previous value.
fn replace_byte(path: &Path, offset: u64, change: impl Fn(u8) -> u8) -> Result<u8, Error> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut octet = [0];
    file.read_exact_at(&mut octet, offset)?;
    file.write_all_at(&[change(octet[0])], offset)?;
    Ok(octet[0])
}

/// Corrupts one byte of the log. The node must refuse to start twice, and restore all sessions once the byte
/// is repaired.
fn refuses_until_repaired(
    setting: &ScenarioRunOptions,
    offset_of: impl Fn(u64) -> u64,
    change: impl Fn(u8) -> u8,
    wanted: &[&str],
) -> Result<ScenarioOutcome, Error> {
    let (mut fixture, mut simulator, segment, used) = killed_node(setting)?;
    let offset = offset_of(used);
    let original = replace_byte(&segment, offset, change)?;
    let output = fixture.expect_start_failure()?;
    ensure_contains(&output, &[&segment.display().to_string()])?;
    ensure_contains(&output, wanted)?;
    // A supervisor would keep restarting the node, which must not modify the log.
    fixture.expect_start_failure()?;
    replace_byte(&segment, offset, |_| original)?;
    fixture.node().daemon.start()?;
    ensure_undisturbed(&mut simulator, SESSIONS)?;
    Ok(ScenarioOutcome::Held(format!(
        "{SESSIONS} sessions are restored after the repair; {}",
        output.trim().replace('\n', " ")
    )))
}

/// Flips a bit in the middle of the synced part of the log.
pub(crate) fn damaged(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    refuses_until_repaired(
        setting,
        |used| FRAMES_OFFSET + (used - FRAMES_OFFSET) / 3,
        |octet| octet ^ 0x10,
        &["damaged at offset", "Remedy"],
    )
}

/// Gives the log the format version of a future release.
pub(crate) fn newer(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    refuses_until_repaired(
        setting,
        |_| VERSION_OFFSET,
        |octet| octet + 1,
        &["version 2", "run the Holdfast version that wrote the file"],
    )
}

/// Appends a partial write to the log, as a power failure would.
pub(crate) fn torn(setting: &ScenarioRunOptions) -> Result<ScenarioOutcome, Error> {
    let (mut fixture, mut simulator, segment, used) = killed_node(setting)?;
    let garbage: Vec<u8> = (1..=200).collect();
    let file = OpenOptions::new().write(true).open(&segment)?;
    file.write_all_at(&garbage, used)?;
    drop(file);
    fixture.node().daemon.start()?;
    ensure_undisturbed(&mut simulator, SESSIONS)?;
    let printed = fixture.printed()?;
    ensure_contains(
        &printed,
        &[
            "discarded an incomplete, unsynced write",
            &segment.display().to_string(),
            &format!("offset={used}"),
        ],
    )?;
    // The discarded bytes must not reappear at the next start.
    fixture.restart()?;
    ensure_undisturbed(&mut simulator, SESSIONS)?;
    let cuts = fixture.printed()?.matches("incomplete, unsynced write").count();
    ensure(cuts == 1, || format!("truncated {cuts} times"))?;
    Ok(ScenarioOutcome::Held(format!(
        "truncation at offset {used} was logged; {SESSIONS} sessions stayed up"
    )))
}
