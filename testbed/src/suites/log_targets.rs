//! Checks that the log targets are exactly those in `testbed/log-targets.txt`.
//!
//! Operators name targets in `[log] level` and in their log filters. A statement without an explicit target
//! would use its module path, and would change its target silently when the file is renamed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::purity::{code_of, crate_sources, relative, without_tests};

const LIST: &str = include_str!("../../log-targets.txt");
const MACROS: [&str; 8] = ["trace", "debug", "info", "warn", "error", "event", "span", "throttled"];

/// Reports each statement without a target, and each difference from the list.
pub(super) fn find(workspace: &Path) -> Vec<String> {
    let (mut findings, mut declared) = (Vec::new(), BTreeSet::new());
    for path in ["cluster", "node"].map(|directory| crate_sources(workspace, directory)).concat() {
        if lacks_target(&without_tests(&code_of(&path))) {
            let file = relative(workspace, &path);
            findings.push(format!("{file}: a log statement lacks `target: LOG_TARGET`"));
        }
        let source = fs::read_to_string(&path).unwrap_or_default();
        let constants = source.split("LOG_TARGET: &str = \"").skip(1);
        declared.extend(constants.filter_map(|rest| Some(rest.split_once('"')?.0.to_owned())));
    }
    let listed: BTreeSet<String> = LIST.lines().map(str::to_owned).collect();
    let new = declared.difference(&listed);
    findings.extend(new.map(|target| format!("{target} is new: add it to testbed/log-targets.txt")));
    let lost = listed.difference(&declared);
    findings.extend(lost.map(|target| format!("no module logs to {target} any more")));
    findings
}

/// Whether the code has a log statement without `LOG_TARGET`. Calls that contain `$` are ignored, because
/// they are part of the definition of `throttled!`.
fn lacks_target(code: &str) -> bool {
    code.match_indices("!(").any(|(at, _)| {
        let statement = code[at + 2..].split([';', '!']).next().unwrap_or_default();
        MACROS.iter().any(|name| code[..at].ends_with(name))
            && !statement.contains("LOG_TARGET")
            && !statement.contains('$')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_statement_without_a_target_is_reported() {
        assert!(lacks_target("A => tracing::warn!(%peer), B => info!(target: LOG_TARGET)"));
        assert!(lacks_target("throttled!(of lac => warn, %peer);"));
        assert!(!lacks_target("throttled!(warn, target: LOG_TARGET, %peer); format!(x);"));
    }
}
