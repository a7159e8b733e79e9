//! Explains a session's drop counters for support staff.

use crate::DropCount;
use holdfast_dataplane::DropReason;

use crate::frontend::human;

/// The nodes sample their counters twice a minute, so a drop that was noticed this recently happened within
/// the last minute.
const JUST_NOW_S: u64 = 30;

pub(crate) const ROUTER: &str = "the subscriber's router";
pub(crate) const ACCOUNT: &str = "the subscriber's account";
pub(crate) const CARRIER: &str = "the carrier";
pub(crate) const PROVIDER: &str = "the provider's network (LNS, RADIUS, address pools)";
pub(crate) const PEER: &str = "the peer, or the [[pseudowire]] section";
pub(crate) const RATE_LIMIT: &str = "the rate limit";
pub(crate) const AT_RATE_LIMIT: &str =
    "Check what is using the bandwidth, or raise the rate limit in the account.";

/// The explanation of a drop reason for support staff.
#[derive(Debug)]
pub(crate) struct DropExplanation {
    /// The text that follows "3 packets dropped".
    pub text: &'static str,
    /// The location of the fault. Empty if such drops are normal.
    pub fault: &'static str,
    pub remedy: &'static str,
}

/// Parses the drop reason of a counter. Returns `None` if it is unknown to this release.
pub(crate) fn reason(count: &DropCount) -> Option<DropReason> {
    DropReason::ALL.iter().copied().find(|reason| reason.name() == count.reason)
}

pub(crate) fn explain(reason: Option<DropReason>) -> DropExplanation {
    use DropReason as R;
    const STATUS: &str = "See \"holdfast status --counters\".";
    let (text, fault, remedy) = match reason {
        Some(R::SourceAddress) => (
            "by the source address check",
            ROUTER,
            "The CPE sends from addresses that are not assigned to it: check its NAT, or \
             add a route for the subscriber's network.",
        ),
        Some(R::Filter | R::FilterAnswerRate) => {
            ("by a filter", ACCOUNT, "If that traffic should pass, change the filter or the account.")
        }
        Some(R::Protected) => (
            "because the destination is protected",
            PROVIDER,
            "If subscribers should reach it, add it to [protect] open.",
        ),
        Some(R::TooBig) => (
            "as too big for the MTU",
            "the MTU",
            "If large transfers stall, the sender is not receiving Holdfast's ICMP errors: check [ppp] \
             mss_clamp and the MTU of the CPE.",
        ),
        Some(R::MalformedFrame) => (
            "as malformed, or without the VLAN tag",
            PEER,
            "Check that both ends of the pseudowire have the same mode, cookie length and sublayer.",
        ),
        Some(R::LinkControl) => {
            ("because they were for the switch itself, such as BPDUs; see link_control", "", "")
        }
        Some(R::BroadcastRate) => (
            "by the limit on broadcasts and multicast",
            "a loop, or broadcast_rate",
            "Look for a loop on either side. If the traffic is wanted, raise broadcast_rate.",
        ),
        Some(R::TrunkDown) => ("during a failover, or while the trunk was down", "", ""),
        Some(R::TrunkTooBig) => (
            "because they exceeded the trunk's MTU",
            "the trunk",
            "Raise the MTU of the trunk on each node. Full-size frames with a customer's tag need 1504.",
        ),
        Some(R::TrunkOffload) => (
            "because the trunk's NIC had merged them",
            "the trunk",
            "Run \"ethtool -K TRUNK gro off lro off\" on each node.",
        ),
        Some(R::RateUp) => ("by the upstream rate limit", RATE_LIMIT, AT_RATE_LIMIT),
        Some(R::RateDown) => ("by the downstream rate limit", RATE_LIMIT, AT_RATE_LIMIT),
        Some(R::RateFull) => ("because the node's rate limit queues were full", PROVIDER, STATUS),
        Some(R::NotOpen) => (
            "because IPCP or IPV6CP was not open",
            ROUTER,
            "Check that the CPE negotiates each IP version that it uses.",
        ),
        Some(R::MalformedIp | R::EmptyPpp) => {
            ("as malformed", ROUTER, "Restart the CPE, or update its firmware.")
        }
        Some(R::Recursion) => (
            "because they were L2TP packets sent to this LNS from inside the session",
            ROUTER,
            "Check the VPN settings on the devices behind the CPE.",
        ),
        Some(R::Guard) => (
            "because they were IPv6 router or DHCPv6 server messages",
            ROUTER,
            "Turn off router advertisements and the DHCPv6 server on the WAN interface of the CPE.",
        ),
        Some(R::LinkScope) => {
            ("as link-local, broadcast, multicast or self-addressed, which is normal", "", "")
        }
        Some(R::Cookie | R::Sublayer) => (
            "because their L2TPv3 cookie or sublayer was wrong",
            CARRIER,
            "Check that the peer sends the cookie and the sublayer that Holdfast has asked for; see [[lac]] cookie.",
        ),
        Some(R::CircuitDown) => (
            "because the L2TPv3 peer has reported its circuit as down",
            CARRIER,
            "Check the circuit at the peer.",
        ),
        Some(R::SequenceOld) => ("because they arrived out of order", CARRIER, "Ask the carrier."),
        Some(R::SequenceMissing) => {
            ("because they lacked the sequence numbers that the LAC requested", CARRIER, "Ask the carrier.")
        }
        Some(R::Congestion) => (
            "because of congestion between the LAC and this LNS",
            CARRIER,
            "Check the load of the link to the carrier.",
        ),
        Some(R::SequenceExhausted) => ("while the node waited for sequence numbers", PROVIDER, STATUS),
        Some(R::Unencrypted) => (
            "because they were not encrypted, although MPPE was negotiated",
            ROUTER,
            "Reconnect the CPE, and check its encryption settings.",
        ),
        Some(R::Undecryptable) => (
            "because MPPE could not decrypt them",
            "router, line or carrier",
            "A few are normal after heavy packet loss. If no upstream traffic passes, disconnect the session.",
        ),
        Some(R::NoKey) => (
            "while the node waited for MPPE keys",
            PROVIDER,
            "MPPE pauses while the cluster has no quorum or a disk is slow: see \"holdfast cluster status\".",
        ),
        Some(R::NoOwner | R::PassFull) => ("between two nodes of the cluster", PROVIDER, STATUS),
        Some(R::Isolated) => ("by a node that had lost contact with the cluster", PROVIDER, STATUS),
        Some(R::NoTun) => ("because the node has no TUN device", PROVIDER, STATUS),
        _ => ("for an unknown reason", PROVIDER, STATUS),
    };
    DropExplanation { text, fault, remedy }
}

/// Formats a drop counter, such as `3 packets dropped by a filter (filter), most recently within the last
/// minute`.
pub(crate) fn text(count: &DropCount) -> String {
    let when = match count.last_seconds_ago {
        None => String::new(),
        Some(..=JUST_NOW_S) => ", most recently within the last minute".to_owned(),
        Some(seconds) => format!(", most recently about {} ago", human::duration(seconds)),
    };
    let (packets, why) = (human::count(count.packets, "packet"), explain(reason(count)).text);
    format!("{packets} dropped {why} ({}){when}", count.reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_per_session_drop_reason_has_an_explanation() {
        for reason in &DropReason::ALL[..DropReason::OF_SESSIONS] {
            assert_ne!(explain(Some(*reason)).text, explain(None).text, "{}", reason.name());
        }
    }
}
