//! PPP link settings: MRU, authentication methods, timers and retry limits.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::auth::{AuthMethod, Login};

/// The settings of a link. Many links can share one instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkConfig {
    /// The MRU that we ask for, in octets.
    pub mru: u16,
    /// The allowed authentication methods, in order of preference. If empty, the peer need not authenticate.
    pub auth: Vec<AuthMethod>,
    /// Our name in CHAP challenges.
    pub local_name: Vec<u8>,
    /// The initial restart timer, which doubles up to 3 s. The default of RFC 1661 §4.6 is a constant 3 s.
    pub restart: Duration,
    /// Maximum number of Configure-Requests, or CHAP challenges, sent without a valid reply.
    pub max_configure: u32,
    /// Maximum number of Terminate-Requests sent without a reply.
    pub max_terminate: u32,
    /// Number of Configure-Naks sent before they become Rejects, and received before the option is abandoned.
    pub max_failure: u32,
    /// The interval between LCP echoes on an open link. Zero disables them.
    pub echo_interval: Duration,
    /// Number of unanswered echoes after which the peer is declared dead.
    pub echo_failures: u32,
    /// The time limit for opening a network protocol, from the start of the link or of a renegotiation.
    pub setup_timeout: Duration,
    /// Whether the LAC's proxy LCP and proxy authentication may be used (RFC 2661 §4.4.5).
    pub accept_proxy: bool,
    /// If set, the link has the client role and authenticates itself to the peer.
    pub calling: Option<Calling>,
}

/// The settings of a link in the client role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Calling {
    /// The credentials to send to the peer.
    pub login: Login,
    /// The required local address. With `None`, the address that the peer assigns is used.
    pub address: Option<Ipv4Addr>,
    /// The user name under which the peer is recorded in the link's stored state.
    pub peer: Vec<u8>,
}

impl Default for LinkConfig {
    fn default() -> Self {
        Self {
            mru: 1456,
            auth: vec![AuthMethod::ChapMd5, AuthMethod::MsChapV2, AuthMethod::Pap],
            local_name: b"holdfast".to_vec(),
            restart: Duration::from_secs(1),
            max_configure: 10,
            max_terminate: 2,
            max_failure: 5,
            echo_interval: Duration::from_secs(20),
            echo_failures: 3,
            setup_timeout: Duration::from_secs(60),
            accept_proxy: true,
            calling: None,
        }
    }
}
