//! The list of numbered protocol cases that an LNS must handle, including those that are deferred.

/// A case and its number, which test functions carry as `s_NUMBER_...`.
pub(crate) struct Scenario {
    pub number: u16,
    pub case: &'static str,
    /// Why the case needs no test yet. `None` if a test is required.
    pub not_due: Option<&'static str>,
}

const MULTILINK: Option<&str> = Some("multilink PPP is not supported");

const fn required(number: u16, case: &'static str) -> Scenario {
    Scenario { number, case, not_due: None }
}

const fn deferred(number: u16, case: &'static str, not_due: Option<&'static str>) -> Scenario {
    Scenario { number, case, not_due }
}

/// All cases of L2TPv2, PPP and the data plane, in order.
pub(crate) const SCENARIOS: &[Scenario] = &[
    // Datagram and header.
    required(1, "datagram shorter than its header"),
    required(2, "version other than 2"),
    required(3, "control message without L or S, or with O or P"),
    required(4, "Length beyond, below or inside the payload"),
    required(5, "reserved header bits set"),
    required(6, "offset beyond the end, offset 0"),
    required(7, "control message for an unknown tunnel"),
    required(8, "known tunnel, other address or port"),
    required(9, "flood of SCCRQs"),
    // Tunnel setup.
    required(10, "SCCRQ repeated while half-open"),
    required(11, "SCCRQ repeated after the tunnel is up: late duplicate or restarted LAC"),
    required(12, "second tunnel of the same peer"),
    required(13, "same Assigned Tunnel ID from two peers"),
    required(14, "SCCRQ with Assigned Tunnel ID 0"),
    required(15, "SCCRQ without a mandatory AVP"),
    required(16, "Protocol Version other than 1.0"),
    required(17, "Host Name empty, long, binary, unknown"),
    required(18, "Receive Window Size 0"),
    required(19, "Challenge, but no secret"),
    required(20, "Challenge Response missing, wrong, of wrong length"),
    required(21, "Challenge reflected"),
    required(22, "both sides send SCCRQ: Tie Breaker"),
    required(23, "SCCRP received by the responder"),
    required(24, "SCCCN on an established tunnel"),
    required(25, "SCCCN never arrives"),
    required(26, "StopCCN with header Tunnel ID 0"),
    required(27, "StopCCN repeated after clearing"),
    required(28, "StopCCN whose Assigned Tunnel ID does not match"),
    // Reliable transport.
    required(30, "old Ns"),
    required(31, "Ns ahead, inside the window"),
    required(32, "Ns far ahead"),
    required(33, "sequence numbers wrap"),
    required(34, "Nr acknowledges what was never sent"),
    required(35, "Nr older than the last"),
    required(36, "ZLB with a wrong Ns"),
    required(37, "ZLBs are never acknowledged"),
    required(38, "peer's window of 1 and 200 messages"),
    required(39, "acknowledgement lost, ICRQ repeated"),
    required(40, "no acknowledgement at all"),
    required(41, "HELLO every second"),
    required(42, "HELLO with a Session ID"),
    required(43, "malformed message inside the window"),
    // AVPs.
    required(50, "AVP Length below 6"),
    required(51, "AVP beyond the end"),
    required(52, "bytes left over after the last AVP"),
    required(53, "unknown AVP, M=0"),
    required(54, "unknown AVP, M=1, in a session's message"),
    required(55, "unknown AVP, M=1, in a tunnel's message"),
    required(56, "vendor AVP, M=1"),
    required(57, "reserved AVP bits set"),
    required(58, "Message Type not first, or twice"),
    required(59, "unknown Message Type"),
    required(60, "known AVP of wrong length"),
    required(61, "unexpected M bit"),
    required(62, "hidden AVP without secret or Random Vector"),
    required(63, "hidden AVP whose inner length is too large"),
    required(64, "hidden AVP of a type that must not be hidden"),
    required(65, "two Random Vectors"),
    required(66, "AVP in a message where it does not belong"),
    required(67, "AVP twice"),
    required(68, "Result Code without error code, text that is not UTF-8"),
    // Sessions.
    required(70, "ICRQ before the tunnel is up"),
    required(71, "ICRQ with Assigned Session ID 0 or none"),
    required(72, "ICRQ with an Assigned Session ID in use"),
    required(73, "ICRQ with a header Session ID"),
    required(74, "ICCN for an unknown session"),
    required(75, "ICCN without a mandatory AVP"),
    required(76, "second ICCN"),
    required(77, "ICCN never arrives"),
    required(78, "CDN with header Session ID 0"),
    required(79, "CDN for an unknown session"),
    required(80, "CDN whose Assigned Session ID does not match"),
    required(81, "OCRQ to an LNS"),
    required(82, "no free Session ID"),
    required(83, "ICRQ or SCCRQ while draining"),
    required(84, "WEN every second, SLI to an LNS"),
    // Data plane.
    required(90, "data for an unknown tunnel or session"),
    required(91, "data before ICCN"),
    required(92, "data without content"),
    required(93, "with and without address, control and protocol compression"),
    required(94, "invalid protocol number"),
    required(95, "old data sequence number"),
    required(96, "sequencing required but absent"),
    required(97, "peer stops sequencing"),
    required(98, "Nr of data"),
    required(99, "foreign source address (IPv4)"),
    required(100, "L2TP inside its own session"),
    required(101, "packet larger than the peer's MRU"),
    required(102, "outer fragment lost"),
    // PPP.
    required(110, "LCP Length out of range"),
    required(111, "LCP option length out of range"),
    required(112, "looped-back link"),
    required(113, "Configure-Ack that does not match"),
    required(114, "Configure-Reject that does not match"),
    required(115, "authentication, MRU or magic rejected"),
    required(116, "authentication method not allowed"),
    required(117, "endless Naks"),
    required(118, "no answer to Configure-Requests"),
    required(119, "IPCP before authentication"),
    required(120, "unknown NCP"),
    required(121, "Code-Reject of Echo-Request"),
    required(122, "Protocol-Reject of LCP or IPCP"),
    required(123, "renegotiation of an open link"),
    required(124, "Terminate-Request"),
    required(125, "Echo-Request with our or a foreign magic"),
    required(126, "Echo-Request of 1400 bytes"),
    required(127, "PAP request repeated while pending"),
    required(128, "CHAP Response with old id, or twice"),
    required(129, "names with arbitrary bytes"),
    required(130, "IPCP address 0.0.0.0, foreign, absent"),
    required(131, "IPV6CP interface identifier"),
    required(132, "proxy LCP that cannot be used"),
    required(133, "proxy authentication that cannot be used"),
    required(134, "proxy authentication of type none"),
    required(135, "multilink options while multilink is off"),
    deferred(136, "multilink fragments without end", MULTILINK),
    required(137, "CCP while MPPE is not wanted"),
    required(138, "DHCPv6 Solicit with 200 IA_PDs"),
    required(139, "Router Advertisement from a subscriber"),
    // RADIUS.
    required(150, "reply with wrong authenticator, unknown id, other source"),
    required(151, "Accept without Message-Authenticator, or with Proxy-State"),
    required(152, "Reject after an Accept for the same id"),
    required(153, "Accept with an address already in use"),
    required(154, "Accept with an unsupported Service-Type or Framed-Protocol"),
    required(155, "RADIUS attribute of length 0 or 1, or beyond the packet"),
    required(156, "Session-Timeout 0, Acct-Interim-Interval 1"),
    required(157, "CoA replayed, or with an old Event-Timestamp"),
    required(158, "CoA with one known and one unknown attribute"),
    required(159, "Disconnect for a session of another node"),
    required(160, "accounting server dead for long"),
    required(161, "byte counter beyond 2^32"),
    // Tunnel switching: Holdfast is the LAC.
    required(200, "a call for a tunnel that is not open yet"),
    required(201, "a password for an LNS with a secret, and for one without"),
    required(202, "CDN from the next LNS"),
    required(203, "an LNS that does not answer"),
    required(204, "the node dies between ICRQ and ICRP, or later"),
    required(205, "ICRQ from the next LNS"),
    required(206, "the subscriber hangs up before the tunnel is open"),
    required(207, "the next LNS is this one, or the one that the session came from"),
    // Site-to-site tunnels: Holdfast is the client.
    required(208, "both ends open a tunnel to each other at once"),
    required(209, "CHAP Challenge on an open link"),
    required(210, "the peer renegotiates and assigns another address"),
    required(211, "the peer rejects the user name and password"),
    required(212, "the owner of a site-to-site session fails"),
    required(213, "a site-to-site session goes down, and stays down"),
    required(214, "DHCPv6: the delegated prefix is renewed, changed, or withdrawn"),
    required(215, "each end dials the other"),
    // Tunnel switching, continued.
    required(216, "the LAC requires data sequence numbers"),
    required(217, "the call loops back through other LNSs"),
];

const IN_LAB: Option<&str> = Some("covered by the suite `l2tpv3`");

/// The cases of L2TPv3 (RFC 3931), which test functions carry as `v_NUMBER_...`.
const L2TPV3: &[Scenario] = &[
    required(1, "reserved bits set in a data header over UDP"),
    required(2, "data message shorter than its headers; Ethernet frame below the minimum size"),
    required(3, "control message over IP with an invalid header or length"),
    required(4, "data with an unknown Session ID or a wrong cookie"),
    required(5, "valid data from another address or over the other transport"),
    required(6, "header version differs from the tunnel's version"),
    required(7, "L2TPv2 SCCRQ that offers L2TPv3"),
    required(8, "L2TPv2 AVPs in an L2TPv3 message"),
    required(9, "unauthenticated SCCRQ although a secret is configured"),
    required(10, "Message Digest missing, wrong, misplaced or malformed"),
    required(11, "SCCRQ with a digest although no secret is configured"),
    required(12, "ZLB in a tunnel that uses digests"),
    required(13, "choice between ACK and ZLB"),
    required(14, "ACK with an arbitrary Ns"),
    required(15, "digest of the first reply to a signed SCCRQ"),
    required(16, "digest of a retransmission, also after a failover"),
    required(17, "two digests during a change of the secret"),
    deferred(18, "SCCRQ replayed while its tunnel is up", IN_LAB),
    deferred(19, "SCCRQ retransmitted: the SCCRP keeps its nonce", IN_LAB),
    required(20, "L2TPv2 Challenge in an L2TPv3 SCCRQ"),
    required(21, "hidden AVP without authentication or a Random Vector"),
    required(22, "Cisco's vendor AVPs in place of, or next to, the standard ones"),
    required(23, "unknown mandatory AVP"),
    required(24, "assigned connection ID or session ID is 0"),
    required(25, "Router ID is 0 or not unique"),
    required(26, "message that names its tunnel or session only by the peer's ID"),
    required(27, "message for a session of another tunnel"),
    required(28, "pseudowire type not offered, or wrong for the circuit"),
    deferred(29, "Remote End ID that is not configured for this peer", IN_LAB),
    required(30, "numeric Remote End ID, as four bytes or as text"),
    required(31, "ICRQ or ICRP lacks Remote End ID, Circuit Status or Serial Number"),
    deferred(32, "restarted peer calls a circuit that is still up", IN_LAB),
    required(33, "both ends open a tunnel or session at the same time"),
    required(34, "cookie length other than 0, 4 or 8"),
    required(35, "peer uses no cookie"),
    required(36, "sequencing without the default sublayer; unknown sublayer"),
    required(37, "sublayer without a sequence number"),
    required(38, "consecutive old sequence numbers"),
    required(39, "sublayer marks VCCV or a fragment"),
    required(40, "peer reports its circuit as down or on standby"),
    required(41, "SLI before the call is connected, or without Circuit Status"),
    required(42, "local circuit changes its state"),
    required(43, "data before the session is established"),
    required(44, "frame with a missing or foreign VLAN tag"),
    required(45, "frame exceeds the path MTU"),
    deferred(46, "ICMP Port or Protocol Unreachable from the peer", IN_LAB),
    required(47, "keyed IPv6 with an arbitrary Session ID and two valid cookies"),
    required(48, "same Session ID from two static peers"),
    required(49, "control message for a static pseudowire"),
    required(50, "PPP frame with or without Address and Control fields"),
    required(51, "Tx Connect Speed with four bytes instead of eight"),
    required(52, "OCRQ in an L2TPv3 tunnel"),
];

/// Returns every case with its ID.
pub(crate) fn cases() -> impl Iterator<Item = (String, &'static Scenario)> {
    [("s", SCENARIOS), ("v", L2TPV3)]
        .into_iter()
        .flat_map(|(series, cases)| cases.iter().map(move |case| (case_id(series, case.number), case)))
}

/// Formats an ID as comments cite it: `S-7` or `V-07`.
pub(crate) fn case_id(series: &str, number: u16) -> String {
    match series {
        "v" => format!("V-{number:02}"),
        _ => format!("S-{number}"),
    }
}

#[cfg(test)]
mod tests {
    use super::{L2TPV3, SCENARIOS};

    #[test]
    fn case_numbers_are_ascending() {
        assert!(SCENARIOS.windows(2).all(|pair| pair[0].number < pair[1].number));
        assert!(L2TPV3.windows(2).all(|pair| pair[0].number < pair[1].number));
    }
}
