//! Log targets, as `[log] level` selects them and as log lines show them.
//!
//! The target of a log statement is its module path, but targets are part of the released interface and must not change
//! when code moves to another crate. [`Filter`] and [`Output`] therefore translate module paths with one table.

use std::borrow::Cow;
use std::io::{self, Write};

use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::Context;

use super::LogFormat;

/// Module paths and their public targets. The first row that matches applies, and other paths are their own target.
const PUBLIC: [(&str, &str); 10] = [
    ("holdfast_aaa", "holdfast::aaa"),
    ("holdfast_common", "holdfast"),
    ("holdfast_config::attributes", "holdfast::attributes"),
    ("holdfast_config", "holdfast::config"),
    ("holdfast_control::engine", "holdfast::actors"),
    ("holdfast_control", "holdfast"),
    ("holdfast_datapath::io::packet_loop", "holdfast::io::shard"),
    ("holdfast_datapath", "holdfast"),
    ("holdfast_runtime::table::engine", "holdfast::table::thread"),
    ("holdfast_runtime", "holdfast"),
];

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

/// The audit log of the console and the HTTP API, which no level turns off.
const WEB_AUDIT: &str = "holdfast::web::audit";

/// Applies `[log] level` to public targets.
#[derive(Debug)]
pub(super) struct Filter(Targets);

impl Filter {
    pub(super) fn new(level: &str) -> Self {
        let targets: Targets = with_moved_targets(level)
            .parse()
            .expect("the configuration checked it");
        Self(targets.with_target(WEB_AUDIT, Level::INFO))
    }

    fn allows(&self, path: &str, level: &Level) -> bool {
        self.0.would_enable(&public(path), level)
    }
}

impl<S: Subscriber> Layer<S> for Filter {
    /// `tracing` caches a definite answer until the next reload, so a disabled statement does not reach the table again.
    fn register_callsite(&self, statement: &'static Metadata<'static>) -> Interest {
        match self.allows(statement.target(), statement.level()) {
            true => Interest::always(),
            false => Interest::never(),
        }
    }

    fn enabled(&self, statement: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.allows(statement.target(), statement.level())
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Layer::<S>::max_level_hint(&self.0)
    }
}

/// Puts the public target into each formatted line. The formatters of `tracing_subscriber` have no hook for the target.
pub(super) struct Output<W> {
    pub(super) writer: W,
    pub(super) format: LogFormat,
}

impl<'a, W: MakeWriter<'a>> MakeWriter<'a> for Output<W> {
    type Writer = TargetWriter<W::Writer>;

    fn make_writer(&'a self) -> Self::Writer {
        TargetWriter {
            writer: self.writer.make_writer(),
            replace: None,
        }
    }

    fn make_writer_for(&'a self, statement: &Metadata<'_>) -> Self::Writer {
        // A peer's text may contain the path. In a text line the target precedes the event's fields, and in a JSON line
        // the quotes of a value are escaped. In both formats, the first match is therefore the target.
        let written = |target: &str| match self.format {
            LogFormat::Text => target.to_owned(),
            LogFormat::Json => format!(r#""target":"{target}""#),
        };
        let (path, target) = (statement.target(), public(statement.target()));
        TargetWriter {
            writer: self.writer.make_writer_for(statement),
            replace: (target != path).then(|| (written(path), written(&target))),
        }
    }
}

/// Writes one line, which the formatter passes in a single call.
pub(super) struct TargetWriter<W> {
    writer: W,
    replace: Option<(String, String)>,
}

impl<W: Write> Write for TargetWriter<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Some((path, target)) = &self.replace else {
            return self.writer.write(line);
        };
        let renamed = String::from_utf8_lossy(line).replacen(path, target, 1);
        self.writer.write_all(renamed.as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

/// The public target of a module path.
fn public(path: &str) -> Cow<'_, str> {
    let translate = |(module, target): &(&str, &str)| Some(format!("{target}{}", below(path, module)?));
    PUBLIC.iter().find_map(translate).map_or(path.into(), Cow::from)
}

/// The rest of `path`, if `path` is `module` or a module inside it.
fn below<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    path.strip_prefix(module)
        .filter(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Adds the directives that follow from [`MOVED`]. They come first, because the last directive for a target applies.
fn with_moved_targets(directives: &str) -> String {
    let levels = directives
        .split(',')
        .filter_map(|directive| directive.split_once('='));
    let moved = levels.flat_map(|(target, level)| {
        // A directive that selects the new name already needs no addition, which would override more specific directives.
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
    use crate::logging::{LogControl, subscriber};

    const ONLINE: &str = "holdfast_runtime::table::online";

    fn logs_debug(level: &str, path: &str) -> bool {
        Filter::new(level).allows(path, &Level::DEBUG)
    }

    #[test]
    fn module_paths_have_their_released_targets() {
        for (path, target) in [
            ("holdfast_aaa", "holdfast::aaa"),
            ("holdfast_aaa::radius::client", "holdfast::aaa::radius::client"),
            ("holdfast_common::api::server", "holdfast::api::server"),
            ("holdfast_config::load", "holdfast::config::load"),
            (
                "holdfast_config::attributes::table",
                "holdfast::attributes::table",
            ),
            ("holdfast_control::actors::tunnel", "holdfast::actors::tunnel"),
            ("holdfast_control::engine::tunnel", "holdfast::actors::tunnel"),
            (
                "holdfast_datapath::io::packet_loop::egress",
                "holdfast::io::shard::egress",
            ),
            ("holdfast_datapath::io::tun", "holdfast::io::tun"),
            (ONLINE, "holdfast::table::online"),
        ] {
            assert_eq!(public(path), target);
        }
        for path in [
            "holdfast::server",
            "holdfast_cluster::replica",
            "holdfast_lns",
            "holdfast_controller",
        ] {
            assert_eq!(public(path), path);
        }
    }

    #[test]
    fn the_most_specific_public_target_decides() {
        let packet_loop = "holdfast_datapath::io::packet_loop";
        assert!(logs_debug("info,holdfast::io=debug", packet_loop));
        assert!(!logs_debug(
            "holdfast::io::shard=warn,holdfast::io=debug",
            packet_loop
        ));
        assert!(!logs_debug("holdfast::table=warn,holdfast=debug", ONLINE));
        assert!(logs_debug("warn,holdfast::table", ONLINE));
        assert!(!logs_debug("info,holdfast::io=debug", ONLINE));
    }

    #[test]
    fn the_targets_of_earlier_releases_still_select_their_modules() {
        let thread = "holdfast_runtime::table::thread";
        for path in [
            "holdfast_control::actors::shard",
            thread,
            "holdfast_runtime::members",
        ] {
            assert!(logs_debug("info,holdfast::actors=debug", path), "{path}");
        }
        assert!(logs_debug("info,holdfast::actors::subscriber=debug", ONLINE));
        assert!(!logs_debug("info,holdfast::actors::subscriber=debug", thread));
        assert!(!logs_debug("holdfast::actors=debug,holdfast::table=warn", thread));
    }

    /// What `work` logs at the level `info`.
    fn logged(format: LogFormat, colours: bool, work: impl FnOnce(&LogControl)) -> String {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let writer = Arc::new(file.reopen().expect("the same file"));
        let (dispatch, control) = subscriber("info", format, colours, writer);
        tracing::dispatcher::with_default(&dispatch, || work(&control));
        std::fs::read_to_string(file.path()).expect("text")
    }

    /// One test, because the cache of enabled statements is shared by all threads.
    #[test]
    fn lines_show_the_public_target_and_follow_a_reload() {
        let hostile = format!(r#"{ONLINE} "target":"{ONLINE}""#);
        let log = |_: &LogControl| tracing::info!(target: ONLINE, user = %hostile, "subscriber online");

        let text = logged(LogFormat::Text, false, log);
        let expected = format!(" INFO holdfast::table::online: subscriber online user={hostile}\n");
        assert!(text.ends_with(&expected), "{text}");
        let coloured = logged(LogFormat::Text, true, log);
        assert!(coloured.contains("mholdfast::table::online\x1b["), "{coloured:?}");
        let json: Value = serde_json::from_str(&logged(LogFormat::Json, false, log)).expect("JSON");
        assert_eq!(json["target"], "holdfast::table::online");
        assert_eq!(json["user"], hostile);

        let reloaded = logged(LogFormat::Text, false, |control| {
            for level in [
                "info,holdfast::table::online=warn",
                "off,holdfast::table=info",
                "off",
            ] {
                control.set_level(level).expect("the subscriber exists");
                tracing::info!(target: ONLINE, "with {level}");
            }
        });
        assert_eq!(reloaded.lines().count(), 1, "{reloaded}");
        assert!(
            reloaded.ends_with("with off,holdfast::table=info\n"),
            "{reloaded}"
        );
    }
}
