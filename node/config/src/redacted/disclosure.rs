//! Decides what a support bundle shows of each configuration key.

use holdfast_telemetry::redaction::{PERSONAL, PersonalData, SECRET, WITHHELD, is_address, mask_addresses};
use toml_edit::Value;

use crate::keys::{KeyInfo, KeyValueType};
use crate::values::duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disclosure {
    Public,
    /// Public, except for the addresses in the text, which may be those of subscribers.
    PersonalAddresses,
    Personal,
    Secret,
}

use Disclosure::{Personal, PersonalAddresses, Public, Secret};

/// Every key that takes more than fixed words, by section. A key that is missing here counts as a secret, and fails
/// a test.
///
/// The paths of secrets count as secrets, because operators paste the secret itself there. Any part of a URL can be
/// a credential. A `[[lac]]` can describe one VPN client, and a site or a pseudowire one customer.
#[rustfmt::skip]
pub(super) const KEYS: &[(&str, Disclosure, &str)] = &[
    ("node", Public, "name id data_dir listen shards host_name auto_finalize"),
    ("tun", Public, "name mtu linger fast_path"),
    ("log", Public, "level"),
    ("api", Public, "socket group"),
    ("cluster", Public, "id listen ca certificate isolation_limit failure_timeout"),
    ("cluster", Secret, "key"),
    ("l2tp", Public, "hello_interval window first_retransmit retransmit_cap max_retransmits setup_timeout"),
    ("l2tp", Public, "stall_timeout try_another_lns"),
    ("l2tp", Public, "connect_timeout router_id half_open half_open_per_source sccrq_rate max_tunnels"),
    ("l2tp", Public, "max_sessions max_sessions_per_tunnel"),
    ("ipsec", Public, "addresses interfaces"),
    ("ppp", Public, "mru mtu echo_interval echo_failures setup_timeout dns dns6"),
    ("login", Public, "pool link_pool delegated_pool default_realm fixed_blocks"),
    ("login", Personal, "shared_users"),
    ("aaa", Public, "radius nas_identifier nas_ip_address nas_ipv6_address patience default_policy"),
    ("aaa", Public, "unknown_policy quota_policy ignore_attributes"),
    ("coa", Public, "listen window"),
    ("anycast", Public, "addresses local_as neighbour_as neighbours lac_neighbours core_neighbours"),
    ("anycast", Public, "bfd_interval bfd_multiplier router_id bird_socket table communities"),
    ("anycast", Secret, "password password_file"),
    ("accounting", Public, "interim_interval authenticated_name stop_failed_logins repeat_stop"),
    ("history", Public, "days megabytes timeline_days timeline_megabytes"),
    ("quality", Public, "probe_interval cpu_percent hours days megabytes"),
    ("protect", Public, "networks"),
    ("protect", PersonalAddresses, "open"),
    ("http", Public, "listen certificate"),
    ("http", Secret, "key"),
    ("web", Public, "listen certificate requests_per_second login_duration trusted_proxies"),
    ("web", Personal, "sso_read_groups sso_support_groups sso_operate_groups"),
    ("web", Secret, "key sso_secret sso_secret_file"),
    ("member", Public, "id address"),
    ("radius", Public, "group address auth_port acct_port priority status_server timeout tries dead_time"),
    ("radius", Public, "ca certificate server_name"),
    ("radius", Secret, "secret secret_file key"),
    ("realm", Public, "name radius vrf allowed_vrfs"),
    ("rate_attribute", Public, "name unit"),
    ("coa_client", Public, "address"),
    ("coa_client", Secret, "secret secret_file"),
    ("pool", Public, "name prefixes gateway next link_prefixes delegated_prefixes delegated_length vrf"),
    ("vrf", Public, "name id device table gateway dns dns6 fixed_blocks protected_networks neighbours neighbour_as"),
    ("vrf", PersonalAddresses, "open"),
    ("vrf", Secret, "password password_file"),
    ("lac", Public, "name versions cookie radius pool link_pool delegated_pool probe_interval max_tunnels"),
    ("lac", Public, "max_sessions path_mtu auth"),
    ("lac", Personal, "host_name addresses called_numbers"),
    ("lac", Secret, "secret secret_file previous_secret previous_secret_file"),
    ("forward", Public, "name realms lacs endpoints host_name source"),
    ("forward", Personal, "users"),
    ("forward", Secret, "secret secret_file"),
    ("site", Public, "lac source policy versions cookie keepalive"),
    ("site", Personal, "name endpoints call_number host_name user peer_user address routes remote_end_id"),
    ("site", Secret, "secret secret_file previous_secret previous_secret_file password password_file"),
    ("pseudowire", Public, "trunk vlan lac peer_port source cookie send_session_id receive_session_id policy"),
    ("pseudowire", Public, "accounting broadcast_rate max_addresses"),
    ("pseudowire", Personal, "name peer remote_end_id"),
    ("pseudowire", Secret, "send_cookie send_cookie_file receive_cookie receive_cookie_file"),
    ("pseudowire", Secret, "previous_receive_cookie previous_receive_cookie_file"),
    ("policy", Public, "name rate_up rate_down burst_up burst_down filters session_timeout idle_timeout"),
    ("policy", Public, "line_percent_up line_percent_down line_overhead metric weight vrf"),
    ("aggregate", Public, "name rate_up rate_down overhead lacs realms policies"),
    ("aggregate", Personal, "classes"),
    ("filter", Public, "name"),
    ("filter", PersonalAddresses, "rules"),
    ("filter", Secret, "portal"),
    ("user", Public, "pool max_sessions policy vrf route_tag"),
    ("user", Personal, "name address line_group routes link_prefix delegated_prefix interface_id"),
    ("user", Secret, "password password_file"),
    ("account", Public, "expires realms"),
    ("account", Personal, "name"),
    ("account", Secret, "password_hash password_hash_file token_hash token_hash_file"),
];

impl Disclosure {
    pub fn of(section: &str, key: &KeyInfo) -> Option<Self> {
        let mut rows = KEYS.iter().filter(|row| row.0 == section);
        let listed = rows.find(|row| row.2.split(' ').any(|name| name == key.name));
        let has_fixed_words = matches!(key.kind, KeyValueType::Boolean | KeyValueType::Choice(_));
        listed.map(|row| row.1).or(has_fixed_words.then_some(Public))
    }

    /// Builds the value to show. It is a new value, because a parsed one carries the comments around it.
    pub fn apply(self, key: &KeyInfo, value: &Value, is_valid: bool, personal: PersonalData) -> Value {
        let text = match value {
            _ if self == Secret => return SECRET.into(),
            Value::Array(items) => {
                return items.iter().map(|item| self.apply(key, item, is_valid, personal)).collect();
            }
            Value::Boolean(flag) => return (*flag.value()).into(),
            Value::Integer(number) => number.value().to_string(),
            Value::String(text) => text.value().clone(),
            Value::Datetime(time) => time.value().to_string(),
            Value::Float(_) | Value::InlineTable(_) => return WITHHELD.into(),
        };
        match (self, personal) {
            _ if !fits(key, &text, is_valid) => WITHHELD.into(),
            (Personal, PersonalData::Withheld) if text != "*" => PERSONAL.into(),
            (PersonalAddresses, PersonalData::Withheld) => mask_addresses(&text).into(),
            _ => value.as_integer().map_or_else(|| text.into(), Value::from),
        }
    }
}

/// Whether the text is what the key takes. Any other text may be a secret in the wrong line.
fn fits(key: &KeyInfo, text: &str, is_valid: bool) -> bool {
    match key.kind {
        KeyValueType::Boolean => text.parse::<bool>().is_ok(),
        KeyValueType::Choice(words) => words.contains(&text),
        KeyValueType::Number(low, high) => text.parse().is_ok_and(|number| (low..=high).contains(&number)),
        KeyValueType::Duration(..) => duration::parse(text).is_ok(),
        KeyValueType::Address => is_address(text),
        KeyValueType::Text | KeyValueType::OpenChoice(_) | KeyValueType::Rate => {
            is_valid && !text.contains("://") && !text.contains('\n')
        }
    }
}
