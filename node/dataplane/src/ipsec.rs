//! Keeps the datagrams of a tunnel that requires IPsec (RFC 3193) from being accepted or sent in clear text.
//! The kernel encrypts; this module only decides whether a datagram came through IPsec, and how one must
//! leave.
//!
//! * In transport mode, each security association (SA) has its own packet mark. The kernel sets the mark on
//!   what it has decrypted, and selects the SA for an outgoing datagram by it.
//! * In routed mode, a datagram must arrive and leave on an IPsec interface.
//!
//! Clients behind one NAT usually all send from port 1701. The rest of the daemon therefore sees such a
//! client under the NAT's port for its ESP packets, which is unique, and this module translates between the
//! two ports.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use holdfast_protocol::v3::Transport;
use ipnet::IpNet;

use super::header;
use super::table::{ForwardingTable, Tunnel};

#[cfg(test)]
mod tests;

/// The most bytes that ESP adds in transport mode: UDP 8, header 8, IV 16, padding 15, trailer 2, and 32 for SHA-512.
pub const ESP_OVERHEAD: u16 = 81;

/// How IPsec protects a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// By a transport-mode SA with the peer.
    Transport,
    /// By a tunnel-mode SA behind an interface.
    Routed,
}

/// The packet mark of an SA.
pub type Mark = NonZeroU32;

/// The index of a network interface.
pub type InterfaceIndex = NonZeroU32;

/// Which LACs must use IPsec, according to the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IpsecRequirements {
    /// The local addresses on which every LAC must use transport mode.
    pub addresses: Vec<IpAddr>,
    /// Per-LAC rules for all other local addresses. The first prefix that contains the LAC's address applies.
    pub peers: Vec<(IpNet, Option<Mode>)>,
}

/// The protection that a tunnel's datagrams must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// Clear text is allowed.
    Plain,
    /// IPsec in this mode is required.
    Ipsec(Mode),
    /// The tunnel was opened in a different mode than this node's configuration requires, so all its
    /// datagrams are dropped.
    Conflict,
}

/// A pair of transport-mode SAs with one client.
#[derive(Clone, Debug)]
pub struct SaPair {
    /// Selects the outbound SA, and is set by the inbound SA.
    pub mark: Mark,
    /// The client's address, or that of its NAT.
    pub peer: IpAddr,
    /// The port from which ESP in UDP arrives, if the client is behind a NAT.
    pub nat_port: Option<u16>,
    /// The client's own L2TP port. Its datagrams update it, because the policy may allow any port.
    pub port: Arc<AtomicU16>,
    /// The SPI and the cipher, for the operator.
    pub description: String,
}

/// The SAs and interfaces that this node has right now.
#[derive(Debug, Default)]
pub struct SasAndInterfaces {
    interfaces: Vec<(InterfaceIndex, String)>,
    by_mark: HashMap<(Mark, IpAddr), SaPair>,
    newest: HashMap<(IpAddr, Option<u16>), Mark>,
}

/// The channel through which a datagram has arrived or must leave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IpsecPath {
    /// In clear text, as far as Holdfast knows.
    #[default]
    Plain,
    /// A transport-mode SA.
    Sa(Mark),
    /// An IPsec interface.
    Interface(InterfaceIndex),
}

/// What a datagram carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PayloadKind {
    /// An L2TP control message.
    Control,
    /// A PPP frame. It uses a new SA only after a datagram from the tunnel's peer has arrived on that SA,
    /// because another client may now have the same address and port.
    Data,
}

/// The IPsec state of one forwarding table.
#[derive(Clone, Debug, Default)]
pub struct Ipsec {
    pub(super) rules: Arc<IpsecRequirements>,
    pub(super) channels: Arc<SasAndInterfaces>,
    /// Set permanently by the first rule or protected tunnel. Until then, no datagram needs a check.
    pub(super) is_in_use: bool,
}

impl IpsecRequirements {
    /// The IPsec mode that a LAC must use for datagrams to `local`, or `None` if clear text is allowed.
    pub fn mode(&self, local: Option<IpAddr>, lac: IpAddr) -> Option<Mode> {
        if local.is_some_and(|local| self.addresses.contains(&local)) {
            return Some(Mode::Transport);
        }
        self.peers.iter().find(|(net, _)| net.contains(&lac))?.1
    }

    /// Whether any LAC must use this mode.
    pub fn demand(&self, mode: Mode) -> bool {
        let by_address = mode == Mode::Transport && !self.addresses.is_empty();
        by_address || self.peers.iter().any(|(_, demanded)| *demanded == Some(mode))
    }

    /// The protection of a LAC's tunnel that was opened in mode `opened`.
    pub fn protection(&self, opened: Option<Mode>, local: Option<SocketAddr>, lac: SocketAddr) -> Protection {
        match self.mode(local.map(|local| local.ip()), lac.ip()) == opened {
            true => opened.into(),
            false => Protection::Conflict,
        }
    }
}

impl From<Option<Mode>> for Protection {
    fn from(mode: Option<Mode>) -> Self {
        mode.map_or(Self::Plain, Self::Ipsec)
    }
}

impl SasAndInterfaces {
    /// `associations` must be ordered from the oldest to the newest. Each interface comes with its name.
    pub fn new(interfaces: Vec<(InterfaceIndex, String)>, associations: Vec<SaPair>) -> Self {
        let newest = associations.iter().map(|sa| ((sa.peer, sa.nat_port), sa.mark));
        Self {
            interfaces,
            newest: newest.collect(),
            by_mark: associations.into_iter().map(|sa| ((sa.mark, sa.peer), sa)).collect(),
        }
    }

    /// The IPsec interfaces and their names.
    pub fn interfaces(&self) -> &[(InterfaceIndex, String)] {
        &self.interfaces
    }

    /// The IPsec interface with this index, and its name.
    pub fn interface(&self, index: u32) -> Option<(InterfaceIndex, &str)> {
        let (interface, name) = self.interfaces.iter().find(|(known, _)| known.get() == index)?;
        Some((*interface, name))
    }

    /// All transport-mode SAs, in no order.
    pub fn associations(&self) -> impl ExactSizeIterator<Item = &SaPair> {
        self.by_mark.values()
    }

    /// The SA with this mark to this address.
    pub fn marked(&self, mark: u32, address: IpAddr) -> Option<&SaPair> {
        self.by_mark.get(&(Mark::new(mark)?, address))
    }

    /// The SA with this mark, if it belongs to this peer.
    pub fn confirmed(&self, mark: u32, peer: SocketAddr) -> Option<&SaPair> {
        let sa = self.marked(mark, peer.ip())?;
        sa.nat_port.is_none_or(|port| port == peer.port()).then_some(sa)
    }

    /// The newest SA with this peer.
    pub fn newest(&self, peer: SocketAddr) -> Option<&SaPair> {
        let find = |nat_port| self.newest.get(&(peer.ip(), nat_port));
        let mark = find(Some(peer.port())).or_else(|| find(None))?;
        self.by_mark.get(&(*mark, peer.ip()))
    }

    /// The mark of a newer SA for the same client and L2TP port as the SA with this mark.
    pub fn successor(&self, mark: u32, peer: SocketAddr) -> Option<Mark> {
        let (old, new) = (self.confirmed(mark, peer)?, self.newest(peer)?);
        (new.mark != old.mark && new.port.load(Relaxed) == old.port.load(Relaxed)).then_some(new.mark)
    }
}

impl SaPair {
    fn egress(&self, peer: SocketAddr) -> (SocketAddr, IpsecPath) {
        let port = self.nat_port.map_or(peer.port(), |_| self.port.load(Relaxed));
        (SocketAddr::new(peer.ip(), port), IpsecPath::Sa(self.mark))
    }
}

impl Ipsec {
    /// Whether datagrams must be checked with [`admits`].
    pub fn is_in_use(&self) -> bool {
        self.is_in_use
    }

    /// Returns the sender's address as the rest of the daemon sees it, and the channel on which the datagram
    /// arrived. `mark` and `interface` come from the kernel.
    pub fn arrival(
        &self,
        from: SocketAddr,
        to: IpAddr,
        mark: u32,
        interface: u32,
    ) -> (SocketAddr, IpsecPath) {
        // The kernel's policies of transport mode cover only UDP, so an answer over IP protocol 115 would be
        // clear text.
        let sa = self.channels.marked(mark, from.ip()).filter(|_| header::transport(&from) == Transport::Udp);
        if let Some(sa) = sa.filter(|_| self.rules.mode(Some(to), from.ip()) == Some(Mode::Transport)) {
            sa.port.store(from.port(), Relaxed);
            let port = sa.nat_port.unwrap_or(from.port());
            return (SocketAddr::new(from.ip(), port), IpsecPath::Sa(sa.mark));
        }
        let interface = self.channels.interface(interface);
        (from, interface.map_or(IpsecPath::Plain, |(index, _)| IpsecPath::Interface(index)))
    }

    /// The destination and the channel for a datagram of a tunnel. `None` means that it must not be sent.
    pub fn egress(&self, tunnel: &Tunnel, payload: PayloadKind) -> Option<(SocketAddr, IpsecPath)> {
        match tunnel.protection {
            Protection::Plain => Some((tunnel.peer, IpsecPath::Plain)),
            Protection::Conflict => None,
            Protection::Ipsec(mode) => {
                self.secure_egress(mode, tunnel.peer, tunnel.shared.channel(), payload)
            }
        }
    }

    /// As [`Self::egress`], for a peer that has no tunnel in the table, such as a LAC that is refused.
    pub fn stray_egress(
        &self,
        local: Option<SocketAddr>,
        peer: SocketAddr,
        payload: PayloadKind,
    ) -> Option<(SocketAddr, IpsecPath)> {
        let Some(mode) = self.rules.mode(local.map(|local| local.ip()), peer.ip()) else {
            return Some((peer, IpsecPath::Plain));
        };
        // Use an IPsec interface only if there is exactly one. Without a tunnel the route is not known, and
        // the wrong interface may lead to another carrier.
        let channel = match (mode, self.channels.interfaces()) {
            (Mode::Routed, [(only, _)]) => only.get(),
            _ => 0,
        };
        self.secure_egress(mode, peer, channel, payload)
    }

    fn secure_egress(
        &self,
        mode: Mode,
        peer: SocketAddr,
        channel: u32,
        payload: PayloadKind,
    ) -> Option<(SocketAddr, IpsecPath)> {
        match mode {
            Mode::Transport => {
                let newest = || self.channels.newest(peer).filter(|_| payload == PayloadKind::Control);
                let sa = self.channels.confirmed(channel, peer).or_else(newest)?;
                Some(sa.egress(peer))
            }
            // For IPv6, Linux takes a datagram's interface only as a preference, and could use the default route.
            Mode::Routed if peer.is_ipv6() => None,
            Mode::Routed => Some((peer, IpsecPath::Interface(self.channels.interface(channel)?.0))),
        }
    }
}

/// Returns whether a datagram may be processed, given the result of [`Ipsec::arrival`]. Records the SA that
/// the tunnel's peer uses. Datagrams that will be dropped for another reason are admitted.
pub fn admits(
    table: &ForwardingTable,
    (from, via): (SocketAddr, IpsecPath),
    to: IpAddr,
    datagram: &[u8],
) -> bool {
    let Ok(header) = header::parse_from(&from, datagram) else {
        return true;
    };
    let tunnel = table.tunnel(header.tunnel());
    let protection = match tunnel {
        Some(tunnel) => tunnel.protection,
        None if header.tunnel() == 0 || super::uplink::early_control(&from, datagram).is_some() => {
            table.ipsec().rules.mode(Some(to), from.ip()).into()
        }
        None => return true,
    };
    match (protection, via) {
        (Protection::Plain, _) | (Protection::Ipsec(Mode::Routed), IpsecPath::Interface(_)) => true,
        (Protection::Ipsec(Mode::Transport), IpsecPath::Sa(mark)) => {
            if let Some(tunnel) = tunnel.filter(|tunnel| tunnel.peer == from) {
                tunnel.shared.set_channel(mark.get());
            }
            true
        }
        (Protection::Ipsec(_) | Protection::Conflict, _) => false,
    }
}
