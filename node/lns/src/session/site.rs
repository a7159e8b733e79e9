//! The PPP client side of a site-to-site tunnel, where this node acts as a subscriber of the remote LNS.
//!
//! The link's settings come from the configuration, in the form of a [`AuthorizedLogin`]. The remote LNS assigns the
//! addresses, so the grant only determines which addresses are requested.

use std::net::Ipv4Addr;

use holdfast_cluster::records::Why;
use holdfast_ppp::{IpcpConfig, Ipv6cpConfig, Ncp};

use super::{AuthorizedLogin, Command, ProposalOrigin, Session, random_interface_id};
use crate::ipv6::PrefixDelegationClient;
use crate::rows::grant_row;
use crate::rows::session_kind::{PppRole, SessionKind};
use crate::{Now, reason, rows};

/// The initial IPCP settings. The remote LNS supplies both addresses.
const UNSPECIFIED_IPCP: IpcpConfig =
    IpcpConfig { local: Ipv4Addr::UNSPECIFIED, peer: Ipv4Addr::UNSPECIFIED, dns: [None; 2] };

impl Session {
    pub(super) fn is_ppp_client(&self) -> bool {
        match SessionKind::of(&self.row).ppp_role() {
            PppRole::Client => true,
            PppRole::Server | PppRole::Relay | PppRole::Absent => false,
        }
    }

    /// Returns the settings of the NCPs that the client requests.
    pub(super) fn client_ncp_configs(
        &mut self,
        grant: &AuthorizedLogin,
    ) -> (Option<IpcpConfig>, Option<Ipv6cpConfig>) {
        let ipcp = grant.profile.ipv4.as_ref().map(|_| UNSPECIFIED_IPCP);
        let wants_ipv6 = !grant.profile.prefixes.is_empty() && self.check_ipv6_mtu(grant).is_ok();
        let ipv6cp = wants_ipv6.then(|| Ipv6cpConfig {
            local: random_interface_id(self.entropy.next_u64()),
            peer: random_interface_id(self.entropy.next_u64()),
            fixed: false,
        });
        (ipcp, ipv6cp)
    }

    /// Records that the remote LNS has rejected our login.
    pub(super) fn on_login_rejected(&mut self, text: &[u8]) {
        self.reason = Some(reason::of(Why::SiteRefused, text).into());
    }

    /// Starts or stops prefix delegation after the row has changed, depending on whether IPV6CP is open.
    pub(super) fn sync_delegation(&mut self, now: Now) {
        let Some(site) = SessionKind::of(&self.row).site().filter(|site| site.wants_prefix) else {
            return;
        };
        if !rows::is_ncp_open(&self.row, Ncp::Ipv6cp) {
            self.delegation = None;
        } else if self.delegation.is_none() {
            let held = site.delegated.as_ref().and_then(crate::rows::ipv6::to_net);
            let seed = self.entropy.seed();
            self.delegation =
                Some(Box::new(PrefixDelegationClient::begin(now.monotonic, &site.name, held, seed)));
        }
    }

    /// Handles an IPv6 packet that the remote LNS has addressed to this node.
    pub(super) fn handle_site_ipv6(&mut self, now: Now, packet: &[u8]) {
        self.link.note_received(now.monotonic);
        let duid = self.duid;
        let delegation = self.delegation.as_mut();
        if delegation.is_some_and(|delegation| delegation.handle_packet(now.monotonic, duid, packet)) {
            self.store_delegated_prefix();
        }
    }

    pub(super) fn delegation_timeout(&mut self, now: Now) {
        let Some(delegation) = &mut self.delegation else {
            return;
        };
        let before = delegation.prefix();
        let frame = delegation.handle_timeout(now.monotonic, self.duid, &self.row);
        let is_lost = delegation.prefix() != before;
        self.commands.extend(frame.map(Command::SendFrame));
        if is_lost {
            self.store_delegated_prefix();
        }
    }

    fn store_delegated_prefix(&mut self) {
        let prefix = self.delegation.as_ref().and_then(|delegation| delegation.prefix());
        let mut row = self.latest().clone();
        if let Some(site) = &mut row.site {
            site.delegated = prefix.map(|prefix| grant_row::prefix(prefix.into()));
            self.propose_row(ProposalOrigin::Change, row);
        }
    }
}
