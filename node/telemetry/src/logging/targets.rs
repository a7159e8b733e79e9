//! Builds the filter for `[log] level`.
//!
//! A log line's target is its module path, except for the subscriber and audit logs, which name theirs.

use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};

/// The short targets that the manual shows, and the modules that each selects.
const GROUPS: [(&str, &[&str]); 2] = [
    ("holdfast::peers", &["holdfast_members::peers"]),
    ("holdfast::actors", &["holdfast_control", "holdfast_accounting", "holdfast_table", "holdfast::table"]),
];

/// The target of the audit log of the console and the HTTP API. `[log] level` cannot turn it off.
const WEB_AUDIT: &str = "holdfast::web::audit";

pub(super) fn filter(level: &str) -> Targets {
    let given: Targets = level.parse().expect("the configuration was validated");
    let of_groups = given.iter().flat_map(|(target, level)| {
        let groups = GROUPS.iter().filter(move |(name, _)| *name == target);
        groups.flat_map(|(_, modules)| *modules).map(move |module| (*module, level))
    });
    // The last directive for a target applies.
    let all = Targets::from_iter(of_groups).with_targets(&given).with_target(WEB_AUDIT, Level::INFO);
    // ureq turns on the log of rustls, whose warnings have no rate limit although any TLS client can cause them.
    let all = all.with_target("rustls", LevelFilter::OFF);
    given.default_level().into_iter().fold(all, Targets::with_default)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::Value;

    use super::*;
    use crate::logging::{LogFormat, LogLevelHandle, subscriber};

    const ONLINE: &str = "holdfast::table::online";

    fn logs_debug(level: &str, target: &str) -> bool {
        filter(level).would_enable(target, &Level::DEBUG)
    }

    #[test]
    fn most_specific_log_target_sets_the_level() {
        let packet_loop = "holdfast_io::packet_loop";
        assert!(logs_debug("info,holdfast_io=debug", packet_loop));
        assert!(!logs_debug("holdfast_io::packet_loop=warn,holdfast_io=debug", packet_loop));
        assert!(logs_debug("info,holdfast=debug", packet_loop));
        assert!(logs_debug("debug", packet_loop));
        assert!(!logs_debug("holdfast::table=warn,holdfast=debug", ONLINE));
        assert!(logs_debug("warn,holdfast::table", ONLINE));
        assert!(!logs_debug("info,holdfast_io=debug", ONLINE));
    }

    #[test]
    fn the_short_targets_of_the_manual_select_their_modules() {
        let (thread, dial) = ("holdfast_table::thread", "holdfast_members::peers::dial");
        for path in ["holdfast_control::engine::shard", thread, ONLINE] {
            assert!(logs_debug("info,holdfast::actors=debug", path), "{path}");
        }
        assert!(logs_debug("info,holdfast::peers=debug", dial));
        assert!(!logs_debug("info,holdfast::actors=debug", dial));
        assert!(!logs_debug("holdfast_table=warn,holdfast::actors=debug", thread));
    }

    /// Returns the log output of `work` at the level `info`.
    fn logged(format: LogFormat, colours: bool, work: impl FnOnce(&LogLevelHandle)) -> String {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let writer = Arc::new(file.reopen().expect("the same file"));
        let (dispatch, control) = subscriber("info", format, colours, writer);
        tracing::dispatcher::with_default(&dispatch, || work(&control));
        std::fs::read_to_string(file.path()).expect("text")
    }

    /// These checks share one test, because `tracing` has one cache of enabled log statements for all
    /// threads.
    #[test]
    fn log_lines_show_the_documented_target_and_obey_a_reloaded_level() {
        let hostile = format!(r#"{ONLINE} "target":"{ONLINE}""#);
        let log = |_: &LogLevelHandle| tracing::info!(target: ONLINE, user = %hostile, "subscriber online");

        let text = logged(LogFormat::Text, false, log);
        let expected = format!(" INFO holdfast::table::online: subscriber online user={hostile}\n");
        assert!(text.ends_with(&expected), "{text}");
        let coloured = logged(LogFormat::Text, true, log);
        assert!(coloured.contains("mholdfast::table::online\x1b["), "{coloured:?}");
        let json: Value = serde_json::from_str(&logged(LogFormat::Json, false, log)).expect("JSON");
        assert_eq!(json["target"], "holdfast::table::online");
        assert_eq!(json["user"], hostile);

        let reloaded = logged(LogFormat::Text, false, |control| {
            for level in ["info,holdfast::table::online=warn", "off,holdfast::table=info", "off"] {
                control.set_level(level).expect("the subscriber exists");
                tracing::info!(target: ONLINE, "with {level}");
            }
        });
        assert_eq!(reloaded.lines().count(), 1, "{reloaded}");
        assert!(reloaded.ends_with("with off,holdfast::table=info\n"), "{reloaded}");
    }
}
