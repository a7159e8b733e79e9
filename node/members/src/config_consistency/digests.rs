//! Computes and encodes the configuration digests that members exchange.
//!
//! All releases compute these three digests, so the hashed texts are frozen, and a key that the first release lacks
//! appears only if it is set. Members compare new keys through [`crate::config_diff`]. Only a key of
//! `[[pool]]` whose difference must prevent a start belongs here.

use std::fmt::Debug;

use holdfast_cluster::limits::ISOLATION_LIMIT_S;
use holdfast_config::digest_text::DigestText;
use holdfast_config::{
    AggregateConfig, Config, DefaultPools, FilterConfig, LacConfig, LoginConfig, MemberConfig, Mppe,
    PolicyConfig, PoolConfig, UserConfig, UserPrefixes, Version, digest_format,
};
use holdfast_dataplane::ipsec::Mode;
use ring::digest::{Context, SHA256};

use crate::peers::tags;

/// Length of one digest in bytes.
pub(super) const DIGEST_LEN: usize = 16;

/// Digests of the parts of a configuration. They are sent only to authenticated members, and are never
/// logged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ConfigDigests {
    pub(super) pools: [u8; DIGEST_LEN],
    pub(super) members: [u8; DIGEST_LEN],
    pub(super) subscribers: [u8; DIGEST_LEN],
}

impl ConfigDigests {
    /// Computes the digests of a configuration. The order of LACs matters, but the order of pools and members
    /// does not.
    pub fn of(config: &Config) -> Self {
        let mut pools: Vec<_> = config.pools.iter().map(pool_text).collect();
        pools.sort_unstable();
        let mut members: Vec<_> = config.members.iter().map(member_text).collect();
        members.sort_unstable();
        let limit = config.cluster.as_ref().map(|cluster| cluster.isolation_limit);
        if let Some(limit) = limit.filter(|limit| limit.as_secs() != ISOLATION_LIMIT_S) {
            members.push(limit.digest_text());
        }
        let mut subscribers = DigestBuilder::new();
        for lac in &config.lacs {
            subscribers.add(&lac_text(lac));
            subscribers.add_bytes(lac.secret.as_ref().map_or(&[], |secret| secret.expose()));
            if let Some(previous) = &lac.previous_secret {
                subscribers.add_bytes(previous.expose());
            }
        }
        for user in &config.users {
            subscribers.add(&user_text(user));
            subscribers.add_bytes(user.password.expose());
        }
        if login_text(&config.login) != login_text(&LoginConfig::default()) {
            subscribers.add(&login_text(&config.login));
        }
        for lac in config.lacs.iter().filter(|lac| lac.pools != DefaultPools::default()) {
            subscribers.add(&digest_format!("({}, {})", lac.name, lac.pools));
        }
        for pool in config.pools.iter().filter(|pool| !pool.default || pool.next.is_some()) {
            subscribers.add(&digest_format!("({}, {}, {})", pool.name, pool.default, pool.next));
        }
        config.policies.iter().for_each(|policy| subscribers.add(&policy_text(policy)));
        config.aggregates.iter().for_each(|aggregate| subscribers.add(&aggregate_text(aggregate)));
        config.filters.iter().for_each(|filter| subscribers.add(&filter_text(filter)));
        Self {
            pools: DigestBuilder::of(&pools),
            members: DigestBuilder::of(&members),
            subscribers: subscribers.finish(),
        }
    }

    /// Encodes the digests for other members.
    pub fn encode(&self) -> Vec<u8> {
        let mut octets = vec![tags::CONFIG_DIGESTS];
        for digest in [&self.pools, &self.members, &self.subscribers] {
            octets.extend_from_slice(digest);
        }
        octets
    }

    /// Decodes another member's digests. Returns `None` if the format is unknown.
    pub fn decode(octets: &[u8]) -> Option<Self> {
        let (version, digests) = octets.split_first()?;
        let ([pools, members, subscribers], []) = digests.as_chunks::<DIGEST_LEN>() else {
            return None;
        };
        (*version == tags::CONFIG_DIGESTS).then_some(Self {
            pools: *pools,
            members: *members,
            subscribers: *subscribers,
        })
    }
}

fn when(is_set: bool, text: String) -> String {
    if is_set { text } else { String::new() }
}

fn if_set(label: &str, value: &Option<impl DigestText>) -> String {
    value.as_ref().map(|value| format!(" {label} {}", value.digest_text())).unwrap_or_default()
}

/// The text omits `drain`, which may be set on one node at a time.
fn pool_text(pool: &PoolConfig) -> String {
    // A new key does not compile until it is listed here.
    let PoolConfig { name, prefixes, gateway, default: _, next: _, drain: _, skip_0_and_255: _, vrf, ipv6 } =
        pool;
    let prefix_pool = digest_format!(
        " PrefixPoolConfig {{ link: {}, delegated: {}, delegated_length: {} }}",
        ipv6.link,
        ipv6.delegated,
        ipv6.delegated_length
    );
    digest_format!("PoolConfig {{ name: {}, prefixes: {}, gateway: {} }}", *name, *prefixes, *gateway)
        + &if_set("vrf", vrf)
        + &when(!ipv6.is_empty(), prefix_pool)
}

fn member_text(it: &MemberConfig) -> String {
    digest_format!("MemberConfig {{ id: {}, address: {}, witness: {} }}", it.id, it.address, it.witness)
}

fn login_text(it: &LoginConfig) -> String {
    let (mut blocks, netmask) = (it.fixed_blocks.clone(), it.netmask_routes);
    blocks.sort();
    digest_format!("LoginConfig {{ pools: {}, ipv4: {}, ipv6: {}", it.pools, it.ipv4, it.ipv6)
        + &digest_format!(", duplicate: {}, shared_users: {}", it.duplicate, it.shared_users)
        + &digest_format!(", strip_realm: {}, default_realm: {}", it.strip_realm, it.default_realm)
        + &when(!blocks.is_empty() || netmask.is_some(), digest_format!(", fixed_blocks: {}", blocks))
        + &when(netmask.is_some(), digest_format!(", netmask_routes: {}", netmask))
        + " }"
}

pub(super) fn policy_text(it: &PolicyConfig) -> String {
    let has_lines = it.line_metric().is_some() || it.metric != 0;
    let later_keys = digest_format!(", line_percent_up: {}", it.line_percent_up)
        + &digest_format!(", line_percent_down: {}", it.line_percent_down)
        + &digest_format!(", line_type: {}, line_overhead: {}", it.line_type, it.line_overhead)
        + &when(has_lines, digest_format!(", multi_line: {}, metric: {}", it.multi_line, it.metric))
        + &digest_format!(", weight: {}, rate_mode: {}", it.weight, it.rate_mode);
    digest_format!("PolicyConfig {{ name: {}", it.name)
        + &when(it.vrf.is_some(), digest_format!(", vrf: {}", it.vrf))
        + &digest_format!(", rate_up: {}, rate_down: {}, burst_up: {}", it.rate_up, it.rate_down, it.burst_up)
        + &digest_format!(", burst_down: {}, filters: {}", it.burst_down, it.filters)
        + &digest_format!(", session_timeout: {}, idle_timeout: {}", it.session_timeout, it.idle_timeout)
        + &when(it.line_metric().is_some() || it.follows_line() || it.weight != 1 || it.polices(), later_keys)
        + " }"
}

fn aggregate_text(it: &AggregateConfig) -> String {
    digest_format!("AggregateConfig {{ name: {}, rate_up: {}", it.name, it.rate_up)
        + &digest_format!(", rate_down: {}, overhead: {}, lacs: {}", it.rate_down, it.overhead, it.lacs)
        + &digest_format!(", realms: {}, policies: {}, classes: {} }}", it.realms, it.policies, it.classes)
}

fn filter_text(it: &FilterConfig) -> String {
    digest_format!("FilterConfig {{ name: {}, rules: {}", it.name, it.rules)
        + &digest_format!(", answer: {}, portal: {} }}", it.answer, it.portal)
}

pub(super) fn lac_text(it: &LacConfig) -> String {
    let calls_any = it.outgoing_calls && it.called_numbers.iter().map(|pattern| pattern.as_str()).eq(["*"]);
    let ipsec = it.ipsec.mode().map_or("", |mode| match mode {
        Mode::Transport => " ipsec Transport",
        Mode::Routed => " ipsec Routed",
    });
    let versions = digest_format!(" versions {} require_digest {}", it.versions, it.require_digest);
    digest_format!("LacConfig {{ name: {}, host_name: {}, addresses: {}", it.name, it.host_name, it.addresses)
        + &digest_format!(", allowed: {}, secret: {}", it.allowed, it.secret)
        + &digest_format!(", require_challenge: {}, permissive: {}", it.require_challenge, it.permissive)
        + &digest_format!(", auth: {}, accept_proxy: {}, radius: {}", it.auth, it.accept_proxy, it.radius)
        + &digest_format!(", max_tunnels: {}, max_sessions: {} }}", it.max_tunnels, it.max_sessions)
        + &when(!calls_any, digest_format!(" outgoing {} {}", it.outgoing_calls, it.called_numbers))
        + ipsec
        + &when(it.mppe != Mppe::Off, digest_format!(" mppe {}", it.mppe))
        + &when(it.versions != [Version::V2], versions)
}

fn user_text(it: &UserConfig) -> String {
    digest_format!("UserConfig {{ name: {}, password: {}, address: {}", it.name, it.password, it.address)
        + &digest_format!(", pool: {}, max_sessions: {} }}", it.pool, it.max_sessions)
        + &if_set("route_tag", &it.route_tag)
        + &if_set("policy", &it.policy)
        + &if_set("vrf", &it.vrf)
        + &if_set("line_group", &it.line_group)
        + &if_set("mppe", &it.mppe)
        + &when(!it.routes.is_empty(), digest_format!(" {}", it.routes))
        + &when(!it.ipv4 || it.ipv6 != UserPrefixes::default(), digest_format!(" {} {}", it.ipv4, it.ipv6))
}

impl Debug for ConfigDigests {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConfigDigests").finish_non_exhaustive()
    }
}

/// Hashes a list of parts. Each part is prefixed with its length, so that different lists never produce the
/// same input.
struct DigestBuilder(Context);

impl DigestBuilder {
    fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    fn of(parts: &[String]) -> [u8; DIGEST_LEN] {
        let mut digest = Self::new();
        parts.iter().for_each(|part| digest.add(part));
        digest.finish()
    }

    fn add(&mut self, part: &str) {
        self.add_bytes(part.as_bytes());
    }

    fn add_bytes(&mut self, part: &[u8]) {
        self.0.update(&(part.len() as u64).to_be_bytes());
        self.0.update(part);
    }

    fn finish(self) -> [u8; DIGEST_LEN] {
        let digest = self.0.finish();
        *digest.as_ref().first_chunk().expect("SHA-256 has 32 octets")
    }
}
