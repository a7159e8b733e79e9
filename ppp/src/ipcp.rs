//! IPCP negotiation of IPv4 addresses and DNS servers (RFC 1332, RFC 1877).
//!
//! The server accepts only the address that was assigned to the peer. It rejects header compression, the
//! obsolete IP-Addresses option and NBNS servers. [`ClientIpcpOptions`] is the client side, which obtains its
//! address from the peer.

use std::net::Ipv4Addr;

use crate::disconnect_cause::{Cause, Direction};
use crate::iana::ipcp_option;
use crate::ncp::Ncp;
use crate::negotiator::{ConfigureReply, OptionHandling};
use crate::packet::ConfigOption;

/// Maximum number of Naks that prompt the peer to add a missing IP-Address option.
const MAX_MISSING_ADDRESS_NAKS: u32 = 2;

/// Maximum number of Rejects for a peer that insists on another address, before IPCP fails.
const MAX_ADDRESS_REJECTS: u32 = 1;

/// The addresses that IPCP negotiates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpcpConfig {
    /// The local address, which all links may share.
    pub local: Ipv4Addr,
    /// The address assigned to the peer.
    pub peer: Ipv4Addr,
    /// Primary and secondary DNS server to hand out.
    pub dns: [Option<Ipv4Addr>; 2],
}

/// The server's IPCP negotiation state for one link.
#[derive(Debug)]
pub(crate) struct IpcpOptions {
    config: IpcpConfig,
    /// Whether requests include the local address. Cleared when the peer rejects the option.
    announce: bool,
    hints: u32,
    rejects: u32,
}

impl IpcpOptions {
    pub(crate) fn new(config: IpcpConfig) -> Self {
        Self { config, announce: true, hints: 0, rejects: 0 }
    }

    pub(crate) fn config(&self) -> IpcpConfig {
        self.config
    }

    /// Returns the value that an option must have, or `None` if the option must be rejected.
    fn required_value(&self, kind: u8) -> Option<Ipv4Addr> {
        match kind {
            ipcp_option::IP_ADDRESS => Some(self.config.peer),
            ipcp_option::PRIMARY_DNS => self.config.dns[0],
            ipcp_option::SECONDARY_DNS => self.config.dns[1],
            _ => None,
        }
    }
}

impl OptionHandling for IpcpOptions {
    fn request(&self) -> Vec<ConfigOption> {
        let address = ConfigOption::new(ipcp_option::IP_ADDRESS, self.config.local.octets());
        if self.announce { vec![address] } else { Vec::new() }
    }

    fn evaluate_request(&mut self, options: &[ConfigOption]) -> Result<ConfigureReply, Cause> {
        let rejected: Vec<_> =
            options.iter().filter(|option| self.required_value(option.kind).is_none()).cloned().collect();
        if !rejected.is_empty() {
            return Ok(ConfigureReply::Reject(rejected));
        }
        let mut wanted = Vec::new();
        for option in options {
            let value =
                self.required_value(option.kind).expect("unwanted kinds were rejected above").octets();
            if option.value != value {
                wanted.push(ConfigOption::new(option.kind, value));
            }
        }
        if !options.iter().any(|option| option.kind == ipcp_option::IP_ADDRESS) {
            if self.hints == MAX_MISSING_ADDRESS_NAKS {
                return Err(self.disagreement());
            }
            self.hints += 1;
            wanted.push(ConfigOption::new(ipcp_option::IP_ADDRESS, self.config.peer.octets()));
        }
        Ok(if wanted.is_empty() { ConfigureReply::Ack } else { ConfigureReply::Nak(wanted) })
    }

    /// The peer cannot choose the local address. The same address is requested again until Max-Failure is
    /// exceeded.
    fn apply_nak(&mut self, _: &[ConfigOption], exhausted: bool) -> Result<(), Cause> {
        if exhausted {
            return Err(Cause::NoAgreement(Ncp::Ipcp, Direction::Peer));
        }
        Ok(())
    }

    /// The peer rejected the local address, which is the only option sent. Later requests omit it.
    fn apply_reject(&mut self, _: &[ConfigOption]) -> Result<(), Cause> {
        self.announce = false;
        Ok(())
    }

    fn asks_for_address(&mut self, requested: &[ConfigOption]) -> bool {
        requested.contains(&ConfigOption::new(ipcp_option::IP_ADDRESS, Ipv4Addr::UNSPECIFIED.octets()))
    }

    fn nak_becomes_reject(&mut self, refused: &[ConfigOption]) -> Result<(), Cause> {
        if refused.iter().any(|option| option.kind == ipcp_option::IP_ADDRESS) {
            if self.rejects == MAX_ADDRESS_REJECTS {
                return Err(Cause::AddressRefused(Ncp::Ipcp));
            }
            self.rejects += 1;
        }
        Ok(())
    }

    fn disagreement(&self) -> Cause {
        Cause::NoAgreement(Ncp::Ipcp, Direction::Local)
    }
}

/// The client's IPCP negotiation state. The client requests an address, and accepts the server's own address
/// (RFC 1332 §3.3).
#[derive(Debug)]
pub(crate) struct ClientIpcpOptions {
    /// The local address, or 0.0.0.0 until one is assigned.
    pub(crate) own: Ipv4Addr,
    /// Whether the local address is configured, so that no other address is acceptable.
    fixed: bool,
    /// Whether requests include the local address. Cleared when the server rejects the option.
    announce: bool,
    /// The server's address, if the server sent one.
    pub(crate) server: Option<Ipv4Addr>,
}

impl ClientIpcpOptions {
    /// Starts from the previously negotiated addresses, if any. `fixed` is the required local address.
    pub(crate) fn new(before: &IpcpConfig, fixed: Option<Ipv4Addr>) -> Self {
        Self {
            own: fixed.unwrap_or(before.local),
            fixed: fixed.is_some(),
            announce: true,
            server: Some(before.peer).filter(|server| !server.is_unspecified()),
        }
    }

    pub(crate) fn agreed(&self) -> IpcpConfig {
        IpcpConfig { local: self.own, peer: self.server.unwrap_or(Ipv4Addr::UNSPECIFIED), dns: [None; 2] }
    }
}

/// Returns the address of an IP-Address option, unless it is 0.0.0.0.
fn address_in_option(option: &ConfigOption) -> Option<Ipv4Addr> {
    let octets = option.array::<4>().filter(|_| option.kind == ipcp_option::IP_ADDRESS)?;
    Some(Ipv4Addr::from(octets)).filter(|address| !address.is_unspecified())
}

impl OptionHandling for ClientIpcpOptions {
    fn request(&self) -> Vec<ConfigOption> {
        let address = ConfigOption::new(ipcp_option::IP_ADDRESS, self.own.octets());
        if self.announce { vec![address] } else { Vec::new() }
    }

    fn evaluate_request(&mut self, options: &[ConfigOption]) -> Result<ConfigureReply, Cause> {
        let unnamed = options.iter().filter(|option| address_in_option(option).is_none());
        let refused: Vec<_> = unnamed.cloned().collect();
        if !refused.is_empty() {
            return Ok(ConfigureReply::Reject(refused));
        }
        self.server = options.first().and_then(address_in_option);
        Ok(ConfigureReply::Ack)
    }

    fn apply_nak(&mut self, options: &[ConfigOption], exhausted: bool) -> Result<(), Cause> {
        if self.fixed {
            return Err(Cause::AddressRefused(Ncp::Ipcp));
        }
        if exhausted {
            return Err(Cause::NoAgreement(Ncp::Ipcp, Direction::Peer));
        }
        self.own = options.iter().find_map(address_in_option).unwrap_or(self.own);
        Ok(())
    }

    /// Continues without a local address unless one is required, because a link between two routers can be
    /// unnumbered.
    fn apply_reject(&mut self, _: &[ConfigOption]) -> Result<(), Cause> {
        if self.fixed {
            return Err(Cause::AddressRefused(Ncp::Ipcp));
        }
        (self.own, self.announce) = (Ipv4Addr::UNSPECIFIED, false);
        Ok(())
    }

    fn disagreement(&self) -> Cause {
        Cause::NoAgreement(Ncp::Ipcp, Direction::Local)
    }
}
