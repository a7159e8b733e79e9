//! Finds the `[[lac]]` profile of a LAC, and derives the L2TP and PPP settings of its tunnels.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::{Config, LacConfig, Version};
use holdfast_dataplane::header;
use holdfast_lns::admission::sccrq_validation::LacProfile;
use holdfast_planted_bugs::{Bug, is_planted};
use holdfast_ppp::{AuthMethod, LinkConfig};
use holdfast_protocol::Settings;
use holdfast_protocol::iana::bearer;
use holdfast_protocol::v3::Transport;

use crate::engine::ControlPlaneState;

pub(super) fn profile(shared: &ControlPlaneState, lac: &LacConfig, from: SocketAddr) -> LacProfile {
    // Check `over_ip` here too: even if it is off, the sockets for IP protocol 115 may be open for a
    // `[[site]]`.
    let has_transport = header::transport(&from) == Transport::Udp || shared.config.load().l2tp.over_ip;
    LacProfile {
        allows_v2: lac.versions.contains(&Version::V2),
        allows_v3: lac.versions.contains(&Version::V3) && has_transport,
        requires_digest: lac.require_digest,
        previous_secret: lac.previous_secret.as_ref().map(protocol_secret),
        name: lac.name.clone(),
        allowed: lac.allowed,
        secret: lac.secret.as_ref().map(protocol_secret),
        permissive: lac.permissive,
    }
}

pub(in crate::engine) fn protocol_secret(secret: &holdfast_config::Secret) -> holdfast_protocol::Secret {
    holdfast_protocol::Secret::new(secret.expose())
}

/// The settings of a tunnel of this profile. A restored tunnel takes its challenge from its row.
pub(crate) fn settings(config: &Config, profile: &str, challenge: Option<[u8; 16]>) -> Settings {
    let lac = config.lac_named(profile);
    Settings {
        host_name: config.node.host_name.clone().into_bytes(),
        receive_window: config.l2tp.window,
        secret: lac.and_then(|lac| lac.secret.as_ref()).map(protocol_secret),
        challenge: challenge.filter(|_| lac.is_some_and(|lac| lac.require_challenge)),
        hello_interval: match is_planted(Bug::NeverAsks) {
            true => Duration::ZERO,
            false => config.l2tp.hello_interval,
        },
        first_retransmit: config.l2tp.first_retransmit,
        retransmit_cap: config.l2tp.retransmit_cap,
        max_retransmits: config.l2tp.max_retransmits,
        setup_timeout: config.l2tp.setup_timeout,
        connect_timeout: config.l2tp.connect_timeout,
        // The removal of a tunnel's profile must not cost its sessions.
        permissive: lac.is_none_or(|lac| lac.permissive),
        bearer: match lac.is_none_or(|lac| lac.outgoing_calls) {
            true => bearer::DIGITAL | bearer::ANALOG,
            false => 0,
        },
        ..Settings::default()
    }
}

/// The settings of a PPP link in a tunnel of this profile.
pub(crate) fn link_config(config: &Config, profile: &str) -> Arc<LinkConfig> {
    let lac = config.lac_named(profile);
    let auth = lac.and_then(|lac| lac.auth.as_ref()).unwrap_or(&config.ppp.auth);
    let link = LinkConfig {
        mru: config.ppp.mru,
        auth: auth.iter().map(|method| auth_method(*method)).collect(),
        local_name: config.node.host_name.clone().into_bytes(),
        echo_interval: config.ppp.echo_interval,
        echo_failures: config.ppp.echo_failures,
        setup_timeout: config.ppp.setup_timeout,
        accept_proxy: lac.and_then(|lac| lac.accept_proxy).unwrap_or(config.ppp.accept_proxy),
        ..LinkConfig::default()
    };
    let for_mppe = lac.filter(|lac| lac.mppe != holdfast_config::Mppe::Off);
    Arc::new(for_mppe.and_then(|_| holdfast_lns::session::preferring_ms_chap(&link)).unwrap_or(link))
}

const fn auth_method(method: holdfast_config::AuthMethod) -> AuthMethod {
    match method {
        holdfast_config::AuthMethod::Pap => AuthMethod::Pap,
        holdfast_config::AuthMethod::ChapMd5 => AuthMethod::ChapMd5,
        holdfast_config::AuthMethod::MsChapV2 => AuthMethod::MsChapV2,
    }
}
