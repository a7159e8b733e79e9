//! Sends CoA and Disconnect requests with Debian's `radclient`.

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::SystemTime;

use holdfast_host::{Error, Result};

use super::freeradius;
use super::namespace::Namespace;

/// Sends a `coa` or `disconnect` request with `attributes` and a timestamp, and waits up to three seconds.
/// Returns the output of `radclient`.
pub fn send_request(
    namespace: Option<&Namespace>,
    target: SocketAddr,
    kind: &str,
    attributes: &str,
    secret: &str,
) -> Result<String> {
    send(freeradius::radclient(namespace)?, ("3", 1), target, kind, attributes, secret)
}

/// Like [`send_request`], but sends the identical packet every second, up to `times` times, until it is answered.
pub fn send_with_retries(
    namespace: &Namespace,
    target: SocketAddr,
    kind: &str,
    attributes: &str,
    secret: &str,
    times: u32,
) -> Result<String> {
    let command = freeradius::radclient(Some(namespace))?;
    send(command, ("1", times), target, kind, attributes, secret)
}

fn send(
    mut command: Command,
    (seconds, tries): (&str, u32),
    target: SocketAddr,
    kind: &str,
    attributes: &str,
    secret: &str,
) -> Result<String> {
    let failed = |error| Error::io("radclient", error);
    command.args(["-x", "-t", seconds, "-r", &tries.to_string()]);
    command.args([&target.to_string(), kind, secret]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut radclient = command.spawn().map_err(failed)?;
    let mut input = radclient.stdin.take().expect("stdin is piped");
    // Make each request unique. `radclient` picks random Identifiers, so one in 256 equal requests within a
    // second would look like a retransmission and get the earlier reply.
    let mark: u64 = rand::random();
    writeln!(input, "{},Proxy-State={mark:#018x}", with_timestamp(attributes)?).map_err(failed)?;
    drop(input);
    let output = radclient.wait_with_output().map_err(failed)?;
    let text = [output.stdout, output.stderr].concat();
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Appends an Event-Timestamp, without which the daemon ignores the request.
pub fn with_timestamp(attributes: &str) -> Result<String> {
    let now = SystemTime::UNIX_EPOCH.elapsed().map_err(Error::unmet)?;
    Ok(format!("{attributes},Event-Timestamp={}", now.as_secs()))
}
