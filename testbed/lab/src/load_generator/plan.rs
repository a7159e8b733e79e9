//! Configuration of the load generator: the target LNS, the LACs and subscribers, and network impairment.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use serde::{Deserialize, Serialize};

use super::channel::DEFAULT_PROFILE;
use super::impairment::Impairment;
use super::ppp::{AllowedAuthMethods, LoginSettings};
use crate::caller::v3;
use crate::vendor_profiles::VendorProfile;

/// Where the LACs get their retransmission timers, receive windows and HELLO intervals from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum LacProfiles {
    /// The defaults of RFC 2661
    Rfc2661,
    /// The defaults of RFC 2661 and of each known vendor; the seed decides which LAC has which
    Vendors,
}

/// The load generator's configuration, set at startup. No call is placed before a `Dial` command.
#[derive(Clone, Debug, Serialize, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct LoadGeneratorConfig {
    /// Address and port of the LNS
    #[arg(long, default_value = "127.0.0.1:1701")]
    pub target: SocketAddr,
    /// Number of LACs, each with its own socket
    #[arg(long, default_value_t = 1)]
    pub lacs: u16,
    /// Source address of the first LAC.
    #[arg(long, default_value = "127.0.0.1")]
    pub source: IpAddr,
    /// Give the LACs consecutive source addresses
    #[arg(long)]
    pub many_sources: bool,
    /// Source port of every LAC; 0 picks a free port
    #[arg(long, default_value_t = 0)]
    pub source_port: u16,
    /// Number of tunnels, spread evenly over the LACs
    #[arg(long, default_value_t = 1)]
    pub tunnels: u32,
    /// Further tunnels that measure control gaps. Each has one of the first subscribers, because a node without a
    /// quorum answers only tunnels with a session.
    #[arg(skip)]
    pub gap_tunnels: u32,
    /// Number of subscribers, spread evenly over the tunnels
    #[arg(long, default_value_t = 1)]
    pub sessions: u32,
    /// User name; `%` is replaced by the subscriber's number
    #[arg(long, default_value = "demo")]
    pub user: String,
    /// Password; `%` is replaced by the subscriber's number
    #[arg(long, default_value = "demo")]
    pub password: String,
    /// Authentication method that the subscribers accept
    #[arg(long, value_enum, default_value_t)]
    pub authentication: AllowedAuthMethods,
    /// Tunnel secret; the LACs challenge the LNS and answer its challenge
    #[arg(long)]
    pub secret: Option<String>,
    /// Answer the LNS's challenge but do not send one, so that only the LNS can detect a wrong secret
    #[arg(long)]
    pub trusting: bool,
    /// Host Name of the LACs; `%` is replaced by the LAC's number
    #[arg(long, default_value = "lac%")]
    pub host_name: String,
    /// Send proxy LCP and proxy authentication in the ICCN
    #[arg(long)]
    pub proxy: bool,
    /// Require sequence numbers in data messages
    #[arg(long)]
    pub sequencing: bool,
    /// Make every eighth subscriber request an outgoing call, without proxy LCP or sequence numbers
    #[arg(long, conflicts_with_all = ["proxy", "sequencing"])]
    pub outgoing: bool,
    /// Use L2TPv3 over this transport; over IP, each LAC needs its own IPv4 address
    #[arg(long, value_name = "TRANSPORT", conflicts_with_all = ["outgoing", "trusting"])]
    pub l2tpv3: Option<v3::Transport>,
    /// Length of the cookies in L2TPv3
    #[arg(long, value_name = "BYTES", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=8))]
    pub cookie: u8,
    /// Start LCP as soon as the call is up, instead of waiting one second for the LNS to start
    #[arg(long)]
    pub eager: bool,
    /// MRU that the clients request
    #[arg(long)]
    pub mru: Option<u16>,
    /// Also negotiate IPv6
    #[arg(long)]
    pub ipv6: bool,
    /// Take the retransmission timers, receive windows and HELLO intervals from these profiles
    #[arg(long, value_enum, conflicts_with_all = ["receive_window", "hello_interval"])]
    pub profiles: Option<LacProfiles>,
    /// Receive window size of the LACs
    #[arg(long, default_value_t = 32)]
    pub receive_window: u16,
    /// Idle time of a tunnel before the LAC sends a HELLO, in seconds; 0 disables HELLOs
    #[arg(long, default_value_t = 60)]
    pub hello_interval: u64,
    /// Ping interval in each session, in milliseconds; 0 disables pings
    #[arg(long, default_value_t = 0)]
    pub ping_interval_ms: u64,
    /// Host to ping [default: the LNS's address inside the session]
    #[arg(long)]
    pub ping_host: Option<Ipv4Addr>,
    /// Give up a call that is not online after 30 seconds, and repeat a failed call 2 to 6 seconds later
    #[arg(long)]
    pub redial: bool,
    /// Round-trip time to add, in milliseconds
    #[arg(long, default_value_t = 0)]
    pub round_trip_ms: u64,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// What the network does.
    #[command(flatten)]
    pub impairment: Impairment,
}

impl Default for LoadGeneratorConfig {
    fn default() -> Self {
        Self {
            target: SocketAddr::from((Ipv4Addr::LOCALHOST, 1701)),
            lacs: 1,
            source: Ipv4Addr::LOCALHOST.into(),
            many_sources: false,
            source_port: 0,
            tunnels: 1,
            gap_tunnels: 0,
            sessions: 1,
            user: "demo".into(),
            password: "demo".into(),
            authentication: AllowedAuthMethods::Any,
            secret: None,
            trusting: false,
            host_name: "lac%".into(),
            proxy: false,
            sequencing: false,
            outgoing: false,
            l2tpv3: None,
            cookie: 0,
            eager: false,
            mru: None,
            ipv6: false,
            profiles: None,
            receive_window: 32,
            hello_interval: 60,
            ping_interval_ms: 0,
            ping_host: None,
            redial: false,
            round_trip_ms: 0,
            seed: 1,
            impairment: Impairment::default(),
        }
    }
}

impl LoadGeneratorConfig {
    /// Whether this subscriber requests outgoing calls.
    pub fn is_outgoing(&self, subscriber: u32) -> bool {
        self.outgoing && subscriber % 8 == 7
    }

    /// Returns the credentials and PPP options of one subscriber.
    pub fn login(&self, subscriber: u32) -> LoginSettings {
        let number = subscriber.to_string();
        LoginSettings {
            user: self.user.replace('%', &number),
            password: self.password.replace('%', &number),
            authentication: self.authentication,
            mru: self.mru,
            ipv6: self.ipv6,
        }
    }

    /// Returns the timers and the receive window of one LAC.
    pub fn profile(&self, lac: u16) -> VendorProfile {
        match self.profiles {
            None => VendorProfile {
                receive_window: self.receive_window,
                hello_interval: Duration::from_secs(self.hello_interval),
                ..DEFAULT_PROFILE
            },
            Some(LacProfiles::Rfc2661) => VendorProfile::RFC_2661,
            Some(LacProfiles::Vendors) => {
                let mut all = VendorProfile::ALL;
                all.shuffle(&mut StdRng::seed_from_u64(self.seed));
                all[usize::from(lac) % all.len()]
            }
        }
    }

    /// Returns a LAC's L2TPv3 translator, or `None` for L2TPv2.
    pub fn translator(&self) -> Option<v3::V2ToV3Translator> {
        Some(v3::V2ToV3Translator::new(v3::Options {
            transport: self.l2tpv3?,
            secret: self.secret.clone().map(String::into_bytes),
            cookie: self.cookie.into(),
            sequencing: self.sequencing,
        }))
    }

    /// Whether the LACs use IP protocol 115.
    pub fn is_over_ip(&self) -> bool {
        self.l2tpv3 == Some(v3::Transport::Ip)
    }

    /// The Host Name of one LAC.
    pub fn host_name(&self, lac: u16) -> Vec<u8> {
        self.host_name.replace('%', &lac.to_string()).into_bytes()
    }

    /// The address and port that one LAC binds.
    pub fn source(&self, lac: u16) -> SocketAddr {
        let step = if self.many_sources { lac } else { 0 };
        let address = match self.source {
            IpAddr::V4(first) => IpAddr::V4((u32::from(first) + u32::from(step)).into()),
            IpAddr::V6(first) => IpAddr::V6((u128::from(first) + u128::from(step)).into()),
        };
        SocketAddr::new(address, self.source_port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percent_sign_is_replaced_by_the_index() {
        let plan = LoadGeneratorConfig {
            user: "user%@isp".into(),
            many_sources: true,
            ..LoadGeneratorConfig::default()
        };
        assert_eq!(plan.login(7).user, "user7@isp");
        assert_eq!(plan.host_name(2), b"lac2");
        assert_eq!(plan.source(3), "127.0.0.4:0".parse().unwrap());
    }

    #[test]
    fn every_seed_uses_all_vendors_in_its_own_order() {
        let drawn = |seed| {
            let plan =
                LoadGeneratorConfig { profiles: Some(LacProfiles::Vendors), seed, ..Default::default() };
            Vec::from_iter((0..VendorProfile::ALL.len() as u16).map(|lac| plan.profile(lac)))
        };
        assert!(VendorProfile::ALL.iter().all(|profile| drawn(1).contains(profile)));
        assert_ne!(drawn(1), drawn(2));
    }

    #[test]
    fn omitted_fields_default_and_unknown_fields_are_rejected() {
        let plan: LoadGeneratorConfig =
            serde_json::from_str(r#"{"sessions": 20, "impairment": {"loss": 5}}"#).unwrap();
        assert_eq!((plan.sessions, plan.tunnels, plan.impairment.loss), (20, 1, 5.0));
        assert!(serde_json::from_str::<LoadGeneratorConfig>(r#"{"session": 20}"#).is_err());
    }
}
