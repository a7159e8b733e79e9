//! Compares two configurations for a reload: which changes apply now, and which need a restart.
//!
//! The declaration of each key specifies whether it needs a restart. This module only formats and sorts the
//! report. The report never contains a secret: a changed password appears as "user ada: password changed".

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::NodeId;

use super::keys::{ChangedSetting, DeclaredSection};
use super::{Config, HttpConfig, MemberConfig};

/// The outcome of comparing the running configuration with a new one.
#[derive(Clone, Debug)]
pub struct ReloadDiff {
    /// The configuration to use from now on: the new one, with the old values of the keys that need a
    /// restart.
    pub config: Config,
    /// The changes that take effect now, one sentence each.
    pub applied: Vec<String>,
    /// The changes that take effect at the next start, one sentence each.
    pub needs_restart: Vec<String>,
}

impl ReloadDiff {
    /// Compares the running configuration with the file's.
    pub fn between(running: &Config, file: &Config) -> Self {
        let (mut report, mut config) = (ReloadDiffBuilder::default(), file.clone());
        report.each_key("node", &running.node, &mut config.node);
        report.each_key("tun", &running.tun, &mut config.tun);
        // In the report, [log] comes first among the applied changes, but after [anycast] among those that
        // need a restart.
        let log = compare(&running.log, &mut config.log).into_iter();
        let (log_at_restart, log_now): (Vec<_>, Vec<_>) = log.partition(|change| change.needs_restart);
        report.changes("log", log_now);
        report.subscriber_settings(running, &mut config);
        report.lists(running, file);
        report.anycast(running, &mut config);
        report.changes("log", log_at_restart);
        report.each_key("api", &running.api, &mut config.api);
        report.cluster(running, &mut config);
        report.http(running, &mut config);
        report.web(running, &mut config);
        for name in file.radius_names() {
            config.set_addresses_of_radius(&name, running.addresses_of_radius(&name));
        }
        config.members = members(running, file);
        report.applied.extend(member_changes(&running.members, &config.members));
        report.needs_restart.extend(member_changes(&config.members, &file.members));
        Self { config, applied: report.applied, needs_restart: report.needs_restart }
    }
}

/// Collects the messages of a [`ReloadDiff`]. Its methods also reset the keys of `new` that need a restart to
/// their old values.
#[derive(Default)]
struct ReloadDiffBuilder {
    applied: Vec<String>,
    needs_restart: Vec<String>,
}

impl ReloadDiffBuilder {
    fn subscriber_settings(&mut self, old: &Config, new: &mut Config) {
        self.each_key("l2tp", &old.l2tp, &mut new.l2tp);
        self.each_key("ipsec", &old.ipsec, &mut new.ipsec);
        self.each_key("ppp", &old.ppp, &mut new.ppp);
        self.as_a_whole("login", &old.login, &mut new.login);
        self.each_key("aaa", &old.aaa, &mut new.aaa);
        if old.aaa.attributes.rates != new.aaa.attributes.rates {
            self.applied.push("rate_attribute: changed".to_owned());
        }
        self.each_key("accounting", &old.accounting, &mut new.accounting);
        self.each_key("history", &old.history, &mut new.history);
        self.each_key("quality", &old.quality, &mut new.quality);
        self.each_key("coa", &old.coa, &mut new.coa);
        self.as_a_whole("protect", &old.protect, &mut new.protect);
    }

    fn lists(&mut self, old: &Config, new: &Config) {
        let (old_clients, new_clients) = (&old.coa.policy.clients, &new.coa.policy.clients);
        let lists = [
            list_changes("pool", &old.pools, &new.pools, |pool| &pool.name),
            list_changes("vrf", &old.vrfs, &new.vrfs, |vrf| &vrf.name),
            list_changes("lac", &old.lacs, &new.lacs, |lac| &lac.name),
            list_changes("forward", &old.forwards, &new.forwards, |forward| &forward.name),
            list_changes("site", &old.sites, &new.sites, |site| &site.name),
            list_changes("pseudowire", &old.pseudowires, &new.pseudowires, |wire| &wire.name),
            list_changes("radius", &old.radius, &new.radius, |server| &server.label),
            list_changes("coa_client", old_clients, new_clients, |client| &client.label),
            list_changes("realm", &old.realms, &new.realms, |realm| &realm.name),
            list_changes("policy", &old.policies, &new.policies, |policy| &policy.name),
            list_changes("aggregate", &old.aggregates, &new.aggregates, |aggregate| &aggregate.name),
            list_changes("mediation", &old.mediation, &new.mediation, |device| &device.name),
            list_changes("filter", &old.filters, &new.filters, |filter| &filter.name),
            list_changes("user", &old.users, &new.users, |user| &user.name),
            list_changes("account", &old.accounts, &new.accounts, |account| &account.name),
        ];
        self.applied.extend(lists.into_iter().flatten());
    }

    fn anycast(&mut self, old: &Config, new: &mut Config) {
        match (&old.anycast, &mut new.anycast) {
            (Some(old), Some(new)) => self.as_a_whole("anycast", old, new),
            _ => self.added_or_removed("anycast", &old.anycast, &mut new.anycast),
        }
    }

    fn cluster(&mut self, old: &Config, new: &mut Config) {
        match (&old.cluster, &mut new.cluster) {
            (Some(old), Some(new)) => self.each_key("cluster", old, new),
            _ => self.added_or_removed("[cluster]", &old.cluster, &mut new.cluster),
        }
    }

    fn web(&mut self, old: &Config, new: &mut Config) {
        match (&old.web, &mut new.web) {
            (Some(old), Some(new)) => self.each_key("web", old, new),
            _ => self.added_or_removed("[web]", &old.web, &mut new.web),
        }
    }

    /// Reports changes of `[http]`. A missing section is treated as an empty `listen` list.
    fn http(&mut self, old: &Config, new: &mut Config) {
        let [before, mut after] = [old, &*new].map(|config| {
            let (listen, tls) = (Vec::new(), None);
            config.http.clone().unwrap_or(HttpConfig { listen, tls })
        });
        self.each_key("http", &before, &mut after);
        new.http = old.http.is_some().then_some(after);
    }

    /// Reports each changed key with its old and its new value.
    fn each_key<T: DeclaredSection>(&mut self, section: &str, old: &T, new: &mut T) {
        self.changes(section, compare(old, new));
    }

    /// Reports only that the section has changed.
    fn as_a_whole<T: DeclaredSection>(&mut self, section: &str, old: &T, new: &mut T) {
        let timings: BTreeSet<bool> = compare(old, new).iter().map(|change| change.needs_restart).collect();
        for needs_restart in timings {
            self.add(needs_restart, format!("{section}: changed"));
        }
    }

    /// Reports an added or removed optional section as needing a restart, and resets `new` to `old` until
    /// then.
    fn added_or_removed<T: Clone>(&mut self, section: &str, old: &Option<T>, new: &mut Option<T>) {
        if old.is_some() != new.is_some() {
            let what = if new.is_some() { "added" } else { "removed" };
            self.needs_restart.push(format!("{section}: {what}"));
            new.clone_from(old);
        }
    }

    fn changes(&mut self, section: &str, changes: Vec<ChangedSetting>) {
        for change in changes {
            self.add(change.needs_restart, format!("{section}.{change}"));
        }
    }

    fn add(&mut self, needs_restart: bool, text: String) {
        match needs_restart {
            true => self.needs_restart.push(text),
            false => self.applied.push(text),
        }
    }
}

fn differences<T: DeclaredSection>(old: &T, new: &T) -> Vec<ChangedSetting> {
    let mut changes = Vec::new();
    T::declaration().compare(old, new, &mut changes);
    changes
}

/// Returns the differences, and resets the keys of `new` that need a restart to their old values.
fn compare<T: DeclaredSection>(old: &T, new: &mut T) -> Vec<ChangedSetting> {
    let changes = differences(old, new);
    T::declaration().keep_running(old, new);
    changes
}

/// Returns the members to use after the reload. They come from the file, except that a change of this node's
/// own address needs a restart.
fn members(running: &Config, file: &Config) -> Vec<MemberConfig> {
    let own = running.node.id;
    let cluster = |config: &Config| config.cluster.as_ref().map(|cluster| cluster.id.clone());
    if file.node.id != own || cluster(file).is_none() || cluster(file) != cluster(running) {
        // The file has a different node ID or cluster ID, or no `[cluster]`, so its member list does not
        // apply to this process.
        return running.members.clone();
    }
    let to_run_with = |member: &MemberConfig| {
        let is_own = |earlier: &&MemberConfig| earlier.id == member.id && earlier.id == own;
        let address = running.members.iter().find(is_own).map(|own| &own.address);
        MemberConfig { address: address.unwrap_or(&member.address).clone(), ..member.clone() }
    };
    file.members.iter().map(to_run_with).collect()
}

/// Describes the added, removed and changed members, sorted by ID.
fn member_changes(old: &[MemberConfig], new: &[MemberConfig]) -> Vec<String> {
    let index = |members: &[MemberConfig]| -> BTreeMap<NodeId, MemberConfig> {
        members.iter().map(|member| (member.id, member.clone())).collect()
    };
    let (old, new) = (index(old), index(new));
    let ids: BTreeSet<&NodeId> = old.keys().chain(new.keys()).collect();
    let mut texts = Vec::new();
    for id in ids {
        match (old.get(id), new.get(id)) {
            (Some(old), Some(new)) => {
                texts.extend(differences(old, new).iter().map(|change| format!("member {id}: {change}")));
            }
            (None, Some(new)) => texts.push(format!("member {id}: added, {}", new.address)),
            (Some(_), None) => texts.push(format!("member {id}: removed")),
            (None, None) => {}
        }
    }
    texts
}

/// Describes the added, removed, changed and reordered entries of a list of named sections. A reload applies
/// all keys of such a list.
///
/// Names are looked up in a map, because a file may hold a hundred thousand users.
fn list_changes<'c, T: DeclaredSection>(
    list: &str,
    old: &'c [T],
    new: &'c [T],
    name: fn(&'c T) -> &'c str,
) -> Vec<String> {
    let changes =
        |old: &T, new: &T| -> Vec<&str> { differences(old, new).iter().map(|change| change.key).collect() };
    let index = |items: &'c [T]| -> BTreeMap<&'c str, &'c T> {
        items.iter().map(|item| (name(item), item)).collect()
    };
    let (before, after) = (index(old), index(new));
    let mut texts = Vec::new();
    for removed in before.keys().filter(|key| !after.contains_key(*key)) {
        texts.push(format!("{list} {removed}: removed"));
    }
    for (key, item) in &after {
        match before.get(key).map(|earlier| changes(earlier, item)) {
            None => texts.push(format!("{list} {key}: added")),
            Some(changed) if !changed.is_empty() => {
                texts.push(format!("{list} {key}: {} changed", changed.join(", ")));
            }
            Some(_) => {}
        }
    }
    let order = |items: &'c [T], other: &BTreeMap<&str, &T>| -> Vec<&'c str> {
        items.iter().map(name).filter(|key| other.contains_key(key)).collect()
    };
    if order(old, &after) != order(new, &before) {
        texts.push(format!("[[{list}]]: order changed"));
    }
    texts
}
