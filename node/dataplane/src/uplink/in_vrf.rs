//! Checks the destination of an upload in a VRF, where the addresses of the default VRF have no special meaning.

use std::net::IpAddr;
use std::ops::Range;

use super::{UplinkAction, unless_broadcast};
use crate::ip::IpHeaderView;
use crate::table::ForwardingTable;
use crate::{DropReason, icmp, mss};

/// An IPv6 route up to this length may summarize a whole private network (RFC 4193 §3.1).
const SUMMARY_LENGTH_MAX: u8 = 48;

/// Classifies a packet whose source address is valid. `octets` is the part `packet` of the datagram.
#[inline(never)]
pub(super) fn classify(
    table: &ForwardingTable,
    index: u32,
    packet: Range<usize>,
    view: &IpHeaderView,
    octets: &mut [u8],
) -> Result<UplinkAction, DropReason> {
    let session = table.session(index);
    let Some(vrf) = table.vrf(session.vrf) else {
        return Ok(UplinkAction::Drop(DropReason::NoVrf));
    };
    if let IpAddr::V4(gateway) = view.destination
        && vrf.gateways.contains(&gateway)
    {
        let echo = UplinkAction::Echo { session: index, packet };
        return icmp::is_echo_request(octets, view, gateway).then_some(echo).ok_or(DropReason::Protected);
    }
    if vrf.protected.stops(table.routes_of(session), session, view, octets)
        && !vrf.protected.is_own_portal(table.filters(index), view, octets)
    {
        return Err(unless_broadcast(view, DropReason::Protected));
    }
    if session.mss_clamp {
        mss::clamp(octets, view, session.mtu);
    }
    Ok(UplinkAction::Packet { session: index, packet })
}

/// Whether only summary routes of the session contain `destination`. A hub site must reach the other sites in them.
pub(super) fn is_summarized(table: &ForwardingTable, index: u32, destination: IpAddr) -> bool {
    let session = table.session(index);
    let is_at_other_site = || table.route_in(session.vrf, destination).is_some_and(|other| other != index);
    let mut routes = session.routes.iter().filter(|route| route.contains(&destination));
    !session.vrf.is_default()
        && (routes.all(|route| route.prefix_len() <= SUMMARY_LENGTH_MAX) || is_at_other_site())
}
