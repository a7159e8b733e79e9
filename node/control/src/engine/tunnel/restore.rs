//! Restores a tunnel's state machine (its core) from its rows in the session table: when it is new, after a
//! panic or a rejected change, after a restart, and after a failover.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::{SessionRow, SessionState};
use holdfast_config::Config;
use holdfast_lns::rows::session_kind::{self, SessionKind};
use holdfast_lns::terminate_cause;
use holdfast_lns::tunnel::{RestoreParams, SessionRowReader, Tunnel, tie_breaker};
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{error_code, stop_result};
use holdfast_protocol::{SessionId, Settings, TunnelId};
use holdfast_table::indexes::directory::TunnelSessionIndex;
use holdfast_table::messages::TunnelSnapshot;
use holdfast_telemetry::metrics::Counter;

use super::{TunnelEngine, stop_sessions};
use crate::engine::called_number_match::CalledNumberPolicy;
use crate::engine::login::shared_addresses;
use crate::engine::panic_recovery::catch_panic;
use crate::engine::pseudowires::ConfiguredPseudowirePolicy;
use crate::engine::shard::reclaim_tunnel;
use crate::engine::{TimerKey, accept, dialler, sites};

/// How often a tunnel without a core repeats its request for a new generation, the fencing token that the
/// table requires with each change.
const RETRY: Duration = Duration::from_secs(1);

/// Reads session rows from the in-memory index of tunnels and sessions. They are current, because the table's
/// thread updates the index before it sends a change's result.
#[derive(Debug)]
struct StoredSessionReader {
    directory: Arc<TunnelSessionIndex>,
    tunnel: TunnelId,
}

impl SessionRowReader for StoredSessionReader {
    fn row(&self, session: SessionId) -> Option<Arc<SessionRow>> {
        let facts = self.directory.session(self.tunnel, session)?;
        facts.is_served.then_some(facts.row)
    }
}

impl TunnelEngine {
    /// Drops the core and requests a new generation from the table. The reply contains the rows.
    pub(super) fn reclaim(&mut self) {
        self.core = None;
        // A restart has cancelled the remaining Terminate-Requests.
        self.closing = false;
        self.shard.closing.borrow_mut().remove(&self.id);
        self.retry_later();
        reclaim_tunnel(&self.shard.shared, self.id);
    }

    pub(super) fn on_image(&mut self, image: &TunnelSnapshot) {
        // Two cores with the same generation could not distinguish the results of their proposals.
        if self.generation.is_some_and(|generation| image.generation <= generation) {
            return;
        }
        self.generation = Some(image.generation);
        // An unchanged epoch means that the tunnel has had no other owner meanwhile, so a core that still
        // runs can continue.
        let is_current = |core: &Tunnel| core.generation().epoch() == image.generation.epoch();
        let (shared, id) = (self.shard.shared.clone(), self.id);
        let rival = |row: &SessionRow| shared_addresses::rival(&shared, id, row);
        match self.core.as_deref().is_some_and(is_current) {
            true => self.run(|core, now| {
                core.take_generation(now, image.generation, &image.row, &image.sessions, rival)
            }),
            false => self.restore(image),
        }
    }

    fn retry_later(&self) {
        let retry = self.shard.now().monotonic + RETRY;
        self.shard.set_timer(TimerKey::Tunnel(self.id), Some(retry));
    }

    fn restore(&mut self, image: &TunnelSnapshot) {
        let mut row = image.row.clone();
        if is_planted(Bug::UnacknowledgedForgotten) {
            Arc::make_mut(&mut row).unacknowledged.clear();
        }
        let row = &row;
        let (Some(peer), local) =
            (row.peer.as_ref().and_then(|a| a.to_std()), row.local.as_ref().and_then(|a| a.to_std()))
        else {
            tracing::error!(tunnel = %self.id, "cannot start the tunnel actor: the tunnel's row in the \
                session table has no peer address");
            return;
        };
        self.peer = peer;
        self.local = local;
        self.profile.clone_from(&row.profile);
        self.initiator = row.initiator();
        self.shared = self.shard.shared.directory.tunnel(self.id).map(|facts| facts.shared);
        let config = self.shard.shared.config.load();
        self.follow_rename(&config);
        self.config = Default::default();
        let params = RestoreParams {
            row,
            sessions: &image.sessions,
            generation: image.generation,
            seed: self.shard.seed(),
            accounting_prefix: self.shard.shared.table.published().incarnation(),
            max_sessions: config.l2tp.max_sessions_per_tunnel,
            v3: row.is_v3().then(|| self.v3_settings()).flatten(),
        };
        let settings = match self.initiator {
            Initiator::Local => Settings {
                tie_breaker: tie_breaker(row),
                ..dialler::settings_of(&self.shard.shared, self.id, &row.profile)
            },
            Initiator::Peer => accept::settings(&config, &self.profile, None),
        };
        // Stop the sessions that have left the table. The commands to stop them may have been lost with an earlier
        // core.
        stop_sessions(&self.shard, self.id, |session| {
            let id = u32::from(session.get());
            image.sessions.binary_search_by_key(&id, |row| row.session_id).is_err()
        });
        let negotiating = |row: &&Arc<SessionRow>| {
            row.state() == SessionState::Connected && session_kind::is_connecting(row)
        };
        self.negotiating = image.sessions.iter().filter(negotiating).filter_map(|row| row.id()).collect();
        let now = self.shard.now();
        match catch_panic(|| Box::new(Tunnel::restore(now, settings, &params))) {
            Some(mut core) => {
                let (shared, tunnel) = (self.shard.shared.clone(), self.id);
                if row.is_v3() {
                    let shared = shared.clone();
                    core.set_circuit_policy(Box::new(ConfiguredPseudowirePolicy { shared, tunnel }));
                }
                core.set_stored_rows(Box::new(StoredSessionReader {
                    directory: shared.directory.clone(),
                    tunnel,
                }));
                core.set_number_policy(Box::new(CalledNumberPolicy { shared, tunnel }));
                self.core = Some(core);
            }
            // Every new core panics. Retry slowly, so that neither the log nor the disk is flooded.
            None if self.give_up => {
                self.shard.shared.metrics.count(Counter::PanicLoops);
                return self.retry_later();
            }
            None => return self.on_panic(),
        }
        self.finish_restore(image);
    }

    /// After a reload, gives the core the settings with which it would be restored.
    pub(super) fn follow_reload(&mut self, core: &mut Tunnel) {
        let Some(config) = self.config.update(&self.shard.shared) else { return };
        self.follow_rename(&config);
        match self.initiator {
            Initiator::Local => {
                core.reconfigure(dialler::settings_of(&self.shard.shared, self.id, &self.profile), None)
            }
            Initiator::Peer => {
                let previous = config.lac_named(&self.profile).and_then(|lac| lac.previous_secret.as_ref());
                core.reconfigure(
                    accept::settings(&config, &self.profile, None),
                    previous.map(accept::protocol_secret),
                );
            }
        }
    }

    fn follow_rename(&mut self, config: &Config) {
        self.shard
            .shared
            .directory
            .read_tunnel(self.id, |facts| facts.profile_in(config).clone_into(&mut self.profile));
    }

    /// Repeats the commands that may have been lost with the previous core, and executes the queued ones.
    fn finish_restore(&mut self, image: &TunnelSnapshot) {
        if let Some(what) = self.shard.shared.directory.undecodable().of_tunnel(self.id) {
            // This node cannot decode the tunnel's stored state, and no other node may keep the tunnel alive.
            // Leaving it in the table would only block its addresses and keep its accounting open.
            return self.run(|core, now| core.abandon_undecodable(now, what));
        }
        if self.shard.shared.directory.is_superseded(self.id) {
            // The command to abandon this tunnel was lost with the previous process, or its owner was down.
            self.run(|core, now| core.abandon(now));
        } else if self.give_up {
            self.shard.shared.metrics.count(Counter::PanicLoops);
            let result = ResultCode::with_error(
                stop_result::GENERAL_ERROR,
                error_code::NO_RESOURCES,
                "internal error",
            );
            self.run(|core, now| core.close(now, result, terminate_cause::NAS_ERROR));
        } else {
            self.run(|core, now| {
                core.rest_ids(now, &image.resting);
                core.store_missing_nas_attributes(now);
            });
        }
        if let Some(audit) = self.core.as_ref().and_then(|core| core.notes().audit_due) {
            self.run(|core, now| core.begin_audit(now, audit));
        }
        // Newer logins replaced these sessions before this core started.
        for session in &image.replaced {
            self.clear_replaced(*session);
        }
        // Switched sessions may have ended, or moved to a later call, while this tunnel had no owner.
        let switched =
            image.sessions.iter().filter_map(|row| Some((row.id()?, SessionKind::of(row).caller()?)));
        for (session, (caller, _)) in switched {
            let directory = &self.shard.shared.directory;
            let is_current = directory.other_leg(caller) == Some((self.id, session));
            if !is_current || directory.session(caller.0, caller.1).is_none() {
                self.clear_outbound_leg(session, None);
            }
        }
        let config = self.shard.shared.config.load_full();
        let site = config.site(&self.profile).filter(|site| site.lac.is_none());
        if let Some(site) = site.filter(|_| self.initiator == Initiator::Local) {
            self.run(|core, now| sites::place_call(core, now, site));
        }
        for command in std::mem::take(&mut self.waiting) {
            self.execute_tunnel_command(command);
        }
    }
}
