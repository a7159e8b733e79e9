//! Log targets, as `[log] level` selects them and as log lines show them.
//!
//! Targets are part of the released interface, and must not change when code moves. Each module that logs therefore
//! names its target in a constant `LOG_TARGET`, instead of using its module path. `testbed/log-targets.txt` lists them.

use tracing::Level;
use tracing_subscriber::filter::Targets;

/// Targets of earlier releases that `[log] level` still accepts, and the public targets that they select.
const MOVED: [(&str, &str); 7] = [
    ("holdfast::actors::accounting", "holdfast::accounting"),
    ("holdfast::actors::members", "holdfast::members"),
    ("holdfast::actors::members", "holdfast::table::detector"),
    ("holdfast::actors::subscriber", "holdfast::table::online"),
    ("holdfast::actors::table", "holdfast::table"),
    ("holdfast::server", "holdfast::operator"),
    ("holdfast::server", "holdfast::watchers"),
];

/// The target of the audit log of the console and the HTTP API. `[log] level` cannot turn it off.
const WEB_AUDIT: &str = "holdfast::web::audit";

/// Builds the filter for `[log] level`.
pub(super) fn filter(level: &str) -> Targets {
    let targets: Targets = with_moved_targets(level).parse().expect("the configuration was validated");
    targets.with_target(WEB_AUDIT, Level::INFO)
}

/// The rest of `path`, if `path` is `module` or a module inside it.
fn below<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    path.strip_prefix(module).filter(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Adds the directives that follow from [`MOVED`]. They come first, because the last directive for a target applies.
fn with_moved_targets(directives: &str) -> String {
    let levels = directives.split(',').filter_map(|directive| directive.split_once('='));
    let moved = levels.flat_map(|(target, level)| {
        // Add nothing if the directive already covers the new name: the added directive could override others
        // that are more specific than this one.
        let selects = move |name: &str| below(name, target.trim()).is_some();
        MOVED
            .iter()
            .filter(move |(old, new)| selects(old) && !selects(new))
            .map(move |(_, new)| format!("{new}={level}"))
    });
    moved.chain([directives.to_owned()]).collect::<Vec<_>>().join(",")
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
        let packet_loop = "holdfast::io::shard";
        assert!(logs_debug("info,holdfast::io=debug", packet_loop));
        assert!(!logs_debug("holdfast::io::shard=warn,holdfast::io=debug", packet_loop));
        assert!(!logs_debug("holdfast::table=warn,holdfast=debug", ONLINE));
        assert!(logs_debug("warn,holdfast::table", ONLINE));
        assert!(!logs_debug("info,holdfast::io=debug", ONLINE));
    }

    #[test]
    fn the_targets_of_earlier_releases_still_select_their_modules() {
        let thread = "holdfast::table::thread";
        for path in ["holdfast::actors::shard", thread, "holdfast::members"] {
            assert!(logs_debug("info,holdfast::actors=debug", path), "{path}");
        }
        assert!(logs_debug("info,holdfast::actors::subscriber=debug", ONLINE));
        assert!(!logs_debug("info,holdfast::actors::subscriber=debug", thread));
        assert!(!logs_debug("holdfast::actors=debug,holdfast::table=warn", thread));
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
