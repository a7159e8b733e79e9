//! What kind of session a row describes.
//!
//! The stored row only implies its kind, by the optional fields `site`, `caller` and `next_lns`, and by its
//! Ethernet part. The daemon tests those fields only here. Three questions have separate types, because their
//! answers do not follow from each other: an outgoing call (RFC 2661 §7.5) is placed by the side that also
//! terminates PPP.
//!
//! | [`SessionKind`] | [`L2tpCall`]: initiator, role | [`PppRole`] |
//! |---|---|---|
//! | terminated | peer, LNS | server |
//! | switched, inbound leg | peer, LNS | relay |
//! | switched, outbound leg | local, LAC | relay |
//! | site | local, LAC | client |
//! | site with a number to call | local, LNS | client |
//! | Ethernet | peer, LNS; or local, LAC | absent |
//!
//! An outgoing call that we have answered is connected in its first row, and counts as an incoming call from
//! then on.
//!
//! Match these enums without wildcards, or use a method here that does, so that a new kind fails to compile
//! wherever it needs a decision.

use holdfast_cluster::Initiator;
use holdfast_cluster::records::{Caller, NextLnsRow, SessionRow, Site};
use holdfast_protocol::{CallRole, SessionIds};

/// The service that a session's call carries.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SessionKind<'a> {
    /// A subscriber whose PPP ends here. Every call from a LAC has this kind until another LNS has accepted it.
    Terminated,
    /// One of the two calls of a subscriber whose PPP ends at another LNS.
    Switched(SwitchedCallLeg<'a>),
    /// A site-to-site link that this side has dialled.
    Site(&'a Site),
    /// An Ethernet pseudowire.
    Ethernet,
}

/// Which of a switched session's two calls a row describes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SwitchedCallLeg<'a> {
    /// The call from the LAC, with the LNS that has accepted the session.
    Inbound(&'a NextLnsRow),
    /// The call to the next LNS, with the inbound leg that it belongs to.
    Outbound(&'a Caller),
}

/// The L2TP call of a session, regardless of the service on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct L2tpCall {
    /// Which side has requested the call.
    pub initiator: Initiator,
    /// Which state machine of RFC 2661 §7.4 or §7.5 this side runs.
    pub role: CallRole,
}

/// What this side does with a session's PPP frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PppRole {
    /// Authenticates the peer and assigns its addresses.
    Server,
    /// Logs in to the peer and requests addresses.
    Client,
    /// Forwards the frames unchanged.
    Relay,
    /// The session has no PPP.
    Absent,
}

impl<'a> SessionKind<'a> {
    /// Determines the kind from a row. A row has at most one of `site`, `caller` and `next_lns`.
    pub fn of(row: &'a SessionRow) -> Self {
        match (&row.site, &row.caller, &row.next_lns) {
            (None, None, None) if row.is_ethernet() => Self::Ethernet,
            (None, None, None) => Self::Terminated,
            (None, None, Some(next_lns)) => Self::Switched(SwitchedCallLeg::Inbound(next_lns)),
            (None, Some(caller), _) => Self::Switched(SwitchedCallLeg::Outbound(caller)),
            (Some(site), _, _) => Self::Site(site),
        }
    }

    /// What this side does with the PPP frames.
    pub fn ppp_role(self) -> PppRole {
        match self {
            Self::Terminated => PppRole::Server,
            Self::Switched(_) => PppRole::Relay,
            Self::Site(_) => PppRole::Client,
            Self::Ethernet => PppRole::Absent,
        }
    }

    /// Whether the session carries a subscriber's traffic.
    pub fn has_subscriber(self) -> bool {
        match self {
            Self::Terminated | Self::Switched(_) => true,
            Self::Site(_) | Self::Ethernet => false,
        }
    }

    /// Whether the row appears in lists, counts and the history. A switched session appears once, as its inbound leg.
    pub fn is_listed(self) -> bool {
        match self {
            Self::Terminated
            | Self::Switched(SwitchedCallLeg::Inbound(_))
            | Self::Site(_)
            | Self::Ethernet => true,
            Self::Switched(SwitchedCallLeg::Outbound(_)) => false,
        }
    }

    /// The site of a site-to-site link.
    pub fn site(self) -> Option<&'a Site> {
        match self {
            Self::Site(site) => Some(site),
            Self::Terminated | Self::Switched(_) | Self::Ethernet => None,
        }
    }

    /// The site's name; empty for other kinds.
    pub fn site_name(self) -> &'a str {
        self.site().map_or("", |site| &site.name)
    }

    /// For an inbound leg: the LNS that has accepted the session.
    pub fn next_lns(self) -> Option<&'a NextLnsRow> {
        match self {
            Self::Switched(SwitchedCallLeg::Inbound(next_lns)) => Some(next_lns),
            Self::Terminated
            | Self::Switched(SwitchedCallLeg::Outbound(_))
            | Self::Site(_)
            | Self::Ethernet => None,
        }
    }

    /// For an outbound leg: the IDs of its inbound leg, and the number of the attempt that placed the call.
    pub fn caller(self) -> Option<(SessionIds, u32)> {
        match self {
            Self::Switched(SwitchedCallLeg::Outbound(caller)) => Some((caller.ids()?, caller.attempt)),
            Self::Terminated
            | Self::Switched(SwitchedCallLeg::Inbound(_))
            | Self::Site(_)
            | Self::Ethernet => None,
        }
    }
}

impl L2tpCall {
    /// Decodes a row.
    pub fn of(row: &SessionRow) -> Self {
        let (initiator, role) = match SessionKind::of(row) {
            SessionKind::Ethernet if row.ethernet.as_ref().is_some_and(|circuit| circuit.is_dialled) => {
                (Initiator::Local, CallRole::Lac)
            }
            SessionKind::Terminated
            | SessionKind::Switched(SwitchedCallLeg::Inbound(_))
            | SessionKind::Ethernet => (Initiator::Peer, CallRole::Lns),
            SessionKind::Site(_) if !row.called_number.is_empty() => (Initiator::Local, CallRole::Lns),
            SessionKind::Switched(SwitchedCallLeg::Outbound(_)) | SessionKind::Site(_) => {
                (Initiator::Local, CallRole::Lac)
            }
        };
        Self { initiator, role }
    }

    /// Whether this is an outgoing call: one that the LNS has requested.
    pub fn is_outgoing(self) -> bool {
        matches!(
            (self.initiator, self.role),
            (Initiator::Local, CallRole::Lns) | (Initiator::Peer, CallRole::Lac)
        )
    }
}

/// Whether this side has yet to open the session's PPP.
pub fn is_connecting(row: &SessionRow) -> bool {
    match SessionKind::of(row).ppp_role() {
        PppRole::Server | PppRole::Client => !row.is_open(),
        PppRole::Relay | PppRole::Absent => false,
    }
}

/// Returns whether a session that starts from this row is switched, or may become switched. The outbound leg
/// is written before the inbound leg changes its kind, so any call that is not open yet may already have an
/// outbound leg.
pub fn may_be_switched(row: &SessionRow) -> bool {
    match SessionKind::of(row) {
        SessionKind::Terminated => !row.is_open(),
        SessionKind::Switched(_) => true,
        SessionKind::Site(_) | SessionKind::Ethernet => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_session_kind_maps_to_its_call_role_and_ppp_role() {
        let row = |site, caller, next_lns| SessionRow { site, caller, next_lns, ..SessionRow::default() };
        let (received, placed) = ((Initiator::Peer, CallRole::Lns), (Initiator::Local, CallRole::Lac));
        for (row, call, ppp_role) in [
            (row(None, None, None), received, PppRole::Server),
            (row(None, None, Some(Box::default())), received, PppRole::Relay),
            (row(None, Some(Caller::default()), None), placed, PppRole::Relay),
            (row(Some(Box::default()), None, None), placed, PppRole::Client),
        ] {
            let L2tpCall { initiator, role } = L2tpCall::of(&row);
            assert_eq!((initiator, role), call, "{row:?}");
            assert_eq!(SessionKind::of(&row).ppp_role(), ppp_role, "{row:?}");
        }
    }
}
