//! Works out what a file would do to the running node. `check`, a dry run and a reload all use this.

use std::collections::BTreeSet;
use std::path::PathBuf;

use holdfast_api::{ApiError, ErrorCode, MemberReload, ReloadReport, ReloadResult};
use holdfast_config::{Config, ReloadDiff};
use holdfast_io::anycast::bird_config;
use holdfast_io::tasks;
use holdfast_members::peers::credentials;
use holdfast_radius_client::names::{Lookups, SHORT_TIMEOUT};
use holdfast_radius_client::tls;

use super::{Fingerprint, conflicts, session_effects, tunnel_effects};
use crate::NodeBackend;

/// The most networks that one sentence names.
const NETWORKS_SHOWN: usize = 8;

pub(super) struct Plan {
    /// The file's settings, with the running values of the keys that need a restart.
    pub config: Config,
    pub report: ReloadReport,
    /// Why the file must not be applied.
    pub errors: Vec<String>,
    /// See [`bird_config::version`].
    pub bird_version: Option<String>,
    pub fingerprint: Option<Fingerprint>,
}

/// A sentence about tunnels or sessions.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Finding {
    Conflict(String),
    Effect(String),
}

impl Plan {
    /// Fails if the file cannot be loaded.
    pub(crate) async fn of_own_file(backend: &NodeBackend, needs_fingerprint: bool) -> Result<Self, String> {
        let backend = backend.clone();
        let plan = tokio::task::spawn_blocking(move || {
            let file = (backend.source.read)()?;
            let mut plan = Self::new(&backend, &file);
            let known = Vec::from_iter(tls::file_errors(&backend.shared.config.load()).map(|(_, text)| text));
            plan.errors
                .extend(tls::file_errors(&file).map(|(_, text)| text).filter(|it| !known.contains(it)));
            // These are steps of a reload, and no reason for `check` to warn.
            plan.report.effects.extend(routing_effects(&backend.shared.config.load(), &plan.config));
            Ok(Self { fingerprint: needs_fingerprint.then(|| Fingerprint::of(&file, &plan.report)), ..plan })
        });
        plan.await.unwrap_or_else(|_| Err("cannot read the configuration file".into()))
    }

    /// Blocks for a scan of all sessions.
    fn new(backend: &NodeBackend, file: &Config) -> Self {
        let (shared, running) = (&backend.shared, backend.shared.config.load_full());
        let ReloadDiff { mut config, applied, mut needs_restart } = ReloadDiff::between(&running, file);
        let capacity = shared.dataplane.fast().map(|fast| fast.capacity());
        if let Some(capacity) = capacity.filter(|capacity| capacity.sessions() < config.max_sessions()) {
            needs_restart.push(format!(
                "l2tp.max_sessions: the limit applies now, but the fast path holds {} sessions until a restart",
                capacity.sessions()
            ));
        }
        let (mut errors, mut effects) = (conflicts::find(shared, &config), Vec::new());
        let of_tunnels = tunnel_effects::find(backend, &running, &config);
        let of_sessions = (!applied.is_empty()).then(|| session_effects::find(shared, &running, &config));
        let lookups = Lookups::of(&config, SHORT_TIMEOUT);
        lookups.apply(&mut config);
        // A mistyped name must not replace a server that works.
        let new_errors = lookups.errors().filter(|(name, _)| !running.radius_names().contains(*name));
        errors.extend(
            new_errors.map(|(_, text)| format!("{text}; correct its address, or add the name to the DNS")),
        );
        for finding in of_tunnels.into_iter().chain(of_sessions.unwrap_or_default()) {
            match finding {
                Finding::Conflict(text) => errors.push(text),
                Finding::Effect(text) => effects.push(text),
            }
        }
        let report = ReloadReport { applied, needs_restart, effects, warnings: file.warnings() };
        Self { config, report, errors, bird_version: bird_config::version(file), fingerprint: None }
    }

    pub(super) fn summary(self) -> MemberReload {
        let result = if self.errors.is_empty() { ReloadResult::Valid } else { ReloadResult::Refused };
        MemberReload { node: self.config.node.id.get(), result, errors: self.errors, changes: self.report }
    }
}

/// Tests any file. Its syntax errors are not returned, because they could quote a file that the caller cannot read.
pub(crate) async fn check_file(backend: &NodeBackend, path: PathBuf) -> Result<MemberReload, ApiError> {
    let backend = backend.clone();
    let plan = tasks::blocking(move || {
        let file = path.is_file().then(|| Config::load(&path, credentials::validate).ok())??;
        Some(Plan::new(&backend, &file).summary())
    });
    plan.await.ok_or_else(|| ApiError::new(ErrorCode::Configuration, "the daemon cannot load the file"))
}

fn routing_effects(old: &Config, new: &Config) -> Vec<String> {
    let [before, after] = [old, new].map(|config| BTreeSet::from_iter(config.whole_networks()));
    let list = |networks: BTreeSet<ipnet::IpNet>| {
        let shown = Vec::from_iter(networks.iter().take(NETWORKS_SHOWN).map(ToString::to_string)).join(", ");
        (!networks.is_empty()).then(|| shown + if networks.len() > NETWORKS_SHOWN { " and more" } else { "" })
    };
    let added = list(&after - &before).map(|nets| format!("routers: they must accept and route {nets}"));
    let removed = list(&before - &after)
        .map(|nets| format!("routers: keep {nets} until no session has an address there"));
    let [before, after] = [old, new].map(|config| {
        let lacs = config.lacs.iter().filter(|lac| lac.allowed && config.anycast.is_some());
        BTreeSet::from_iter(lacs.flat_map(|lac| lac.addresses.clone()))
    });
    let lacs = list(&after - &before)
        .map(|nets| format!("routers: they must announce a route to the LACs in {nets}"));
    // The version leaves out the passwords.
    let bird = (bird_config::configuration(old, "", None).ok()
        != bird_config::configuration(new, "", None).ok())
    .then(|| format!("BIRD: its configuration changes; {}", super::pending::UPDATE_BIRD));
    [added, removed, lacs, bird].into_iter().flatten().collect()
}
