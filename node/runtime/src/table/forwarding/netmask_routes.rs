//! Passes session changes to the Framed-IP-Netmask detection
//! ([`crate::table::indexes::shared_network_detection`]), and updates the sessions whose routes it changes.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use holdfast_cluster::Table;
use holdfast_cluster::records::SessionRow;
use holdfast_config::{LoginConfig, NetmaskRoutes};
use holdfast_lns::rows::multi_line::LineState;
use holdfast_lns::rows::netmask;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::{names, throttled};

use super::{ForwardingUpdater, address};
use crate::table::indexes::shared_network_detection::SubscriberAddressing;

const LOG_TARGET: &str = "holdfast::table::forwarding::netmasks";

/// Sessions that are updated in one step of the table's thread.
const BATCH: usize = 64;

impl ForwardingUpdater {
    /// Withdraws the Framed-IP-Netmask routes of networks that several users turn out to share, and restores
    /// those that may be routed again. Returns `false` if nothing was left to do.
    pub(crate) fn update_netmask_routes(&mut self, table: &Table) -> bool {
        let routes_all = self.config.load().login.netmask_routes == Some(NetmaskRoutes::All);
        let changed = {
            let mut netmasks = self.directory.netmasks();
            netmasks.sync(table.shared_networks(), routes_all);
            netmasks.take_changed(BATCH)
        };
        self.regroup(&changed);
        !changed.is_empty()
    }

    pub(super) fn track_netmask(
        &self,
        ids: SessionIds,
        before: Option<&SessionRow>,
        after: Option<(&SessionRow, &LineState)>,
    ) {
        if !self.directory.vrfs().id(ids).is_default() {
            return;
        }
        let config = self.config.load();
        // The index still has the state that belongs to `before`.
        let known = self.directory.customer_lines().get(ids).map(|line| line.state.clone());
        let before = before.and_then(|row| subscriber(&config.login, row, known.unwrap_or_default()));
        let after = after.and_then(|(row, line)| subscriber(&config.login, row, line.clone()));
        let found = self.directory.netmasks().replace(ids, before, after);
        for network in found {
            throttled!(warn, target: LOG_TARGET, %network, "two users are online inside the network of a Framed-IP-Netmask, so that \
                netmask no longer routes the network to a subscriber");
        }
    }
}

fn subscriber(login: &LoginConfig, row: &SessionRow, line: LineState) -> Option<SubscriberAddressing> {
    let (address, ppp) = (address(row)?, row.ppp.as_ref()?);
    // The sessions of a name in `shared_users` belong to different customers.
    let is_shared = login.shared_users.iter().any(|name| name.as_bytes().eq_ignore_ascii_case(&ppp.user));
    let user = match line.multi_line.filter(|line| line.is_named) {
        Some(line) => (true, line.group, None),
        None => (false, names::folded(&ppp.user), is_shared.then_some(address)),
    };
    Some(SubscriberAddressing {
        address,
        user: BuildHasherDefault::<DefaultHasher>::default().hash_one(user),
        claim: netmask::wide_route(ppp),
    })
}
