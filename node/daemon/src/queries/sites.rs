//! Reports the site-to-site tunnels for `holdfast sites`. Any node can answer, because the session table has them all.

use holdfast_api::SiteInfo;
use holdfast_api::support::disconnect_reasons;
use holdfast_cluster::records::SessionRow;
use holdfast_config::SiteConfig;
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::sites::{self, OutgoingCallTunnels};
use holdfast_lns::rows;
use holdfast_lns::rows::session_kind::SessionKind;

/// Returns the status of all sites, in the order of the configuration.
pub(crate) fn list(shared: &NodeHandles, elapsed_ms: u64) -> Vec<SiteInfo> {
    let (config, callable) = (shared.config.load(), OutgoingCallTunnels::default());
    config.sites.iter().map(|site| info(shared, site, &callable, elapsed_ms)).collect()
}

/// Returns whether the site is connected, regardless of which end dialled.
pub(crate) fn is_connected(info: &SiteInfo) -> bool {
    matches!(info.state.as_str(), "up" | "called")
}

fn info(
    shared: &NodeHandles,
    site: &SiteConfig,
    callable: &OutgoingCallTunnels,
    elapsed_ms: u64,
) -> SiteInfo {
    let directory = &shared.directory;
    let line = directory.lines().get(&site.name);
    let session = line.session.and_then(|ids| Some((ids, directory.session(ids.0, ids.1)?)));
    let tunnels = directory.dialled_for(&site.name);
    let state = match &session {
        Some((_, facts)) if facts.row.is_open() => "up",
        _ if sites::is_called_by_peer(&shared.engine, site) => "called",
        _ if tunnels.is_empty() && line.sessions.is_empty() => "down",
        _ => "dialling",
    };
    let blocker = (state == "down").then(|| sites::why_not_dialled(&shared.engine, site, callable));
    let (blocker, last) = (blocker.flatten(), line.last_end);
    let endpoint = tunnels.first().map(|(_, endpoint)| *endpoint);
    let endpoint = endpoint.or_else(|| Some(directory.tunnel(line.session?.0)?.peer));
    let endpoint = endpoint.or_else(|| last.as_ref().and_then(|last| last.endpoint));
    let info = SiteInfo {
        name: site.name.clone(),
        state: state.to_owned(),
        endpoint: endpoint.map_or_else(String::new, |endpoint| endpoint.to_string()),
        last_end: match blocker {
            Some(blocker) => format!("not dialled: {blocker}"),
            None => last.map_or_else(String::new, |last| {
                disconnect_reasons::cause(last.reason.why(), &last.reason.detail)
            }),
        },
        ..SiteInfo::default()
    };
    match session {
        None => info,
        Some(((tunnel, session), facts)) => SiteInfo {
            tunnel_id: tunnel.get(),
            session_id: session.get(),
            ..with_session_details(info, &facts.row, elapsed_ms)
        },
    }
}

fn with_session_details(info: SiteInfo, row: &SessionRow, elapsed_ms: u64) -> SiteInfo {
    let [address, far_address] =
        rows::ipv4_addresses(row).map(|end| end.map_or_else(String::new, |end| end.to_string()));
    let prefix = SessionKind::of(row).site().and_then(|site| rows::ipv6::to_net(site.delegated.as_ref()?));
    let open = row.ppp.as_ref().filter(|_| row.is_open());
    SiteInfo {
        address,
        far_address,
        prefix: prefix.map_or_else(String::new, |prefix| prefix.to_string()),
        age_seconds: open.map_or(0, |ppp| ppp.lasted(elapsed_ms).as_secs()),
        ..info
    }
}
