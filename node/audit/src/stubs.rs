//! Drafts the sections that replies name and the configuration lacks. `holdfast check` refuses each until it is filled in.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use holdfast_aaa::filter_names::FilterScope;
use holdfast_aaa::radius::attribute_results::{AttributeResult, Outcome};
use holdfast_aaa::radius::vrf_names;
use holdfast_config::radius_attributes::{
    Action, AddressingAttribute as Network, RateOrFilterAttribute as Service,
};
use holdfast_config::{Config, DEFAULT_VRF};
use toml_edit::Value;

const FILL_IN: &str = "\"FILL IN\"";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Section {
    Policy,
    Filter,
    Pool,
    Vrf,
}

/// A name that a reply uses and the configuration lacks.
#[derive(Debug)]
pub(crate) struct Missing {
    pub section: Section,
    pub name: String,
    /// The keys to fill in.
    keys: &'static [&'static str],
}

/// The missing sections by their names.
#[derive(Debug, Default)]
pub(crate) struct Stubs(BTreeMap<(Section, String), Stub>);

#[derive(Debug)]
struct Stub {
    keys: BTreeSet<&'static str>,
    vrf: Option<String>,
}

impl Missing {
    pub(crate) fn of(finding: &AttributeResult<'_>, config: &Config) -> Option<Self> {
        let missing = |section, name: &str, keys| Some(Self { section, name: name.to_owned(), keys });
        let pool = |keys| {
            let name =
                finding.item.value.text().ok().filter(|name| config.pools.iter().all(|it| it.name != *name));
            missing(Section::Pool, name?, keys)
        };
        match (&finding.outcome, finding.item.action) {
            (Outcome::UnknownName(name), action) => {
                let name =
                    FilterScope::resolve(&name.0, |it| it != name.0).map_or(&*name.0, |(name, _)| name);
                match action {
                    Action::Service(
                        Service::Policy(_)
                        | Service::ServicePolicy
                        | Service::Throttle
                        | Service::AccountInfo,
                    ) => missing(Section::Policy, name, &["rate_down", "rate_up"]),
                    _ => missing(Section::Filter, name, &["rules"]),
                }
            }
            (Outcome::Rejected(vrf_names::UNKNOWN), _) => missing(Section::Vrf, vrf_of(finding)?, &["id"]),
            (Outcome::Applied, Action::Network(Network::Pool { .. })) => pool(&["prefixes"]),
            (
                Outcome::Applied | Outcome::Ignored(_),
                Action::Network(Network::LinkPool | Network::StatefulPool),
            ) => pool(&["link_prefixes"]),
            (Outcome::Applied | Outcome::Ignored(_), Action::Network(Network::DelegatedPool)) => {
                pool(&["delegated_prefixes"])
            }
            _ => None,
        }
    }
}

/// The VRF that an attribute names.
pub(crate) fn vrf_of<'a>(finding: &AttributeResult<'a>) -> Option<&'a str> {
    vrf_names::names(&finding.item).into_iter().flatten().find(|name| *name != DEFAULT_VRF)
}

impl Section {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Policy => "policy",
            Self::Filter => "filter",
            Self::Pool => "pool",
            Self::Vrf => "vrf",
        }
    }
}

impl Stubs {
    /// `vrf` is that of the reply.
    pub(crate) fn add(&mut self, missing: Missing, vrf: Option<&str>) {
        let vrf = vrf.filter(|_| missing.section == Section::Pool).map(str::to_owned);
        self.0
            .entry((missing.section, missing.name))
            .or_insert(Stub { keys: BTreeSet::new(), vrf })
            .keys
            .extend(missing.keys);
    }

    pub(crate) fn to_toml(&self) -> String {
        let mut text = String::new();
        for ((section, name), Stub { keys, vrf }) in &self.0 {
            // Wherever a filter can be named, a policy can be too.
            if *section == Section::Filter && self.0.contains_key(&(Section::Policy, name.clone())) {
                continue;
            }
            _ = writeln!(text, "\n[[{}]]\nname = {}", section.name(), Value::from(name));
            vrf.iter().for_each(|vrf| _ = writeln!(text, "vrf = {}", Value::from(vrf)));
            for key in keys {
                _ = match section {
                    Section::Policy | Section::Vrf => writeln!(text, "{key} = {FILL_IN}"),
                    Section::Filter | Section::Pool => writeln!(text, "{key} = [{FILL_IN}]"),
                };
            }
            if *section == Section::Pool {
                text += "default = false\n";
            }
        }
        text
    }
}
