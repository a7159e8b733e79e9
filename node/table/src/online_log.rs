//! Logs that a subscriber has come online. The call history logs the end of the session.

use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::ipv6;
use holdfast_protocol::TunnelId;
use holdfast_telemetry::logging::EscapedText;
use ipnet::Ipv6Net;

const LOG_TARGET: &str = "holdfast::table::online";

/// Logs that a subscriber is online. The IDs are plain fields, because a span would cost as much as the log
/// line itself.
///
/// `unverified` is the kind of an unverified session.
pub fn log_online(tunnel: TunnelId, lac: &[u8], row: &SessionRow, unverified: Option<&str>) {
    let Some(ppp) = &row.ppp else { return };
    let shown = |net: Option<Ipv6Net>| net.map_or_else(String::new, |net| net.to_string());
    let address = row.grant.ipv4_address().map_or_else(String::new, |address| address.to_string());
    let [link, delegated] = ipv6::first_prefixes(&row.grant).map(shown);
    tracing::info!(
        target: LOG_TARGET,
        %tunnel,
        session = row.session_id,
        user = %EscapedText(&ppp.user),
        unverified,
        address,
        link,
        delegated,
        calling = %EscapedText(&row.calling_number),
        lac = %EscapedText(lac),
        "subscriber online"
    );
}
