//! Tests of a Framed-IP-Netmask that covers other subscribers. The mock RADIUS server assigns the addresses that the
//! user name lists.

use holdfast::call::echo_request;
use holdfast_api::SessionInfo;
use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::SessionId;
use nix::sys::signal::Signal;

use crate::fixture::{TestCluster, stop_all};
use crate::mock_radius::MockRadius;
use crate::test_lac::{open_tunnel, place_call_as};

const NETWORK: &str = "203.0.113.0/24";
const ADA: &str = "ada+203.0.113.10/24";

/// A LAC at node 1.
struct Fixture<'a> {
    cluster: &'a TestCluster,
    caller: ConnectedLac,
    calls: u16,
}

fn configure(cluster: &TestCluster) -> MockRadius {
    let radius = MockRadius::start(&cluster.address(0));
    cluster.configure_three(&format!("[login]\n{}", radius.login_section()));
    radius
}

fn session(cluster: &TestCluster, node: u8, user: &str) -> Option<SessionInfo> {
    let sessions: Vec<SessionInfo> = serde_json::from_value(cluster.json(node, &["sessions"])).ok()?;
    sessions.into_iter().find(|session| session.user == user)
}

impl<'a> Fixture<'a> {
    fn new(cluster: &'a TestCluster) -> Self {
        Self { cluster, caller: open_tunnel(cluster, 1, 1), calls: 0 }
    }

    fn dial(&mut self, user: &str, routes: &[&str]) -> SessionId {
        self.calls += 1;
        let call = place_call_as(&mut self.caller, self.calls, user);
        self.caller.until(user, |caller| caller.lac.call(call).client.is_up());
        self.until_routed(user, routes);
        call
    }

    fn until_routed(&mut self, user: &str, routes: &[&str]) {
        self.caller.until(&format!("{user} has {routes:?}"), |_| {
            (1..=3).all(|node| session(self.cluster, node, user).is_some_and(|it| it.routes == routes))
        });
    }

    /// Sends from the neighbour's address until a counter of the session rises.
    fn until_counted(&mut self, call: SessionId, counter: fn(SessionInfo) -> u64) {
        let count = || session(self.cluster, 1, ADA).map(counter);
        let before = count();
        self.caller.until("the packet is counted", |caller| {
            let client = &mut caller.lac.call(call).client;
            let frame =
                client.ipv4_frame(&echo_request([203, 0, 113, 11].into(), [100, 64, 0, 1].into(), 1, 1, 64));
            client.out.push(frame);
            count() > before
        });
    }

    fn replace(&self, from: &str, to: &str) {
        self.cluster.edit_three(|file| file.replace(from, to));
    }
}

#[test]
fn wide_netmask_routes_nothing_by_default() {
    let cluster = TestCluster::new();
    let _radius = configure(&cluster);
    let _daemons = cluster.start_three();
    let mut bed = Fixture::new(&cluster);
    let ada = bed.dial(ADA, &[]);
    bed.until_counted(ada, |session| session.drops);
    bed.dial("wide+198.51.100.1/27", &[]);
    bed.dial("narrow+198.51.100.33/28", &["198.51.100.32/28"]);
    bed.dial("framed+203.0.113.50+route=203.0.113.0/24", &[NETWORK]);
    bed.dial("both+203.0.113.51/24+route=203.0.113.0/24", &[NETWORK]);
    bed.replace("[login]", "[login]\nnetmask_routes = 'none'");
    bed.dial("none+198.51.100.65/29", &[]);
}

#[test]
fn stored_route_of_a_wide_netmask_follows_the_setting_through_reloads_and_restarts() {
    const ALL: &str = "[login]\nnetmask_routes = 'all'";
    let cluster = TestCluster::new();
    let _radius = configure(&cluster);
    let daemons = cluster.start_three();
    let mut bed = Fixture::new(&cluster);
    bed.replace("[login]", ALL);
    let ada = bed.dial(ADA, &[NETWORK]);
    bed.until_counted(ada, |session| session.rx_packets);

    cluster.rewrite(1, |file| file.replace(ALL, "[login]"));
    let preview = cluster.printed(1, &["reload", "--dry-run"]);
    assert!(preview.contains(NETWORK) && preview.contains("withdrawn"), "{preview}");
    bed.replace(ALL, "[login]");
    bed.until_routed(ADA, &[]);
    bed.until_counted(ada, |session| session.drops);

    stop_all(daemons, Signal::SIGKILL);
    let _daemons = cluster.start_three();
    bed.until_counted(ada, |session| session.drops);
    bed.replace("[login]", ALL);
    bed.until_routed(ADA, &[NETWORK]);
    bed.until_counted(ada, |session| session.rx_packets);
}
