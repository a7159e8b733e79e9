//! Checks that involve several keys or sections, such as duplicate names and overlapping prefixes.
//!
//! Any list may be very long, so no check compares every pair of entries: names go into sets, and networks
//! into a [`NetIndex`](crate::values::reserved_networks::NetIndex).

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;

use holdfast_cluster::NodeId;

use super::load::read::Reader;
use super::sections::{aaa_radius_realm, cluster, coa, filter, forward, ipsec, ipv6_prefixes, policy, site};
use super::values::{addresses, pem};
use super::{ClusterConfig, Config};
use crate::sections::anycast;
use crate::values::reserved_networks::InfrastructureAddresses;
use pools::pools;
use users::users;

pub use pools::{ends_in_0_or_255, is_host};

mod pools;
mod shadowed_lacs;
mod users;

/// The maximum length of a Unix socket path in bytes: `sun_path` without its terminating NUL.
const SOCKET_PATH_MAX: usize = 107;

/// Runs all checks, and records each error in `reader`.
pub(crate) fn check(config: &Config, reader: &Reader) {
    listen(config, reader);
    if config.api.socket.as_os_str().as_bytes().len() > SOCKET_PATH_MAX {
        reader.mistake(
            "api.socket",
            format!("is longer than {SOCKET_PATH_MAX} bytes, the limit for a Unix socket path"),
        );
    }
    if config.l2tp.retransmit_cap < config.l2tp.first_retransmit {
        reader.mistake("l2tp.retransmit_cap", "must not be shorter than first_retransmit");
    }
    check_unique_names("pool", config.pools.iter().map(|pool| pool.name.as_str()), reader);
    check_unique_names("lac", config.lacs.iter().map(|lac| lac.name.as_str()), reader);
    check_unique_names("policy", config.policies.iter().map(|policy| policy.name.as_str()), reader);
    check_unique_names("filter", config.filters.iter().map(|filter| filter.name.as_str()), reader);
    check_unique_names("user", config.users.iter().map(|user| user.name.as_str()), reader);
    check_unique_names("realm", config.realms.iter().map(|realm| realm.name.as_str()), reader);
    check_unique_names("forward", config.forwards.iter().map(|forward| forward.name.as_str()), reader);
    check_unique_names("site", config.sites.iter().map(|site| site.name.as_str()), reader);
    check_unique_names("pseudowire", config.pseudowires.iter().map(|wire| wire.name.as_str()), reader);
    super::sections::pseudowire::check(config, reader);
    cluster::check(config, reader);
    forward::check(config, reader);
    site::check(config, &InfrastructureAddresses::of(config), reader);
    aaa_radius_realm::check(config, reader);
    coa::check(config, reader);
    if let Some(http) = &config.http {
        check_unique_addresses("http.listen", &http.listen, reader);
    }
    super::sections::web::check(config, reader);
    pools(config, reader);
    super::sections::login::check(config, reader);
    super::sections::vrf::check(config, reader);
    for (space, local_users) in config.users_by_space() {
        addresses::check_pools(space, reader);
        addresses::check_blocks(space, reader);
        ipv6_prefixes::check(space, &local_users, reader);
        users(space, &local_users, reader);
    }
    shadowed_lacs::check(&config.lacs, reader);
    anycast::check(config, reader);
    ipsec::check(config, reader);
    super::sections::mppe::check(config, reader);
    policy::check(config, reader);
    super::sections::unverified::check(config, reader);
    check_unique_names(
        "aggregate",
        config.aggregates.iter().map(|aggregate| aggregate.name.as_str()),
        reader,
    );
    super::sections::aggregate::check(config, reader);
    super::sections::mediation::check(config, reader);
    filter::check(config, reader);
}

/// An error in one of the cluster's certificate or key files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFileError {
    /// The `[cluster]` setting that names the file: `ca`, `certificate` or `key`.
    pub key: &'static str,
    /// The problem and its remedy. It never contains private key material.
    pub text: String,
}

/// Validates the certificate and key files of `[cluster]` for a node. The caller supplies it, because the
/// certificate code is in a higher-level crate.
pub(crate) type CertificateCheck = fn(&ClusterConfig, NodeId) -> Vec<CertificateFileError>;

/// Reports errors in the certificate and key files that the configuration names.
pub(crate) fn check_certificate_files(config: &Config, reader: &Reader, validate: CertificateCheck) {
    let servers = [
        ("http", config.http.as_ref().and_then(|http| http.tls.as_ref())),
        ("web", config.web.as_ref().and_then(|web| web.tls.as_ref())),
    ];
    for (section, files) in servers {
        let Some(files) = files else { continue };
        let certificate = pem::certificates(&files.certificate).err();
        let key = pem::private_key(&files.key).err();
        let wrong = [("certificate", certificate), ("key", key)];
        let wrong = wrong.into_iter().filter_map(|(key, text)| Some((key, text?)));
        wrong.for_each(|(key, text)| reader.mistake(&format!("{section}.{key}"), text));
    }
    let Some(cluster) = &config.cluster else { return };
    let named = [&cluster.ca, &cluster.certificate, &cluster.key];
    if cluster.id.is_empty() || named.iter().any(|path| path.as_os_str().is_empty()) {
        // The missing setting has already been reported.
        return;
    }
    for finding in validate(cluster, config.node.id) {
        reader.mistake(&format!("cluster.{}", finding.key), finding.text);
    }
}

fn listen(config: &Config, reader: &Reader) {
    let listen = &config.node.listen;
    if listen.is_empty() {
        reader.mistake("node.listen", "needs at least one address, such as \"0.0.0.0:1701\"");
    }
    check_unique_addresses("node.listen", listen, reader);
}

/// Reports duplicate addresses in the list `key`.
pub(super) fn check_unique_addresses(key: &str, listen: &[SocketAddr], reader: &Reader) {
    let mut seen = HashSet::new();
    for (index, address) in listen.iter().enumerate() {
        if !seen.insert(address) {
            reader.mistake(&format!("{key}[{index}]"), format!("{address} is listed twice"));
        }
    }
}

/// Reports duplicate names in the sections `[[list]]`. Empty names are skipped, because they have already
/// been reported.
pub(super) fn check_unique_names<'c>(list: &str, names: impl Iterator<Item = &'c str>, reader: &Reader) {
    let mut seen = BTreeMap::new();
    for (index, name) in names.enumerate().filter(|(_, name)| !name.is_empty()) {
        if let Some(first) = seen.insert(name, index) {
            seen.insert(name, first);
            let text = format!("\"{name}\" is already used by [[{list}]] number {} above", first + 1);
            reader.mistake(&format!("{list}[{index}].name"), text);
        }
    }
}
