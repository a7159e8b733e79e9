//! A test LAC with one subscriber, which can be redirected to any node as if behind an anycast address.

use holdfast_lab::caller::ConnectedLac;

use crate::fixture::TestCluster;
use crate::test_lac::open_tunnel;

/// A LAC with one tunnel and one call.
pub(crate) struct SingleCallLac(ConnectedLac);

impl SingleCallLac {
    /// Dials a node with tunnel id `tunnel`, 1 or 2.
    pub(crate) fn dial(cluster: &TestCluster, node: u8, tunnel: u16) -> Self {
        let mut caller = open_tunnel(cluster, node, tunnel);
        caller.place_call(1);
        Self(caller)
    }

    /// Sends all further packets to `node`, as after a routing change.
    pub(crate) fn route_to(&mut self, cluster: &TestCluster, node: u8) {
        self.0.send_to(&cluster.address(node));
    }

    /// Waits until the subscriber's interface is up.
    pub(crate) fn until_up(&mut self) {
        self.0.until("the subscriber is up", |caller| {
            caller.lac.line.calls.values().any(|call| call.client.is_up())
        });
    }

    /// Waits until a node has acknowledged a new control message of the LAC, and asserts that the session is
    /// still up.
    pub(crate) fn until_answered(&mut self) {
        let queued = self.0.lac.line.connection.progress().queued;
        self.0.until("an LNS answers the LAC", |caller| {
            let progress = caller.lac.line.connection.progress();
            progress.queued != queued && progress.acknowledged == progress.queued
        });
        assert_eq!(self.0.lac.closed, None, "the tunnel is kept");
        let call = self.0.lac.first();
        assert!(!call.over && call.client.is_up(), "the session is kept");
    }
}
