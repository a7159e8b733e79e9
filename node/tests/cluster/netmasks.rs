//! Tests of a Framed-IP-Netmask that covers other subscribers. The mock RADIUS server assigns the addresses that the
//! user name lists.

use holdfast::call::echo_request;
use holdfast_api::SessionInfo;
use holdfast_lab::caller::ConnectedLac;
use holdfast_ppp_client::Client;
use holdfast_protocol::SessionId;
use nix::sys::signal::Signal;
use serde::de::DeserializeOwned;

use crate::fixture::{POOL, TestCluster, stop_all, text};
use crate::mock_radius::{MockRadius, SECRET};
use crate::test_lac::connect_lac;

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
    let (address, port) = (radius.access.ip(), radius.access.port());
    for node in 1..=3 {
        let more = format!(
            "[login]\n[[radius]]\naddress = '{address}'\nauth_port = {port}\nacct_port = 0\nsecret = '{SECRET}'\n"
        );
        cluster.configure(node, &[1, 2, 3], POOL, &more);
    }
    radius
}

fn query_json<T: DeserializeOwned>(cluster: &TestCluster, node: u8, command: &str) -> Option<T> {
    serde_json::from_slice(
        &cluster.holdfast(&[command, "--json", "--config", &format!("{node}.toml")]).stdout,
    )
    .ok()
}

fn session(cluster: &TestCluster, node: u8, user: &str) -> Option<SessionInfo> {
    query_json::<Vec<SessionInfo>>(cluster, node, "sessions")?
        .into_iter()
        .find(|session| session.user == user)
}

impl<'a> Fixture<'a> {
    fn new(cluster: &'a TestCluster) -> Self {
        let mut caller = connect_lac(&cluster.address(1), 1);
        caller.until("the tunnel is up", |caller| caller.lac.established);
        Self { cluster, caller, calls: 0 }
    }

    fn dial(&mut self, user: &str, routes: &[&str]) -> SessionId {
        self.calls += 1;
        let call = self.caller.place_call(self.calls);
        self.caller.lac.call(call).client = Client::new(user, self.calls.into());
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

    fn run(&self, command: &[&str]) -> String {
        let output = self.cluster.holdfast(&[command, &["--config", "1.toml"]].concat());
        text(&output.stdout) + &text(&output.stderr)
    }

    fn replace(&self, from: &str, to: &str) {
        (1..=3).for_each(|node| self.cluster.edit(node, |file| file.replace(from, to)));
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

    let file = std::fs::read_to_string(cluster.path("1.toml")).unwrap();
    std::fs::write(cluster.path("1.toml"), file.replace(ALL, "[login]")).unwrap();
    let preview = bed.run(&["reload", "--dry-run"]);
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
