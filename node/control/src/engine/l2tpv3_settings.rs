//! Looks up the configured settings of an L2TPv3 tunnel, and logs digest failures.

use std::net::SocketAddr;

use holdfast_cluster::Initiator;
use holdfast_config::Config;
use holdfast_lns::tunnel::V3Settings;
use holdfast_protocol::TunnelId;
use holdfast_protocol::v3::{DigestError, Local, Secrets};
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use super::accept::protocol_secret;
use super::{ControlPlaneState, ShardContext};

/// Generates the router ID, ID suffix and nonce for a new control connection.
pub(super) fn new_local_params(shard: &ShardContext, config: &Config) -> Local {
    let id_suffix = shard.entropy.borrow_mut().next_u16();
    Local { router_id: config.router_id(), id_suffix, nonce: shard.random_block() }
}

/// Returns a tunnel's L2TPv3 settings, or `None` if its `[[lac]]` or `[[site]]` has been removed. If a
/// `[[lac]]` has been renamed, the section that now matches the peer applies.
pub(super) fn settings(
    shared: &ControlPlaneState,
    tunnel: TunnelId,
    initiator: Initiator,
    profile: &str,
) -> Option<V3Settings> {
    let config = shared.config.load();
    let matching =
        || shared.directory.tunnel(tunnel).and_then(|facts| config.lac(&facts.host_name, facts.peer.ip()));
    let (current, previous, cookie) = match initiator {
        Initiator::Peer => {
            let lac = config.lac_named(profile).or_else(matching)?;
            (&lac.secret, &lac.previous_secret, lac.cookie)
        }
        Initiator::Local => match config.site(profile) {
            Some(site) => (&site.secret, &site.previous_secret, None),
            None => {
                let lac = config.lac_named(profile.strip_prefix(holdfast_lns::rows::ethernet::PREFIX)?)?;
                (&lac.secret, &lac.previous_secret, lac.cookie)
            }
        },
    };
    let secrets = Secrets {
        current: current.as_ref().map(protocol_secret),
        previous: previous.as_ref().map(protocol_secret),
    };
    Some(V3Settings { secrets, cookie })
}

/// Counts and logs a message that failed the digest check. The peer gets no reply, so this is the operator's
/// only evidence.
pub(super) fn report_digest(shared: &ControlPlaneState, peer: SocketAddr, error: DigestError) {
    shared.metrics.count(Counter::DigestRefused);
    throttled!(
        of Some(peer.ip()) => warn,
        %peer,
        "L2TPv3 control message dropped: {error}; configure the same secret on the peer and in its [[lac]] or [[site]], \
         and turn on the peer's digest authentication"
    );
}
