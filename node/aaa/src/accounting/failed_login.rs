//! Builds the Stop of a call that got an Access-Accept but never opened.
//!
//! FreeRADIUS's `sqlippool` releases a lease if the Stop has the leased address, and the User-Name, NAS address,
//! NAS-Port and Calling-Station-Id of the Access-Request.

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_cluster::records::Traffic;
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use holdfast_lns::terminate_cause;

use super::record::{authentic, seconds, status, write_usage};
use crate::radius::request::{NasIdentity, ReportedSessionInfo, RequestContent, session_attributes};
use crate::radius::{AttributeTooLong, Builder, Packet};

/// The attributes that are copied from the Access-Accept.
const RETURNED: [u8; 5] = [
    attribute::CLASS,
    attribute::CHARGEABLE_USER_IDENTITY,
    attribute::FRAMED_IP_ADDRESS,
    attribute::FRAMED_IPV6_PREFIX,
    attribute::DELEGATED_IPV6_PREFIX,
];

/// `user` is the User-Name of the Access-Request. An address that `is_in_use` by the same user is left out, because a
/// server that keys leases by line would release the lease of that session.
pub fn build_stop(
    nas: &NasIdentity,
    call: &ReportedSessionInfo<'_>,
    user: &[u8],
    accept: &Packet<'_>,
    is_in_use: impl Fn(Ipv4Addr) -> bool,
    unix_s: u64,
) -> Result<RequestContent, AttributeTooLong> {
    let mut packet = Builder::new(Code::ACCOUNTING_REQUEST, 0);
    packet.u32(attribute::ACCT_STATUS_TYPE, status::STOP).u32(attribute::EVENT_TIMESTAMP, seconds(unix_s));
    session_attributes(&mut packet, nas, call);
    packet.clipped(attribute::USER_NAME, user).u32(attribute::ACCT_AUTHENTIC, authentic::RADIUS);
    for returned in accept.attributes().filter(|found| RETURNED.contains(&found.kind)) {
        if returned.kind != attribute::FRAMED_IP_ADDRESS || !returned.ipv4().is_ok_and(&is_in_use) {
            packet.octets(returned.kind, returned.value);
        }
    }
    write_usage(&mut packet, Some(&Traffic::default()), Duration::ZERO);
    packet.u32(attribute::ACCT_TERMINATE_CAUSE, terminate_cause::SERVICE_UNAVAILABLE);
    packet.fits()?;
    Ok(RequestContent::accounting(packet))
}
