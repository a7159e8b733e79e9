//! Extracts the fields by which operators can search for a session: user, site, line and addresses.

use std::net::IpAddr;

use holdfast_api::support::{AccessLineIds, SearchableCallFields};
use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::ipv6;
use holdfast_lns::rows::session_kind::SessionKind;
use ipnet::IpNet;

/// Returns a session's searchable fields, except the LAC and the VRF, which are not in its row.
pub fn of_session(row: &SessionRow) -> SearchableCallFields<'_> {
    let address = row.grant.ipv4_address().map(|address| IpAddr::V4(address).into());
    let [link, delegated] = ipv6::first_prefixes(&row.grant).map(|prefix| prefix.map(IpNet::V6));
    SearchableCallFields {
        user: row.user().unwrap_or_default(),
        site: SessionKind::of(row).site_name(),
        line: AccessLineIds::of(row),
        lac: &[],
        vrf: "",
        further: row.grant.ipv6.as_deref(),
        networks: [
            None,
            address,
            link,
            delegated,
            ipv6::addresses(row).next().map(|it| IpAddr::V6(it).into()),
        ],
    }
}
