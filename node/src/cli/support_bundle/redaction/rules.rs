//! Classifies the text fields of reports, the labels of metrics, and the texts of problems.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    Public,
    /// A name or an address, which gets an alias. Any peer counts, because a LAC can be one person's VPN client.
    Personal,
    /// Public if it names a `[[lac]]`. A dialled tunnel has the name of its site instead.
    Profile,
    /// A sentence that is public except for its addresses.
    PersonalAddresses,
    /// A sentence with names.
    PersonalText,
    /// A RADIUS attribute's name, which a part of the attribute's value may follow.
    FirstWord,
    /// May quote a peer, a RADIUS server or a file, and therefore a secret. This is the default.
    Foreign,
}

use Rule::{FirstWord, Foreign, Personal, PersonalAddresses, PersonalText, Profile, Public};

const LABELS: &str = "status.counters.labels";

/// The fields of each object. A path starts with the name of the file.
#[rustfmt::skip]
const FIELDS: &[(&str, Rule, &str)] = &[
    ("status", Public, "version node data_dir listen not_ready service"),
    ("status.table", Public, "role"),
    ("status.table.failure", Public, "cause command"),
    ("status.finalization", Public, "reason waiting_features"),
    ("status.tun", Public, "name"),
    ("status.tun", PersonalAddresses, "text"),
    ("status.fast_path", Public, "interfaces keeper"),
    ("status.fast_path", PersonalAddresses, "text"),
    ("status.ipsec", Public, "interfaces"),
    ("status.tunnels", Public, "state"),
    ("status.sessions", Public, "state"),
    ("status.pools", Public, "name prefixes gateway"),
    ("status.vrfs", Public, "name faults"),
    ("status.prefix_pools", Public, "pool prefixes"),
    ("status.radius", Public, "group address purpose state"),
    ("status.radius_attributes", FirstWord, "attribute"),
    ("status.aggregates", Public, "name"),
    ("status.limits", Public, "name unit help"),
    ("status.counters", Public, "name help"),
    (LABELS, Public, "aggregate code direction feature filter group id limit member node outcome pool"),
    (LABELS, Public, "purpose reason server shard unit use version"),
    (LABELS, Profile, "lac"),
    (LABELS, Personal, "name pseudowire site"),
    (LABELS, FirstWord, "attribute"),
    ("cluster", Public, "cluster_id service"),
    ("cluster.finalization", Public, "reason waiting_features"),
    ("cluster.revoked", Public, "certificate"),
    ("cluster.nodes", Public, "name address state membership program certificate last_error disagreements health"),
    ("cluster.nodes.table_failure", Public, "cause command"),
    ("lacs", Public, "loss_party"),
    ("lacs", Profile, "profile"),
    ("lacs", Personal, "host_name address"),
    ("tunnels", Public, "transport digest local state"),
    ("tunnels", Profile, "profile"),
    ("tunnels", Personal, "peer host_name vendor_name"),
    ("tunnels.ipsec", Public, "mode"),
    ("tunnels.ipsec", PersonalText, "text"),
    ("sites", Public, "state"),
    ("sites", Personal, "name endpoint address far_address prefix"),
    ("pseudowires", Public, "state signalling trunk"),
    ("pseudowires", Personal, "name peer"),
    ("sessions", Public, "kind state auth_method"),
    ("sessions", Personal, "user address link_prefix delegated_prefix calling_number called_number policy"),
    ("sessions", Personal, "acct_session_id filters filter_rules onward placement lac lac_address circuit_id remote_id"),
    ("sessions", Personal, "dns_servers routes site further_link_prefixes further_delegated_prefixes ipv6_addresses"),
    ("sessions.unverified", Public, "kind"),
    ("sessions.pseudowire", Personal, "remote_end_id"),
    ("sessions.quota.limits", Public, "direction"),
    ("sessions.aggregates", Public, "name"),
    ("sessions.line_limit_up", Public, "line_type"),
    ("sessions.line_limit_down", Public, "line_type"),
    ("timeline", Public, "warnings"),
    ("timeline.events", Public, "kind code text"),
    ("timeline.events", Personal, "operator user"),
];

/// The rules for the subject and for the text of each problem.
#[rustfmt::skip]
pub(crate) const PROBLEMS: &[(Rule, Rule, &str)] = &[
    (Public, Public, "restart_needed bird_config_outdated lac_profile_missing"),
    (Public, Public, "removed disk_full disk_low isolated no_quorum promotion_needed addresses_held"),
    (Public, Public, "riding_through no_ride_through counters_missing stalling hung table_failed nic_queues"),
    (Public, Public, "no_ip_transport line_measurement unsupervised unwatched undecodable_rows task_failed"),
    (Public, Public, "certificate_expires certificate_revoked radius_down radius_unreachable radius_missing"),
    (Public, Public, "radius_unresolved"),
    (Public, Public, "filter_missing pool_nearly_full member_not_added member_not_voter member_not_configured"),
    (Public, Public, "member_unresponsive member_no_route member_disk_full member_unhealthy member_frozen"),
    (Public, Public, "member_no_udp member_disagrees table_version_held failure_timeout drain_undone maintenance"),
    (Public, PersonalAddresses, "no_tun vrf_down no_route_to_lacs no_route_to_core not_announced ipsec"),
    (PersonalAddresses, PersonalAddresses, "host_state fast_path_missed nic_overflow"),
    (Personal, PersonalText, "trunk_down unknown_names lac_silent lac_loss"),
    (Public, Public, "mass_redial rebalance_incomplete test_account_fails unverified_sessions subscriber_flooded"),
    (Public, PersonalText, "record_unanswered"),
    (Public, Public, "records_without_server records_undelivered"),
    (Public, Foreign, "logins_unanswered logins_rejected ipv6_withheld"),
    (Profile, Foreign, "profile_outage pool_exhausted calls_refused switching_failing"),
    (Personal, Foreign, "site_down pseudowire_down lac_outage lac_cannot_connect calls_failing"),
];

impl Rule {
    /// `code` is that of the problem or event that has the field.
    pub(crate) fn of_field(object: &str, field: &str, code: &str) -> Self {
        let is_problem = matches!(object, "problems" | "status.conditions" | "cluster.conditions");
        let is_event = object == "timeline.events";
        let problem = || PROBLEMS.iter().find(|row| lists(row.2, code)).unwrap_or(&(Personal, Foreign, ""));
        match field {
            "code" if is_problem => Public,
            "subject" if is_problem || is_event => problem().0,
            "text" if is_problem => problem().1,
            "detail" if is_event => problem().1,
            _ => {
                FIELDS.iter().find(|row| row.0 == object && lists(row.2, field)).map_or(Foreign, |row| row.1)
            }
        }
    }

    pub(crate) fn of_label(label: &str) -> Self {
        Self::of_field(LABELS, label, "")
    }
}

fn lists(names: &str, name: &str) -> bool {
    names.split(' ').any(|listed| listed == name)
}
