//! Applies the result of a login to the PPP link: configures IPCP and IPV6CP, or rejects the subscriber.

use std::net::Ipv4Addr;

use holdfast_cluster::commands::SessionKey;
use holdfast_cluster::limits::MINIMUM_VERSION;
use holdfast_cluster::records::{Reason, Why, WithheldCause};
use holdfast_ppp::mppe::Mode;
use holdfast_ppp::{IpcpConfig, Ipv6cpConfig, Verdict};
use ipnet::Ipv6Net;

use super::{Command, INTERFACE_ID, Session, random_interface_id};
use crate::hold_down_transfer::ReusedPrefix;
use crate::rows::ipv6::SessionPrefixes;
use crate::subscriber_profile::SubscriberProfile;
use crate::tunnel::SessionRequest;
use crate::{Now, ipv6, reason};

/// The result of a successful authentication and address allocation.
#[derive(Clone, Debug)]
pub struct AuthorizedLogin {
    /// The authorized settings. They are stored in the row, except for the address assignments, whose results
    /// are in the fields below.
    pub profile: SubscriberProfile,
    /// The subscriber's address; `None` gives no IPv4.
    pub address: Option<Ipv4Addr>,
    /// The IPv6 prefixes and single addresses.
    pub prefixes: SessionPrefixes,
    /// The single addresses that lie in a prefix of another session, and are therefore only routed.
    pub unclaimed: Vec<Ipv6Net>,
    /// The LNS's own IPv4 address in the session.
    pub local: Ipv4Addr,
    /// DNS servers offered in IPCP.
    pub dns: [Option<Ipv4Addr>; 2],
    /// A stale session of the same user that this session replaces.
    pub replaces: Option<SessionKey>,
    /// Granted networks that another user released so recently that they are still reserved for that user
    /// (hold-down).
    pub inherits: Vec<ReusedPrefix>,
    /// The session table's version at the login, which decides what can be stored.
    pub table_version: u32,
}

impl AuthorizedLogin {
    /// Creates a grant without addresses, for a subscriber that is switched to another LNS
    /// ([`SubscriberProfile::next`]).
    pub fn elsewhere(profile: SubscriberProfile) -> Self {
        Self {
            profile,
            address: None,
            prefixes: Vec::new(),
            unclaimed: Vec::new(),
            local: Ipv4Addr::UNSPECIFIED,
            dns: [None; 2],
            replaces: None,
            inherits: Vec::new(),
            table_version: MINIMUM_VERSION,
        }
    }

    /// The IPv6 networks that must be unique in the VRF. The table accepts each address only once, so a network that lies
    /// inside another one of the session is omitted.
    pub fn claimed_prefixes(&self) -> impl Iterator<Item = Ipv6Net> {
        let all = self.prefixes.iter().map(|(_, net)| *net).enumerate();
        let is_inside = |at, net: Ipv6Net| {
            let mut others = self.prefixes.iter().enumerate();
            others.any(|(other_at, (_, other))| other.contains(&net) && (*other != net || other_at < at))
        };
        all.filter(move |(at, net)| !is_inside(*at, *net) && !self.unclaimed.contains(net))
            .map(|(_, net)| net)
    }
}

/// A rejected login: the reply to the subscriber and the reason for operators.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoginDenial {
    /// The message in the CHAP Failure or PAP Nak.
    pub message: Vec<u8>,
    /// The MS-CHAP `E=` error code, or `None` for the default.
    pub ms_chap_error: Option<u16>,
    /// Whether authentication was unavailable, so that a later attempt may succeed.
    pub is_temporary: bool,
    /// The detailed reason for support staff.
    pub reason: Reason,
}

impl LoginDenial {
    /// Creates a denial. `message` is sent to the subscriber; `why` and `detail` are recorded for support
    /// staff.
    pub fn new(message: impl Into<Vec<u8>>, why: Why, detail: impl AsRef<[u8]>) -> Self {
        Self { message: message.into(), reason: reason::of(why, detail), ..Self::default() }
    }
}

impl From<Vec<u8>> for LoginDenial {
    fn from(message: Vec<u8>) -> Self {
        Self { message, ..Self::default() }
    }
}

impl Session {
    /// Accepts the login and starts the NCPs with the granted addresses.
    pub fn handle_grant(&mut self, now: Now, serial: u32, mut grant: AuthorizedLogin) {
        if !self.prepare_mppe(now, serial, &mut grant) {
            return;
        }
        let (ipcp, ipv6cp) = match self.is_ppp_client() {
            true => self.client_ncp_configs(&grant),
            false => (ipcp_config(&grant), self.ipv6cp_config(&mut grant)),
        };
        let verdict = Verdict::Accept {
            ipcp,
            ipv6cp,
            message: grant.profile.message.clone(),
            ms_chap_success: grant.profile.ms_chap_success.clone(),
        };
        self.grant = Some(Box::new(grant));
        self.auth_pending = false;
        if self.reason.take().is_some() {
            self.commands.push_back(Command::Request(SessionRequest::Refused(None)));
        }
        self.link.verdict(now.monotonic, serial, verdict);
        self.drain_link_output(now);
    }

    /// Returns the IPV6CP settings if the grant has an IPv6 network or an interface identifier, and the MTU is large
    /// enough (RFC 8200 §5). The local identifier is the same in all sessions.
    pub(super) fn ipv6cp_config(&mut self, grant: &mut AuthorizedLogin) -> Option<Ipv6cpConfig> {
        let set = grant.profile.interface_id;
        if grant.prefixes.is_empty() && !grant.profile.has_ipv6_routes() && set.is_none() {
            return None;
        }
        if let Err(mtu) = self.check_ipv6_mtu(grant) {
            grant.prefixes.clear();
            grant.profile.routes.retain(|route| route.net.addr().is_ipv4());
            let detail =
                format!("the link's MTU is {mtu} bytes, and IPv6 requires at least {}", ipv6::MIN_MTU);
            grant.profile.withhold(WithheldCause::Mtu, "IPv6", detail);
            return None;
        }
        Some(Ipv6cpConfig {
            local: INTERFACE_ID,
            peer: set.unwrap_or_else(|| random_interface_id(self.entropy.next_u64())),
            fixed: set.is_some(),
        })
    }

    /// Fails with the link's MTU, and reports it, if that is too small for IPv6.
    pub(super) fn check_ipv6_mtu(&mut self, grant: &AuthorizedLogin) -> Result<(), u16> {
        let held = u16::try_from(grant.profile.grant.service.mtu).ok().filter(|mtu| *mtu > 0);
        let overhead = match grant.profile.mppe.unwrap_or_default() {
            Mode::Off => 0,
            _ => holdfast_dataplane::mppe::OVERHEAD,
        };
        let mtu = self.max_packet.min(self.link.peer_mru()).saturating_sub(overhead);
        let mtu = mtu.min(held.unwrap_or(u16::MAX));
        if mtu < ipv6::MIN_MTU {
            self.commands.push_back(Command::TooNarrowForIpv6(mtu));
            return Err(mtu);
        }
        Ok(())
    }

    /// Rejects the login and sends the denial's message to the subscriber.
    pub fn handle_refusal(&mut self, now: Now, serial: u32, denial: impl Into<LoginDenial>) {
        let LoginDenial { message, ms_chap_error, is_temporary, reason } = denial.into();
        self.auth_pending = false;
        self.reason = Some(reason).filter(|reason| reason.why() != Why::Unknown).map(Box::new);
        // Give the tunnel the reason first, because the peer may hang up as soon as it is rejected.
        if let Some(reason) = self.reason.as_deref() {
            let refused = reason::with_user(reason.clone(), &self.name);
            self.commands.push_back(Command::Request(SessionRequest::Refused(Some(refused))));
        }
        let verdict = match is_temporary {
            true => Verdict::Unavailable { message },
            false => Verdict::Reject { message, ms_chap_error },
        };
        self.link.verdict(now.monotonic, serial, verdict);
        self.drain_link_output(now);
    }
}

/// Returns the IPCP settings if the grant has an IPv4 address.
fn ipcp_config(grant: &AuthorizedLogin) -> Option<IpcpConfig> {
    grant.address.map(|peer| IpcpConfig { local: grant.local, peer, dns: grant.dns })
}
