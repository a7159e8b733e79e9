//! Compares where a session is served with where the `[[forward]]` sections would place its next login.

use holdfast_cluster::records::SessionRow;
use holdfast_config::{Config, ShareDecision};
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::session_kind::{SessionKind, SwitchedCallLeg};
use holdfast_protocol::TunnelId;

/// The session of an online subscriber, and the `[[lac]]` of its tunnel.
pub(super) struct Placement<'a> {
    config: &'a Config,
    pub lac: String,
    user: Option<&'a [u8]>,
    /// The name of the `[[forward]]` that has switched the session, or of the tunnel that RADIUS has asked for.
    pub switched_by: Option<&'a str>,
}

impl<'a> Placement<'a> {
    pub(super) fn of(
        shared: &NodeHandles,
        config: &'a Config,
        tunnel: TunnelId,
        row: &'a SessionRow,
    ) -> Option<Self> {
        let switched_by = match SessionKind::of(row) {
            SessionKind::Terminated if row.is_open() => None,
            SessionKind::Switched(SwitchedCallLeg::Inbound(next)) => Some(&*next.name),
            SessionKind::Terminated
            | SessionKind::Switched(SwitchedCallLeg::Outbound(_))
            | SessionKind::Site(_)
            | SessionKind::Ethernet => {
                return None;
            }
        };
        let lac = shared.directory.read_tunnel(tunnel, |facts| facts.profile_in(config).to_owned())?;
        Some(Self { config, lac, user: row.user().filter(|user| !user.is_empty()), switched_by })
    }

    /// Whether the next login would be served elsewhere. What RADIUS would answer is unknown.
    pub(super) fn is_outdated(&self) -> bool {
        let next = self.config.forward(&self.lac, self.user).map(|forward| &*forward.name);
        !self.lacks_name() && next != self.switched_by.filter(|name| !Config::is_requested_by_radius(name))
    }

    /// Whether the session was switched before PPP gave its name, on which its next place depends.
    fn lacks_name(&self) -> bool {
        self.user.is_none() && self.config.places_by_name(&self.lac)
    }

    /// Explains the placement, unless nothing but a plain match has decided it.
    pub(super) fn explanation(&self) -> String {
        let matching =
            || self.user.into_iter().flat_map(|user| self.config.matching_forwards(&self.lac, user));
        let decisive = matching().find(|(_, decision)| decision.is_switched()).or_else(|| matching().next());
        let reason = decisive.map(|(forward, decision)| {
            let (name, percent) = (&forward.name, forward.percent.unwrap_or(100));
            match decision {
                ShareDecision::All => format!("[[forward]] \"{name}\" matches"),
                ShareDecision::Pinned { is_switched: true } => format!("always_users of [[forward]] \"{name}\" has the user"),
                ShareDecision::Pinned { is_switched: false } => format!("never_users of [[forward]] \"{name}\" has the user"),
                ShareDecision::ByNumber { number, .. } => format!(
                    "the user's number is {number}, and [[forward]] \"{name}\" switches {percent} %, the numbers from {} up",
                    100 - percent
                ),
            }
        });
        let place = if decisive.is_some_and(|(_, it)| it.is_switched()) { "switched" } else { "served here" };
        match reason {
            _ if self.lacks_name() => {
                "the user name is unknown, and will decide where the next login is served".to_owned()
            }
            _ if self.is_outdated() => {
                format!(
                    "the next login will be {place}, because {}",
                    reason.as_deref().unwrap_or("no [[forward]] matches")
                )
            }
            Some(reason) if decisive.is_some_and(|(_, it)| it != ShareDecision::All) => {
                format!("the user is {place}, because {reason}")
            }
            _ => String::new(),
        }
    }
}
