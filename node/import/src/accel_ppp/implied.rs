//! Notes on implicit behaviour of accel-ppp that differs in Holdfast: its defaults, combinations of options,
//! and its CoA handling.

use super::{OptionConverter, leading_number};
use crate::source::SourceLocation;

/// The subject of a note, when it applies, and its text.
type ConditionalNote = (&'static str, fn(&OptionConverter<'_>) -> bool, &'static str);

const NOTES: &[ConditionalNote] = &[
    (
        "proxy authentication",
        |_| true,
        "Holdfast accepts the LCP options and the login that a LAC has negotiated, whereas accel-ppp always \
         negotiated again. To keep that, set [ppp] accept_proxy = false",
    ),
    (
        "forwarding",
        |_| true,
        "Holdfast clamps the TCP MSS ([ppp] mss_clamp), and keeps subscribers from reaching this host, its routers \
         and the LACs ([protect]). accel-ppp left both to the firewall",
    ),
    (
        "[common] check-ip",
        |old| !old.has("common", "check-ip") && !old.has("ppp", "check-ip"),
        "is not set, so accel-ppp let two sessions have the same address. Now a new session of the same user \
         replaces the old one, and another user is rejected ([ppp] address_conflict)",
    ),
    (
        "LCP echoes",
        |old| old.is_on("ppp", "lcp-echo-interval") && old.is_on("ppp", "lcp-echo-failure"),
        "accel-ppp sent one more Echo-Request than lcp-echo-failure says, so a dead session now ends up to one \
         interval earlier",
    ),
    (
        "data sequencing",
        |old| matches!(old.settings.peek("l2tp", "dataseq"), Some("prefer" | "require")),
        "with this [l2tp] dataseq, accel-ppp sent sequence numbers unasked. Holdfast sends them only if the LAC \
         requires them",
    ),
    (
        "[modules] ippool",
        |old| {
            old.modules.is_before("ippool", "radius")
                || (old.modules.is_before("ippool", "chap-secrets") && !old.has_radius())
        },
        "is loaded before radius or chap-secrets, so accel-ppp used a fixed address only if no pool had one. Holdfast \
         assigns the fixed address; to keep using the pool, add Framed-IP-Address to [aaa] ignore_attributes, or \
         remove address from the [[user]]s",
    ),
    (
        "[modules] ipv6pool",
        |old| old.modules.is_before("ipv6pool", "radius"),
        "is loaded before radius, so accel-ppp used Framed-IPv6-Prefix only if no pool had a prefix. Holdfast \
         assigns that prefix, unless [aaa] ignore_attributes lists the attribute",
    ),
    (
        "[modules] ipv6_dhcp",
        |old| {
            old.modules.has("ipv6_dhcp")
                && !matches!(old.settings.peek("ppp", "ipv6"), None | Some("deny" | "0"))
        },
        "with it, accel-ppp gave addresses only by DHCPv6. Holdfast also lets the CPE form an address from its /64 by \
         SLAAC, and leases another one than accel-ppp did, unless RADIUS sends Framed-Interface-Id or Framed-IPv6-Address",
    ),
    (
        "[ppp] ipv6-peer-intf-id",
        |old| {
            !matches!(old.settings.peek("ppp", "ipv6"), None | Some("deny" | "0"))
                && !old.has("ppp", "ipv6-peer-intf-id")
                && !old.is_on("ppp", "ipv6-accept-peer-intf-id")
        },
        "is not set, so accel-ppp assigned the interface identifier ::2. A subscriber now chooses its own, unless \
         RADIUS sends Framed-Interface-Id",
    ),
    (
        "[shaper] burst-factor",
        |old| old.modules.has("shaper") && !old.has("shaper", "burst-factor"),
        "is not set, so the default burst was 100 ms of download and 1 s of upload. It is now 10 ms, and uploads are \
         shaped instead of policed; see burst_down, burst_up and rate_mode of a [[policy]]",
    ),
    (
        "[radius] bind",
        |old| old.has("radius", "nas-ip-address") && !old.has("radius", "bind"),
        "is not set, so accel-ppp sent its requests from nas-ip-address. Holdfast uses the source address of the \
         host's route to the RADIUS server; add that address as a client on the server",
    ),
    (
        "[radius] acct-timeout",
        |old| old.has_radius() && !old.has("radius", "acct-timeout"),
        "is not set, so accel-ppp ended a session whose accounting got no answer. Sessions now stay up, and Starts \
         and Stops are delivered later",
    ),
    (
        "Accounting-On",
        |old| old.has_radius() && !old.is_on("radius", "acct-on"),
        "accel-ppp sent none without [radius] acct-on. Holdfast sends one at its first start, and the server then \
         closes all sessions with the same NAS identity",
    ),
    (
        "[radius] auth-server",
        |old| old.has("radius", "acct-server") && !old.has("radius", "auth-server"),
        "is not set, so accel-ppp ignored acct-server. Holdfast sends accounting to that server",
    ),
    (
        "default realm",
        |old| old.has("radius", "default-realm") && old.has("common", "single-session"),
        "a user name with the default realm and the same name without it are now one user for single-session",
    ),
    (
        "Termination-Action",
        |old| old.has_radius(),
        "with RADIUS-Request, accel-ppp reauthenticated a session at its Session-Timeout. Holdfast ends the session",
    ),
    (
        "Session-Timeout in a CoA-Request",
        |old| old.has_coa(),
        "accel-ppp counted it from the request, and Holdfast counts it from the start of the session, so the \
         session ends earlier, possibly at once. Add the time online, or send WISPr-Session-Terminate-Time",
    ),
    (
        "rates in a CoA-Request",
        |old| old.has_coa() && old.modules.has("shaper"),
        "accel-ppp kept the rate from RADIUS for a direction whose new rate was 0. In Holdfast, 0 removes the limit",
    ),
    (
        "sessions of a CoA-Request or Disconnect-Request",
        |old| old.has_coa(),
        "accel-ppp acted on the first session that matched. If several match, Holdfast ends all of them for a \
         Disconnect-Request, and rejects a CoA-Request; send Acct-Session-Id to select one",
    ),
    (
        "NAS attributes in a CoA-Request or Disconnect-Request",
        |old| old.has_coa() && !(old.has("radius", "nas-identifier") && old.has("radius", "nas-ip-address")),
        "accel-ppp checked NAS-Identifier and NAS-IP-Address only if it had that option. Holdfast rejects a request \
         for another NAS; set nas_identifier and nas_ip_address in [aaa] to what your billing system sends",
    ),
];

impl OptionConverter<'_> {
    /// Writes the notes that apply. It must run after [`Self::modules`], and before any option is taken.
    pub(super) fn note_implied_behaviour(&mut self) {
        for (subject, applies, text) in NOTES {
            if applies(self) {
                self.draft.warn(SourceLocation::default_of(*subject), *text);
            }
        }
    }

    fn has(&self, section: &str, name: &str) -> bool {
        self.settings.peek(section, name).is_some()
    }

    fn is_on(&self, section: &str, name: &str) -> bool {
        let number = self.settings.peek(section, name).and_then(leading_number);
        number.is_some_and(|(number, _)| number > 0)
    }

    fn has_radius(&self) -> bool {
        self.modules.has("radius")
    }

    fn has_coa(&self) -> bool {
        self.has("radius", "dae-server") || self.has("radius", "dm_coa_secret")
    }
}
