//! `holdfast call`: the arguments of a test call, and the output for its steps.

mod v3;

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use holdfast_config::values::duration;
use holdfast_ppp::{AuthMethod, Login};
use holdfast_protocol::Secret;
use holdfast_protocol::iana::UDP_PORT;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::names;
use serde_json::{Value, json};
use tokio::runtime::Builder;

use super::{CliError, output, password_input};
use crate::call::{
    self, CallOptions, CompletedStep, ECHOES_PER_TARGET, FailureReason, MAX_TARGETS, StepOutcome,
    TestCallFailure, TestCallStep,
};

/// The largest value of `--timeout`.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// The maximum length of the Host Name and the calling number, in bytes. RFC 2661 sets no limit, and every
/// LNS accepts this length.
const NAME_MAX: usize = 64;

/// The arguments of `holdfast call`.
#[derive(Debug, Args)]
pub(crate) struct CallArgs {
    /// Address or DNS name of the LNS; the default port is 1701
    #[arg(value_name = "ADDRESS[:PORT]")]
    lns: LnsEndpoint,
    /// Log in with this user name
    #[arg(long, value_name = "NAME")]
    user: String,
    /// Read the user's password from this file [default: HOLDFAST_CALL_PASSWORD, else prompt]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Read the tunnel secret from this file [default: HOLDFAST_CALL_SECRET, else no secret]
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Send this as the LAC's host name (Host Name AVP)
    #[arg(long, value_name = "NAME", default_value = "holdfast-call", value_parser = parse_name)]
    host_name: String,
    /// Ping this IPv4 address instead of the LNS's address in the session; can be repeated
    #[arg(long, value_name = "ADDRESS")]
    ping: Vec<Ipv4Addr>,
    /// Send this as the calling number (Calling Number AVP)
    #[arg(long, value_name = "NUMBER", value_parser = parse_name)]
    calling_number: Option<String>,
    /// Request an outgoing call (OCRQ) to this number, instead of an incoming call
    #[arg(long, value_name = "NUMBER", value_parser = parse_name, conflicts_with = "calling_number")]
    outgoing: Option<String>,
    #[command(flatten)]
    v3: v3::L2tpv3Args,
    /// Give up after this time, from 1s to 10m
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_timeout)]
    timeout: Duration,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The IP address or DNS name of the LNS, and its port.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LnsEndpoint {
    host: String,
    port: u16,
}

impl FromStr for LnsEndpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let of_address = |address: SocketAddr| (address.ip().to_string(), address.port());
        let (host, port) = match (text.parse::<IpAddr>(), text.parse::<SocketAddr>(), text.split_once(':')) {
            (Ok(address), ..) => (address.to_string(), UDP_PORT),
            (_, Ok(address), _) => of_address(address),
            (.., None) => (text.to_owned(), UDP_PORT),
            (.., Some((host, port))) => {
                let port = port.parse().map_err(|_| format!("\"{port}\" is not a valid port"))?;
                (host.to_owned(), port)
            }
        };
        if host.is_empty() || port == 0 {
            return Err("must be an address or a DNS name, such as lns.example or 192.0.2.1:1701".to_owned());
        }
        Ok(Self { host, port })
    }
}

fn parse_name(text: &str) -> Result<String, String> {
    match text.len() {
        1..=NAME_MAX => Ok(text.to_owned()),
        _ => Err(format!("must be 1 to {NAME_MAX} bytes long")),
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = duration::parse(text)?;
    if (Duration::from_secs(1)..=TIMEOUT_MAX).contains(&timeout) {
        Ok(timeout)
    } else {
        Err("must be between 1s and 10m".to_owned())
    }
}

/// Places the test call and prints its steps. Fails if any step fails.
pub(super) fn run(args: CallArgs) -> Result<(), CliError> {
    let (lns, json) = (args.lns.clone(), args.json);
    let plan = build_call_options(args)?;
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CliError::Failure(error.to_string()))?;
    let mut steps = Vec::new();
    let mut shown = Ok(());
    let failure = runtime.block_on(async {
        let address = match resolve_lns(&lns, plan.timeout).await {
            Ok(address) => address,
            Err(failure) => return Some(failure),
        };
        call::dial(address, plan, |done| {
            if json {
                steps.push(as_json(&done));
            } else if shown.is_ok() {
                shown = output::print(as_line(&done));
            }
        })
        .await
    });
    // Do not wait for a DNS lookup that is still blocked.
    runtime.shutdown_background();
    if json {
        output::print_json(&json!({
            "ok": failure.is_none(),
            "steps": steps,
            "failure": failure.as_ref().map(failure_as_json),
        }))?;
    }
    match failure {
        Some(failure) => Err(CliError::Failure(failure.to_string())),
        None if json => Ok(()),
        None => shown.and_then(|()| output::print("The call works.")),
    }
}

fn build_call_options(args: CallArgs) -> Result<CallOptions, CliError> {
    if args.ping.len() > MAX_TARGETS {
        return Err(CliError::Usage(format!("--ping can be given at most {MAX_TARGETS} times")));
    }
    let secret = password_input::from_file_or_env(args.secret_file.as_deref(), "HOLDFAST_CALL_SECRET")?;
    let has_secret = secret.as_ref().is_some_and(|secret| !secret.is_empty());
    let v3 = args.v3.into_dial_settings(&args.user, has_secret, args.outgoing.is_some())?;
    let prompt = format!("Password for {}: ", EscapedText(args.user.as_bytes()));
    let password = password_input::read(args.password_file.as_deref(), "HOLDFAST_CALL_PASSWORD", &prompt)?;
    let password = password.ok_or_else(|| {
        let text = "no password given; use --password-file, or set HOLDFAST_CALL_PASSWORD";
        CliError::Usage(text.to_owned())
    })?;
    let login = Login::new(args.user, holdfast_ppp::Secret::new(password));
    let secret = secret.filter(|secret| !secret.is_empty()).map(Secret::new);
    Ok(CallOptions {
        v3,
        host_name: args.host_name.into_bytes(),
        secret,
        login: login.map_err(|error| CliError::Usage(error.to_string()))?,
        calling_number: args.calling_number.map(String::into_bytes),
        outgoing: args.outgoing.map(String::into_bytes),
        targets: args.ping,
        timeout: args.timeout,
    })
}

/// Resolves the LNS's name. Prefers the first IPv4 address, because most LNSs listen on IPv4.
async fn resolve_lns(lns: &LnsEndpoint, timeout: Duration) -> Result<SocketAddr, TestCallFailure> {
    let found = tokio::time::timeout(timeout, tokio::net::lookup_host((lns.host.as_str(), lns.port))).await;
    let found = found.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let unknown = |text: String| TestCallFailure {
        step: TestCallStep::Tunnel,
        reason: FailureReason::Unknown(format!("cannot resolve \"{}\": {text}", lns.host)),
    };
    let addresses = found.map_err(|error| unknown(error.to_string()))?;
    // The first IPv4 address, or else the first one.
    addresses.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| unknown("no address found".to_owned()))
}

fn method_name(method: AuthMethod) -> &'static str {
    match method {
        AuthMethod::Pap => "PAP",
        AuthMethod::ChapMd5 => "CHAP-MD5",
        AuthMethod::MsChapV2 => "MS-CHAPv2",
    }
}

/// Formats a step as a line of text with its name, result and duration.
fn as_line(done: &CompletedStep) -> String {
    let (name, text) = match &done.what {
        StepOutcome::Tunnel { lns, is_v3 } => {
            let version = if *is_v3 { " in L2TPv3" } else { "" };
            ("tunnel", format!("established with \"{}\"{version}", EscapedText(lns)))
        }
        StepOutcome::Session { tunnel, session } => ("session", format!("{tunnel}/{session} at the LNS")),
        StepOutcome::Authentication(None) => ("authentication", "not requested by the LNS".to_owned()),
        StepOutcome::Authentication(Some(method)) => {
            ("authentication", format!("accepted with {}", method_name(*method)))
        }
        StepOutcome::Address { own, gateway: None } => {
            ("address", format!("{own}; the LNS did not send its own address"))
        }
        StepOutcome::Address { own, gateway: Some(gateway) } => {
            ("address", format!("{own}, gateway {gateway}"))
        }
        StepOutcome::Ipv6(own) => ("IPv6", own.to_string()),
        StepOutcome::Ping { target, answered, round_trip } => {
            let trip = round_trip.map(|trip| format!(", round trip {}", milliseconds(trip)));
            let text =
                format!("{target} answered {answered} of {ECHOES_PER_TARGET}{}", trip.unwrap_or_default());
            ("ping", text)
        }
    };
    format!("{name:<15} {text} ({})", milliseconds(done.took))
}

fn milliseconds(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1e3)
}

fn as_json(done: &CompletedStep) -> Value {
    let mut step = match &done.what {
        StepOutcome::Tunnel { lns, is_v3 } => {
            json!({"step": "tunnel", "lns": names::text(lns), "version": if *is_v3 { 3 } else { 2 }})
        }
        StepOutcome::Session { tunnel, session } => {
            json!({"step": "session", "tunnel_id": tunnel, "session_id": session})
        }
        StepOutcome::Authentication(method) => {
            json!({"step": "authentication", "method": method.map(method_name)})
        }
        StepOutcome::Address { own, gateway } => {
            json!({"step": "address", "address": own, "gateway": gateway})
        }
        StepOutcome::Ipv6(own) => json!({"step": "ipv6", "address": own}),
        StepOutcome::Ping { target, answered, round_trip } => json!({
            "step": "ping",
            "address": target,
            "sent": ECHOES_PER_TARGET,
            "answered": answered,
            "round_trip_seconds": round_trip.map(|trip| trip.as_secs_f64()),
        }),
    };
    step["seconds"] = done.took.as_secs_f64().into();
    step
}

fn failure_as_json(failure: &TestCallFailure) -> Value {
    json!({
        "step": failure.step.name(),
        "reason": failure.reason.to_string(),
        "look_at": failure.look_at(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lns_endpoint_parses_from_an_address_or_a_dns_name() {
        for (text, host, port) in [
            ("192.0.2.1", "192.0.2.1", 1701),
            ("192.0.2.1:1702", "192.0.2.1", 1702),
            ("2001:db8::1", "2001:db8::1", 1701),
            ("[2001:db8::1]:1702", "2001:db8::1", 1702),
            ("lns.example", "lns.example", 1701),
            ("lns.example:1702", "lns.example", 1702),
        ] {
            let host = host.to_owned();
            assert_eq!(text.parse(), Ok(LnsEndpoint { host, port }), "{text}");
        }
        for text in ["", ":1701", "lns:", "lns:0", "lns:x", "a:b:c", "192.0.2.1:70000"] {
            assert!(text.parse::<LnsEndpoint>().is_err(), "{text}");
        }
    }

    #[test]
    fn timeout_must_be_between_one_second_and_ten_minutes() {
        assert_eq!(parse_timeout("30s"), Ok(Duration::from_secs(30)));
        assert!(parse_timeout("10m").is_ok());
        assert!(parse_timeout("999ms").is_err() && parse_timeout("601s").is_err());
        assert!(parse_timeout("30").is_err());
    }

    #[test]
    fn host_name_from_the_peer_is_escaped() {
        let done = CompletedStep {
            what: StepOutcome::Tunnel { lns: b"a\n\x1b[2J".to_vec(), is_v3: false },
            took: Duration::from_micros(1500),
        };
        assert_eq!(as_line(&done), r#"tunnel          established with "a\x{0a}\x{1b}[2J" (1.5 ms)"#);
        assert_eq!(
            as_json(&done),
            json!({"step": "tunnel", "lns": "a\n\x1b[2J", "version": 2, "seconds": 0.0015})
        );
    }
}
