//! Reads and deletes the kernel's IPsec policies and security associations, and installs Holdfast's guard
//! policies (`NETLINK_XFRM`).
//!
//! The offsets are those of the structures in `linux/xfrm.h` on 64-bit systems. Keys are never copied out of
//! a reply.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ipnet::IpNet;

use super::message::{attribute, messages, parse_u32};
use super::{Netlink, NetlinkRequest, family};

const DELETE_SA: u16 = 0x11;
const GET_SA: u16 = 0x12;
const NEW_POLICY: u16 = 0x13;
const DELETE_POLICY: u16 = 0x14;
const GET_POLICY: u16 = 0x15;
const UPDATE_POLICY: u16 = 0x19;
/// The multicast groups for expiries, SAs, policies and NAT mappings.
const GROUPS: u32 = 0x2 | 0x4 | 0x8 | 0x80;

const CIPHER: u16 = 2;
const ENCAPSULATION: u16 = 4;
const TEMPLATES: u16 = 5;
const AEAD: u16 = 18;
const MARK: u16 = 21;
const SET_MARK: u16 = 29;
const INTERFACE_ID: u16 = 31;

/// The sizes of `xfrm_userpolicy_info`, `xfrm_usersa_info` and `xfrm_user_tmpl` in bytes.
const POLICY: usize = 168;
const STATE: usize = 224;
const TEMPLATE: usize = 64;
/// The sizes of `xfrm_userpolicy_id` and `xfrm_usersa_id` in bytes.
const POLICY_ID: usize = 64;
const STATE_ID: usize = 24;

const OUT: u8 = 1;
/// The policy direction for forwarded packets. Higher values mark the policies of single sockets, such as
/// those of the IKE daemon.
const FORWARD: u8 = 2;
const TRANSPORT_MODE: u8 = 0;
const ESP: u8 = libc::IPPROTO_ESP as u8;
const UDP: u8 = libc::IPPROTO_UDP as u8;

/// The priorities of the two policies from [`Policy::guard`], which rank below all others.
const GUARD_ALLOW: u32 = u32::MAX - 1;
const GUARD_BLOCK: u32 = u32::MAX;

/// What a policy does with a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Encrypts the packet with ESP in transport mode.
    Transport,
    /// Encrypts the packet with ESP in another mode.
    Tunnel,
    /// May let the packet pass without encryption.
    Pass,
    Block,
}

/// The fields of an IPsec policy that Holdfast needs. A port or protocol of 0 matches all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    pub source: (IpNet, u16),
    pub destination: (IpNet, u16),
    pub protocol: u8,
    pub direction: u8,
    /// The lowest number wins.
    pub priority: u32,
    /// The packet mark that the policy matches, as value and mask.
    pub mark: (u32, u32),
    pub interface_id: u32,
    pub action: Action,
    /// The kernel's ID, or 0 for a policy that is not installed.
    pub index: u32,
    /// Installation time in seconds since 1970, or 0 for a policy that is not installed.
    pub added: u64,
}

/// One direction of a transport-mode SA that encrypts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct XfrmState {
    pub source: IpAddr,
    pub destination: IpAddr,
    pub spi: u32,
    /// The mark that selects an outbound SA.
    pub mark: u32,
    /// The mark that an inbound SA sets.
    pub set_mark: u32,
    /// The source and destination ports of ESP in UDP.
    pub nat_ports: Option<(u16, u16)>,
    /// The kernel's name for the cipher.
    pub cipher: String,
    /// Installation time in seconds since 1970.
    pub added: u64,
}

/// The result of waiting for an IPsec change notification from the kernel.
#[derive(Debug)]
pub(crate) enum XfrmNotification {
    /// The kernel's IPsec state may have changed, and must be read again. The list has only the policies that
    /// the notification reports as added or updated, so it can be empty.
    Changed(Vec<Policy>),
    Nothing,
}

impl Policy {
    /// The two policies that block marked datagrams from a local address and port, unless another policy encrypts them.
    /// The one for unmarked datagrams comes first, so that plain LACs are never blocked.
    pub(crate) fn guard(source: IpNet, port: u16) -> [Self; 2] {
        let any = IpNet::new(source.addr(), 0).expect("0 is a valid length").trunc();
        let policy = |priority, mask, action| Self {
            source: (source, port),
            destination: (any, 0),
            protocol: UDP,
            direction: OUT,
            priority,
            mark: (0, mask),
            interface_id: 0,
            action,
            index: 0,
            added: 0,
        };
        [policy(GUARD_ALLOW, u32::MAX, Action::Pass), policy(GUARD_BLOCK, 0, Action::Block)]
    }

    /// Returns whether this policy equals `wanted`, apart from the fields that the kernel assigns.
    pub(crate) fn is_installed_form_of(&self, wanted: &Self) -> bool {
        *wanted == Self { index: 0, added: 0, ..*self }
    }

    /// Returns the local and the remote end of the policy's selector.
    pub(crate) fn local_and_remote(&self) -> [(IpNet, u16); 2] {
        match self.direction {
            OUT => [self.source, self.destination],
            _ => [self.destination, self.source],
        }
    }

    /// Returns whether the policy can apply to packets without a mark, and so to packets on the fast path.
    pub(crate) fn applies_to_plain_traffic(&self) -> bool {
        let is_guard =
            Self::guard(self.source.0, self.source.1).iter().any(|guard| self.is_installed_form_of(guard));
        self.direction <= FORWARD && self.mark.0 == 0 && self.interface_id == 0 && !is_guard
    }

    /// Returns whether the policy applies to a datagram that a local socket sends with this mark.
    pub(crate) fn matches(&self, from: SocketAddr, to: SocketAddr, mark: u32) -> bool {
        let has = |(net, port): (IpNet, u16), end: SocketAddr| {
            net.contains(&end.ip()) && [0, end.port()].contains(&port)
        };
        self.is_for_local_udp()
            && mark & self.mark.1 == self.mark.0
            && has(self.source, from)
            && has(self.destination, to)
    }

    /// Returns whether the policy can apply to datagrams that a local socket sends.
    pub(crate) fn is_for_local_udp(&self) -> bool {
        self.direction == OUT && self.interface_id == 0 && [0, UDP].contains(&self.protocol)
    }

    fn parse(message: &[u8]) -> Option<Self> {
        let (info, attributes) = message.split_at_checked(POLICY)?;
        let end = |address: usize, port: usize, length: usize| {
            let net = IpNet::new(read_ip(&info[address..], read_u16(info, 40))?, info[length]).ok()?;
            // A port range is treated like any port.
            let is_exact = read_u16(info, port + 2) == u16::MAX;
            Some((net, if is_exact { u16::from_be(read_u16(info, port)) } else { 0 }))
        };
        let templates = attribute(attributes, TEMPLATES).unwrap_or_default();
        let mut templates = templates.as_chunks::<TEMPLATE>().0.iter();
        let esp = templates.find(|template| template[20] == ESP && template[50] == 0);
        Some(Self {
            source: end(16, 36, 43)?,
            destination: end(0, 32, 42)?,
            protocol: info[44],
            priority: parse_u32(&info[152..156])?,
            index: parse_u32(&info[156..160])?,
            added: u64::from_ne_bytes(*info[136..].first_chunk()?),
            direction: info[160],
            mark: parse_mark(attributes),
            interface_id: attribute(attributes, INTERFACE_ID).and_then(parse_u32).unwrap_or(0),
            action: match esp.map(|template| template[48]) {
                _ if info[161] != 0 => Action::Block,
                Some(TRANSPORT_MODE) => Action::Transport,
                Some(_) => Action::Tunnel,
                None => Action::Pass,
            },
        })
    }
}

impl XfrmState {
    /// Parses an SA. Returns `None` unless it encrypts with ESP in transport mode.
    fn parse(message: &[u8]) -> Option<Self> {
        let (info, attributes) = message.split_at_checked(STATE)?;
        let algorithm = attribute(attributes, AEAD).or_else(|| attribute(attributes, CIPHER))?;
        let name = algorithm.get(..64)?.split(|byte| *byte == 0).next()?;
        let cipher = String::from_utf8_lossy(name).into_owned();
        // RFC 4543 is GMAC, which only authenticates.
        let encrypts = !cipher.contains("cipher_null") && !cipher.contains("rfc4543");
        let ports = attribute(attributes, ENCAPSULATION).filter(|value| value.len() >= 6);
        let state = Self {
            source: read_ip(&info[80..], read_u16(info, 212))?,
            destination: read_ip(&info[56..], read_u16(info, 212))?,
            spi: u32::from_be(parse_u32(&info[72..76])?),
            mark: parse_mark(attributes).0,
            set_mark: attribute(attributes, SET_MARK).and_then(parse_u32).unwrap_or(0),
            nat_ports: ports
                .map(|value| (u16::from_be(read_u16(value, 2)), u16::from_be(read_u16(value, 4)))),
            cipher,
            added: u64::from_ne_bytes(*info[176..].first_chunk()?),
        };
        (encrypts && info[76] == ESP && info[214] == TRANSPORT_MODE).then_some(state)
    }
}

impl Netlink {
    /// Lists all IPsec policies. This and the following functions need a `NETLINK_XFRM` socket and
    /// `CAP_NET_ADMIN`.
    pub(crate) fn ipsec_policies(&mut self) -> io::Result<Vec<Policy>> {
        self.request_dump(&NetlinkRequest::new(GET_POLICY, libc::NLM_F_DUMP), Policy::parse)
    }

    /// Lists the transport-mode SAs that encrypt.
    pub(crate) fn ipsec_states(&mut self) -> io::Result<Vec<XfrmState>> {
        self.request_dump(&NetlinkRequest::new(GET_SA, libc::NLM_F_DUMP), XfrmState::parse)
    }

    /// Installs a policy from [`Policy::guard`]. Succeeds if the policy already exists.
    pub(crate) fn add_guard(&mut self, policy: &Policy) -> io::Result<()> {
        let (source, port) = policy.source;
        let mut info = [0; POLICY];
        write_ip(&mut info[16..], source.addr());
        info[36..38].copy_from_slice(&port.to_be_bytes());
        info[38..40].fill(0xff);
        info[40..42].copy_from_slice(&u16::from(u8::from(family(source.addr()))).to_ne_bytes());
        (info[43], info[44]) = (source.prefix_len(), policy.protocol);
        // The limits on bytes and packets are infinite.
        info[56..88].fill(0xff);
        info[152..156].copy_from_slice(&policy.priority.to_ne_bytes());
        (info[160], info[161]) = (policy.direction, u8::from(policy.action == Action::Block));
        let mut request = NetlinkRequest::new(UPDATE_POLICY, 0);
        request.push_bytes(&info);
        self.execute_with_mark(request, policy.mark)
    }

    pub(crate) fn delete_ipsec_policy(&mut self, policy: &Policy) -> io::Result<()> {
        let mut id = [0; POLICY_ID];
        id[56..60].copy_from_slice(&policy.index.to_ne_bytes());
        id[60] = policy.direction;
        let mut request = NetlinkRequest::new(DELETE_POLICY, 0);
        request.push_bytes(&id);
        self.execute_with_mark(request, policy.mark)
    }

    pub(crate) fn delete_ipsec_state(&mut self, state: &XfrmState) -> io::Result<()> {
        let mut id = [0; STATE_ID];
        write_ip(&mut id, state.destination);
        id[16..20].copy_from_slice(&state.spi.to_be_bytes());
        id[20..22].copy_from_slice(&u16::from(u8::from(family(state.destination))).to_ne_bytes());
        id[22] = ESP;
        let mut request = NetlinkRequest::new(DELETE_SA, 0);
        request.push_bytes(&id);
        self.execute_with_mark(request, (state.mark, u32::MAX))
    }

    /// Opens a socket that is subscribed to IPsec changes, for [`Self::next_ipsec_notice`].
    pub(crate) fn watch_ipsec() -> io::Result<Self> {
        Self::open_protocol(libc::NETLINK_XFRM)?.subscribe(GROUPS)
    }

    /// Waits for the next change of a policy or SA. An error, such as an overflow, is reported as a change.
    pub(crate) fn next_ipsec_notice(&mut self, limit: Duration) -> XfrmNotification {
        // A timeout of zero would wait for ever.
        let _ = self.set_timeout(limit.max(Duration::from_millis(1)));
        match self.socket.recv_from_full() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => XfrmNotification::Nothing,
            Err(_) => XfrmNotification::Changed(Vec::new()),
            Ok((datagram, _)) => {
                let added =
                    messages(&datagram).filter(|it| matches!(it.message_type(), NEW_POLICY | UPDATE_POLICY));
                XfrmNotification::Changed(added.filter_map(|it| Policy::parse(it.payload())).collect())
            }
        }
    }

    fn execute_with_mark(
        &mut self,
        mut request: NetlinkRequest,
        (value, mask): (u32, u32),
    ) -> io::Result<()> {
        request.attribute(MARK, &[value, mask].map(u32::to_ne_bytes).concat());
        self.execute(&request)
    }
}

fn read_u16(bytes: &[u8], at: usize) -> u16 {
    u16::from_ne_bytes([bytes[at], bytes[at + 1]])
}

fn read_ip(bytes: &[u8], family: u16) -> Option<IpAddr> {
    match libc::c_int::from(family) {
        libc::AF_INET => Some(IpAddr::from(*bytes.first_chunk::<4>()?)),
        libc::AF_INET6 => Some(IpAddr::from(*bytes.first_chunk::<16>()?)),
        _ => None,
    }
}

fn write_ip(to: &mut [u8], address: IpAddr) {
    match address {
        IpAddr::V4(address) => to[..4].copy_from_slice(&address.octets()),
        IpAddr::V6(address) => to[..16].copy_from_slice(&address.octets()),
    }
}

fn parse_mark(attributes: &[u8]) -> (u32, u32) {
    let value = attribute(attributes, MARK).unwrap_or_default();
    let part = |at: usize| value.get(at..at + 4).and_then(parse_u32).unwrap_or(0);
    (part(0), part(4))
}
