//! Applies the result of a login to the PPP link: configures IPCP and IPV6CP, or rejects the subscriber.

use std::net::Ipv4Addr;

use holdfast_cluster::commands::SessionKey;
use holdfast_cluster::records::{Reason, Why};
use holdfast_ppp::mppe::Mode;
use holdfast_ppp::{IpcpConfig, Ipv6cpConfig, Verdict};
use ipnet::Ipv6Net;

use super::{Command, INTERFACE_ID, Session, made_up};
use crate::Now;
use crate::inherited::Inherited;
use crate::ipv6;
use crate::profile::Profile;
use crate::reason;
use crate::tunnel::SessionRequest;

/// What authentication and address assignment granted.
#[derive(Clone, Debug)]
pub struct Grant {
    /// What was decided; goes into the row, but for what is asked for by name and stands here below.
    pub profile: Profile,
    /// The subscriber's address; `None` gives no IPv4.
    pub address: Option<Ipv4Addr>,
    /// The prefix announced on the link.
    pub link_prefix: Option<Ipv6Net>,
    /// The prefix delegated by DHCPv6.
    pub delegated_prefix: Option<Ipv6Net>,
    /// The LNS's own IPv4 address in the session.
    pub local: Ipv4Addr,
    /// Name servers offered in IPCP.
    pub dns: [Option<Ipv4Addr>; 2],
    /// A stale session of the same user whose place this one takes.
    pub replaces: Option<SessionKey>,
    /// What of it was somebody else's until a moment ago.
    pub inherits: Vec<Inherited>,
}

impl Grant {
    /// Of somebody whom another LNS serves ([`Profile::next`]): nothing is given to him here.
    pub fn elsewhere(profile: Profile) -> Self {
        Self {
            profile,
            address: None,
            link_prefix: None,
            delegated_prefix: None,
            local: Ipv4Addr::UNSPECIFIED,
            dns: [None; 2],
            replaces: None,
            inherits: Vec::new(),
        }
    }
}

/// Why a subscriber does not come in, as far as he is told.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Denial {
    /// What goes into the CHAP Failure or PAP Nak.
    pub message: Vec<u8>,
    /// The `E=` number of MS-CHAP, unless it is the usual one.
    pub ms_chap_error: Option<u16>,
    /// Nobody could judge: he may well come in later.
    pub is_temporary: bool,
    /// What support is told.
    pub reason: Reason,
}

impl Denial {
    /// The subscriber hears `message`, support the rest.
    pub fn new(message: impl Into<Vec<u8>>, why: Why, detail: impl AsRef<[u8]>) -> Self {
        Self {
            message: message.into(),
            reason: reason::of(why, detail),
            ..Self::default()
        }
    }
}

impl From<Vec<u8>> for Denial {
    fn from(message: Vec<u8>) -> Self {
        Self {
            message,
            ..Self::default()
        }
    }
}

impl Session {
    /// The subscriber is who they say and has an address.
    pub fn handle_grant(&mut self, now: Now, serial: u32, mut grant: Grant) {
        if !self.prepare_mppe(now, serial, &mut grant) {
            return;
        }
        let (ipcp, ipv6cp) = match self.is_ppp_client() {
            true => self.wishes(&grant),
            false => (ipcp(&grant), self.ipv6cp(&mut grant)),
        };
        let verdict = Verdict::Accept {
            ipcp,
            ipv6cp,
            message: grant.profile.message.clone(),
            ms_chap_success: grant.profile.ms_chap_success.clone(),
        };
        self.grant = Some(Box::new(grant));
        self.is_judged = false;
        if self.reason.take().is_some() {
            self.commands
                .push_back(Command::Request(SessionRequest::Refused(None)));
        }
        self.link.verdict(now.monotonic, serial, verdict);
        self.settle(now);
    }

    /// IPv6 for whoever has a prefix, or an identifier set for them, if the link can carry it (RFC 8200 §5). Ours is the same in all
    /// sessions.
    pub(super) fn ipv6cp(&mut self, grant: &mut Grant) -> Option<Ipv6cpConfig> {
        let set = grant.profile.interface_id;
        let has_prefix = grant.link_prefix.is_some() || grant.delegated_prefix.is_some();
        if !has_prefix && set.is_none() {
            return None;
        }
        if !self.has_room_for_ipv6(grant) {
            (grant.link_prefix, grant.delegated_prefix) = (None, None);
            return None;
        }
        Some(Ipv6cpConfig {
            local: INTERFACE_ID,
            peer: set.unwrap_or_else(|| made_up(self.entropy.next_u64())),
            fixed: set.is_some(),
        })
    }

    /// Whether the link can carry IPv6.
    pub(super) fn has_room_for_ipv6(&mut self, grant: &Grant) -> bool {
        let held = Some(grant.profile.service.mtu).filter(|mtu| *mtu > 0);
        let overhead = match grant.profile.mppe.unwrap_or_default() {
            Mode::Off => 0,
            _ => holdfast_dataplane::mppe::OVERHEAD,
        };
        let mtu = self.carried.min(self.link.peer_mru()).saturating_sub(overhead);
        let mtu = mtu.min(held.unwrap_or(u16::MAX));
        if mtu < ipv6::MIN_MTU {
            self.commands.push_back(Command::TooNarrowForIpv6(mtu));
        }
        mtu >= ipv6::MIN_MTU
    }

    /// The subscriber is refused; the text goes to them.
    pub fn handle_refusal(&mut self, now: Now, serial: u32, denial: impl Into<Denial>) {
        let Denial {
            message,
            ms_chap_error,
            is_temporary,
            reason,
        } = denial.into();
        self.is_judged = false;
        self.reason = Some(reason)
            .filter(|reason| reason.why() != Why::Unknown)
            .map(Box::new);
        // Whoever hears of it may hang up before we do.
        if let Some(reason) = self.reason.as_deref() {
            let refused = reason::of_user(reason.clone(), &self.name);
            self.commands
                .push_back(Command::Request(SessionRequest::Refused(Some(refused))));
        }
        let verdict = match is_temporary {
            true => Verdict::Unavailable { message },
            false => Verdict::Reject {
                message,
                ms_chap_error,
            },
        };
        self.link.verdict(now.monotonic, serial, verdict);
        self.settle(now);
    }
}

/// IPv4 for whoever has an address.
fn ipcp(grant: &Grant) -> Option<IpcpConfig> {
    grant.address.map(|peer| IpcpConfig {
        local: grant.local,
        peer,
        dns: grant.dns,
    })
}
