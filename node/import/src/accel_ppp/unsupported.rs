//! The notes on accel-ppp's options and modules that have no counterpart in the new file.

use super::parser::Setting;
use crate::draft::DraftConfig;
use crate::source::SourceLocation;

pub(super) const REQUEST_LIMIT: &str =
    "Holdfast adapts the number of outstanding requests to each server automatically";
pub(super) const SERVER_FAILURES: &str =
    "a server is marked dead when it leaves all [[radius]] tries of a request unanswered";

const OTHER_ACCESS: &str = "Holdfast serves only L2TP; keep accel-ppp for other access methods";
const LOG: &str = "Holdfast logs to standard error; [log] level sets the verbosity";
const SCRIPTS: &str = "Holdfast runs no scripts, so the routes, firewall rules and rate limits that they set up are missing; \
                       use Framed-Route, [[filter]] and [[policy]]";
const ADMISSION: &str = "[l2tp] half_open, half_open_per_source and sccrq_rate limit new tunnels";
const IPV6_TIMERS: &str =
    "Holdfast uses its own flags, lifetimes and identifiers in Router Advertisements and DHCPv6";
const METRICS: &str = "[http] serves metrics for Prometheus (see docs/monitoring.md)";
const NEGOTIATION: &str = "[ppp] setup_timeout limits the negotiation";
const KERNEL: &str = "is not needed: sessions have no network interfaces of their own";
const QUEUES: &str = "is not needed: Holdfast shapes traffic with FQ-CoDel, without tc";
const SESSION_IDS: &str = "Acct-Session-Id is always 24 hexadecimal digits";
const INTERFACE_ID: &str =
    "a subscriber chooses its own interface identifier unless RADIUS sends Framed-Interface-Id";
const NO_AUTHENTICATION: &str = "accel-ppp accepted logins without checking a password. Holdfast \
                                 authenticates every login; to accept all logins, configure the RADIUS \
                                 server to accept any password";
const BURST: &str = "the default burst size is 10 ms of traffic at the rate limit; to change it, set \
                     burst_down and burst_up in a [[policy]]";
const POOL_ATTRIBUTE: &str = "Holdfast takes the pool's name from Framed-Pool, Cisco's ip:addr-pool or ERX-Address-Pool-Name. \
                              A subscriber whose pool is named in another attribute gets the default pool";
const POOL6_ATTRIBUTE: &str = "Holdfast takes the pool's name from Framed-IPv6-Pool, Stateful-IPv6-Address-Pool and \
                               Delegated-IPv6-Prefix-Pool. A subscriber whose pool is named in another attribute gets the default pool";
const WINS: &str = "subscribers get no WINS servers";

/// A section, some of its options, and the note for those options.
type UnsupportedOptions = (&'static str, &'static [&'static str], &'static str);

/// Unsupported options whose absence subscribers or billing can notice, unless they were set to 0.
const CHANGES: &[UnsupportedOptions] = &[
    ("auth", &["any-login", "noauth"], NO_AUTHENTICATION),
    (
        "auth",
        &["interval"],
        "Holdfast authenticates a subscriber once, and does not repeat the CHAP challenge",
    ),
    ("ip-pool", &["attr", "vendor"], POOL_ATTRIBUTE),
    (
        "ipv6-dhcp",
        &["aftr-gw"],
        "subscribers get no AFTR name for DS-Lite until you set aftr_name in their [[policy]], such as that of \
         [aaa] default_policy",
    ),
    ("ipv6-dns", &["dnssl"], crate::notes::NO_SEARCH_LIST),
    (
        "ipv6-nd",
        &["AdvManagedFlag"],
        "Holdfast sets the M flag whenever DHCPv6 has an address or a prefix for the subscriber",
    ),
    ("ipv6-pool", &["attr-address", "attr-prefix", "vendor"], POOL6_ATTRIBUTE),
    ("ipv6-pool", &["gw-ip6-address"], "Holdfast has only a link-local address on a subscriber's link"),
    ("l2tp", &["hide-avps"], "Holdfast reads hidden AVPs, but sends its own to the LAC unhidden"),
    ("ppp", &["ipv6-peer-intf-id"], INTERFACE_ID),
    ("pppd-compat", &["ip-pre-up", "ip-up", "ip-down", "ip-change", "radattr-prefix"], SCRIPTS),
    (
        "radius",
        &["acct-delay-time", "acct-delay-start"],
        "Holdfast never sends Acct-Delay-Time; Event-Timestamp carries the time of the event",
    ),
    (
        "radius",
        &["acct-timeout"],
        "sessions stay up while accounting servers do not answer, and Starts and Stops are delivered later",
    ),
    ("radius", &["attr-tunnel-type"], "this attribute is not sent; requests carry Tunnel-Type = L2TP"),
    (
        "radius",
        &["bind"],
        "requests use the source address of the host's route to the RADIUS server; add that address as a \
         client on the server",
    ),
    (
        "radius",
        &["require-nas-identification"],
        "a Disconnect-Request or CoA-Request may omit the NAS attributes; any that it includes must match",
    ),
    ("shaper", &["burst-factor", "down-burst-factor", "up-burst-factor"], BURST),
    (
        "shaper",
        &["fwmark"],
        "traffic with this mark is no longer exempt: a rate limit applies to all packets of a session",
    ),
    (
        "shaper",
        &["time-range"],
        "Holdfast has no rates by time of day. Remove values with a range number (\"1,2000/2000\") from RADIUS replies, \
         and change rates by CoA-Request instead",
    ),
    ("wins", &["wins1", "wins2"], WINS),
];

/// Unsupported options that do not affect the service.
const UNUSED: &[UnsupportedOptions] = &[
    ("auth", &["challenge-name"], "the name in a CHAP challenge is [node] host_name"),
    ("auth", &["max-failure"], "a rejected subscriber has to dial again"),
    ("auth", &["timeout"], "`[ppp] setup_timeout` and `[aaa] patience` limit the time for authentication"),
    ("chap-secrets", &["username-hash"], "user names are not hashed"),
    ("common", &["max-starting"], ADMISSION),
    ("common", &["sid-case", "sid-source", "seq-file"], SESSION_IDS),
    ("common", &["netns-run-dir", "nl-rcv-buffer", "nl-snd-buffer"], KERNEL),
    ("ip-pool", &["shuffle"], "the address that has been free the longest is assigned next"),
    ("ip-pool", &["gw"], "each [[pool]] has one gateway"),
    ("ip-pool", &["reload-orphan"], "sessions keep their addresses when a [[pool]] changes"),
    ("ipv6-dns", &["lifetime"], IPV6_TIMERS),
    ("ipv6-pool", &["reload-orphan"], "sessions keep their prefixes when a [[pool]] changes"),
    ("l2tp", &["dataseq"], "data packets have sequence numbers if the LAC requires them"),
    ("l2tp", &["dictionary", "dir300_quirk"], "is not needed"),
    ("l2tp", &["ifname"], KERNEL),
    ("l2tp", &["reorder-timeout"], "data packets are forwarded in the order in which they arrive"),
    ("l2tp", &["use-ephemeral-ports"], "Holdfast replies from the port that the LAC dialled"),
    ("l2tp", &["verbose"], LOG),
    ("ppp", &["accomp", "pcomp"], "Holdfast accepts compressed PPP headers"),
    ("ppp", &["ccp-max-configure"], NEGOTIATION),
    ("ppp", &["ipv6-accept-peer-intf-id", "ipv6-intf-id"], INTERFACE_ID),
    ("ppp", &["max-configure", "max-failure", "max-terminate", "timeout"], NEGOTIATION),
    ("ppp", &["min-mtu"], "Holdfast accepts a smaller MRU from a subscriber"),
    ("ppp", &["unit-cache", "unit-preallocate"], KERNEL),
    ("ppp", &["verbose"], LOG),
    ("radius", &["acct-interim-jitter"], "Interim-Updates are spread out automatically"),
    ("radius", &["acct-on"], "Accounting-On is sent once, at the first start with an empty data directory"),
    ("radius", &["blast-protection"], "every Access-Request has a Message-Authenticator"),
    (
        "radius",
        &["dictionary"],
        "is not needed: docs/radius-attributes.md lists the attributes that Holdfast reads",
    ),
    ("radius", &["dm_coa_secret"], "is overridden by dae-server"),
    ("radius", &["framed-route-strict"], "an invalid route is ignored and logged"),
    ("radius", &["interim-verbose", "verbose"], LOG),
    ("radius", &["max-fail"], SERVER_FAILURES),
    ("radius", &["nas-port-id-in-req"], "NAS-Port-Id is always sent"),
    ("radius", &["req-limit"], REQUEST_LIMIT),
    ("radius", &["sid-in-auth"], "Acct-Session-Id is always sent"),
    (
        "shaper",
        &["attr", "attr-down", "attr-up", "vendor"],
        "was not in use, because [modules] does not load radius",
    ),
    (
        "shaper",
        &[
            "cburst",
            "down-limiter",
            "ifb",
            "latency",
            "leaf-qdisc",
            "moderate-quantum",
            "mpu",
            "mtu",
            "quantum",
            "r2q",
            "up-limiter",
        ],
        QUEUES,
    ),
    ("shaper", &["verbose"], LOG),
];

/// One note for all remaining options of each of these sections.
const SECTIONS: &[(&[&str], &str)] = &[
    (&["cli"], "the holdfast commands use a local socket (see [api])"),
    (&["connlimit"], ADMISSION),
    (&["core"], "is not needed: Holdfast runs one packet thread per core, and logs to standard error"),
    (&["dhcpv4", "ipoe", "pppoe", "pptp", "sstp"], OTHER_ACCESS),
    (&["ipv6-dhcp", "ipv6-nd"], IPV6_TIMERS),
    (&["log", "log-pgsql"], LOG),
    (&["metrics", "snmp"], METRICS),
    (&["pppd-compat", "pppd_compat"], "Holdfast runs no scripts"),
];

/// Unsupported modules whose absence subscribers can notice.
const CHANGED_MODULES: &[(&[&str], &str)] = &[
    (
        &["auth_mschap_v1"],
        "Holdfast does not offer MS-CHAPv1; a client that supports nothing else cannot log in",
    ),
    (&["ipoe", "pppoe", "pptp", "sstp"], OTHER_ACCESS),
    (
        &["vrf"],
        "add a [[vrf]] for each VRF (see docs/vrfs.md); until then, a login with a VRF attribute is rejected",
    ),
];

const UNUSED_MODULES: &[(&[&str], &str)] = &[
    (&["connlimit"], ADMISSION),
    (&["log_file", "log_pgsql", "log_syslog", "log_tcp"], LOG),
    (&["logwtmp"], "sessions are recorded by RADIUS accounting and in [history]"),
    (&["metrics", "net-snmp"], METRICS),
    (&["path"], "Holdfast loads no modules"),
    (&["pppd_compat", "sigchld"], "Holdfast runs no scripts"),
    (&["vlan-mon", "vlan_mon"], OTHER_ACCESS),
];

/// Adds the note for an option that no other part of the import has converted.
pub(super) fn note_option(section: &str, setting: Setting, draft: &mut DraftConfig) {
    let find = |rows: &[UnsupportedOptions]| {
        let fits =
            |(of, names, _): &&UnsupportedOptions| *of == section && names.contains(&setting.name.as_str());
        rows.iter().find(fits).map(|(_, _, why)| *why)
    };
    match (find(CHANGES), find(UNUSED).or_else(|| find_note(SECTIONS, section))) {
        (Some(_), _) if setting.text() == "0" => draft.leave(setting.origin, "is disabled"),
        (Some(why), _) => draft.warn(setting.origin, why),
        (None, Some(why)) => draft.leave(setting.origin, why),
        (None, None) => draft.warn(
            setting.origin,
            "is left out: the import does not know this option; check the spelling and the section",
        ),
    }
}

/// Adds the note for a module that has no counterpart in Holdfast.
pub(super) fn note_module(name: &str, origin: SourceLocation, draft: &mut DraftConfig) {
    match (find_note(CHANGED_MODULES, name), find_note(UNUSED_MODULES, name)) {
        (Some(why), _) => draft.warn(origin, why),
        (None, Some(why)) => draft.leave(origin, why),
        (None, None) => {
            draft.warn(origin, "is left out: the import does not know this module; check the spelling")
        }
    }
}

fn find_note(table: &[(&[&str], &'static str)], name: &str) -> Option<&'static str> {
    let found = table.iter().find(|(names, _)| names.contains(&name));
    found.map(|(_, why)| *why)
}
