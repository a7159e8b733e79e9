//! Remembers what a reload has left for the operator to do, and reports it as problems.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::frontend::human;
use holdfast_api::{Condition, ConditionCode as Code};
use holdfast_cluster::records::TunnelState;
use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::anycast::bird_client::BirdClient;
use holdfast_io::anycast::bird_config;
use parking_lot::Mutex;

use crate::NodeBackend;

pub(super) const UPDATE_BIRD: &str = "run \"systemctl reload holdfast\" on the node. Without the package, give BIRD the \
     output of \"holdfast anycast bird-config\", or restart the pod";
const BIRD_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// What this process knows from its reloads.
#[derive(Debug, Default)]
pub struct ReloadState {
    /// A plan holds only for the configuration that it was compared with.
    pub(super) in_progress: tokio::sync::Mutex<()>,
    /// The RADIUS servers whose last lookup has failed.
    pub(super) unresolved: Mutex<Vec<Condition>>,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    keys_for_restart: String,
    /// When each profile got its secret, on the table's clock. Unknown if that was before this process started.
    secret_since_ms: HashMap<String, u64>,
    /// The [`bird_config::version`] of the last file, which may have keys that wait for a restart.
    bird_of_file: Option<String>,
    bird_running: Option<String>,
}

impl ReloadState {
    /// Must be called before `new` replaces the running configuration.
    pub(super) fn note(&self, shared: &NodeHandles, new: &Config, bird: Option<String>) {
        let (mut known, old, now_ms) =
            (self.known.lock(), shared.config.load(), shared.engine.now().table_ms);
        let old: HashMap<_, _> = old.lacs.iter().map(|lac| (&lac.name, &lac.secret)).collect();
        let since = new.lacs.iter().filter_map(|lac| match old.get(&lac.name) == Some(&&lac.secret) {
            true => known.secret_since_ms.remove_entry(&lac.name),
            false => Some((lac.name.clone(), now_ms)),
        });
        known.secret_since_ms = since.collect();
        known.bird_of_file = bird;
    }

    pub(super) fn set_keys_for_restart(&self, keys: String) {
        self.known.lock().keys_for_restart = keys;
    }

    /// Whether a tunnel may have been opened with an earlier secret. The table stores nothing about secrets.
    pub(super) fn predates_secret(&self, profile: &str, created_ms: u64) -> bool {
        self.known.lock().secret_since_ms.get(profile).is_none_or(|since_ms| created_ms <= *since_ms)
    }
}

pub(crate) fn conditions(shared: &NodeHandles, state: &ReloadState) -> Vec<Condition> {
    let (known, config) = (state.known.lock(), shared.config.load());
    let restart = (!known.keys_for_restart.is_empty()).then(|| {
        Code::RestartNeeded.with(format!(
            "changes wait for a restart of this node: {}; restart it, or undo them and reload",
            known.keys_for_restart
        ))
    });
    let is_outdated = known.bird_running.is_some()
        && ![&known.bird_of_file, &bird_config::version(&config)].contains(&&known.bird_running);
    let bird = is_outdated.then(|| {
        Code::BirdConfigOutdated.with(format!("BIRD's configuration is out of date; {UPDATE_BIRD}"))
    });
    let orphans = shared
        .directory
        .tunnels_where(|it| it.state == TunnelState::Established && it.lacks_profile(&config));
    let orphans = orphans.first().map(|first| {
        Code::LacProfileMissing.with(format!(
            "no [[lac]] applies to {}, so their calls are refused; restore the section, or close them, as with \
             \"holdfast disconnect {first}\"",
            human::count(orphans.len() as u64, "open tunnel")
        ))
    });
    [restart, bird, orphans].into_iter().flatten().chain(state.unresolved.lock().clone()).collect()
}

/// Asks BIRD which generated configuration it runs. Spawn it as a task.
pub(crate) async fn watch_bird(backend: Arc<NodeBackend>) {
    let socket = backend.shared.config.load().anycast.as_ref().and_then(|it| Some(it.speaker()?.to_owned()));
    let Some(socket) = socket else { return std::future::pending().await };
    loop {
        tokio::time::sleep(BIRD_POLL_INTERVAL).await;
        let mut bird = BirdClient::new(socket.clone());
        // A BIRD that does not answer is a problem of its own.
        let version = holdfast_io::tasks::blocking(move || bird.config_version().ok().flatten()).await;
        backend.process.reloads.known.lock().bird_running = version;
    }
}
