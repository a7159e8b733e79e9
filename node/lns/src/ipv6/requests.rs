//! What a CPE has asked for in IPv6, for support staff. Only the session's owner knows it, because storing it would cost
//! each login a further change of the session table.

/// The requests of one CPE.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpeRequests {
    /// It has started IPV6CP.
    pub ipv6: bool,
    /// Its DHCPv6 messages had an IA_NA.
    pub address: bool,
    /// They had an IA_PD.
    pub prefix: bool,
    /// The first option that is offered, but that no message has requested.
    pub unrequested_option: Option<u16>,
    /// How far its DHCPv6 client has come.
    pub dhcp: DhcpProgress,
}

/// The state of a CPE's DHCPv6 client, by its last message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DhcpProgress {
    /// There was no message since a restart or failover.
    #[default]
    Unknown,
    /// There was no message since IPV6CP opened.
    Silent,
    /// It asks for options only.
    Stateless,
    /// It has not taken the offer yet.
    Soliciting,
    /// It has requested or renewed its lease.
    Bound,
    /// It has released or declined its lease.
    Released,
}

impl CpeRequests {
    /// The names of the things that were asked for, in JSON and between nodes.
    pub fn keys(&self) -> impl Iterator<Item = &'static str> {
        let all = [(self.ipv6, "ipv6"), (self.address, "address"), (self.prefix, "prefix")];
        all.into_iter().filter_map(|(is_asked, key)| is_asked.then_some(key))
    }
}

impl DhcpProgress {
    /// The name in JSON and between nodes.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Silent => "silent",
            Self::Stateless => "stateless",
            Self::Soliciting => "soliciting",
            Self::Bound => "bound",
            Self::Released => "released",
        }
    }
}
