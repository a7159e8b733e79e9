//! How far a call that is not online has come, for support staff.

use holdfast_cluster::records::{Reason, Why};

use super::{Command, Session};
use crate::tunnel::SessionRequest;
use crate::{ending, reason};

/// What a call is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The router, to finish LCP.
    Lcp,
    /// The router, to send its user name and password.
    Authentication,
    /// Its turn to be authenticated: the line redials too often, or an earlier session is being checked.
    Held,
    /// A RADIUS server.
    Radius,
    /// The router, to finish IPCP or IPV6CP.
    Ncp,
    /// The next LNS.
    Switching,
    /// Its end.
    Terminating,
}

/// See the module.
#[derive(Clone, Debug, PartialEq)]
pub struct Progress {
    /// What it is waiting for.
    pub phase: Phase,
    /// The name that the router has sent, authenticated or not.
    pub user: Vec<u8>,
    /// What is already known to be wrong.
    pub problem: Option<Reason>,
}

impl Phase {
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
    /// How far it has come. `is_at_radius`: the shell has sent its request to a server.
    pub fn progress(&self, is_at_radius: bool) -> Progress {
        let is_established = self.link.is_established();
        let phase = match () {
            () if self.is_judged && is_established && is_at_radius => Phase::Radius,
            () if self.is_judged && is_established => Phase::Held,
            () if self.reason.is_some() || ending::cause(&self.row).is_some() => Phase::Terminating,
            () if !is_established => Phase::Lcp,
            () if self.grant.is_some() || self.row.is_open() => Phase::Ncp,
            () => Phase::Authentication,
        };
        Progress {
            phase,
            user: self.name.clone(),
            problem: self.reason.as_deref().cloned(),
        }
    }

    /// Records that RADIUS is overdue, or with `None` that it no longer is. Many routers hang up before we stop waiting; the history
    /// then blames RADIUS and not the router.
    pub fn set_radius_overdue(&mut self, overdue: Option<Reason>) {
        let is_free = self
            .reason
            .as_ref()
            .is_none_or(|known| known.why() == Why::RadiusSilent);
        if self.is_judged && is_free && self.reason.as_deref() != overdue.as_ref() {
            self.reason = overdue.clone().map(Box::new);
            let overdue = overdue.map(|overdue| reason::of_user(overdue, &self.name));
            self.commands
                .push_back(Command::Request(SessionRequest::Refused(overdue)));
        }
    }

    /// Keeps the text of a Terminate-Request with which the peer refuses the link. Windows sends binary data instead.
    pub(super) fn note_terminate_text(&mut self, packet: &[u8]) {
        let [_, _, high, low, ..] = *packet else { return };
        let text = packet
            .get(4..usize::from(u16::from_be_bytes([high, low])))
            .unwrap_or_default();
        let is_text = !text.is_empty() && text.iter().all(|byte| (b' '..=b'~').contains(byte));
        if is_text && self.reason.is_none() && (self.row.ppp.is_none() || self.is_ppp_client()) {
            let cause = holdfast_ppp::Cause::Terminated(holdfast_ppp::Direction::Peer);
            self.give_reason(reason::with_text(self.reason(cause), text));
        }
    }
}
