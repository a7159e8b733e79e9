//! Compares the members' configurations: which settings must be equal, and which members differ.
//!
//! Each node sends digests of its configuration in its Hello, and again after a reload. Different pools could give one
//! address to two subscribers, so a node refuses to start if its pools differ from the cluster's. A running node only
//! warns, because stopping it would cost sessions. Every other difference, including that of the clocks, is only a
//! warning, because no session depends on it.
//!
//! The three digests in the Hello are fixed, because earlier releases accept no others. [`Settings`] covers all keys.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::limits::ISOLATION_LIMIT_S;
use ring::digest::{Context, SHA256};

use super::settings::Settings;
use crate::config::{
    Config, DefaultPools, LacConfig, LoginConfig, Mppe, PolicyConfig, PoolConfig, UserConfig, UserPrefixes,
    Version,
};
use crate::peers::{Hello, Past};

const LOG_TARGET: &str = "holdfast::members::agreement";

/// Octets of one digest.
const DIGEST: usize = 16;

/// Clocks that differ by less, in seconds, are not worth a word.
const CLOCK_OFF_MIN_S: u64 = 60;

/// Of what is told to others; a node that says another number is compared by a later version.
const VERSION: u8 = 1;

/// Releases that support this table version send fitness notes.
const FITNESS_FROM: u32 = 12;

/// Digests of the parts of a configuration. They are told to certified members alone and never logged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Agreement {
    pools: [u8; DIGEST],
    members: [u8; DIGEST],
    subscribers: [u8; DIGEST],
}

/// What a member has otherwise than this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// No version of commands and records is known to both.
    Versions {
        /// Its program.
        program: String,
        /// The oldest and the newest that it knows.
        theirs: (u32, u32),
        /// And we.
        ours: (u32, u32),
    },
    /// Names, prefixes and gateways of `[[pool]]`.
    Pools,
    /// `[[member]]`, or `[cluster] isolation_limit`
    Members,
    /// `[[lac]]` and `[[user]]`, secrets and passwords among them.
    Subscribers,
    /// Its wall clock, by so many seconds: ahead of ours if positive.
    Clock(i64),
    /// These sections, each with its keys if only a few differ.
    Sections(Vec<String>),
}

/// This node's digests, and what the others last said.
#[derive(Debug)]
pub struct Agreements(Mutex<State>);

#[derive(Debug)]
struct State {
    settings: Settings,
    ours: Agreement,
    versions: (u32, u32),
    heard: BTreeMap<NodeId, Heard>,
}

#[derive(Debug)]
struct Heard {
    boot: u64,
    settings: Settings,
    /// The result of comparing `settings` with those of this node.
    sections: Vec<String>,
    program: String,
    versions: (u32, u32),
    agreement: Option<Agreement>,
    past: Past,
    generation: u64,
    /// By how many seconds its clock is ahead of ours, if that is worth a word.
    ahead: Option<i64>,
    /// As last logged.
    logged: Vec<Difference>,
}

impl Agreement {
    /// Of a configuration. The order of pools and members does not matter; that of LACs does.
    pub fn of(config: &Config) -> Self {
        let mut pools: Vec<_> = config.pools.iter().map(pool_text).collect();
        pools.sort_unstable();
        let mut members: Vec<_> = config
            .members
            .iter()
            .map(|member| format!("{member:?}"))
            .collect();
        members.sort_unstable();
        let limit = config.cluster.as_ref().map(|cluster| cluster.isolation_limit);
        // Where nobody sets it, nobody has to know it: nodes of a version without it agree.
        if let Some(limit) = limit.filter(|limit| limit.as_secs() != ISOLATION_LIMIT_S) {
            members.push(format!("{limit:?}"));
        }
        let mut subscribers = Digest::new();
        for lac in &config.lacs {
            subscribers.add(&lac_text(lac));
            subscribers.add_octets(lac.secret.as_ref().map_or(&[], |secret| secret.expose()));
            if let Some(previous) = &lac.previous_secret {
                subscribers.add_octets(previous.expose());
            }
        }
        for user in &config.users {
            subscribers.add(&user_text(user));
            subscribers.add_octets(user.password.expose());
        }
        // Each only where it is set, so that a node of a version without these keys agrees.
        if config.login != LoginConfig::default() {
            let mut login = config.login.clone();
            login.fixed_blocks.sort();
            // A release without these keys agrees as long as they are not set.
            let text = format!("{login:?}").replace(", netmask_routes: None", "");
            subscribers.add(&text.replace(", fixed_blocks: [] }", " }"));
        }
        for lac in config
            .lacs
            .iter()
            .filter(|lac| lac.pools != DefaultPools::default())
        {
            subscribers.add(&format!("{:?}", (&lac.name, &lac.pools)));
        }
        for pool in config
            .pools
            .iter()
            .filter(|pool| !pool.default || pool.next.is_some())
        {
            subscribers.add(&format!("{:?}", (&pool.name, pool.default, &pool.next)));
        }
        for policy in &config.policies {
            subscribers.add(&policy_text(policy));
        }
        for aggregate in &config.aggregates {
            subscribers.add(&format!("{aggregate:?}"));
        }
        for filter in &config.filters {
            subscribers.add(&format!("{filter:?}"));
        }
        Self {
            pools: Digest::of(&pools),
            members: Digest::of(&members),
            subscribers: subscribers.finish(),
        }
    }

    /// As it is told to others.
    pub fn encode(&self) -> Vec<u8> {
        let mut octets = vec![VERSION];
        for digest in [&self.pools, &self.members, &self.subscribers] {
            octets.extend_from_slice(digest);
        }
        octets
    }

    /// As others told it; `None` if a version that is not known here did.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        let (version, digests) = octets.split_first()?;
        let ([pools, members, subscribers], []) = digests.as_chunks::<DIGEST>() else {
            return None;
        };
        (*version == VERSION).then_some(Self {
            pools: *pools,
            members: *members,
            subscribers: *subscribers,
        })
    }
}

/// All of a pool that matters to the others: drained it may be at one node after the other. One without IPv6 says what a node of a
/// version without IPv6 says of it: they agree.
fn pool_text(pool: &PoolConfig) -> String {
    let PoolConfig {
        name,
        prefixes,
        gateway,
        default: _,
        next: _,
        drain: _,
        skip_0_and_255: _,
        ipv6,
    } = pool;
    let ipv4 = format!("PoolConfig {{ name: {name:?}, prefixes: {prefixes:?}, gateway: {gateway} }}");
    match ipv6.is_empty() {
        true => ipv4,
        false => format!("{ipv4} {ipv6:?}"),
    }
}

/// The keys from `line_percent_up` on count only where they are set, so that a node of a version without them agrees.
fn policy_text(policy: &PolicyConfig) -> String {
    let text = format!("{policy:?}");
    match text.rsplit_once(", line_percent_up: ") {
        Some((earlier_keys, _)) if !policy.follows_line() && policy.weight == 1 && !policy.polices() => {
            format!("{earlier_keys} }}")
        }
        _ => text,
    }
}

/// All of a LAC profile but the secret, which `Debug` passes over, and the way there, which is each node's own.
fn lac_text(lac: &LacConfig) -> String {
    let LacConfig {
        name,
        host_name,
        addresses,
        allowed,
        secret,
        require_challenge,
        permissive,
        ipsec,
        mppe,
        versions,
        require_digest,
        previous_secret: _,
        cookie: _,
        outgoing_calls,
        called_numbers,
        auth,
        accept_proxy,
        radius,
        pools: _,
        max_tunnels,
        max_sessions,
        path_mtu: _,
        probe_interval: _,
    } = lac;
    // Only where it is set, so that a node of a version without these keys agrees.
    let is_default = *outgoing_calls && called_numbers.iter().map(|pattern| pattern.as_str()).eq(["*"]);
    let outgoing = match is_default {
        true => String::new(),
        false => format!(" outgoing {outgoing_calls} {called_numbers:?}"),
    };
    let ipsec = ipsec
        .mode()
        .map_or_else(String::new, |mode| format!(" ipsec {mode:?}"));
    let versions = match versions[..] {
        [Version::V2] => String::new(),
        _ => format!(" versions {versions:?} require_digest {require_digest}"),
    };
    let mppe = match mppe {
        Mppe::Off => String::new(),
        mppe => format!(" mppe {mppe:?}"),
    };
    format!(
        "LacConfig {{ name: {name:?}, host_name: {host_name:?}, addresses: {addresses:?}, allowed: {allowed:?}, secret: {secret:?}, \
         require_challenge: {require_challenge:?}, permissive: {permissive:?}, auth: {auth:?}, accept_proxy: {accept_proxy:?}, \
         radius: {radius:?}, max_tunnels: {max_tunnels:?}, max_sessions: {max_sessions:?} }}{outgoing}{ipsec}{mppe}{versions}"
    )
}

/// All of a user but the password, which `Debug` passes over. One with nothing that a node of the version before knows not says
/// what that says.
fn user_text(user: &UserConfig) -> String {
    let UserConfig {
        name,
        password,
        address,
        pool,
        max_sessions,
        policy,
        routes,
        mppe,
        ipv4,
        ipv6,
    } = user;
    let mut text = format!(
        "UserConfig {{ name: {name:?}, password: {password:?}, address: {address:?}, pool: {pool:?}, max_sessions: {max_sessions:?} }}"
    );
    if let Some(policy) = policy {
        text += &format!(" policy {policy:?}");
    }
    if let Some(mppe) = mppe {
        text += &format!(" mppe {mppe:?}");
    }
    if !routes.is_empty() {
        text += &format!(" {routes:?}");
    }
    if !*ipv4 || *ipv6 != UserPrefixes::default() {
        text += &format!(" {ipv4} {ipv6:?}");
    }
    text
}

impl Debug for Agreement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Agreement").finish_non_exhaustive()
    }
}

/// Each part with its length, so that no two lists of parts look alike.
struct Digest(Context);

impl Digest {
    fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    fn of(parts: &[String]) -> [u8; DIGEST] {
        let mut digest = Self::new();
        parts.iter().for_each(|part| digest.add(part));
        digest.finish()
    }

    fn add(&mut self, part: &str) {
        self.add_octets(part.as_bytes());
    }

    fn add_octets(&mut self, part: &[u8]) {
        self.0.update(&(part.len() as u64).to_be_bytes());
        self.0.update(part);
    }

    fn finish(self) -> [u8; DIGEST] {
        let digest = self.0.finish();
        *digest.as_ref().first_chunk().expect("SHA-256 has 32 octets")
    }
}

impl Difference {
    /// Whether a node that differs so must not join those who do not.
    pub fn is_grave(&self) -> bool {
        matches!(self, Self::Versions { .. } | Self::Pools)
    }

    /// What is wrong, and what to do about it.
    pub fn text(&self, node: NodeId) -> String {
        match self {
            Self::Versions {
                program,
                theirs,
                ours,
            } => format!(
                "node {node} (version {program}) supports session table versions {} to {}, but this node \
                 (version {}) supports {} to {}: the two nodes are incompatible; upgrade the older one",
                theirs.0,
                theirs.1,
                env!("CARGO_PKG_VERSION"),
                ours.0,
                ours.1
            ),
            Self::Pools => format!(
                "node {node} has different pools: use the same [[pool]] name, prefixes and gateway in the \
                 configuration of all members, then run \"holdfast reload\" on the running members and start \
                 the others"
            ),
            Self::Members => format!(
                "node {node} has a different member list or isolation limit: use the same [[member]] \
                 sections and [cluster] isolation_limit on all members, then run \"holdfast reload\" on \
                 each; a change to the isolation limit or to a node's own [[member]] needs a restart of that \
                 node"
            ),
            Self::Subscribers => format!(
                "node {node} has different LACs, policies, filters, users or secrets: use the same [[lac]], \
                 [[policy]], [[filter]] and [[user]] sections on all members, then run \"holdfast reload\" \
                 on each"
            ),
            Self::Sections(sections) => format!(
                "node {node} has different settings in {}: use the same settings on all members, then run \
                 \"holdfast reload\" on each, and restart a member if the reload asks for it",
                sections.join(", ")
            ),
            Self::Clock(ahead) => format!(
                "the clock of node {node} is {} {} this node's clock; synchronize both with NTP. Sessions \
                 are not affected, but certificate validation and event timestamps depend on the clocks",
                span(ahead.unsigned_abs()),
                if *ahead > 0 { "ahead of" } else { "behind" }
            ),
        }
    }
}

/// In words, the way a person would say how far a clock is off.
pub fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

impl Agreements {
    /// Nobody was heard yet. `versions` are the oldest and newest of commands and records that this program knows.
    pub fn new(ours: Agreement, versions: (u32, u32)) -> Self {
        Self(Mutex::new(State {
            settings: Settings::default(),
            ours,
            versions,
            heard: BTreeMap::new(),
        }))
    }

    /// A member said Hello.
    pub fn hello(&self, node: NodeId, hello: &Hello) {
        let mut state = self.state();
        let (logged, settings) = match state.heard.remove(&node) {
            Some(before) if before.boot == hello.boot => (before.logged, before.settings),
            // A new process may run a release that sends no settings.
            Some(before) => (before.logged, Settings::default()),
            None => Default::default(),
        };
        let heard = Heard {
            boot: hello.boot,
            sections: state.settings.differences(&settings),
            settings,
            program: hello.program.clone(),
            versions: (hello.oldest_version, hello.newest_version),
            agreement: Agreement::decode(&hello.configuration),
            past: hello.past.clone(),
            generation: hello.lineage.generation,
            ahead: None,
            logged,
        };
        state.heard.insert(node, heard);
        state.log(node);
    }

    /// A member has another configuration now.
    pub fn changed(&self, node: NodeId, agreement: Agreement) {
        let mut state = self.state();
        if let Some(heard) = state.heard.get_mut(&node) {
            heard.agreement = Some(agreement);
            state.log(node);
        }
    }

    /// A member has sent the digests of its keys.
    pub(super) fn set_settings_of(&self, node: NodeId, settings: Settings) {
        let mut state = self.state();
        let sections = state.settings.differences(&settings);
        if let Some(heard) = state.heard.get_mut(&node) {
            (heard.settings, heard.sections) = (settings, sections);
            state.log(node);
        }
    }

    /// Sets the digests of this node's keys.
    pub(super) fn set_own_settings(&self, settings: Settings) {
        let mut state = self.state();
        for heard in state.heard.values_mut() {
            heard.sections = settings.differences(&heard.settings);
        }
        state.settings = settings;
        for node in Vec::from_iter(state.heard.keys().copied()) {
            state.log(node);
        }
    }

    /// Whether a member runs a release that neither sends nor reads fitness notes.
    pub fn is_before_fitness(&self, node: NodeId) -> bool {
        self.state()
            .heard
            .get(&node)
            .is_some_and(|heard| heard.versions.1 < FITNESS_FROM)
    }

    /// A member's wall clock was at `theirs` when ours was at `ours`, a moment ago.
    pub fn clock(&self, node: NodeId, theirs: Duration, ours: Duration) {
        let ahead = theirs.as_secs().cast_signed() - ours.as_secs().cast_signed();
        let mut state = self.state();
        let Some(heard) = state.heard.get_mut(&node) else {
            return;
        };
        let is_said = |said: i64| said.abs_diff(ahead) < CLOCK_OFF_MIN_S / 2;
        if heard.ahead.is_some_and(is_said) && ahead.unsigned_abs() >= CLOCK_OFF_MIN_S / 2 {
            return;
        }
        heard.ahead = Some(ahead).filter(|ahead| ahead.unsigned_abs() >= CLOCK_OFF_MIN_S);
        state.log(node);
    }

    /// This node has another configuration now.
    pub fn reconfigure(&self, ours: Agreement) {
        let mut state = self.state();
        state.ours = ours;
        let nodes: Vec<NodeId> = state.heard.keys().copied().collect();
        nodes.into_iter().for_each(|node| state.log(node));
    }

    /// What a member has otherwise than this node, as far as it was heard.
    pub fn differences(&self, node: NodeId) -> Vec<Difference> {
        self.state().differences(node)
    }

    /// Whether a member has other `[[member]]`s than this node, as far as it was heard.
    pub fn has_other_members(&self, node: NodeId) -> bool {
        self.differences(node).contains(&Difference::Members)
    }

    /// What those who were heard remember of the cluster, as they said last. After a recovery, a joining node also hears
    /// nodes with obsolete data, whose memory counts as empty.
    pub fn pasts(&self) -> BTreeMap<NodeId, Past> {
        let heard = &self.state().heard;
        let newest = heard.values().map(|heard| heard.generation).max();
        let past = |heard: &Heard| match Some(heard.generation) == newest {
            true => heard.past.clone(),
            false => Past::default(),
        };
        heard.iter().map(|(node, heard)| (*node, past(heard))).collect()
    }

    /// Why this node, which is about to start, must not: it differs gravely from most of those heard, itself among them; or
    /// from the leader where as many agree.
    pub fn refusal(&self, leader: NodeId) -> Option<String> {
        let state = self.state();
        let grave = |node: NodeId| state.differences(node).into_iter().find(Difference::is_grave);
        let against: Vec<(NodeId, Difference)> = state
            .heard
            .keys()
            .filter_map(|node| grave(*node).map(|difference| (*node, difference)))
            .collect();
        let agreeing = state.heard.len() - against.len() + 1;
        let leads = |found: &&(NodeId, Difference)| found.0 == leader;
        let named = match against.len().cmp(&agreeing) {
            std::cmp::Ordering::Less => None,
            std::cmp::Ordering::Equal => against.iter().find(leads),
            std::cmp::Ordering::Greater => against.iter().find(leads).or(against.first()),
        };
        named.map(|(node, difference)| difference.text(*node))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics with the agreements locked")
    }
}

impl State {
    fn differences(&self, node: NodeId) -> Vec<Difference> {
        let Some(heard) = self.heard.get(&node) else {
            return Vec::new();
        };
        let mut found = Vec::new();
        if heard.versions.0 > self.versions.1 || heard.versions.1 < self.versions.0 {
            found.push(Difference::Versions {
                program: heard.program.clone(),
                theirs: heard.versions,
                ours: self.versions,
            });
        }
        found.extend(heard.ahead.map(Difference::Clock));
        if let Some(theirs) = &heard.agreement {
            let parts = [
                (theirs.pools != self.ours.pools, Difference::Pools),
                (theirs.members != self.ours.members, Difference::Members),
                (
                    theirs.subscribers != self.ours.subscribers,
                    Difference::Subscribers,
                ),
            ];
            found.extend(
                parts
                    .into_iter()
                    .filter_map(|(differs, what)| differs.then_some(what)),
            );
        }
        if !heard.sections.is_empty() {
            found.push(Difference::Sections(heard.sections.clone()));
        }
        found
    }

    /// Each difference once, however often its node connects.
    fn log(&mut self, node: NodeId) {
        let found = self.differences(node);
        let Some(heard) = self.heard.get_mut(&node) else {
            return;
        };
        for difference in found.iter().filter(|found| !heard.logged.contains(found)) {
            match difference.is_grave() {
                true => tracing::error!(
                    target: LOG_TARGET,
                    node = node.get(),
                    "the members disagree: {}",
                    difference.text(node)
                ),
                false => tracing::warn!(
                    target: LOG_TARGET,
                    node = node.get(),
                    "the members disagree: {}",
                    difference.text(node)
                ),
            }
        }
        if found.is_empty() && !heard.logged.is_empty() {
            tracing::info!(
                target: LOG_TARGET,
                node = node.get(),
                "a member's configuration and clock match this node's again"
            );
        }
        heard.logged = found;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreement(pools: u8, subscribers: u8) -> Agreement {
        Agreement {
            pools: [pools; DIGEST],
            members: [0; DIGEST],
            subscribers: [subscribers; DIGEST],
        }
    }

    fn hello(node: NodeId, versions: (u32, u32), said: Vec<u8>) -> Hello {
        Hello {
            cluster_id: "c".into(),
            node,
            program: "9.9".into(),
            oldest_version: versions.0,
            newest_version: versions.1,
            configuration: said,
            boot: 1,
            lineage: holdfast_cluster::replica::Lineage::default(),
            past: Past::default(),
        }
    }

    fn heard(said: &[(u64, Agreement)]) -> Agreements {
        let agreements = Agreements::new(agreement(1, 1), (1, 2));
        for (node, theirs) in said {
            agreements.hello(
                NodeId::new(*node),
                &hello(NodeId::new(*node), (1, 2), theirs.encode()),
            );
        }
        agreements
    }

    #[test]
    fn what_is_told_is_understood() {
        let said = agreement(1, 2).encode();
        assert_eq!(Agreement::decode(&said), Some(agreement(1, 2)));
        assert_eq!(Agreement::decode(&said[1..]), None);
        assert_eq!(Agreement::decode(&[]), None);
        let mut newer = said;
        newer[0] = 2;
        assert_eq!(Agreement::decode(&newer), None);
    }

    #[test]
    fn other_pools_than_most_have_are_refused() {
        let (same, other) = (agreement(1, 1), agreement(2, 1));
        assert_eq!(heard(&[]).refusal(NodeId::new(2)), None);
        assert_eq!(
            heard(&[(2, same), (3, other)]).refusal(NodeId::new(3)),
            None,
            "two against one"
        );
        assert!(heard(&[(2, other), (3, other)]).refusal(NodeId::new(1)).is_some());
        assert!(
            heard(&[(2, other)]).refusal(NodeId::new(2)).is_some(),
            "the leader decides"
        );
        assert_eq!(heard(&[(2, other)]).refusal(NodeId::new(1)), None);
        let text = heard(&[(2, other), (3, other)])
            .refusal(NodeId::new(3))
            .expect("refused");
        assert!(text.contains("node 3 has different pools"), "{text}");
    }

    #[test]
    fn other_secrets_are_named_and_tolerated() {
        let agreements = heard(&[(2, agreement(1, 9)), (3, agreement(1, 9))]);
        assert_eq!(agreements.differences(NodeId::new(2)), [Difference::Subscribers]);
        assert_eq!(agreements.refusal(NodeId::new(2)), None);
        agreements.changed(NodeId::new(2), agreement(1, 1));
        assert_eq!(agreements.differences(NodeId::new(2)), []);
        agreements.reconfigure(agreement(1, 9));
        assert_eq!(agreements.differences(NodeId::new(2)), [Difference::Subscribers]);
        assert_eq!(agreements.differences(NodeId::new(3)), []);
    }

    #[test]
    fn a_clock_that_is_off_is_named_until_it_is_set() {
        let agreements = heard(&[(2, agreement(1, 1))]);
        let noon = Duration::from_secs(1_800_000_000);
        let hour = Duration::from_secs(3_600);
        let said = |theirs: Duration| {
            agreements.clock(NodeId::new(2), theirs, noon);
            agreements.differences(NodeId::new(2))
        };
        assert_eq!(said(noon + Duration::from_secs(59)), []);
        let hour_ahead = said(noon + hour);
        assert_eq!(hour_ahead, [Difference::Clock(3_600)]);
        assert!(
            hour_ahead[0]
                .text(NodeId::new(2))
                .contains("the clock of node 2 is 60 minutes ahead of")
        );
        assert_eq!(
            said(noon + hour + Duration::from_secs(1)),
            hour_ahead,
            "one line is enough"
        );
        assert_eq!(said(noon - hour), [Difference::Clock(-3_600)]);
        assert_eq!(agreements.refusal(NodeId::new(2)), None);
        assert_eq!(said(noon), []);
    }

    #[test]
    fn versions_without_one_in_common_are_refused_and_overlapping_ones_not() {
        let agreements = Agreements::new(agreement(1, 1), (2, 3));
        agreements.hello(NodeId::new(2), &hello(NodeId::new(2), (3, 4), Vec::new()));
        assert_eq!(agreements.differences(NodeId::new(2)), []);
        agreements.hello(NodeId::new(2), &hello(NodeId::new(2), (4, 5), Vec::new()));
        let text = agreements.refusal(NodeId::new(2)).expect("refused");
        assert!(
            text.contains("node 2 (version 9.9) supports session table versions 4 to 5"),
            "{text}"
        );
    }

    #[test]
    fn the_way_to_a_lac_is_each_nodes_own_and_of_no_concern_to_a_node_that_does_not_know_it() {
        let text = "[node]\nlisten = [\"127.0.0.1:1701\"]\n[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
                    [[lac]]\nname = \"a\"\nhost_name = \"*\"\nsecret = \"s\"\n";
        let parse = |more: &str| {
            let text = format!("{text}{more}");
            crate::config::Config::parse("f".as_ref(), &text, Vec::new()).expect("sound")
        };
        let (plain, narrow) = (parse(""), parse("path_mtu = 1400\n"));
        assert_eq!(narrow.lacs[0].path_mtu, Some(1400));
        assert_eq!(Agreement::of(&plain), Agreement::of(&narrow));
        let said_before = format!("{:?}", plain.lacs[0]).replace(", path_mtu: None", "");
        let said_before = said_before.replace(", probe_interval: None", "");
        let said_before = said_before.replace(
            ", versions: [V2], require_digest: false, previous_secret: None, cookie: None, ipsec: Off, mppe: Off, outgoing_calls: true, called_numbers: [Pattern(\"*\")]",
            "",
        );
        let said_before = said_before.replace(&format!(", pools: {:?}", DefaultPools::default()), "");
        assert_eq!(lac_text(&plain.lacs[0]), said_before);
    }

    #[test]
    fn a_policy_without_line_rates_has_the_digest_of_earlier_releases() {
        let text = |more: &str| {
            let config =
                crate::config::least::with(&format!("[[policy]]\nname = 'p'\nrate_up = '1k'\n{more}"));
            policy_text(&config.policies[0])
        };
        let earlier = "PolicyConfig { name: \"p\", rate_up: 1000, rate_down: 0, burst_up: 0, burst_down: 0, filters: [], \
                       session_timeout: 0ns, idle_timeout: 0ns }";
        assert_eq!(text(""), earlier);
        assert_ne!(text("rate_mode = 'police'"), earlier);
        assert_ne!(text("line_percent_up = 90"), text("line_percent_up = 91"));
    }

    #[test]
    fn secrets_and_pools_change_the_digests() {
        let parse = |pool: &str, secret: &str| {
            let text = format!(
                "[node]\nlisten = [\"127.0.0.1:1701\"]\n[[pool]]\nname = \"p\"\nprefixes = [\"{pool}\"]\n\
                 [[lac]]\nname = \"a\"\nhost_name = \"*\"\nsecret = \"{secret}\"\n"
            );
            Agreement::of(&crate::config::Config::parse("f".as_ref(), &text, Vec::new()).expect("sound"))
        };
        let one = parse("100.64.0.0/24", "hunter2");
        assert_eq!(one, parse("100.64.0.0/24", "hunter2"));
        let secret = parse("100.64.0.0/24", "hunter3");
        assert!(one.pools == secret.pools && one.subscribers != secret.subscribers);
        let pool = parse("100.64.1.0/24", "hunter2");
        assert!(one.pools != pool.pools && one.subscribers == pool.subscribers);
    }
}
