//! Logging to standard error as text or JSON, with a reloadable level, rate limiting and escaping of
//! untrusted input.
//!
//! Log anything that a peer can trigger with [`throttled!`], which limits the lines per second of each call
//! site. Wrap a peer's text in [`EscapedText`], so that it cannot forge log lines or control the reader's
//! terminal.

mod rate_limit;
pub mod stderr;
mod targets;

use std::fmt;
use std::io::IsTerminal;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing::Dispatch;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::{SubscriberInitExt, TryInitError};
use tracing_subscriber::{Layer, Registry, fmt as lines, reload};

use crate::metrics::CounterRow;
use crate::names;
pub use crate::throttled;
pub use rate_limit::Throttle;

/// Bytes of a peer's text that [`EscapedText`] shows: enough for the longest user name of PAP and RADIUS.
const SHOWN_BYTES: usize = 255;

/// Number of lines suppressed by all rate limiters since the process started.
static SUPPRESSED: AtomicU64 = AtomicU64::new(0);

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// A handle for changing the log level at run time.
#[derive(Clone, Debug)]
pub struct LogLevelHandle(reload::Handle<Targets, Registry>);

/// Sets up logging for the process, with `level` as in `[log] level`; fails if that has been done before.
pub fn init(level: &str, format: LogFormat) -> Result<LogLevelHandle, TryInitError> {
    stderr::detach();
    let colours = std::io::stderr().is_terminal();
    let (subscriber, control) = subscriber(level, format, colours, || stderr::Stderr);
    subscriber.try_init()?;
    Ok(control)
}

impl LogLevelHandle {
    /// Sets the log level. `level` must be a validated `[log] level` value. Fails only if the `tracing`
    /// subscriber no longer exists.
    pub fn set_level(&self, level: &str) -> Result<(), reload::Error> {
        self.0.reload(targets::filter(level))
    }
}

fn subscriber<W>(level: &str, format: LogFormat, colours: bool, writer: W) -> (Dispatch, LogLevelHandle)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let (filter, handle) = reload::Layer::new(targets::filter(level));
    let lines = lines::layer().with_writer(writer);
    let output = match format {
        LogFormat::Text => lines.with_ansi(colours).boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let subscriber = tracing_subscriber::registry().with(filter).with(output);
    (subscriber.into(), LogLevelHandle(handle))
}

/// A rate-limited form of `tracing::warn!` and similar macros, for events that a peer can trigger at will.
///
/// Each call site logs a few lines per second, and reports the number of skipped lines in the field
/// `suppressed`. If a LAC caused the event, start with `of lac =>`, where `lac` is an `Option<IpAddr>`. A
/// flood from that LAC then does not hide the lines about other LACs.
///
/// ```
/// let peer = "192.0.2.1:1701";
/// holdfast_telemetry::throttled!(warn, %peer, "the socket fails");
/// let lac = Some([192, 0, 2, 1].into());
/// holdfast_telemetry::throttled!(of lac => warn, %peer, "SCCRQ refused: no profile allows this LAC");
/// ```
#[macro_export]
macro_rules! throttled {
    ($level:ident, $($line:tt)+) => { $crate::throttled!(of None => $level, $($line)+) };
    (of $lac:expr => $level:ident, target: $target:expr, $($line:tt)+) => {{
        static THROTTLE: $crate::logging::Throttle = $crate::logging::Throttle::new();
        match THROTTLE.admit(|| $lac) {
            Some(0) => ::tracing::$level!(target: $target, $($line)+),
            Some(suppressed) => ::tracing::$level!(target: $target, suppressed, $($line)+),
            None => {}
        }
    }};
    (of $lac:expr => $level:ident, $($line:tt)+) => {
        $crate::throttled!(of $lac => $level, target: module_path!(), $($line)+)
    };
}

/// Returns the counters of suppressed and dropped log lines.
pub fn counters() -> Vec<CounterRow> {
    let help = "Log lines suppressed by the log rate limit.";
    let dropped = "Log lines dropped because the reader of the log did not keep up.";
    vec![
        CounterRow::new("log_suppressed_total", &[], SUPPRESSED.load(Ordering::Relaxed), help),
        CounterRow::new("log_dropped_total", &[], stderr::dropped(), dropped),
    ]
}

/// A peer's text for a log line: [`names::escape_for_display`], truncated after 255 bytes. JSON and search
/// keys use [`names::text`] instead.
#[derive(Clone, Copy, Debug)]
pub struct EscapedText<'a>(pub &'a [u8]);

impl fmt::Display for EscapedText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = &self.0[..self.0.len().min(SHOWN_BYTES)];
        let is_plain = |text: &&str| text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
        match str::from_utf8(shown).ok().filter(is_plain) {
            Some(text) => f.write_str(text)?,
            None => f.write_str(&names::escape_for_display(shown))?,
        }
        match self.0.len() - shown.len() {
            0 => Ok(()),
            more => write!(f, "... ({more} bytes more)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::rate_limit::LINES_PER_SECOND;
    use super::*;

    #[test]
    fn each_call_site_has_its_own_rate_limit() {
        let before = SUPPRESSED.load(Ordering::Relaxed);
        for index in 0..50 {
            throttled!(debug, index, "one place");
        }
        for index in 0..LINES_PER_SECOND {
            throttled!(debug, index, "another place");
        }
        assert!(SUPPRESSED.load(Ordering::Relaxed) - before >= 40);
        assert!(counters()[0].value >= 40);
    }

    #[test]
    fn untrusted_text_is_escaped_and_truncated() {
        let shown = |octets: &[u8]| EscapedText(octets).to_string();
        assert_eq!(shown(b"lac1.example"), "lac1.example");
        assert_eq!(shown(b"a\nINFO forged\x1b[2J\xff\\"), r"a\x{0a}INFO forged\x{1b}[2J\x{ff}\");
        assert_eq!(shown(&[b'x'; 261]), format!("{}... (6 bytes more)", "x".repeat(255)));
    }
}
