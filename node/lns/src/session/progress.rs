//! Reports the setup phase of a call that is not online yet, for support staff.

use holdfast_cluster::records::{Reason, Why};

use super::{Command, Session};
use crate::ipv6::CpeRequests;
use crate::reason;
use crate::rows::terminating;
use crate::tunnel::SessionRequest;

/// What a call is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallSetupPhase {
    /// Waiting for the CPE to finish LCP.
    Lcp,
    /// Waiting for the CPE's user name and password.
    Authentication,
    /// Authentication is delayed, because the line redials too often or an earlier session is being checked.
    Held,
    /// Waiting for a RADIUS server.
    Radius,
    /// Waiting for the CPE to finish IPCP or IPV6CP.
    Ncp,
    /// Waiting for the next LNS.
    Switching,
    /// The call is being terminated.
    Terminating,
}

/// The setup status of a call.
#[derive(Clone, Debug, PartialEq)]
pub struct CallSetupProgress {
    /// What the call is waiting for.
    pub phase: CallSetupPhase,
    /// The name that the CPE has sent, authenticated or not.
    pub user: Vec<u8>,
    /// The failure reason, if one is already known.
    pub problem: Option<Reason>,
    /// What the CPE has asked for in IPv6.
    pub ipv6: CpeRequests,
    pub wants_multilink: bool,
}

impl CallSetupPhase {
    /// The name in JSON and between nodes.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Lcp => "lcp",
            Self::Authentication => "authentication",
            Self::Held => "held",
            Self::Radius => "radius",
            Self::Ncp => "ncp",
            Self::Switching => "switching",
            Self::Terminating => "terminating",
        }
    }
}

impl Session {
    /// Returns the call's setup status. `is_at_radius` is whether the Access-Request has been sent.
    pub fn progress(&self, is_at_radius: bool) -> CallSetupProgress {
        let is_established = self.link.is_established();
        let phase = match () {
            () if self.auth_pending && is_established && is_at_radius => CallSetupPhase::Radius,
            () if self.auth_pending && is_established => CallSetupPhase::Held,
            () if self.reason.is_some() || terminating::cause(&self.row).is_some() => {
                CallSetupPhase::Terminating
            }
            () if !is_established => CallSetupPhase::Lcp,
            () if self.grant.is_some() || self.row.is_open() => CallSetupPhase::Ncp,
            () => CallSetupPhase::Authentication,
        };
        let without_ipv6 = CpeRequests { ipv6: self.wants_ipv6, ..CpeRequests::default() };
        let ipv6 = self.ipv6.as_ref().map_or(without_ipv6, |services| services.requests);
        CallSetupProgress {
            phase,
            user: self.name.clone(),
            problem: self.reason.as_deref().cloned(),
            ipv6,
            wants_multilink: self.link.wants_multilink(),
        }
    }

    /// Records that the RADIUS reply is overdue, or clears that with `None`. Many CPEs hang up before our own
    /// timeout. The history then shows RADIUS as the cause, and not the CPE.
    pub fn set_radius_overdue(&mut self, overdue: Option<Reason>) {
        let is_free = self.reason.as_ref().is_none_or(|known| known.why() == Why::RadiusSilent);
        if self.auth_pending && is_free && self.reason.as_deref() != overdue.as_ref() {
            self.reason = overdue.clone().map(Box::new);
            let overdue = overdue.map(|overdue| reason::with_user(overdue, &self.name));
            self.commands.push_back(Command::Request(SessionRequest::Refused(overdue)));
        }
    }

    /// Whether the call would be recorded as failed for lack of a RADIUS reply.
    pub fn is_radius_overdue(&self) -> bool {
        self.reason.as_ref().is_some_and(|known| known.why() == Why::RadiusSilent)
    }

    /// Stores the text of a Terminate-Request with which the peer refuses the link. Binary data, which
    /// Windows sends, is ignored.
    pub(super) fn note_terminate_text(&mut self, packet: &[u8]) {
        let [_, _, high, low, ..] = *packet else { return };
        let text = packet.get(4..usize::from(u16::from_be_bytes([high, low]))).unwrap_or_default();
        let is_text = !text.is_empty() && text.iter().all(|byte| (b' '..=b'~').contains(byte));
        if is_text && self.reason.is_none() && (self.row.ppp.is_none() || self.is_ppp_client()) {
            let cause = holdfast_ppp::Cause::Terminated(holdfast_ppp::Direction::Peer);
            self.give_reason(reason::with_text(self.reason(cause), text));
        }
    }
}
