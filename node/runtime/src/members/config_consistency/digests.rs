//! Computes and encodes the configuration digests that members exchange.

use std::fmt::Debug;

use holdfast_cluster::limits::ISOLATION_LIMIT_S;
use holdfast_config::{
    Config, DefaultPools, LacConfig, LoginConfig, Mppe, PolicyConfig, PoolConfig, UserConfig, UserPrefixes,
    Version,
};
use ring::digest::{Context, SHA256};

/// Length of one digest in bytes.
pub(super) const DIGEST_LEN: usize = 16;

/// The format version of the encoded digests. Digests in another format are ignored, and the newer release
/// must do the comparison.
const VERSION: u8 = 1;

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
        let mut members: Vec<_> = config.members.iter().map(|member| format!("{member:?}")).collect();
        members.sort_unstable();
        let limit = config.cluster.as_ref().map(|cluster| cluster.isolation_limit);
        // Omit the default value, so that the digest matches that of a release without this key.
        if let Some(limit) = limit.filter(|limit| limit.as_secs() != ISOLATION_LIMIT_S) {
            members.push(format!("{limit:?}"));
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
        // Include these keys only if they are set, so that the digest matches that of a release without them.
        if config.login != LoginConfig::default() {
            let mut login = config.login.clone();
            login.fixed_blocks.sort();
            // Remove unset keys that earlier releases do not have, so that the digests match.
            let text = format!("{login:?}").replace(", netmask_routes: None", "");
            subscribers.add(&text.replace(", fixed_blocks: [] }", " }"));
        }
        for lac in config.lacs.iter().filter(|lac| lac.pools != DefaultPools::default()) {
            subscribers.add(&format!("{:?}", (&lac.name, &lac.pools)));
        }
        for pool in config.pools.iter().filter(|pool| !pool.default || pool.next.is_some()) {
            subscribers.add(&format!("{:?}", (&pool.name, pool.default, &pool.next)));
        }
        for policy in &config.policies {
            subscribers.add(&policy_text(policy));
        }
        for aggregate in &config.aggregates {
            subscribers.add(&format!("{aggregate:?}"));
        }
        for filter in &config.filters {
            subscribers.add(&format!("{filter:?}"));
        }
        Self {
            pools: DigestBuilder::of(&pools),
            members: DigestBuilder::of(&members),
            subscribers: subscribers.finish(),
        }
    }

    /// Encodes the digests for other members.
    pub fn encode(&self) -> Vec<u8> {
        let mut octets = vec![VERSION];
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
        (*version == VERSION).then_some(Self { pools: *pools, members: *members, subscribers: *subscribers })
    }
}

/// Returns the text that is hashed for a pool. It omits `drain`, which may be set on one node at a time. A
/// pool without IPv6 has the same text as in releases without IPv6 support.
fn pool_text(pool: &PoolConfig) -> String {
    let PoolConfig { name, prefixes, gateway, default: _, next: _, drain: _, skip_0_and_255: _, vrf, ipv6 } =
        pool;
    let ipv4 = format!("PoolConfig {{ name: {name:?}, prefixes: {prefixes:?}, gateway: {gateway} }}");
    let ipv4 = vrf.iter().fold(ipv4, |text, vrf| format!("{text} vrf {vrf:?}"));
    match ipv6.is_empty() {
        true => ipv4,
        false => format!("{ipv4} {ipv6:?}"),
    }
}

/// Returns the text that is hashed for a policy. The keys from `line_percent_up` on are included only if they
/// are set, to match releases without them.
pub(super) fn policy_text(policy: &PolicyConfig) -> String {
    let text = format!("{policy:?}").replace(", vrf: None", "");
    if policy.line_metric().is_some() {
        return text;
    }
    let text = text.replace(", multi_line: Off, metric: 0", "");
    match text.rsplit_once(", line_percent_up: ") {
        Some((earlier_keys, _)) if !policy.follows_line() && policy.weight == 1 && !policy.polices() => {
            format!("{earlier_keys} }}")
        }
        _ => text,
    }
}

/// Returns the text that is hashed for a LAC profile. It omits the secret, which `Debug` redacts, and the
/// path settings, which may differ per node.
pub(super) fn lac_text(lac: &LacConfig) -> String {
    let LacConfig {
        name,
        host_name,
        addresses,
        allowed,
        secret,
        require_challenge,
        permissive,
        ipsec,
        mppe,
        versions,
        require_digest,
        previous_secret: _,
        cookie: _,
        outgoing_calls,
        called_numbers,
        auth,
        accept_proxy,
        radius,
        pools: _,
        max_tunnels,
        max_sessions,
        path_mtu: _,
        probe_interval: _,
    } = lac;
    // Include these keys only if they are set, so that the digest matches that of a release without them.
    let is_default = *outgoing_calls && called_numbers.iter().map(|pattern| pattern.as_str()).eq(["*"]);
    let outgoing = match is_default {
        true => String::new(),
        false => format!(" outgoing {outgoing_calls} {called_numbers:?}"),
    };
    let ipsec = ipsec.mode().map_or_else(String::new, |mode| format!(" ipsec {mode:?}"));
    let versions = match versions[..] {
        [Version::V2] => String::new(),
        _ => format!(" versions {versions:?} require_digest {require_digest}"),
    };
    let mppe = match mppe {
        Mppe::Off => String::new(),
        mppe => format!(" mppe {mppe:?}"),
    };
    format!(
        "LacConfig {{ name: {name:?}, host_name: {host_name:?}, addresses: {addresses:?}, allowed: {allowed:?}, secret: {secret:?}, \
         require_challenge: {require_challenge:?}, permissive: {permissive:?}, auth: {auth:?}, accept_proxy: {accept_proxy:?}, \
         radius: {radius:?}, max_tunnels: {max_tunnels:?}, max_sessions: {max_sessions:?} }}{outgoing}{ipsec}{mppe}{versions}"
    )
}

/// Returns the text that is hashed for a user, without the password, which `Debug` redacts. A user without
/// newer keys has the same text as in earlier releases.
fn user_text(user: &UserConfig) -> String {
    let UserConfig {
        name,
        password,
        address,
        pool,
        max_sessions,
        policy,
        vrf,
        line_group,
        routes,
        route_tag,
        mppe,
        ipv4,
        ipv6,
    } = user;
    let mut text = format!(
        "UserConfig {{ name: {name:?}, password: {password:?}, address: {address:?}, pool: {pool:?}, max_sessions: {max_sessions:?} }}"
    );
    if let Some(tag) = route_tag {
        text += &format!(" route_tag {tag}");
    }
    if let Some(policy) = policy {
        text += &format!(" policy {policy:?}");
    }
    if let Some(vrf) = vrf {
        text += &format!(" vrf {vrf:?}");
    }
    if let Some(group) = line_group {
        text += &format!(" line_group {group:?}");
    }
    if let Some(mppe) = mppe {
        text += &format!(" mppe {mppe:?}");
    }
    if !routes.is_empty() {
        text += &format!(" {routes:?}");
    }
    if !*ipv4 || *ipv6 != UserPrefixes::default() {
        text += &format!(" {ipv4} {ipv6:?}");
    }
    text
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
