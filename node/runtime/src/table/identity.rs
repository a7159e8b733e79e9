//! Extracts the fields by which operators can search for a session: user, site, line and addresses.

use std::net::IpAddr;

use holdfast_cluster::records::SessionRow;
use ipnet::IpNet;

use super::forwarding::address;
use crate::aaa::prefixes::of_row;
use crate::lns::kind::SessionKind;
use crate::support::{Identity, LineIds};

/// Returns a session's searchable fields, except the LAC, which is only in the tunnel's row.
pub fn of_session(row: &SessionRow) -> Identity<'_> {
    let address = address(row).map(|address| IpAddr::V4(address).into());
    let [link, delegated] = of_row(row).map(|prefix| prefix.map(IpNet::V6));
    Identity {
        user: row.user().unwrap_or_default(),
        site: SessionKind::of(row).site_name(),
        line: LineIds::of(row),
        lac: &[],
        networks: [None, address, link, delegated],
    }
}
