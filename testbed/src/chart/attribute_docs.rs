//! Generates the tables of docs/radius-attributes.md from the table in the code.

use std::collections::BTreeSet;

use holdfast_config::radius_attributes::table::{AttributeGroup, TABLE};
use holdfast_config::radius_attributes::{Action, SessionAttribute, StoredValue};

pub(crate) const PAGE: &str = "docs/radius-attributes.md";

fn section(action: Action) -> &'static str {
    match action {
        Action::Session(SessionAttribute::Class)
        | Action::Stored(StoredValue { is_changeable: true, .. }) => "Timeouts and accounting",
        Action::Session(_) | Action::Stored(_) => "Login",
        Action::Quota(_) => "Quotas",
        Action::Mppe(_) => "MPPE",
        Action::Network(_) | Action::Vrf => "Addresses, routes and DNS",
        Action::Service(_) => "Rate limits and filters",
        Action::Tunnel(_) => "Tunnel switching",
        Action::Unsupported(_) => "Rejected",
        Action::Ignore | Action::Harmless => "Reported",
    }
}

fn line(row: &AttributeGroup) -> String {
    let names = row.attributes.iter().map(|known| match (known.vendor, known.key) {
        (None, _) => format!("{} ({})", known.name, known.kind),
        (Some(vendor), "") => format!("{} (26.{vendor}.{})", known.name, known.kind),
        (Some(_), key) => format!("`{key}`"),
    });
    format!("| {} | {} |", names.collect::<Vec<_>>().join(", "), row.effect)
}

/// Replaces the rows of the first table below each heading.
pub(crate) fn with_attribute_tables(page: &str) -> Result<String, String> {
    let mut lines = Vec::from_iter(page.lines().map(String::from));
    for heading in BTreeSet::from_iter(TABLE.iter().map(|row| section(row.action))) {
        let mut below =
            lines.iter().zip(1..).skip_while(|(line, _)| line.strip_prefix("## ") != Some(heading));
        let (_, first) =
            below.find(|(line, _)| line.starts_with("|---")).ok_or(format!("{heading} has no table"))?;
        let count = below.take_while(|(line, _)| line.starts_with('|')).count();
        lines.splice(
            first..first + count,
            TABLE.iter().filter(|row| section(row.action) == heading).map(line),
        );
    }
    Ok(lines.join("\n") + "\n")
}

#[cfg(test)]
mod tests {
    use holdfast_host::toolchain::workspace;

    use super::*;

    #[test]
    fn documented_attributes_match_the_table() {
        let page = std::fs::read_to_string(workspace().join(PAGE)).expect("the page exists");
        let outdated = page.replace(&line(&TABLE[0]), "| Two old |\n| rows |");
        assert!(
            with_attribute_tables(&outdated) == Ok(page),
            "regenerate {PAGE}: cargo testbed chart-schema"
        );
    }
}
