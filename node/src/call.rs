//! A test client that places one call to an LNS, acting as a LAC with one CPE behind it. It sets up a tunnel,
//! a session and PPP, sends pings, and hangs up cleanly (RFC 2661 §5, RFC 1661 §3.2).
//!
//! ```text
//!   driver.rs: socket, clock, signals --datagrams, now--> Call --> protocol::Connection    the tunnel
//!        ^                                                 |  `--> ppp::Client             the subscriber
//!        +-------------poll_output-------------------------+  `--> Pings                   the test traffic
//! ```
//!
//! [`TestCall`] does no I/O. A timeout limits its duration, and its memory is bounded whatever the peer sends. It
//! is not a load generator, and it routes none of the host's packets: only its own pings go through the
//! session.

#![cfg_attr(not(test), deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

#[allow(clippy::disallowed_methods, clippy::disallowed_types)]
mod driver;
mod encryption;
mod failure;
mod icmp;
mod ping;
mod state_machine;
#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use holdfast_ppp::{AuthMethod, Login};
use holdfast_protocol::Secret;

pub(crate) use driver::dial;
pub(crate) use failure::{FailureReason, TestCallFailure};
pub use icmp::{EchoReply, echo_request, parse_echo_reply};
pub(crate) use state_machine::Output;
pub(crate) use state_machine::TestCall;

/// The maximum number of addresses that one call pings.
pub(crate) const MAX_TARGETS: usize = 16;
/// The number of echo requests sent to each target.
pub(crate) const ECHOES_PER_TARGET: u16 = 3;

/// The parameters of a test call: identity, credentials and ping targets.
#[derive(Clone, Debug)]
pub(crate) struct CallOptions {
    /// The LAC's Host Name; not empty.
    pub host_name: Vec<u8>,
    /// The tunnel secret. If it is set, both sides must authenticate with it.
    pub secret: Option<Secret>,
    /// The subscriber's user name and password.
    pub login: Login,
    /// The Calling Number AVP, which identifies the subscriber's line.
    pub calling_number: Option<Vec<u8>>,
    /// Request an outgoing call to this number, instead of an incoming call.
    pub outgoing: Option<Vec<u8>>,
    /// Set if L2TPv3 is offered.
    pub v3: Option<holdfast_lns::rows::v3::DialSettings>,
    /// The addresses to ping, at most [`MAX_TARGETS`]. If empty, the call pings the LNS's own address inside
    /// the session.
    pub targets: Vec<Ipv4Addr>,
    /// The time limit of the call. A clean teardown can take a few more seconds.
    pub timeout: Duration,
}

/// The steps of a call, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TestCallStep {
    Tunnel,
    Session,
    /// LCP negotiation.
    Link,
    Authentication,
    Address,
    Ping,
}

/// A completed step and its duration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CompletedStep {
    pub what: StepOutcome,
    pub took: Duration,
}

/// The result of a completed step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StepOutcome {
    /// The tunnel is established. `lns` is the peer's Host Name, which can contain arbitrary bytes.
    Tunnel { lns: Vec<u8>, is_v3: bool },
    /// The session is established. The IDs are those that the LNS assigned and shows to its operator.
    Session { tunnel: u32, session: u32 },
    /// The login succeeded. `None` if the LNS did not require authentication.
    Authentication(Option<AuthMethod>),
    /// The subscriber's address, and the LNS's address if the LNS sent one.
    Address { own: Ipv4Addr, gateway: Option<Ipv4Addr> },
    /// IPv6 is up too, with this link-local address on our side.
    Ipv6(Ipv6Addr),
    /// Pinging one target has finished. `answered` can be less than [`ECHOES_PER_TARGET`].
    Ping {
        target: Ipv4Addr,
        answered: u16,
        /// The mean round-trip time, or `None` if no reply arrived.
        round_trip: Option<Duration>,
    },
}
