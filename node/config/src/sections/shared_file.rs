//! Derives a node's own settings from its `[[member]]`, so that all members can use the same file.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use holdfast_cluster::NodeId;

use super::node_tun_log_api::DEFAULT_NAME;
use super::{coa, http, web};
use crate::load::read::Section;
use crate::{Config, MemberAddress, MemberConfig};

/// Replaced with the node's ID in the paths of certificates and keys.
const ID_PLACEHOLDER: &str = "{id}";

/// Fills in the keys that are not given. `root` has been read.
pub(super) fn complete(config: &mut Config, root: &Section<'_>) {
    let Some(cluster) = &config.cluster else { return };
    // A LAC must see one LNS, whichever member answers.
    fill(root, "node.host_name", &mut config.node.host_name, DEFAULT_NAME.to_owned());
    // A file with this key describes one node, and its other keys keep their plain defaults.
    let is_shared = !root.is_given("cluster.listen");
    if is_shared && !root.is_given("node.id") {
        config.node.id = own_id(config, &cluster.certificate, root);
    }
    expand_paths(config);
    let Some(own) = config.members.iter().find(|member| member.id == config.node.id).cloned() else { return };
    if is_shared {
        derive_addresses(config, &own.address, root);
    }
    let name = own.name.clone().or_else(|| is_shared.then(|| format!("holdfast-{}", own.id)));
    if let Some(name) = name.filter(|_| !root.is_given("node.name")) {
        config.node.name = name;
    }
    if let Some(anycast) = &mut config.anycast {
        fill(root, "anycast.neighbours", &mut anycast.neighbours, own.neighbours);
        fill(root, "anycast.lac_neighbours", &mut anycast.lac_neighbours, own.lac_neighbours);
        fill(root, "anycast.core_neighbours", &mut anycast.core_neighbours, own.core_neighbours);
    }
}

/// The member whose certificate is on this host. Without one, the first member stands in, so that the file can be
/// checked anywhere. A node then fails to load its certificate.
fn own_id(config: &Config, certificate: &Path, root: &Section<'_>) -> NodeId {
    let is_here =
        |member: &&MemberConfig| root.reads_secret_files() && with_id(certificate, member.id).exists();
    let mut found = config.members.iter().filter(is_here);
    let own = found.next().or(config.members.first());
    if found.next().is_some() {
        root.add_error(
            "cluster.certificate",
            "does not tell which member this node is; put {id} into the path and keep only this node's certificate \
             on the host, or set [node] id",
        );
    }
    own.map_or(config.node.id, |member| member.id)
}

fn derive_addresses(config: &mut Config, own: &MemberAddress, root: &Section<'_>) {
    if let Some(cluster) = &mut config.cluster {
        cluster.listen = SocketAddr::new(own.ip().unwrap_or(Ipv4Addr::UNSPECIFIED.into()), own.port());
    }
    // A wildcard address would expose the management ports to subscribers.
    let Some(ip) = own.ip() else { return };
    let on = |port| vec![SocketAddr::new(ip, port)];
    if let (Some(anycast), IpAddr::V4(ip)) = (&mut config.anycast, ip) {
        anycast.router_id.get_or_insert(ip);
    }
    if let Some(http) = &mut config.http {
        fill(root, "http.listen", &mut http.listen, on(http::PORT));
    }
    if let Some(web) = config.web.as_mut().filter(|web| web.tls.is_some()) {
        fill(root, "web.listen", &mut web.listen, on(web::PORT));
    }
    if !config.coa.policy.clients.is_empty() {
        fill(root, "coa.listen", &mut config.coa.listen, on(coa::PORT));
    }
}

fn fill<T>(root: &Section<'_>, key: &str, field: &mut T, value: T) {
    if !root.is_given(key) {
        *field = value;
    }
}

fn expand_paths(config: &mut Config) {
    let https =
        config.http.iter_mut().map(|it| &mut it.tls).chain(config.web.iter_mut().map(|it| &mut it.tls));
    let https = https.flatten().map(|files| [&mut files.certificate, &mut files.key]);
    for path in config.cluster.iter_mut().map(|it| [&mut it.certificate, &mut it.key]).chain(https).flatten()
    {
        *path = with_id(path, config.node.id);
    }
}

fn with_id(path: &Path, id: NodeId) -> PathBuf {
    path.to_str().map_or_else(|| path.into(), |text| text.replace(ID_PLACEHOLDER, &id.to_string()).into())
}
