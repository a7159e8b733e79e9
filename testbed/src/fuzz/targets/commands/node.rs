//! The state that one node derives from the table, without actors or sockets.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use holdfast_aaa::Filters;
use holdfast_cluster::table::Tunnel;
use holdfast_cluster::{Replica, Table};
use holdfast_config::{Config, test_config};
use holdfast_control::engine::{Clock, ControlPlaneState, EngineHandles};
use holdfast_dataplane::ipsec::InterfaceIndex;
use holdfast_dataplane::vrf::VrfId;
use holdfast_dataplane::xdp::{XdpSessionCapacity, XdpUpdateTranslator};
use holdfast_dataplane::{ForwardingTable, TableUpdate};
use holdfast_protocol::SessionIds;
use holdfast_table::engine::TableEngine;
use holdfast_table::forwarding::ForwardingUpdater;
use holdfast_table::forwarding::packet_path::DataplaneControl;
use holdfast_table::forwarding::route_sync::RouteSync;
use holdfast_table::handle::{self, TableReceiver};
use holdfast_table::indexes::directory::{TunnelIndexEntry, TunnelSessionIndex};
use holdfast_table::messages::ShardSender;
use holdfast_telemetry::metrics::Metrics;

use super::{ME, now, rows};

static CONFIG: LazyLock<Arc<Config>> = LazyLock::new(|| {
    Arc::new(test_config::with(
        "[[pool]]\nname = 'v6'\nprefixes = ['100.65.0.0/28']\nlink_prefixes = ['2001:db8::/60']\n\
         [[filter]]\nname = 'no-mail'\nrules = ['deny in tcp from any to any 25']\n\
         [[policy]]\nname = 'policed'\nrate_down = '10M'\nrate_mode = 'police'\n\
         [[aggregate]]\nname = 'all'\nrate_down = '1G'\nlacs = ['any']\n",
    ))
});

pub(super) struct Node {
    shared: ControlPlaneState,
    requests: TableReceiver,
    packets: MockPacketPath,
}

/// Replaces the packet threads. It applies updates to the translator for the XDP maps, which contains a
/// forwarding table.
#[derive(Clone, Debug)]
struct MockPacketPath(Arc<Mutex<XdpUpdateTranslator>>);

#[derive(Debug)]
struct StoppedClock;

impl Node {
    /// Starts a node as if it had loaded `table` from disk.
    pub(super) fn start(table: &Table) -> (Self, ForwardingUpdater) {
        let metrics = Arc::<Metrics>::default();
        let (handle, requests) = handle::channel(ME, metrics.clone());
        let handles = EngineHandles {
            config: Arc::new(CONFIG.clone().into()),
            table: handle,
            directory: Arc::new(TunnelSessionIndex::new(1)),
            shards: vec![ShardSender::channel().0],
            cluster: None,
            clock: Arc::new(StoppedClock),
            metrics,
        };
        let shared = ControlPlaneState::new(handles, table, true);
        let plan = XdpUpdateTranslator::new(&CONFIG.node.listen, XdpSessionCapacity::new(16))
            .with_trunks(&[String::new()]);
        let packets = MockPacketPath(Arc::new(Mutex::new(plan)));
        let filters = Arc::new(Filters::new(&CONFIG.filters, &Filters::default()));
        let mut forwarding = shared.forwarding(Box::new(packets.clone()), RouteSync::default(), filters);
        forwarding.rebuild(now(table), table);
        shared.table.published().accounting.rebuild(table);
        (Self { shared, requests, packets }, forwarding)
    }

    pub(super) fn engine(&self, replica: Replica, forwarding: ForwardingUpdater) -> TableEngine {
        self.shared.table.published().bear();
        TableEngine::new(&self.requests, replica, forwarding, self.shared.shards.clone())
    }

    /// Describes the derived state, which must not depend on how the node reached `table`.
    pub(super) fn summary(&self, table: &Table) -> BTreeSet<String> {
        let plan = self.packets.0.lock().expect("not poisoned");
        let (directory, packets) = (&self.shared.directory, plan.table());
        let mut lines = BTreeSet::from([
            format!("tunnels {:?}", (directory.tunnels(), directory.tunnels_of_profile("any"))),
            format!(
                "sessions {:?}",
                (directory.sessions(), directory.entries(), directory.sessions_of_profile("any"))
            ),
            format!("half-open {}", self.shared.gate.admission.lock().expect("not poisoned").half_open()),
            format!("shared {:?}", directory.customer_lines().shared()),
            format!("VRFs {:?}", directory.vrfs().in_use()),
            format!("quotas {:?}", directory.quotas().sessions()),
            format!("forwarded {:?}", packets.sizes()),
            format!("unserved {}", directory.undecodable().unserved()),
        ]);
        for (vrf, address) in
            (0..rows::ADDRESSES).flat_map(|number| [0, 1].map(|vrf| (VrfId(vrf), rows::address(number))))
        {
            let routed = packets.route_in(vrf, address.into()).map(|index| packets.session(index).id);
            let pools = self.shared.subscribers.pools.lock().expect("not poisoned");
            let (holders, is_used) = (
                directory.holders_in(vrf, address),
                pools.get(vrf).and_then(|pools| pools.claimant(address)).is_some(),
            );
            lines.insert(format!("{vrf} {address} {holders:?} {is_used} {routed:?}"));
        }
        for (id, tunnel) in table.tunnels() {
            let facts =
                directory.tunnel(id).map(|item| (item.peer, item.peer_tunnel, item.state, item.ipsec));
            let entry = packets.tunnel(id.get()).map(|item| item.peer);
            lines.insert(format!("{id} {facts:?} {entry:?}"));
            lines.extend(tunnel.sessions().map(|(session, _)| forwarded(packets, tunnel, (id, session))));
            for (session, row) in tunnel.sessions() {
                let ids = (id, session);
                let is_current = directory.session(id, session).map(|entry| entry.row == *row);
                assert_ne!(is_current, Some(false), "{ids:?} has an outdated row");
                let line = directory.customer_lines().get(ids).map(|line| line.row.clone());
                let indexed = (directory.vrfs().of(ids), directory.quotas().get(ids));
                lines.insert(format!("{ids:?} {indexed:?} {line:?}"));
            }
        }
        lines
    }
}

/// Describes a session's entry in the packet path, and checks that an undecodable session has none.
fn forwarded(packets: &ForwardingTable, tunnel: &Tunnel, ids: SessionIds) -> String {
    let entry = packets.find_session(ids.0.get(), ids.1.get()).map(|index| packets.session(index));
    let checks =
        [tunnel.row().check_encoding(), tunnel.session(ids.1).expect("the session exists").check_encoding()];
    let blocker = checks.into_iter().find_map(Result::err);
    assert!(blocker.is_none() || entry.is_none(), "{ids:?} is forwarded despite {blocker:?}");
    let entry = entry.map(|item| {
        (packets.encapsulation(item), packets.is_ethernet(item), item.is_anchored(), item.down_limit())
    });
    format!("{ids:?} {entry:?}")
}

impl DataplaneControl for MockPacketPath {
    fn shards(&self) -> usize {
        1
    }

    fn update(&self, update: TableUpdate) {
        self.0.lock().expect("not poisoned").apply(update);
    }

    fn path_mtu(&mut self, _: &TunnelIndexEntry) -> Option<u16> {
        Some(1500)
    }

    fn ipsec_interface(&self, _: &TunnelIndexEntry) -> Option<InterfaceIndex> {
        Some(InterfaceIndex::MIN)
    }
}

impl Clock for StoppedClock {
    fn since_boot(&self) -> Duration {
        Duration::ZERO
    }

    fn unix(&self) -> Duration {
        Duration::ZERO
    }
}
