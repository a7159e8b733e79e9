//! Dispatches to the network control protocols, IPCP and IPV6CP.
//!
//! They share one [`Negotiator`](crate::negotiator::Negotiator) implementation and differ only in their
//! options. To add a protocol, add a variant to each enum in this file.

use crate::disconnect_cause::Cause;
use crate::iana::protocol;
use crate::ipcp::{ClientIpcpOptions, IpcpConfig, IpcpOptions};
use crate::ipv6cp::{Ipv6cpConfig, Ipv6cpOptions};
use crate::link::Calling;
use crate::negotiator::{ConfigureReply, OptionHandling};
use crate::packet::ConfigOption;

/// A network control protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ncp {
    /// IPv4 (RFC 1332).
    Ipcp,
    /// IPv6 (RFC 5072).
    Ipv6cp,
}

impl Ncp {
    /// Returns the PPP protocol number.
    pub fn protocol(self) -> u16 {
        match self {
            Self::Ipcp => protocol::IPCP,
            Self::Ipv6cp => protocol::IPV6CP,
        }
    }

    /// The protocol with this number.
    pub fn from_protocol(number: u16) -> Option<Self> {
        match number {
            protocol::IPCP => Some(Self::Ipcp),
            protocol::IPV6CP => Some(Self::Ipv6cp),
            _ => None,
        }
    }
}

/// The desired or negotiated configuration of a network control protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NcpConfig {
    Ipcp(IpcpConfig),
    Ipv6cp(Ipv6cpConfig),
}

impl NcpConfig {
    /// The protocol that this is for.
    pub fn ncp(&self) -> Ncp {
        match self {
            Self::Ipcp(_) => Ncp::Ipcp,
            Self::Ipv6cp(_) => Ncp::Ipv6cp,
        }
    }
}

/// The options of one network control protocol.
#[derive(Debug)]
pub(crate) enum NcpOptions {
    Ipcp(IpcpOptions),
    CallerIpcp(ClientIpcpOptions),
    Ipv6cp(Ipv6cpOptions),
}

impl NcpOptions {
    /// Creates the option state. `calling` is set in the client role.
    pub(crate) fn new(config: &NcpConfig, calling: Option<&Calling>) -> Self {
        match (config, calling) {
            (NcpConfig::Ipcp(config), None) => Self::Ipcp(IpcpOptions::new(*config)),
            (NcpConfig::Ipcp(config), Some(calling)) => {
                Self::CallerIpcp(ClientIpcpOptions::new(config, calling.address))
            }
            (NcpConfig::Ipv6cp(config), _) => Self::Ipv6cp(Ipv6cpOptions::new(*config)),
        }
    }

    /// Returns the negotiated configuration, which is final once both sides have sent a Configure-Ack.
    pub(crate) fn agreed(&self) -> NcpConfig {
        match self {
            Self::Ipcp(options) => NcpConfig::Ipcp(options.config()),
            Self::CallerIpcp(options) => NcpConfig::Ipcp(options.agreed()),
            Self::Ipv6cp(options) => NcpConfig::Ipv6cp(options.config()),
        }
    }

    fn handling(&mut self) -> &mut dyn OptionHandling {
        match self {
            Self::Ipcp(options) => options,
            Self::CallerIpcp(options) => options,
            Self::Ipv6cp(options) => options,
        }
    }
}

impl OptionHandling for NcpOptions {
    fn request(&self) -> Vec<ConfigOption> {
        match self {
            Self::Ipcp(options) => options.request(),
            Self::CallerIpcp(options) => options.request(),
            Self::Ipv6cp(options) => options.request(),
        }
    }

    fn evaluate_request(&mut self, options: &[ConfigOption]) -> Result<ConfigureReply, Cause> {
        self.handling().evaluate_request(options)
    }

    fn apply_nak(&mut self, options: &[ConfigOption], exhausted: bool) -> Result<(), Cause> {
        self.handling().apply_nak(options, exhausted)
    }

    fn apply_reject(&mut self, options: &[ConfigOption]) -> Result<(), Cause> {
        self.handling().apply_reject(options)
    }

    fn asks_for_address(&mut self, requested: &[ConfigOption]) -> bool {
        self.handling().asks_for_address(requested)
    }

    fn nak_becomes_reject(&mut self, refused: &[ConfigOption]) -> Result<(), Cause> {
        self.handling().nak_becomes_reject(refused)
    }

    fn disagreement(&self) -> Cause {
        match self {
            Self::Ipcp(options) => options.disagreement(),
            Self::CallerIpcp(options) => options.disagreement(),
            Self::Ipv6cp(options) => options.disagreement(),
        }
    }
}
