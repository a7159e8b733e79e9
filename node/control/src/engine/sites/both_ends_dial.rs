//! Keeps a single tunnel to a site, also if both ends dial.

use std::net::SocketAddr;

use holdfast_config::SiteConfig;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::TunnelId;

use crate::engine::ControlPlaneState;

/// Whether the far end has dialled in and has a session here.
pub fn is_called_by_peer(shared: &ControlPlaneState, site: &SiteConfig) -> bool {
    let Some(user) = &site.peer_user else { return false };
    let mut sessions = shared.directory.of_user(user.as_bytes());
    sessions.any(|(_, facts)| SessionKind::of(&facts.row).has_subscriber())
}

/// The tunnel of the site's open session.
pub(super) fn open_session(shared: &ControlPlaneState, name: &str) -> Option<TunnelId> {
    let (tunnel, session) = shared.directory.lines().get(name).session?;
    let facts = shared.directory.session(tunnel, session)?;
    facts.row.is_open().then_some(tunnel)
}

/// Whether a tunnel of the site must be closed: its endpoint is no longer configured, or another tunnel serves the
/// site, which either end may have opened. All nodes reach the same decision from the table.
pub(super) fn is_surplus(
    shared: &ControlPlaneState,
    site: &SiteConfig,
    tunnel: TunnelId,
    all: &[(TunnelId, SocketAddr)],
) -> bool {
    let open = open_session(shared, &site.name);
    let chosen = open.or_else(|| all.iter().map(|(tunnel, _)| *tunnel).min());
    // Endpoints are compared as configured, so that a tunnel stays up when the addresses of its DNS name change.
    let endpoint = shared.directory.tunnel(tunnel).and_then(|facts| facts.endpoint);
    if endpoint.is_some_and(|endpoint| !site.endpoints.contains(&endpoint)) || chosen != Some(tunnel) {
        return true;
    }
    yields_to_peer(shared, site, open.is_some())
}

/// Whether this side must give up its connection because the far end has dialled in. If both ends have
/// dialled successfully, the session with the lower user name stays. Case is ignored, because the two ends
/// may spell the names differently.
pub(super) fn yields_to_peer(shared: &ControlPlaneState, site: &SiteConfig, is_open: bool) -> bool {
    let lower = |name: &str| name.to_ascii_lowercase();
    let is_lower = |peer: &String| lower(peer) < lower(&site.user);
    let yields = !is_open || site.peer_user.as_ref().is_some_and(is_lower);
    yields && is_called_by_peer(shared, site)
}
