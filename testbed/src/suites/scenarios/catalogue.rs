//! The list of numbered protocol cases that an LNS must handle, including those that are deferred.

/// A case and its number, which test functions carry as `s_NUMBER_...`.
pub struct Scenario {
    pub number: u16,
    pub case: &'static str,
    /// Why the case needs no test yet. `None` if a test is required.
    pub not_due: Option<&'static str>,
}

const MULTILINK: Option<&str> = Some("multilink PPP comes later");

const fn due(number: u16, case: &'static str) -> Scenario {
    Scenario {
        number,
        case,
        not_due: None,
    }
}

const fn later(number: u16, case: &'static str, not_due: Option<&'static str>) -> Scenario {
    Scenario {
        number,
        case,
        not_due,
    }
}

/// All cases of L2TPv2, PPP and the data plane, in order.
pub const SCENARIOS: &[Scenario] = &[
    // Datagram and header.
    due(1, "datagram shorter than its header"),
    due(2, "version other than 2"),
    due(3, "control message without L or S, or with O or P"),
    due(4, "Length beyond, below or inside the payload"),
    due(5, "reserved header bits set"),
    due(6, "offset beyond the end, offset 0"),
    due(7, "control message for an unknown tunnel"),
    due(8, "known tunnel, other address or port"),
    due(9, "flood of SCCRQs"),
    // Tunnel setup.
    due(10, "SCCRQ repeated while half-open"),
    due(
        11,
        "SCCRQ repeated after the tunnel is up: late duplicate or restarted LAC",
    ),
    due(12, "second tunnel of the same peer"),
    due(13, "same Assigned Tunnel ID from two peers"),
    due(14, "SCCRQ with Assigned Tunnel ID 0"),
    due(15, "SCCRQ without a mandatory AVP"),
    due(16, "Protocol Version other than 1.0"),
    due(17, "Host Name empty, long, binary, unknown"),
    due(18, "Receive Window Size 0"),
    due(19, "Challenge, but no secret"),
    due(20, "Challenge Response missing, wrong, of wrong length"),
    due(21, "Challenge reflected"),
    due(22, "both sides send SCCRQ: Tie Breaker"),
    due(23, "SCCRP where we are the responder"),
    due(24, "SCCCN on an established tunnel"),
    due(25, "SCCCN never comes"),
    due(26, "StopCCN with header Tunnel ID 0"),
    due(27, "StopCCN repeated after clearing"),
    due(28, "StopCCN whose Assigned Tunnel ID contradicts"),
    // Reliable transport.
    due(30, "old Ns"),
    due(31, "Ns ahead, inside the window"),
    due(32, "Ns far ahead"),
    due(33, "sequence numbers wrap"),
    due(34, "Nr acknowledges what was never sent"),
    due(35, "Nr older than the last"),
    due(36, "ZLB with a strange Ns"),
    due(37, "ZLBs are never acknowledged"),
    due(38, "peer's window of 1 and 200 messages"),
    due(39, "acknowledgement lost, ICRQ repeated"),
    due(40, "no acknowledgement at all"),
    due(41, "HELLO every second"),
    due(42, "HELLO with a Session ID"),
    due(43, "malformed message inside the window"),
    // AVPs.
    due(50, "AVP Length below 6"),
    due(51, "AVP beyond the end"),
    due(52, "octets left over after the last AVP"),
    due(53, "unknown AVP, M=0"),
    due(54, "unknown AVP, M=1, in a session's message"),
    due(55, "unknown AVP, M=1, in a tunnel's message"),
    due(56, "vendor AVP, M=1"),
    due(57, "reserved AVP bits set"),
    due(58, "Message Type not first, or twice"),
    due(59, "unknown Message Type"),
    due(60, "known AVP of wrong length"),
    due(61, "M other than expected"),
    due(62, "hidden AVP without secret or Random Vector"),
    due(63, "hidden AVP whose inner length is too large"),
    due(64, "hidden AVP that must not be"),
    due(65, "two Random Vectors"),
    due(66, "AVP in a message where it does not belong"),
    due(67, "AVP twice"),
    due(68, "Result Code without error code, text that is not UTF-8"),
    // Sessions.
    due(70, "ICRQ before the tunnel is up"),
    due(71, "ICRQ with Assigned Session ID 0 or none"),
    due(72, "ICRQ with an Assigned Session ID in use"),
    due(73, "ICRQ with a header Session ID"),
    due(74, "ICCN for an unknown session"),
    due(75, "ICCN without a mandatory AVP"),
    due(76, "second ICCN"),
    due(77, "ICCN never comes"),
    due(78, "CDN with header Session ID 0"),
    due(79, "CDN for an unknown session"),
    due(80, "CDN whose Assigned Session ID contradicts"),
    due(81, "OCRQ to an LNS"),
    due(82, "no free Session ID"),
    due(83, "ICRQ or SCCRQ while draining"),
    due(84, "WEN every second, SLI to an LNS"),
    // Data plane.
    due(90, "data for an unknown tunnel or session"),
    due(91, "data before ICCN"),
    due(92, "data without content"),
    due(93, "with and without address, control and protocol compression"),
    due(94, "invalid protocol number"),
    due(95, "old data sequence number"),
    due(96, "sequencing required but absent"),
    due(97, "peer stops sequencing"),
    due(98, "Nr of data"),
    due(99, "foreign source address (IPv4)"),
    due(100, "L2TP inside its own session"),
    due(101, "packet larger than the peer's MRU"),
    due(102, "outer fragment lost"),
    // PPP.
    due(110, "LCP Length out of range"),
    due(111, "LCP option length out of range"),
    due(112, "loop"),
    due(113, "Configure-Ack that does not match"),
    due(114, "Configure-Reject that does not match"),
    due(115, "authentication, MRU or magic rejected"),
    due(116, "authentication method not allowed"),
    due(117, "endless Naks"),
    due(118, "no answer to Configure-Requests"),
    due(119, "IPCP before authentication"),
    due(120, "unknown NCP"),
    due(121, "Code-Reject of Echo-Request"),
    due(122, "Protocol-Reject of LCP or IPCP"),
    due(123, "renegotiation of an open link"),
    due(124, "Terminate-Request"),
    due(125, "Echo-Request with our or a foreign magic"),
    due(126, "Echo-Request of 1400 octets"),
    due(127, "PAP request repeated while pending"),
    due(128, "CHAP Response with old id, or twice"),
    due(129, "names with any octet"),
    due(130, "IPCP address 0.0.0.0, foreign, absent"),
    due(131, "IPV6CP interface identifier"),
    due(132, "proxy LCP that cannot be used"),
    due(133, "proxy authentication that cannot be used"),
    due(134, "proxy authentication of type none"),
    due(135, "multilink options while multilink is off"),
    later(136, "multilink fragments without end", MULTILINK),
    due(137, "CCP while MPPE is not wanted"),
    due(138, "DHCPv6 Solicit with 200 IA_PDs"),
    due(139, "Router Advertisement from a subscriber"),
    // RADIUS.
    due(150, "reply with wrong authenticator, unknown id, other source"),
    due(151, "Accept without Message-Authenticator, or with Proxy-State"),
    due(152, "Reject after an Accept for the same id"),
    due(153, "Accept with an address already in use"),
    due(154, "Accept with an unsupported Service-Type or Framed-Protocol"),
    due(155, "RADIUS attribute of length 0 or 1, or beyond the packet"),
    due(156, "Session-Timeout 0, Acct-Interim-Interval 1"),
    due(157, "CoA replayed, or with an old Event-Timestamp"),
    due(158, "CoA with one known and one unknown attribute"),
    due(159, "Disconnect for a session of another node"),
    due(160, "accounting server dead for long"),
    due(161, "octet counter beyond 2^32"),
    // Tunnel switching: Holdfast is the LAC.
    due(200, "a call for a tunnel that is not open yet"),
    due(201, "a password for an LNS with a secret, and for one without"),
    due(202, "CDN of the LNS that has the session"),
    due(203, "an LNS that does not answer"),
    due(204, "the node dies between ICRQ and ICRP, or later"),
    due(205, "ICRQ of the LNS that we have called"),
    due(206, "the subscriber hangs up before the tunnel is open"),
    due(
        207,
        "the next LNS is this one, or the one that the session came from",
    ),
    // Site-to-site tunnels: Holdfast is the client.
    due(208, "both ends open a tunnel to each other at once"),
    due(209, "CHAP Challenge on an open line"),
    due(210, "the far end negotiates anew and gives another address"),
    due(211, "the far end does not take name and password"),
    due(212, "the owner of a line dies"),
    due(213, "a line goes down, and stays down"),
    due(
        214,
        "DHCPv6: the delegated prefix is renewed, changed, or no more",
    ),
    due(215, "each end has a line to the other"),
    // Tunnel switching, continued.
    due(216, "the LAC demands numbered data messages"),
    due(217, "the call comes back by way of other LNSs"),
];

const IN_LAB: Option<&str> = Some("covered by the suite `l2tpv3`");

/// The cases of L2TPv3 (RFC 3931), which test functions carry as `v_NUMBER_...`.
const L2TPV3: &[Scenario] = &[
    due(1, "reserved bits set in a data header over UDP"),
    due(
        2,
        "data message shorter than its headers; Ethernet frame below the minimum size",
    ),
    due(3, "control message over IP with an invalid header or length"),
    due(4, "data with an unknown Session ID or a wrong cookie"),
    due(5, "valid data from another address or over the other transport"),
    due(6, "header version differs from the tunnel's version"),
    due(7, "L2TPv2 SCCRQ that offers L2TPv3"),
    due(8, "L2TPv2 AVPs in an L2TPv3 message"),
    due(9, "unauthenticated SCCRQ although a secret is configured"),
    due(10, "Message Digest missing, wrong, misplaced or malformed"),
    due(11, "SCCRQ with a digest although no secret is configured"),
    due(12, "ZLB in a tunnel that uses digests"),
    due(13, "choice between ACK and ZLB"),
    due(14, "ACK with an arbitrary Ns"),
    due(15, "digest of the first reply to a signed SCCRQ"),
    due(16, "digest of a retransmission, also after a failover"),
    due(17, "two digests during a change of the secret"),
    later(18, "SCCRQ replayed while its tunnel is up", IN_LAB),
    later(19, "SCCRQ retransmitted: the SCCRP keeps its nonce", IN_LAB),
    due(20, "L2TPv2 Challenge in an L2TPv3 SCCRQ"),
    due(21, "hidden AVP without authentication or a Random Vector"),
    due(
        22,
        "Cisco's vendor AVPs in place of, or next to, the standard ones",
    ),
    due(23, "unknown mandatory AVP"),
    due(24, "assigned connection ID or session ID is 0"),
    due(25, "Router ID is 0 or not unique"),
    due(
        26,
        "message that names its tunnel or session only by the peer's ID",
    ),
    due(27, "message for a session of another tunnel"),
    due(28, "pseudowire type not offered, or wrong for the circuit"),
    later(29, "Remote End ID that is not configured for this peer", IN_LAB),
    due(30, "numeric Remote End ID, as four bytes or as text"),
    due(
        31,
        "ICRQ or ICRP lacks Remote End ID, Circuit Status or Serial Number",
    ),
    later(32, "restarted peer calls a circuit that is still up", IN_LAB),
    due(33, "both ends open a tunnel or session at the same time"),
    due(34, "cookie length other than 0, 4 or 8"),
    due(35, "peer uses no cookie"),
    due(36, "sequencing without the default sublayer; unknown sublayer"),
    due(37, "sublayer without a sequence number"),
    due(38, "consecutive old sequence numbers"),
    due(39, "sublayer marks VCCV or a fragment"),
    due(40, "peer reports its circuit as down or on standby"),
    due(41, "SLI before the call is connected, or without Circuit Status"),
    due(42, "local circuit changes its state"),
    due(43, "data before the session is established"),
    due(44, "frame with a missing or foreign VLAN tag"),
    due(45, "frame exceeds the path MTU"),
    later(46, "ICMP Port or Protocol Unreachable from the peer", IN_LAB),
    due(
        47,
        "keyed IPv6 with an arbitrary Session ID and two valid cookies",
    ),
    due(48, "same Session ID from two static peers"),
    due(49, "control message for a static pseudowire"),
    due(50, "PPP frame with or without Address and Control fields"),
    due(51, "Tx Connect Speed with four bytes instead of eight"),
    due(52, "OCRQ in an L2TPv3 tunnel"),
];

/// Returns every case with its ID.
pub fn cases() -> impl Iterator<Item = (String, &'static Scenario)> {
    [("s", SCENARIOS), ("v", L2TPV3)]
        .into_iter()
        .flat_map(|(series, cases)| cases.iter().map(move |case| (case_id(series, case.number), case)))
}

/// Formats an ID as comments cite it: `S-7` or `V-07`.
pub fn case_id(series: &str, number: u16) -> String {
    match series {
        "v" => format!("V-{number:02}"),
        _ => format!("S-{number}"),
    }
}

#[cfg(test)]
mod tests {
    use super::{L2TPV3, SCENARIOS};

    #[test]
    fn numbers_rise() {
        assert!(SCENARIOS.windows(2).all(|pair| pair[0].number < pair[1].number));
        assert!(L2TPV3.windows(2).all(|pair| pair[0].number < pair[1].number));
    }
}
