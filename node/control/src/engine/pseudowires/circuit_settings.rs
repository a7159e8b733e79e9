//! Converts a `[[pseudowire]]` into circuit settings for its tunnel, and finds the pseudowire that a peer
//! requests.

use std::sync::Arc;

use holdfast_cluster::Initiator;
use holdfast_cluster::records::{EthernetRow, Service};
use holdfast_config::{Config, PseudowireConfig};
use holdfast_lns::rows::ethernet::{PREFIX, PseudowireSettings};
use holdfast_lns::rows::v3::remote_end_text;
use holdfast_lns::tunnel::{CallRefusal, PseudowireLookup};
use holdfast_protocol::TunnelId;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::iana::{call_result, error_code};
use holdfast_protocol::v3::Pseudowire;
use holdfast_protocol::v3::iana::call_result::UNSUPPORTED_TYPE;
use holdfast_table::indexes::directory::TunnelIndexEntry;

use crate::engine::ControlPlaneState;

/// The policy of one tunnel. It reads the configuration for each request, so that a reload applies to existing tunnels.
#[derive(Debug)]
pub(crate) struct ConfiguredPseudowirePolicy {
    pub shared: Arc<ControlPlaneState>,
    pub tunnel: TunnelId,
}

impl ConfiguredPseudowirePolicy {
    /// Finds the requested pseudowire among those that the peer may use.
    fn requested<'a>(&self, config: &'a Config, requested: &Pseudowire) -> Option<&'a PseudowireConfig> {
        let facts = self.shared.directory.tunnel(self.tunnel)?;
        let (lac, id) = (lac_of(config, &facts)?, &requested.remote_end_id);
        let of_peer = config.pseudowires.iter().filter(|wire| wire.is_for(lac, facts.peer.ip()));
        // V-31: a peer that has only one pseudowire need not name it.
        let is_only = id.is_empty() && of_peer.clone().count() == 1;
        // A pseudowire for the peer's address takes precedence over one for its whole `[[lac]]`.
        of_peer.filter(|wire| is_only || wire.has_id(id)).min_by_key(|wire| wire.peer.is_none())
    }
}

impl PseudowireLookup for ConfiguredPseudowirePolicy {
    fn name(&self, requested: &Pseudowire) -> Option<String> {
        Some(self.requested(&self.shared.config.load(), requested)?.name.clone())
    }

    fn find(&self, requested: &Pseudowire) -> Result<PseudowireSettings, ResultCode> {
        let config = self.shared.config.load();
        let wire = check(self.requested(&config, requested), requested)?;
        match refusal(&self.shared, &config, wire) {
            Some(why) => Err(why.incoming_result()),
            None => {
                let mut circuit = circuit(&self.shared, &config, wire);
                // The ICRP always reports the circuit as up. If it is down, a Set-Link-Info (SLI) message
                // follows.
                circuit.ethernet.is_down = false;
                Ok(circuit)
            }
        }
    }
}

/// The pseudowire must exist and have the requested type.
fn check<'a>(
    found: Option<&'a PseudowireConfig>,
    requested: &Pseudowire,
) -> Result<&'a PseudowireConfig, ResultCode> {
    let refuse = |result, text: String| ResultCode::with_error(result, error_code::NONE, text);
    let id = &requested.remote_end_id;
    let wire = found.ok_or_else(|| {
        let text = format!(
            "there is no pseudowire with the Remote End ID \"{}\" for this peer",
            remote_end_text(id)
        );
        refuse(call_result::NO_FACILITIES_PERMANENT, text)
    })?;
    match wire.wire().kind {
        kind if kind == requested.kind => Ok(wire),
        kind => Err(refuse(
            UNSUPPORTED_TYPE,
            format!(
                "the pseudowire \"{}\" has the type {kind}, and not {}; set the same mode (port or VLAN) at both ends",
                remote_end_text(id),
                requested.kind
            ),
        )),
    }
}

/// The `[[lac]]` that describes a tunnel's peer, if the tunnel can carry signalled pseudowires.
pub(super) fn lac_of<'a>(config: &Config, tunnel: &'a TunnelIndexEntry) -> Option<&'a str> {
    // The packet threads enforce a changed IPsec mode only on tunnels that the peer has opened.
    let mode_matches =
        |name: &&str| config.lac_named(name).is_some_and(|lac| lac.ipsec.mode() == tunnel.ipsec);
    match tunnel.initiator {
        Initiator::Peer => Some(&tunnel.profile),
        Initiator::Local => tunnel.profile.strip_prefix(PREFIX).filter(mode_matches),
    }
}

/// Returns why a pseudowire cannot get a session now. A missing TUN interface does not matter to pseudowires.
pub(super) fn refusal(
    shared: &ControlPlaneState,
    config: &Config,
    wire: &PseudowireConfig,
) -> Option<CallRefusal> {
    let of_lac = wire.lac.as_deref().and_then(|name| match config.lac_named(name) {
        Some(lac) if lac.allowed => {
            let is_full = lac.max_sessions.is_some_and(|limit| shared.is_profile_full(name, limit));
            is_full.then_some(CallRefusal::ProfileSessions)
        }
        _ => Some(CallRefusal::NotAllowed),
    });
    // V-32: a session that is about to be replaced must not block its replacement through a session limit.
    let replaces = shared.directory.circuits().get(&wire.name).sessions.len() == 1;
    of_lac.into_iter().chain(shared.all_calls_refused()).find(|why| match why {
        CallRefusal::ProfileSessions | CallRefusal::NodeSessions => !replaces,
        why => *why != CallRefusal::NoTun,
    })
}

/// Builds the current settings for a session of this pseudowire.
pub(super) fn circuit(
    shared: &ControlPlaneState,
    config: &Config,
    wire: &PseudowireConfig,
) -> PseudowireSettings {
    let index = shared.directory.circuits();
    let row = EthernetRow {
        name: wire.name.clone(),
        trunk: wire.trunk.clone(),
        vlan: wire.vlan.unwrap_or(0).into(),
        broadcast_rate: wire.broadcast_rate,
        max_addresses: wire.max_addresses,
        link_control: wire.link_control,
        generation: index.next_generation(),
        is_down: index.trunks().is_some_and(|trunks| trunks.is_down(&wire.attachment())),
        static_id: wire.is_static().then(|| wire.receive_session_id.unwrap_or(0)),
        previous_cookie: wire.previous_cookie().as_bytes().to_vec(),
        ..EthernetRow::default()
    };
    let policy =
        wire.policy.as_ref().and_then(|name| config.policies.iter().find(|policy| policy.name == *name));
    let of_lac = || config.lac_named(wire.lac.as_ref()?)?.cookie;
    PseudowireSettings {
        ethernet: row,
        service: policy.map_or_else(Service::default, |policy| Service {
            policy: policy.name.clone(),
            rate_up: policy.rate_up,
            rate_down: policy.rate_down,
            burst_up: policy.burst_up,
            burst_down: policy.burst_down,
            ..Service::default()
        }),
        accounting: wire.accounting.clone().unwrap_or_default(),
        wire: wire.wire(),
        first_number: index.get(&wire.name).numbers_used,
        cookie: wire.cookie.or_else(of_lac),
    }
}
