//! Compares the tables of docs/radius-attributes.md with the table in the code.

use super::table::{AttributeGroup, TABLE};
use super::{Action, SessionAttribute};

const PAGE: &str = include_str!("../../../../docs/radius-attributes.md");

fn section(action: Action) -> &'static str {
    use SessionAttribute::{Class, Expiry, IdleTimeout, InterimInterval, SessionTimeout};
    match action {
        Action::Session(Class | Expiry | IdleTimeout | InterimInterval | SessionTimeout) => {
            "Timeouts and accounting"
        }
        Action::Session(_) => "Login",
        Action::Quota(_) => "Quotas",
        Action::Mppe(_) => "MPPE",
        Action::Network(_) | Action::Vrf => "Addresses, routes and DNS",
        Action::Service(_) => "Rate limits and filters",
        Action::Tunnel { .. } => "Tunnel switching",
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

/// Returns the rows of the first table below a heading, without its header.
fn documented(heading: &str) -> Vec<&'static str> {
    let below = PAGE.lines().skip_while(|line| line.strip_prefix("## ") != Some(heading));
    let table = below.skip_while(|line| !line.starts_with('|'));
    table.take_while(|line| line.starts_with('|')).skip(2).collect()
}

#[test]
fn documented_attributes_match_the_table() {
    let mut headings: Vec<_> = TABLE.iter().map(|row| section(row.action)).collect();
    headings.sort_unstable();
    headings.dedup();
    let mut outdated = String::new();
    for heading in headings {
        let rows = TABLE.iter().filter(|row| section(row.action) == heading);
        let expected: Vec<String> = rows.map(line).collect();
        if documented(heading) != expected {
            outdated += &format!("## {heading}\n{}\n", expected.join("\n"));
        }
    }
    assert!(outdated.is_empty(), "these tables should read:\n{outdated}");
}
