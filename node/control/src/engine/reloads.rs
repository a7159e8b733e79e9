//! Lets running tunnels and sessions notice a reload, so that they behave as they would after a restart.

use std::sync::{Arc, Weak};

use holdfast_config::Config;

use super::{ControlPlaneState, SessionInput, ShardContext, TunnelInput};

/// The configuration from which a core has its settings.
#[derive(Debug, Default)]
pub(super) struct FollowedConfig(Weak<Config>);

impl FollowedConfig {
    /// Returns the configuration if it has changed since the last call.
    pub(super) fn update(&mut self, shared: &ControlPlaneState) -> Option<Arc<Config>> {
        let config = shared.config.load();
        (self.0.as_ptr() != Arc::as_ptr(&config)).then(|| {
            self.0 = Arc::downgrade(&config);
            Arc::clone(&config)
        })
    }
}

/// Wakes the actors whose keepalive interval differs from `before`. They notice a reload only with an input, and an
/// idle one may have no timer.
pub(super) fn restart_keepalives(shard: &ShardContext, before: &mut Arc<Config>) {
    let config = shard.shared.config.load();
    if Arc::ptr_eq(before, &config) {
        return;
    }
    for tunnel in shard.tunnels.borrow().iter() {
        if config.l2tp.hello_interval != before.l2tp.hello_interval {
            shard.send_to_tunnel(*tunnel, TunnelInput::Wake);
        }
        if before.ppp.echo_interval.is_zero() && !config.ppp.echo_interval.is_zero() {
            shard
                .sessions_of(*tunnel)
                .into_iter()
                .for_each(|ids| shard.send_to_session(ids, SessionInput::Reloaded));
        }
    }
    *before = Arc::clone(&config);
}
