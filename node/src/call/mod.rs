//! A test client that places one call to an LNS, acting as a LAC with one CPE behind it. It sets up a tunnel, a session
//! and PPP, sends pings, and hangs up cleanly (RFC 2661 §5, RFC 1661 §3.2).
//!
//! ```text
//!   driver.rs: socket, clock, signals --datagrams, now--> Call --> protocol::Connection    the tunnel
//!        ^                                                 |  `--> ppp::Client             the subscriber
//!        +-------------poll_output-------------------------+  `--> Pings                   the test traffic
//! ```
//!
//! [`Call`] does no I/O. Its plan limits its duration, and its memory is bounded whatever the peer sends. It is not a
//! load generator, and it routes none of the host's packets: only its own pings go through the session.

mod driver;
mod encryption;
mod failure;
mod icmp;
mod machine;
mod ping;
#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use holdfast_ppp::{AuthMethod, Login};
use holdfast_protocol::Secret;

pub use driver::dial;
pub use failure::{Failure, Reason};
pub use icmp::{EchoReply, echo_request, parse_echo_reply};
pub use machine::{Call, Output};

/// Addresses that one call may ping.
pub const MAX_TARGETS: usize = 16;
/// Echoes sent to each.
pub const ECHOES: u16 = 3;

/// Who calls, and what is tried.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The LAC's Host Name; not empty.
    pub host_name: Vec<u8>,
    /// The tunnel's secret. With one, both sides must prove to know it.
    pub secret: Option<Secret>,
    /// The subscriber.
    pub login: Login,
    /// The subscriber's line.
    pub calling_number: Option<Vec<u8>>,
    /// Request an outgoing call to this number, instead of an incoming call.
    pub outgoing: Option<Vec<u8>>,
    /// Set if L2TPv3 is offered.
    pub v3: Option<crate::lns::v3::Dialling>,
    /// What to ping, at most [`MAX_TARGETS`]. Empty: the LNS's own address inside the session.
    pub targets: Vec<Ipv4Addr>,
    /// When the attempt is given up. To end it properly takes some seconds more at worst.
    pub timeout: Duration,
}

/// The steps of a call, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Tunnel,
    Session,
    /// LCP.
    Link,
    Authentication,
    Address,
    Ping,
}

/// A step that is done, and how long it took.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Done {
    pub what: Achievement,
    pub took: Duration,
}

/// What has been reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Achievement {
    /// With an LNS of this Host Name: any octets.
    Tunnel { lns: Vec<u8>, is_v3: bool },
    /// By the LNS's own ids, which its operator sees too.
    Session { tunnel: u32, session: u32 },
    /// `None`: the LNS wanted no proof.
    Authentication(Option<AuthMethod>),
    /// The subscriber's address, and the LNS's if it told.
    Address {
        own: Ipv4Addr,
        gateway: Option<Ipv4Addr>,
    },
    /// IPv6 on the link too, with this address of ours.
    Ipv6(Ipv6Addr),
    /// Not all of the [`ECHOES`] need have been answered.
    Ping {
        target: Ipv4Addr,
        answered: u16,
        /// The mean; `None` if nothing came back.
        round_trip: Option<Duration>,
    },
}
