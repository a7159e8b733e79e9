//! The notes on l2tpns's variables and plugins that have no counterpart in the new file.

use super::Variable;
use crate::draft::DraftConfig;
use crate::source::SourceLocation;

pub(super) const BGP: &str = "routes are announced by BIRD 2, which runs next to Holdfast; the commented-out \
                       [anycast] section has these settings";
const PPPOE: &str = "Holdfast serves only L2TP; keep l2tpns, or another server, for PPPoE";
const LOG: &str = "Holdfast logs to standard error; [log] level sets the verbosity";
const SNOOP: &str = "the orders of Cisco-AVPair intercept= and nsctl snoop do not carry over; add a [[mediation]], and give them again with \"holdfast intercept add\"";

/// Names of variables or plugins, and the note for them.
type UnsupportedNames = (&'static [&'static str], &'static str);

/// Unsupported variables whose absence subscribers or billing can notice, unless they were switched off.
const CHANGES: &[UnsupportedNames] = &[
    (
        &["accounting_dir", "account_all_origin"],
        "Holdfast writes no usage files; bill from RADIUS accounting, or read \"holdfast sessions --json\"",
    ),
    (&["auth_tunnel_change_addr_src"], "a tunnel stays bound to the LAC address that opened it"),
    (
        &["bind_portremotelns"],
        "tunnels to other LNSs use the port of [node] listen as their source port; check the firewalls on \
         the path",
    ),
    (&["default_ipv6_domain_list"], crate::notes::NO_SEARCH_LIST),
    (
        &["disable_no_spoof"],
        "Holdfast always drops packets whose source address does not belong to the subscriber; a network \
         behind a subscriber needs a Framed-Route",
    ),
    (
        &["no_throttle_local_IP"],
        "traffic between subscribers is no longer exempt: a rate limit applies to all packets of a session",
    ),
    (&["packet_limit"], "there is no limit on packets per second; a [[policy]] limits the rate in bit/s"),
    (&["pppoe_if_to_bind"], PPPOE),
    (
        &["radius_bind_min", "radius_bind_max"],
        "the system picks the source port of RADIUS requests; check the firewalls on the path",
    ),
];

/// Unsupported variables that do not affect the service.
const UNUSED: &[UnsupportedNames] = &[
    (&["cli_bind_address"], "the holdfast commands use a local socket (see [api])"),
    (
        &[
            "cluster_address",
            "cluster_hb_interval",
            "cluster_hb_timeout",
            "cluster_interface",
            "cluster_master_min_adv",
            "cluster_mcast_ttl",
            "cluster_port",
        ],
        "set up a cluster with \"holdfast cluster init\" (see docs/cluster.md)",
    ),
    (&["debug", "log_file"], LOG),
    (
        &["dhcp6_preferred_lifetime", "dhcp6_server_duid", "dhcp6_valid_lifetime", "dns6_lifetime"],
        "Holdfast uses its own lifetimes and DUID",
    ),
    (&["dump_speed"], "[http] serves traffic metrics (see docs/monitoring.md)"),
    (&["icmp_rate"], "ICMP errors are rate-limited automatically"),
    (&["iftun_address"], "the interface needs no address; subscribers see the gateway of their [[pool]]"),
    (
        &["lock_pages", "multi_read_count", "scheduler_fifo"],
        "is not needed: Holdfast runs one packet thread per core",
    ),
    (&["nexthop", "nexthop6", "nexthop_address", "nexthop6_address"], BGP),
    (&["pid_file"], "is not needed: the service manager tracks the process"),
    (&["ppp_keepalive"], "[ppp] echo_interval controls LCP Echo-Requests"),
    (
        &["ppp_max_configure", "ppp_max_failure", "ppp_restart_time"],
        "[ppp] setup_timeout limits the negotiation",
    ),
    (&["pppoe_ac_name", "pppoe_only_equal_svc_name", "pppoe_service_name"], PPPOE),
    (&["random_device"], "Holdfast uses the system's random number generator"),
    (&["send_garp"], "addresses are announced by BGP (see docs/routers.md)"),
    (&["throttle_buckets"], "is not needed: each session has its own token bucket"),
    (&["udp_port"], "set the port in [node] listen"),
];

/// Unsupported plugins whose absence subscribers or billing can notice.
const CHANGED_PLUGINS: &[UnsupportedNames] = &[
    (&["autosnoop", "snoopctl"], SNOOP),
    (
        &["garden"],
        "l2tpns put subscribers whom RADIUS rejected into the walled garden; to keep that, write the garden as a \
         [[filter]] and set [[lac]] reject_policy (see docs/radius.md#unverified-sessions)",
    ),
    (&["stripdomain"], "becomes [login] strip_realm, which applies to Access-Requests and to accounting"),
    (
        &["throttlectl"],
        "Holdfast has no nsctl; to throttle a session, send a CoA-Request with a rate limit (see \
         docs/radius.md#coa-and-disconnect)",
    ),
];

const UNUSED_PLUGINS: &[UnsupportedNames] = &[
    (
        &["autothrottle"],
        "is not needed: Holdfast has built-in support for Cisco-AVPair throttle= and service-policy",
    ),
    (&["sessionctl"], "\"holdfast disconnect\" ends sessions"),
    (&["setrxspeed"], "connect speeds are reported as the LAC sends them"),
];

/// Adds the note for a variable that no other part of the import has converted.
pub(super) fn note_variable(name: &str, variable: Variable, draft: &mut DraftConfig) {
    let is_off = ["", "0", "no", "false"].iter().any(|off| variable.value.eq_ignore_ascii_case(off));
    match (find_note(CHANGES, name), find_note(UNUSED, name)) {
        (Some(_), _) if is_off => draft.leave(variable.origin, "is disabled"),
        (Some(why), _) => draft.warn(variable.origin, why),
        (None, Some(why)) => draft.leave(variable.origin, why),
        (None, None) => {
            draft.warn(variable.origin, "is left out: l2tpns has no such variable; check the spelling")
        }
    }
}

/// Writes the note on a plugin.
pub(super) fn note_plugin(name: &str, origin: SourceLocation, draft: &mut DraftConfig) {
    match (find_note(CHANGED_PLUGINS, name), find_note(UNUSED_PLUGINS, name)) {
        (Some(why), _) => draft.warn(origin, why),
        (None, Some(why)) => draft.leave(origin, why),
        (None, None) => {
            draft.warn(origin, "Holdfast loads no plugins, so the functions of this plugin are not available")
        }
    }
}

fn find_note(table: &[UnsupportedNames], name: &str) -> Option<&'static str> {
    let found = table.iter().find(|(names, _)| names.contains(&name));
    found.map(|(_, why)| *why)
}
