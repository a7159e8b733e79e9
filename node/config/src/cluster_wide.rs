//! The settings that must be equal on all members of a cluster.
//!
//! Every declared key is compared unless [`PER_NODE`] lists it, so a new key needs no change here. A new section does
//! not compile until it is listed.

use std::any::Any;
use std::fmt::Debug;
use std::net::SocketAddr;

use crate::keys::DeclaredSection;
use crate::{Config, Secret, Transport};

/// The keys that may differ between members, because they describe the host or its place in the network.
const PER_NODE: &[(&str, &[&str])] = &[
    (
        "[node]",
        &["name", "id", "data_dir", "listen", "shards", "host_name", "reload_on_change", "auto_finalize"],
    ),
    ("[tun]", &["name", "enabled", "offload", "conntrack", "linger", "fast_path"]),
    ("[api]", &["socket"]),
    ("[cluster]", &["listen", "ca", "certificate", "key", "join", "failure_timeout"]),
    ("[ipsec]", &["interfaces"]),
    (
        "[anycast]",
        &[
            "local_as",
            "neighbour_as",
            "neighbours",
            "lac_neighbours",
            "core_neighbours",
            "password",
            "bfd_interval",
            "bfd_multiplier",
            "router_id",
            "bird_socket",
            "table",
        ],
    ),
    ("[history]", &["megabytes", "timeline_megabytes"]),
    ("[quality]", &["cpu_percent", "megabytes"]),
    ("[web]", &["listen", "certificate"]),
    ("[[lac]]", &["path_mtu"]),
    ("[[vrf]]", &["device", "table", "neighbours", "neighbour_as", "password"]),
];

/// A callback that receives a section's header, a key and the key's value, which may be a secret.
type SettingVisitor<'a> = &'a mut dyn FnMut(&'static str, &'static str, &[u8]);

impl Config {
    /// The pseudo-key under which the number of occurrences of a section is reported.
    pub const ENTRIES: &str = "";

    /// Visits every value that must be equal on all members. Sections that this node does not use are left out.
    // Longer than usual, because it is a table of all sections.
    pub fn visit_shared(&self, visit: SettingVisitor<'_>) {
        let Self {
            node,
            tun,
            api,
            cluster,
            l2tp,
            ipsec,
            ppp,
            aaa,
            radius,
            coa,
            realms,
            login,
            pools,
            vrfs,
            lacs,
            forwards,
            sites,
            pseudowires,
            policies,
            aggregates,
            filters,
            users,
            anycast,
            accounting,
            history,
            quality,
            protect,
            web,
            accounts,
            // The member list is compared through a separate digest, on which automatic membership depends.
            members,
            log: _,
            http: _,
            secret_files: _,
        } = self;
        section(visit, "[cluster]", cluster);
        // Some members may offer no API at all.
        if web.is_some() {
            section(visit, "[web]", web);
            section(visit, "[[account]]", sorted(accounts, |item| &item.name));
        }
        if members.iter().any(|member| member.id == node.id && member.witness) {
            return;
        }
        section(visit, "[node]", [node]);
        section(visit, "[tun]", [tun]);
        section(visit, "[api]", [api]);
        section(visit, "[l2tp]", [l2tp]);
        section(visit, "[ipsec]", [ipsec]);
        section(visit, "[ppp]", [ppp]);
        section(visit, "[login]", [login]);
        section(visit, "[aaa]", [aaa]);
        section(visit, "[coa]", [coa]);
        section(visit, "[anycast]", anycast);
        section(visit, "[accounting]", [accounting]);
        section(visit, "[history]", [history]);
        section(visit, "[quality]", [quality]);
        section(visit, "[protect]", [protect]);
        section(visit, "[[pool]]", pools);
        section(visit, "[[vrf]]", sorted(vrfs, |item| &item.name));
        section(visit, "[[lac]]", lacs);
        section(visit, "[[forward]]", forwards);
        section(visit, "[[aggregate]]", aggregates);
        section(visit, "[[rate_attribute]]", &aaa.attributes.rates);
        section(visit, "[[radius]]", sorted(radius, |item| &item.label));
        section(visit, "[[realm]]", sorted(realms, |item| &item.name));
        section(visit, "[[coa_client]]", sorted(&coa.policy.clients, |item| &item.label));
        section(visit, "[[site]]", sorted(sites, |item| &item.name));
        section(visit, "[[pseudowire]]", sorted(pseudowires, |item| &item.name));
        section(visit, "[[policy]]", sorted(policies, |item| &item.name));
        section(visit, "[[filter]]", sorted(filters, |item| &item.name));
        section(visit, "[[user]]", sorted(users, |item| &item.name));
    }
}

/// Sorts sections by name, so that members agree even if their files list them in a different order.
fn sorted<T>(entries: &[T], name: fn(&T) -> &String) -> Vec<&T> {
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|entry| name(entry));
    entries
}

fn section<'c, T: DeclaredSection>(
    visit: SettingVisitor<'_>,
    header: &'static str,
    entries: impl IntoIterator<Item = &'c T>,
) {
    let per_node = PER_NODE.iter().find(|(of, _)| *of == header).map_or(&[][..], |(_, keys)| keys);
    let mut count = 0_u64;
    for entry in entries {
        count += 1;
        T::declaration().visit(entry, &mut |key, value, shown| {
            if !per_node.contains(&key) {
                visit(header, key, comparable(key, value, shown).expose());
            }
        });
    }
    visit(header, Config::ENTRIES, &count.to_be_bytes());
}

/// The part of a value that members compare.
fn comparable(key: &str, value: &dyn Any, shown: &dyn Debug) -> Secret {
    let optional = || value.downcast_ref::<Option<Secret>>()?.as_ref();
    if let Some(secret) = value.downcast_ref::<Secret>().or_else(optional) {
        return Secret::new([b"=", secret.expose()].concat());
    }
    // Each node has its own certificate files and addresses.
    if let Some(Transport::Tls(tls)) = value.downcast_ref() {
        return Secret::new(format!("tls {:?}", tls.server_name));
    }
    match value.downcast_ref::<Vec<SocketAddr>>().filter(|_| key == "listen") {
        Some(addresses) => Secret::new([u8::from(addresses.is_empty())]),
        None => Secret::new(format!("{shown:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sections::SECTIONS;

    #[test]
    fn every_per_node_key_exists() {
        for (header, keys) in PER_NODE {
            let section = SECTIONS.iter().find(|section| section.header() == *header).expect(header);
            for key in *keys {
                assert!((section.keys)().iter().any(|it| it.name == *key), "{header} {key}");
            }
        }
    }

    #[test]
    fn all_but_the_per_node_sections_are_compared_between_nodes() {
        let text = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n[[lac]]\nname = \"l\"\nhost_name = \"*\"\n\
                    [[user]]\nname = \"u\"\npassword = \"p\"\n[web]\n";
        let config = Config::parse("h.toml".as_ref(), text, []).expect("valid");
        let mut left = Vec::from_iter(SECTIONS.iter().map(|section| section.header()));
        config.visit_shared(&mut |header, _, _| left.retain(|item| item != header));
        assert_eq!(left, ["[log]", "[http]", "[[member]]"]);
    }

    #[test]
    fn manual_lists_the_per_node_keys() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/member-differences.md");
        let page = std::fs::read_to_string(page).expect("the manual");
        let rows =
            page.lines().filter(|line| line.starts_with("| `[")).filter_map(|row| row.split_once(" | "));
        let mut wrong = Vec::new();
        for (header, per_node) in PER_NODE {
            let row = rows.clone().find(|(sections, _)| sections.contains(&format!("`{header}`")));
            let listed = row.map_or("", |(_, keys)| keys);
            let section = SECTIONS.iter().find(|section| section.header() == *header).expect(header);
            // A key such as `password_file` only supplies the value of another key.
            for key in (section.keys)().iter().map(|key| key.name).filter(|key| !key.ends_with("_file")) {
                let is_listed = listed.contains(&format!("`{key}`")) != listed.starts_with("All");
                // A private key is compared as part of its certificate's value.
                let compared_as = if key == "key" { "certificate" } else { key };
                if is_listed != per_node.contains(&compared_as) {
                    wrong.push(format!("{header} {key}"));
                }
            }
        }
        assert!(wrong.is_empty(), "the manual contradicts PER_NODE: {wrong:?}");
    }
}
