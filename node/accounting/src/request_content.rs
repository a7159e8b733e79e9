//! Builds an Accounting-Request with the NAS attributes and the VRF that are stored for its session.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::sync::Arc;

use holdfast_aaa::accounting::radclient_text;
use holdfast_aaa::accounting::{NasAccountingSettings, Request, record, server_group, stored_nas};
use holdfast_aaa::radius::request::RequestContent;
use holdfast_cluster::records::{NasAttributes, Traffic};
use holdfast_cluster::table::PendingRecord;
use holdfast_config::Config;

use super::AccountingOutcome;
use holdfast_table::indexes::directory::TunnelSessionIndex;
use holdfast_table::indexes::nas_attributes::NasIndex;

/// Returns the attributes of a request, or the outcome of one that cannot be sent. Without `directory`, the
/// configured NAS attributes apply.
pub(super) fn build(
    config: &Config,
    directory: Option<&TunnelSessionIndex>,
    request: &Request,
) -> Result<RequestContent, AccountingOutcome> {
    let stored = match (request, directory) {
        (Request::Pending(record, _), Some(_)) => record.nas.clone(),
        (Request::Interim(interim), Some(directory)) => {
            let ids = interim.tunnel.id().zip(interim.session.id()).ok_or(AccountingOutcome::Cancelled)?;
            let found = directory.nas().of_session(ids);
            // The index has forgotten a session that has ended meanwhile. Its Stop replaces the update.
            directory.session(ids.0, ids.1).ok_or(AccountingOutcome::Cancelled)?;
            found
        }
        _ => None,
    };
    with_stored(config, directory.map(TunnelSessionIndex::nas), request, stored)
}

/// Returns a record as `radclient` reads it. One that does not fit into a packet loses its Class attributes, which are
/// the only ones without a small limit.
pub(super) fn as_text(
    record: &Arc<PendingRecord>,
    traffic: Option<Traffic>,
    build: impl Fn(&Request) -> Result<RequestContent, AccountingOutcome>,
) -> String {
    let content = build(&Request::Pending(record.clone(), traffic)).or_else(|_| {
        let mut shorter = PendingRecord::clone(record);
        Arc::make_mut(&mut shorter.session).grant.classes.clear();
        build(&Request::Pending(Arc::new(shorter), traffic))
    });
    radclient_text::format(record.session.user().unwrap_or_default(), &content.expect("the rest fits"))
}

/// Like [`build`], with the stored values at hand.
pub(super) fn with_stored(
    config: &Config,
    index: Option<&NasIndex>,
    request: &Request,
    stored: Option<Arc<NasAttributes>>,
) -> Result<RequestContent, AccountingOutcome> {
    let session = match request {
        Request::Pending(record, _) => Some(&record.session),
        Request::Interim(interim) => Some(&interim.session),
        Request::On { .. } | Request::Off { .. } => None,
    };
    let nas = NasAccountingSettings {
        identity: match index.zip(session.and_then(|row| server_group(row))) {
            Some((index, group)) => index.identity(stored.as_deref(), config, group),
            None => stored_nas::identity(&stored_nas::configured(config, source_address)),
        },
        host_name: config.node.host_name.clone(),
        tunnel_links: stored.map_or(config.aaa.tunnel_links, |stored| stored.tunnel_links),
    };
    // RFC 2867 defines no interim record for tunnel links, and many servers open a new session for an
    // Interim-Update without a Start.
    if nas.tunnel_links
        && matches!(request, Request::Interim(interim) if record::is_tunnel_link(&interim.session))
    {
        return Err(AccountingOutcome::Cancelled);
    }
    record::build_accounting_request(
        &nas,
        request,
        session.and_then(|row| Some(row.grant.vrf.as_ref()?.name.as_str())),
    )
    .map_err(AccountingOutcome::Impossible)
}

/// Asks the kernel for the source address of packets to a server. Connecting a UDP socket sends nothing.
pub(super) fn source_address(server: IpAddr) -> Option<IpAddr> {
    const ACCOUNTING_PORT: u16 = 1813;
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((server, ACCOUNTING_PORT)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}
