//! Reads the names of VRFs from the attributes of an Access-Accept or a CoA request.

use holdfast_config::radius_attributes::{Action, AddressingAttribute};
use holdfast_lns::rows::vrf::VrfSettings;

use super::attribute_results::Outcome;
use super::classification::ClassifiedAttribute;
use crate::Policies;

pub const UNKNOWN: &str = "the configuration has no [[vrf]] with this name";

/// Adds the VRF names in an attribute to `settings`. Returns a rejection if one of them is not configured.
pub fn read(
    item: &ClassifiedAttribute<'_>,
    policies: &Policies,
    settings: &mut VrfSettings,
) -> Option<Outcome> {
    let list = if item.action == Action::Vrf { &mut settings.named } else { &mut settings.of_routes };
    for name in names(item) {
        match name {
            Some(name) if policies.knows_vrf(name) => list.push(name.to_owned()),
            Some(_) => return Some(Outcome::Rejected(UNKNOWN)),
            None => return Some(Outcome::Rejected("must name exactly one VRF")),
        }
    }
    None
}

/// The VRF names in an attribute, with `None` where one is missing.
pub fn names<'a>(item: &ClassifiedAttribute<'a>) -> Vec<Option<&'a str>> {
    let words = || Vec::from_iter(item.value.text().unwrap_or_default().split_ascii_whitespace());
    let names = match item.action {
        Action::Vrf => vec![selected(item, &words())],
        Action::Network(AddressingAttribute::Route | AddressingAttribute::Route6) => of_route(&words()),
        _ => Vec::new(),
    };
    // Junos writes "logical-system:routing-instance".
    names.into_iter().map(|name| name.map(|name| name.strip_prefix("default:").unwrap_or(name))).collect()
}

fn selected<'a>(item: &ClassifiedAttribute<'_>, words: &[&'a str]) -> Option<&'a str> {
    let is_command = item.name.key().contains('=');
    match words {
        [name] => Some(name),
        [keyword, name] if is_command && keyword.eq_ignore_ascii_case("forwarding") => Some(name),
        _ => None,
    }
}

fn of_route<'a>(words: &[&'a str]) -> Vec<Option<&'a str>> {
    let keywords = words.iter().enumerate().filter(|(_, word)| word.eq_ignore_ascii_case("vrf"));
    keywords.map(|(at, _)| words.get(at + 1).copied()).collect()
}
