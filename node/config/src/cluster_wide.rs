//! The settings that must be equal on all members of a cluster.
//!
//! Every declared key is compared unless it is `per_node()`, so a new key needs no change here. A new section does
//! not compile until it is listed.

use crate::Config;
use crate::keys::DeclaredSection;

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
            mediation,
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
        section(visit, "[[mediation]]", sorted(mediation, |item| &item.name));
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
    let mut count = 0_u64;
    for entry in entries {
        count += 1;
        T::declaration().visit(entry, &mut |key, value| visit(header, key, value));
    }
    visit(header, Config::ENTRIES, &count.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sections::SECTIONS;

    #[test]
    fn all_but_the_per_node_sections_are_compared_between_nodes() {
        let text = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n[[lac]]\nname = \"l\"\nhost_name = \"*\"\n\
                    [[user]]\nname = \"u\"\npassword = \"p\"\n[web]\n";
        let config = Config::parse("h.toml".as_ref(), text, []).expect("valid");
        let mut left = Vec::from_iter(SECTIONS.iter().map(|section| section.header()));
        config.visit_shared(&mut |header, _, _| left.retain(|item| item != header));
        assert_eq!(left, ["[log]", "[http]", "[[member]]"]);
    }
}
