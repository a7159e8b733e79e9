//! The PPP client side of a site-to-site tunnel, where this node acts as a subscriber of the remote LNS.
//!
//! The link's settings come from the configuration, in the form of a [`Grant`]. The remote LNS assigns the
//! addresses, so the grant only determines which addresses are requested.

use std::net::Ipv4Addr;

use holdfast_cluster::records::Why;
use holdfast_ppp::{IpcpConfig, Ipv6cpConfig, Ncp};

use super::{Command, Grant, Serial, Session, made_up};
use crate::ipv6::{Delegation, net};
use crate::rows::grant_row;
use crate::rows::session_kind::{PppRole, SessionKind};
use crate::{Now, reason, rows};

/// The initial IPCP settings. The remote LNS supplies both addresses.
const ANY: IpcpConfig = IpcpConfig {
    local: Ipv4Addr::UNSPECIFIED,
    peer: Ipv4Addr::UNSPECIFIED,
    dns: [None; 2],
};

impl Session {
    pub(super) fn is_ppp_client(&self) -> bool {
        match SessionKind::of(&self.row).ppp_role() {
            PppRole::Client => true,
            PppRole::Server | PppRole::Relay | PppRole::Absent => false,
        }
    }

    /// Returns the settings of the NCPs that the client requests.
    pub(super) fn wishes(&mut self, grant: &Grant) -> (Option<IpcpConfig>, Option<Ipv6cpConfig>) {
        let ipcp = grant.profile.ipv4.as_ref().map(|_| ANY);
        let wants_ipv6 = grant.profile.link_prefix.is_some() && self.has_room_for_ipv6(grant);
        let ipv6cp = wants_ipv6.then(|| Ipv6cpConfig {
            local: made_up(self.entropy.next_u64()),
            peer: made_up(self.entropy.next_u64()),
            fixed: false,
        });
        (ipcp, ipv6cp)
    }

    /// Records that the remote LNS has rejected our login.
    pub(super) fn on_turned_away(&mut self, text: &[u8]) {
        self.reason = Some(reason::of(Why::SiteRefused, text).into());
    }

    /// Starts or stops prefix delegation after the row has changed, depending on whether IPV6CP is open.
    pub(super) fn follow_delegation(&mut self, now: Now) {
        let Some(site) = SessionKind::of(&self.row).site().filter(|site| site.wants_prefix) else {
            return;
        };
        if !rows::has_open(&self.row, Ncp::Ipv6cp) {
            self.delegation = None;
        } else if self.delegation.is_none() {
            let held = net(site.delegated.as_ref());
            let seed = self.entropy.seed();
            self.delegation = Some(Box::new(Delegation::begin(now.monotonic, &site.name, held, seed)));
        }
    }

    /// Handles an IPv6 packet that the remote LNS has addressed to this node.
    pub(super) fn hear_far_end(&mut self, now: Now, packet: &[u8]) {
        self.link.note_received(now.monotonic);
        let duid = self.duid;
        let delegation = self.delegation.as_mut();
        if delegation.is_some_and(|delegation| delegation.handle_packet(now.monotonic, duid, packet)) {
            self.note_delegated();
        }
    }

    pub(super) fn delegation_timeout(&mut self, now: Now) {
        let (Some(delegation), Some(ppp)) = (&mut self.delegation, &self.row.ppp) else {
            return;
        };
        let before = delegation.prefix();
        let frame = delegation.handle_timeout(now.monotonic, self.duid, ppp);
        let is_lost = delegation.prefix() != before;
        self.commands.extend(frame.map(Command::SendFrame));
        if is_lost {
            self.note_delegated();
        }
    }

    fn note_delegated(&mut self) {
        let prefix = self
            .delegation
            .as_ref()
            .and_then(|delegation| delegation.prefix());
        let mut row = self.latest_row();
        if let Some(site) = &mut row.site {
            site.delegated = prefix.map(|prefix| grant_row::prefix(prefix.into()));
            self.ask(Serial::Change, row);
        }
    }
}
