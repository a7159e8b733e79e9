//! `holdfast run`: loads the configuration, sets up logging and starts the daemon.

mod dev_mode;

use std::net::{IpAddr, SocketAddr};
use std::process::ExitCode;
use std::sync::Arc;

use holdfast_config::{Config, DevSetup, LoadError};
use holdfast_daemon::recovery::promotion;
use holdfast_io::anycast::ParentConnection;
use holdfast_io::anycast::parent_process::{self, ParentError};
use holdfast_io::process::host;
use holdfast_members::peers::credentials;
use holdfast_radius_client::names::{Lookups, SHORT_TIMEOUT};
use holdfast_telemetry::logging;
use nix::sys::resource::{Resource, setrlimit};

use super::setup::check;
use super::{CliError, RunArgs, output};
use crate::server::{self, ConfigSource};
use dev_mode::{dev_config, dev_console};

/// The standard L2TP port (RFC 2661 §8.1).
const PORT: u16 = 1701;

/// Runs the daemon and returns its exit code. Reports the error if the daemon cannot start.
pub(super) fn run(args: RunArgs) -> ExitCode {
    logging::stderr::detach();
    start(args).unwrap_or_else(|error| match super::report_error(&error) {
        // A certificate may look invalid only because the clock is wrong, which NTP may correct at any
        // moment. Exit with a plain failure, because the service manager does not restart after a
        // configuration error.
        _ if may_be_wrong_clock(&error) => ExitCode::FAILURE,
        code => code,
    })
}

fn may_be_wrong_clock(error: &CliError) -> bool {
    let CliError::Configuration(LoadError::Mistakes(errors)) = error else {
        return false;
    };
    errors.iter().all(|invalid| credentials::depends_on_clock(&invalid.text))
}

fn start(args: RunArgs) -> Result<ExitCode, CliError> {
    forbid_core_dumps();
    host::raise_capabilities();
    let failure = |error: ParentError| CliError::Failure(error.to_string());
    // Attach to the parent before any slow step, so that this process is not orphaned if the parent exits in
    // the meantime.
    let parent = args.child_of.map(ParentConnection::take).transpose().map_err(failure)?;
    let _console_port;
    let (mut config, source): (Config, ConfigSource) = match args.dev {
        false => {
            let file = args.config;
            let config = super::load_config(&file)?;
            // Warn only once: the parent process of an anycast node has already printed the warnings.
            if parent.is_none() {
                check::print_warnings(&file, &config);
            }
            let source = ConfigSource {
                file: Some(file.clone()),
                read: Arc::new(move || super::load_config(&file).map_err(|error| error.to_string())),
            };
            (config, source)
        }
        true => {
            let DevSetup { mut config, dial_in } = dev_config(args)?;
            output::print(dial_in)?;
            _console_port = dev_console(&mut config)?;
            let none = "a node started with --dev uses built-in settings and has no configuration file to \
                reload";
            let source = ConfigSource { file: None, read: Arc::new(|| Err(none.to_owned())) };
            (config, source)
        }
    };
    if config.anycast.is_some() && parent.is_none() {
        return parent_process::run().map_err(failure);
    }
    let log = logging::init(&config.log.level, config.log.format)
        .map_err(|error| CliError::Failure(error.to_string()))?;
    Lookups::of(&config, SHORT_TIMEOUT).apply(&mut config);
    let code =
        server::run(config, source, log, parent).map_err(|error| CliError::Failure(error.to_string()))?;
    promotion::restart_if_due().map_err(CliError::Failure)?;
    Ok(code)
}

/// Disables core dumps, because the process memory contains secrets and subscribers' passwords.
///
/// The limit is 1 byte instead of 0: when the kernel pipes dumps to a program, it ignores every other limit
/// (core(5)). It does not write a core file of that size either.
fn forbid_core_dumps() {
    // This fails if the process was started with a limit of 0, which then stays in effect.
    let _ = setrlimit(Resource::RLIMIT_CORE, 1, 1);
}

/// Parses `ADDRESS[:PORT]`. The default is the standard L2TP port.
pub(crate) fn parse_listen(text: &str) -> Result<SocketAddr, String> {
    let address = match text.parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, PORT),
        Err(_) => text
            .parse::<SocketAddr>()
            .map_err(|_| "must be an IP address with an optional port, such as 192.0.2.1:1701".to_owned())?,
    };
    if address.port() == 0 { Err("the port must not be 0".to_owned()) } else { Ok(address) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listen_address_parses_with_an_optional_port() {
        let parse = |text| parse_listen(text).map(|address| address.to_string());
        assert_eq!(parse("192.0.2.1").as_deref(), Ok("192.0.2.1:1701"));
        assert_eq!(parse("192.0.2.1:1702").as_deref(), Ok("192.0.2.1:1702"));
        assert_eq!(parse("::").as_deref(), Ok("[::]:1701"));
        assert_eq!(parse("[::1]:1702").as_deref(), Ok("[::1]:1702"));
        assert!(parse("here").is_err() && parse("127.0.0.1:0").is_err());
    }
}
