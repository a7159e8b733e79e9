//! Compares the members' configurations: which settings must be equal, and which members differ.
//!
//! Each node sends digests of its configuration in its Hello, and again after a reload. Different pools could
//! give one address to two subscribers, so a node refuses to start if its pools differ from the cluster's. A
//! running node only warns, because stopping it would cost sessions. Every other difference, including that
//! of the clocks, is only a warning, because no session depends on it.
//!
//! The three digests in the Hello are fixed, because earlier releases accept no others. [`SettingDigests`]
//! covers all keys.

mod digests;
mod mismatch_and_clock_warnings;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use holdfast_cluster::NodeId;
use parking_lot::Mutex;

pub use self::digests::ConfigDigests;
use super::config_diff::SettingDigests;
use crate::peers::{Hello, StoredMembership};
use mismatch_and_clock_warnings::CLOCK_SKEW_MIN_S;
pub use mismatch_and_clock_warnings::MemberMismatch;

/// The members of a `reload --all` apply their files at slightly different times, which is no disagreement.
const GRACE_POLLS: u32 = 5;

/// Compares this node's configuration digests with those that the other members last sent.
#[derive(Debug)]
pub struct ConfigConsistencyChecker(Mutex<ConsistencyState>);

#[derive(Debug)]
struct ConsistencyState {
    settings: SettingDigests,
    ours: ConfigDigests,
    versions: (u32, u32),
    reports: BTreeMap<NodeId, MemberConfigReport>,
}

#[derive(Debug)]
struct MemberConfigReport {
    boot: u64,
    settings: SettingDigests,
    /// The result of comparing `settings` with those of this node.
    sections: Vec<String>,
    program: String,
    versions: (u32, u32),
    agreement: Option<ConfigDigests>,
    past: StoredMembership,
    recovery_id: u64,
    /// How many seconds the member's clock is ahead of ours, if the difference is large enough to report.
    ahead: Option<i64>,
    /// The differences that were last logged.
    logged: Vec<MemberMismatch>,
    unlogged_polls: u32,
}

/// Formats a duration roughly, in seconds, minutes, hours or days.
pub(crate) fn format_rough_duration(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

impl ConfigConsistencyChecker {
    /// Creates the state with no member reports. `versions` holds the oldest and newest table versions that
    /// this release supports.
    pub fn new(ours: ConfigDigests, versions: (u32, u32)) -> Self {
        Self(Mutex::new(ConsistencyState {
            settings: SettingDigests::default(),
            ours,
            versions,
            reports: BTreeMap::new(),
        }))
    }

    /// Records a member's Hello.
    pub fn hello(&self, node: NodeId, hello: &Hello) {
        let mut state = self.0.lock();
        let (logged, settings) = match state.reports.remove(&node) {
            Some(before) if before.boot == hello.boot => (before.logged, before.settings),
            // A new process may run a release that sends no settings.
            Some(before) => (before.logged, SettingDigests::default()),
            None => Default::default(),
        };
        let reported = MemberConfigReport {
            boot: hello.boot,
            sections: state.settings.differences(&settings),
            settings,
            program: hello.program.clone(),
            versions: (hello.oldest_version, hello.newest_version),
            agreement: ConfigDigests::decode(&hello.configuration),
            past: hello.past.clone(),
            recovery_id: hello.lineage.recovery_id,
            ahead: None,
            logged,
            unlogged_polls: 0,
        };
        state.reports.insert(node, reported);
        state.log(node);
    }

    /// Records a member's new digests after its reload.
    pub fn changed(&self, node: NodeId, agreement: ConfigDigests) {
        let mut state = self.0.lock();
        if let Some(reported) = state.reports.get_mut(&node) {
            reported.agreement = Some(agreement);
        }
    }

    /// Records the digests of individual settings that a member has sent.
    pub(super) fn set_settings_of(&self, node: NodeId, settings: SettingDigests) {
        let mut state = self.0.lock();
        let sections = state.settings.differences(&settings);
        if let Some(reported) = state.reports.get_mut(&node) {
            (reported.settings, reported.sections) = (settings, sections);
        }
    }

    /// Sets the digests of this node's individual settings.
    pub(super) fn set_own_settings(&self, settings: SettingDigests) {
        let mut state = self.0.lock();
        for reported in state.reports.values_mut() {
            reported.sections = settings.differences(&reported.settings);
        }
        state.settings = settings;
    }

    /// Records a recent reading of a member's wall clock (`theirs`) and the local time at that moment
    /// (`ours`).
    pub fn clock(&self, node: NodeId, theirs: Duration, ours: Duration) {
        let ahead = theirs.as_secs().cast_signed() - ours.as_secs().cast_signed();
        let mut state = self.0.lock();
        let Some(reported) = state.reports.get_mut(&node) else {
            return;
        };
        let is_logged = |logged: i64| logged.abs_diff(ahead) < CLOCK_SKEW_MIN_S / 2;
        if reported.ahead.is_some_and(is_logged) && ahead.unsigned_abs() >= CLOCK_SKEW_MIN_S / 2 {
            return;
        }
        reported.ahead = Some(ahead).filter(|ahead| ahead.unsigned_abs() >= CLOCK_SKEW_MIN_S);
    }

    /// Sets this node's digests after a reload.
    pub fn reconfigure(&self, ours: ConfigDigests) {
        self.0.lock().ours = ours;
    }

    /// Logs the differences that last. Call it once per second.
    pub fn poll(&self) {
        let mut state = self.0.lock();
        for node in Vec::from_iter(state.reports.keys().copied()) {
            let found = state.differences(node);
            let reported = state.reports.get_mut(&node).expect("it is listed");
            reported.unlogged_polls = if found == reported.logged { 0 } else { reported.unlogged_polls + 1 };
            if reported.unlogged_polls >= GRACE_POLLS {
                state.log(node);
            }
        }
    }

    /// Returns the known differences between a member and this node.
    pub fn differences(&self, node: NodeId) -> Vec<MemberMismatch> {
        self.0.lock().differences(node)
    }

    /// Returns whether a member is known to have different `[[member]]` sections.
    pub fn has_other_members(&self, node: NodeId) -> bool {
        self.differences(node).contains(&MemberMismatch::Members)
    }

    /// Returns the membership that each member last reported from its stored data. After a recovery, a
    /// joining node can also reach nodes with obsolete data, whose membership is treated as empty.
    pub fn pasts(&self) -> BTreeMap<NodeId, StoredMembership> {
        let reported = &self.0.lock().reports;
        let newest = reported.values().map(|reported| reported.recovery_id).max();
        let past = |reported: &MemberConfigReport| match Some(reported.recovery_id) == newest {
            true => reported.past.clone(),
            false => StoredMembership::default(),
        };
        reported.iter().map(|(node, reported)| (*node, past(reported))).collect()
    }

    /// Returns why this node must not start: it is incompatible with the majority of the known members,
    /// counting itself. In a tie, the leader's side wins.
    pub fn refusal(&self, leader: NodeId) -> Option<String> {
        let state = self.0.lock();
        let serious = |node: NodeId| state.differences(node).into_iter().find(MemberMismatch::is_grave);
        let against: Vec<(NodeId, MemberMismatch)> = state
            .reports
            .keys()
            .filter_map(|node| serious(*node).map(|difference| (*node, difference)))
            .collect();
        let agreeing = state.reports.len() - against.len() + 1;
        let leads = |found: &&(NodeId, MemberMismatch)| found.0 == leader;
        let named = match against.len().cmp(&agreeing) {
            std::cmp::Ordering::Less => None,
            std::cmp::Ordering::Equal => against.iter().find(leads),
            std::cmp::Ordering::Greater => against.iter().find(leads).or(against.first()),
        };
        named.map(|(node, difference)| difference.text(*node))
    }

    /// Returns the reason if a member supports only older table versions than this node does.
    pub fn outdated_member(&self) -> Option<String> {
        let state = self.0.lock();
        let (node, _) = state.reports.iter().find(|(_, reported)| reported.versions.1 < state.versions.0)?;
        Some(state.differences(*node).first()?.text(*node))
    }
}

impl ConsistencyState {
    fn differences(&self, node: NodeId) -> Vec<MemberMismatch> {
        let Some(reported) = self.reports.get(&node) else {
            return Vec::new();
        };
        let mut found = Vec::new();
        if reported.versions.0 > self.versions.1 || reported.versions.1 < self.versions.0 {
            found.push(MemberMismatch::Versions {
                program: reported.program.clone(),
                theirs: reported.versions,
                ours: self.versions,
            });
        }
        found.extend(reported.ahead.map(MemberMismatch::Clock));
        if let Some(theirs) = &reported.agreement {
            let parts = [
                (theirs.pools != self.ours.pools, MemberMismatch::Pools),
                (theirs.members != self.ours.members, MemberMismatch::Members),
                (theirs.subscribers != self.ours.subscribers, MemberMismatch::Subscribers),
            ];
            found.extend(parts.into_iter().filter_map(|(differs, what)| differs.then_some(what)));
        }
        if !reported.sections.is_empty() {
            found.push(MemberMismatch::Sections(reported.sections.clone()));
        }
        found
    }

    /// Logs each difference once, however often the member reconnects.
    fn log(&mut self, node: NodeId) {
        let found = self.differences(node);
        let Some(reported) = self.reports.get_mut(&node) else {
            return;
        };
        for difference in found.iter().filter(|found| !reported.logged.contains(found)) {
            let text = format!("the members disagree: {}", difference.text(node));
            match difference.is_grave() {
                true => tracing::error!(node = node.get(), "{text}"),
                false => tracing::warn!(node = node.get(), "{text}"),
            }
        }
        if found.is_empty() && !reported.logged.is_empty() {
            tracing::info!(node = node.get(), "a member's configuration and clock match this node's again");
        }
        reported.logged = found;
    }
}

#[cfg(test)]
mod recorded;
#[cfg(test)]
mod tests;
