//! Follows the DNS names of RADIUS servers. A changed address is applied like a reload.

use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::radius::client::Settings;
use holdfast_api::{Condition, ConditionCode};
use holdfast_config::Config;
use holdfast_io::tasks;
use holdfast_radius_client::names::{LOOKUP_TIMEOUT, Lookups};

use crate::NodeBackend;

/// The system's resolver does not report the TTL.
const INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the node stops. Spawn it as a task.
pub(crate) async fn follow(backend: Arc<NodeBackend>) {
    let (shared, reloads) = (&backend.shared, &backend.process.reloads);
    loop {
        let asked = shared.config.load_full();
        let lookups = match asked.radius_names().is_empty() {
            true => Lookups([].into()),
            false => tasks::blocking(move || Lookups::of(&asked, LOOKUP_TIMEOUT)).await,
        };
        if lookups.changes(&shared.config.load()) {
            let _alone = reloads.in_progress.lock().await;
            let mut config = Config::clone(&shared.config.load());
            lookups.apply(&mut config);
            tracing::info!(names = ?lookups.0, "the addresses of RADIUS servers have changed");
            super::configure_pools(shared, &config);
            shared.radius.configure(Settings::of(&config));
            shared.config.store(Arc::new(config));
        }
        *reloads.unresolved.lock() = conditions(&lookups, &shared.config.load());
        tokio::time::sleep(INTERVAL).await;
    }
}

fn conditions(lookups: &Lookups, config: &Config) -> Vec<Condition> {
    let condition = |(name, error): (&Arc<str>, String)| {
        let effect = match config.addresses_of_radius(name) {
            [] => "it gets no requests",
            _ => "its last addresses are used until a restart",
        };
        let text = format!("{error}; {effect}. Check the name, and the DNS servers in /etc/resolv.conf");
        Condition { subject: name.to_string(), ..ConditionCode::RadiusUnresolved.with(text) }
    };
    lookups.errors().map(condition).collect()
}
