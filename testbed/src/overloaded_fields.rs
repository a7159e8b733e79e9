//! Checks that only `cluster/src/overloaded` accesses the fields of session table records that are reused to
//! store something other than their name says.
//!
//! The fields are public, so the compiler cannot enforce this. The scan is textual: it looks for the fields'
//! names, and [`OTHER_TYPES`] lists the code in which such a name belongs to another type.

use holdfast_testbed::sources::{code_of, crate_sources, relative, without_tests};

/// Paths that may use the fields directly: the accessors, and the sample records for the library's own tests.
const EXEMPT: [&str; 2] = ["cluster/src/overloaded", "cluster/src/testing.rs"];

/// The forbidden field names. Forbidding the list `ncps` also covers the overloaded fields of its `NcpRow`
/// entries, because the accessors return only the ordinary entries of IPCP and IPV6CP.
const FIELDS: [&str; 6] =
    ["expected_response", "protocol_version", "peer_window", "sccrq_hash", "ncps", "opened_ms"];

/// Field names that are too common to forbid everywhere, as (field, type, suffixes). A use is reported only
/// in a literal or pattern of that type, or as `x.field` where `x` ends with one of the suffixes.
const COMMON: [(&str, &str, &[&str]); 2] = [
    ("line", "SessionRow", &["row", "session", "before", "after"]),
    ("host_name", "TunnelUpdate", &["update"]),
];

/// Known false positives, as (file, expression): the field has a forbidden name, but belongs to another type.
const OTHER_TYPES: [(&str, &str); 8] = [
    ("node/aaa/src/accounting/interim_schedule.rs", "session.opened_ms"),
    ("node/dataplane/src/table/updates.rs", "route.opened_ms"),
    ("node/lns/src/admission/sccrq_duplicates.rs", "self.sccrq_hash"),
    ("node/lns/src/admission/sccrq_duplicates.rs", "earlier.sccrq_hash"),
    ("node/lns/src/rows.rs", "link.ncps"),
    ("node/runtime/src/table/forwarding/route_sync/worker.rs", "route.opened_ms"),
    ("node/runtime/src/table/indexes/customer_lines.rs", "route.opened_ms"),
    ("node/src/cli/tunnels.rs", "info.peer_window"),
];

#[test]
fn only_the_accessors_use_overloaded_fields() {
    let (workspace, mut findings) = (crate::manual_checks::workspace(), Vec::new());
    for path in ["cluster", "node"].into_iter().flat_map(|directory| crate_sources(workspace, directory)) {
        let file = relative(workspace, &path);
        if EXEMPT.iter().any(|exempt| file.starts_with(exempt)) {
            continue;
        }
        let uses = raw_uses(&without_tests(&code_of(&path))).into_iter();
        let uses = uses.filter(|found| !OTHER_TYPES.contains(&(&file, found)));
        findings
            .extend(uses.map(|found| format!("{file}: {found}: use an accessor of cluster/src/overloaded")));
    }
    assert_eq!(findings, [""; 0]);
}

fn raw_uses(code: &str) -> Vec<String> {
    let (mut found, mut enclosing) = (Vec::new(), Vec::new());
    for window in tokens(code).windows(4) {
        let [owner, before, name, after] = [window[0], window[1], window[2], window[3]];
        match name {
            "{" | "(" | "[" => enclosing.push(before),
            "}" | ")" | "]" => _ = enclosing.pop(),
            _ => {}
        }
        let common = COMMON.iter().find(|(field, ..)| *field == name);
        if !FIELDS.contains(&name) && common.is_none() {
            continue;
        }
        let within = enclosing.last().copied().unwrap_or_default();
        let is_row = common
            .map_or(["TunnelRow", "TunnelUpdate", "PppRow"].contains(&within), |(_, row, _)| *row == within);
        let is_owner = common.is_none_or(|(_, _, owners)| owners.iter().any(|end| owner.ends_with(end)));
        match before {
            "." if after != "(" && is_owner => found.push(format!("{owner}.{name}")),
            "{" | "," | "mut" | "ref" if is_row => found.push(format!("{within} {{ {name} }}")),
            _ => {}
        }
    }
    found
}

/// Words and single punctuation characters.
fn tokens(code: &str) -> Vec<&str> {
    let is_separator = |character: char| !character.is_alphanumeric() && character != '_';
    let pieces = code.split_inclusive(is_separator);
    let parts = pieces
        .flat_map(|piece| <[&str; 2]>::from(piece.split_at(piece.trim_end_matches(is_separator).len())));
    parts.filter(|token| !token.trim().is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_finds_fields_in_accesses_struct_literals_and_patterns() {
        let code = "fn f() { facts.row\n.line.len(); output.line(x); call.line; x()?.peer_window = 1;
            let PppRow { user: (a, b), ncps, .. } = ppp; Route { opened_ms: 1 };
            TunnelRow { host_name }; TunnelUpdate { host_name: None }; }";
        assert_eq!(
            raw_uses(code),
            ["row.line", "?.peer_window", "PppRow { ncps }", "TunnelUpdate { host_name }"]
        );
    }
}
