//! Describes what changed sections do to online sessions, and to their subscribers' next logins.

use std::collections::{BTreeMap, HashMap};

use holdfast_aaa::accounting::stored_nas;
use holdfast_aaa::filter_names::FilterScope;
use holdfast_api::frontend::human;
use holdfast_cluster::records::{SessionRow, Unverified};
use holdfast_config::{AggregateTerms, Config, FilterConfig, PolicyConfig, UserConfig};
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_table::indexes::directory::SessionIndexEntry;

use super::plan::Finding::{self, Conflict, Effect};

/// The changed sections by name, each before and after. `None` if it was removed.
type Changed<'c, T> = HashMap<&'c str, (&'c T, Option<&'c T>)>;

struct Comparison<'c> {
    old: &'c Config,
    new: &'c Config,
    policies: Changed<'c, PolicyConfig>,
    filters: Changed<'c, FilterConfig>,
    users: Changed<'c, UserConfig>,
    has_other_pools: bool,
    /// The number of sessions for each subject and finding.
    found: BTreeMap<(String, Finding), u64>,
}

pub(super) fn find(shared: &NodeHandles, old: &Config, new: &Config) -> Vec<Finding> {
    let mut comparison = Comparison {
        old,
        new,
        policies: changed(&old.policies, &new.policies, |it| &it.name),
        filters: changed(&old.filters, &new.filters, |it| &it.name),
        users: changed(&old.users, &new.users, |it| &it.name),
        has_other_pools: old.pools != new.pools,
        found: BTreeMap::new(),
    };
    let (directory, mut lacs) = (&shared.directory, HashMap::new());
    for (tunnel, id) in directory.all_sessions() {
        let Some(session) = directory.session(tunnel, id).filter(|it| it.row.is_open()) else { continue };
        let names = lacs.entry(tunnel).or_insert_with(|| {
            directory
                .read_tunnel(tunnel, |facts| [old, new].map(|config| facts.profile_in(config).to_owned()))
        });
        if let Some([before, after]) = names {
            comparison.session(&session, [before, after]);
        }
    }
    let sentence = |((subject, mut finding), count): ((String, Finding), u64)| {
        let (Conflict(text) | Effect(text)) = &mut finding;
        *text = format!("{subject}, {}: {text}", human::count(count, "online session"));
        finding
    };
    comparison.found.into_iter().map(sentence).collect()
}

fn changed<'c, T: PartialEq>(old: &'c [T], new: &'c [T], name: fn(&T) -> &String) -> Changed<'c, T> {
    let new: HashMap<_, _> = new.iter().map(|it| (name(it), it)).collect();
    let pairs = old.iter().map(|it| (name(it).as_str(), (it, new.get(name(it)).copied())));
    pairs.filter(|(_, (old, new))| Some(*old) != *new).collect()
}

impl Comparison<'_> {
    fn note(&mut self, subject: impl ToString, effect: impl Into<String>) {
        *self.found.entry((subject.to_string(), Effect(effect.into()))).or_default() += 1;
    }

    fn session(&mut self, session: &SessionIndexEntry, lacs: [&str; 2]) {
        let (old, new, row) = (self.old, self.new, &*session.row);
        self.accounting(row);
        match [old, new].map(|config| config.login.withheld_network(row)) {
            [None, Some(network)] => {
                self.note(format_args!("netmask {network}"), "the route is withdrawn at once")
            }
            [Some(network), None] => {
                self.note(format_args!("netmask {network}"), "the network is routed at once")
            }
            _ => {}
        }
        match SessionKind::of(row) {
            SessionKind::Site(site) => match new.site(&site.name) {
                None => self.note("site", "ended, because the section is gone"),
                same if same == old.site(&site.name) => self.service(row),
                Some(_) => self.note("site", "the change applies to the next call"),
            },
            SessionKind::Ethernet => {
                let name = row.ethernet.as_ref().map_or("", |circuit| &circuit.name);
                match [old, new].map(|config| config.pseudowires.iter().find(|wire| wire.name == name)) {
                    [before, after] if before == after => {}
                    [_, None] => self.note("pseudowire", "ended, because the section is gone"),
                    _ => self.note("pseudowire", "the change applies at once, and may restart the session"),
                }
            }
            kind if kind.caller().is_some() => {}
            _ if row.grant.unverified.as_deref().is_some_and(Unverified::is_outage)
                && !new.has_outage_policy(lacs[1], row.user().unwrap_or_default()) =>
            {
                self.note("unverified", "ended, because no outage_policy applies any more");
            }
            SessionKind::Terminated | SessionKind::Switched(_) => {
                self.service(row);
                self.aggregates(row, lacs);
                self.next_login(row.user().unwrap_or_default(), lacs);
                self.address(session);
            }
        }
    }

    fn service(&mut self, row: &SessionRow) {
        let service = &row.grant.service;
        for name in holdfast_aaa::policy::stored_names(&service.policy) {
            let Some((old, new)) = self.policies.get(name).copied() else { continue };
            for effect in policy_effects(old, new) {
                self.note(format_args!("policy {name}"), effect);
            }
        }
        for name in &service.filters {
            let is_changed = |name: &str| self.filters.get(name).is_some_and(|(_, new)| new.is_some());
            if let Some((name, _)) = FilterScope::resolve(name, is_changed) {
                self.note(format_args!("filter {name}"), "the change applies at once");
            }
        }
    }

    fn aggregates(&mut self, row: &SessionRow, lacs: [&str; 2]) {
        let Some(ppp) = &row.ppp else { return };
        let policy = &row.grant.service.policy;
        let [before, after] = [(self.old, lacs[0]), (self.new, lacs[1])].map(|(config, lac)| {
            let terms = AggregateTerms { lac, user: &ppp.user, policy, classes: &row.grant.classes };
            let number = |name: &str| {
                config.aggregates.iter().position(|it| it.name == name).map_or(0, |at| at as u8 + 1)
            };
            config
                .membership(&terms, number)
                .numbers
                .map(|number| config.aggregates.get(usize::from(number).checked_sub(1)?))
        });
        let removed = holdfast_aaa::policy::stored_names(policy)
            .find(|name| matches!(self.policies.get(name), Some((_, None))));
        for pair in before.into_iter().zip(after) {
            match (pair, removed) {
                ((Some(old), _), Some(policy)) if old.policies.iter().any(|it| it == policy) => {
                    let text = format!(
                        "the limit would end with [[policy]] \"{policy}\"; keep that policy, also in the aggregate, \
                         until no session uses it"
                    );
                    *self.found.entry((format!("aggregate {}", old.name), Conflict(text))).or_default() += 1;
                }
                ((Some(old), None), _) => {
                    self.note(format_args!("aggregate {}", old.name), "the limit ends at once")
                }
                ((old, Some(new)), _) if old != Some(new) => {
                    self.note(format_args!("aggregate {}", new.name), "the new limit applies at once");
                }
                _ => {}
            }
        }
    }

    fn next_login(&mut self, user: &[u8], lacs: [&str; 2]) {
        let both = [(self.old, lacs[0]), (self.new, lacs[1])];
        match both.map(|(config, lac)| config.forward(lac, Some(user))) {
            [None, None] => {}
            // A new share changes nothing for those who remain in it.
            [Some(old), Some(new)] if old.switches_like(new) => return,
            [_, Some(new)] => {
                return self
                    .note(format_args!("forward {}", new.name), "the section applies from the next login");
            }
            [Some(old), None] => {
                self.note(format_args!("forward {}", old.name), "the next login is not switched")
            }
        }
        match both.map(|(config, lac)| config.radius_groups(lac, user)) {
            [old, new] if old == new => {}
            [_, []] => self.note("authentication", "the next login goes to the local users"),
            [_, new] => self.note(
                "authentication",
                format!("the next login goes to the RADIUS group {}", new.join(", ")),
            ),
        }
        match both.map(|(config, _)| config.realm_of(user)) {
            [Some(old), None] => {
                self.note(format_args!("realm {}", old.name), "the next login gets the default settings")
            }
            [old, Some(new)] if old != Some(new) => {
                self.note(format_args!("realm {}", new.name), "the section applies from the next login");
            }
            _ => {}
        }
        if str::from_utf8(user).is_ok_and(|name| self.users.contains_key(name)) {
            self.note("user", "nothing changes until the next login, or \"holdfast disconnect --user NAME\"");
        }
    }

    fn accounting(&mut self, row: &SessionRow) {
        let Some(group) = holdfast_aaa::accounting::server_group(row) else {
            return;
        };
        let has_server = |config| stored_nas::has_accounting(config, group);
        if has_server(self.old) && !has_server(self.new) {
            self.note(
                format_args!("radius group {group}"),
                "accounting records wait once no member has this group, and move to a file after a day; keep the group \
                 until the sessions have ended",
            );
        }
    }

    fn address(&mut self, session: &SessionIndexEntry) {
        let Some(address) = session.address.filter(|_| self.has_other_pools) else { return };
        let pools = [self.old, self.new].map(|config| {
            config.pools.iter().find(|pool| pool.prefixes.iter().any(|net| net.contains(&address)))
        });
        match pools {
            [Some(old), None] => {
                self.note(format_args!("pool {}", old.name), "the address stays until the session ends")
            }
            [Some(old), Some(new)] if old.name != new.name => {
                self.note(
                    format_args!("pool {}", old.name),
                    "the address stays, but RADIUS must use the pool's new name",
                );
            }
            _ => {}
        }
    }
}

fn policy_effects(old: &PolicyConfig, new: Option<&PolicyConfig>) -> Vec<&'static str> {
    let Some(new) = new else {
        let removed = "rates and filters stay, weight and rate_mode return to their defaults, and RADIUS must stop naming it";
        let withdrawn = "aftr_name, nat64_prefix and dhcpv6_options end at the CPE's next request";
        return [removed].into_iter().chain(old.cpe_options().map(|_| withdrawn)).collect();
    };
    let rates = |it: &PolicyConfig| (it.rate_up, it.rate_down, it.burst_up, it.burst_down, it.line_rates());
    let [before, after] = [old, new]
        .map(|it| (&it.filters, &it.vrf, it.session_timeout, it.idle_timeout, it.multi_line, it.metric));
    let effects = [
        (rates(old) != rates(new), "the new rates apply at the next login, or with --apply-rates"),
        (before != after, "filters, timeouts, VRF and multi_line change at the next login"),
        ((old.weight, old.rate_mode) != (new.weight, new.rate_mode), "weight and rate_mode apply at once"),
        (old.ipv4 != new.ipv4, "ipv4 changes at the next login"),
        (
            old.cpe_options() != new.cpe_options(),
            "aftr_name, nat64_prefix and dhcpv6_options apply at the CPE's next request",
        ),
    ];
    effects.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
}

#[cfg(test)]
mod tests {
    use holdfast_config::test_config;

    use super::*;

    #[test]
    fn change_or_removal_of_a_policy_names_the_options_of_the_cpe() {
        let [plain, ds_lite] = ["", "aftr_name = 'aftr.isp.example'"]
            .map(|more| test_config::with(&format!("[[policy]]\nname = 'a'\n{more}\n")).policies.remove(0));
        let names_them = |effects: Vec<&str>| effects.iter().any(|text| text.contains("aftr_name"));
        assert!(names_them(policy_effects(&plain, Some(&ds_lite))));
        assert!(names_them(policy_effects(&ds_lite, None)));
        assert!(!names_them(policy_effects(&ds_lite, Some(&ds_lite))));
        assert!(!names_them(policy_effects(&plain, None)));
    }
}
