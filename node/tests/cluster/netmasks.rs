//! Tests of a Framed-IP-Netmask that covers other subscribers. The cluster marks such a network as "shared",
//! and no longer routes it to one session. The mock RADIUS server assigns the addresses that the user name
//! lists.

use holdfast::call::echo_request;
use holdfast_lab::caller::ConnectedLac;
use holdfast_management::api::{SessionInfo, StatusReport};
use holdfast_ppp_client::Client;
use holdfast_protocol::SessionId;
use nix::sys::signal::Signal;
use serde::de::DeserializeOwned;

use crate::fixture::{POOL, TestCluster, stop_all, text};
use crate::members::finalize::run_previous_release;
use crate::mock_radius::{MockRadius, SECRET};
use crate::test_lac::connect_lac;

const NETWORK: &str = "203.0.113.0/24";
const ADA: &str = "ada+203.0.113.10/24";
const BOB: &str = "bob+203.0.113.11/24";

/// A LAC at node 1.
struct Fixture<'a> {
    cluster: &'a TestCluster,
    caller: ConnectedLac,
    calls: u16,
}

fn configure(cluster: &TestCluster, joining: &[u8]) -> MockRadius {
    let radius = MockRadius::start(&cluster.address(0));
    let (address, port) = (radius.access.ip(), radius.access.port());
    for node in 1..=3 {
        let more = format!(
            "join = {}\n[login]\n[[radius]]\naddress = '{address}'\nauth_port = {port}\nacct_port = 0\nsecret = '{SECRET}'\n",
            joining.contains(&node)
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

    /// Makes the network shared: a second user in it logs in and hangs up.
    fn make_shared(&mut self) {
        let bob = self.dial(BOB, &[]);
        assert!(self.run(&["clear-shared-network", NETWORK]).contains("still online"));
        self.caller.hang_up(bob.get());
        self.caller.until("the neighbour is gone", |_| {
            (1..=3).all(|node| session(self.cluster, node, BOB).is_none())
        });
        self.until_listed(&[NETWORK]);
    }

    fn clear(&mut self) {
        self.caller.until("the network is cleared", |_| {
            self.cluster.holdfast(&["clear-shared-network", NETWORK, "--config", "2.toml"]).status.success()
        });
        self.until_listed(&[]);
        self.until_routed(ADA, &[NETWORK]);
    }

    fn until_routed(&mut self, user: &str, routes: &[&str]) {
        self.caller.until(&format!("{user} has {routes:?}"), |_| {
            (1..=3).all(|node| session(self.cluster, node, user).is_some_and(|it| it.routes == routes))
        });
    }

    fn until_listed(&mut self, networks: &[&str]) {
        self.caller.until(&format!("all nodes list {networks:?}"), |_| {
            (1..=3).all(|node| {
                query_json::<StatusReport>(self.cluster, node, "status")
                    .is_some_and(|it| it.shared_networks == networks)
            })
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
fn second_user_in_a_wide_subnet_withdraws_only_its_netmask_route() {
    let cluster = TestCluster::new();
    let _radius = configure(&cluster, &[]);
    let _daemons = cluster.start_three();
    let mut bed = Fixture::new(&cluster);
    let ada = bed.dial(ADA, &[NETWORK]);
    bed.until_counted(ada, |session| session.rx_packets);
    assert!(bed.run(&["session", ADA]).contains(NETWORK));
    assert!(bed.run(&["status"]).contains("set [login] netmask_routes"));
    bed.make_shared();
    bed.until_counted(ada, |session| session.drops);
    assert!(bed.run(&["status"]).contains(&format!("not routed: {NETWORK}")));
    bed.clear();

    bed.dial("subnet+203.0.113.33/29", &["203.0.113.32/29"]);
    bed.until_routed(ADA, &[]);
    bed.dial("framed+203.0.113.50+route=203.0.113.0/24", &[NETWORK]);
    bed.dial("both+203.0.113.51/24+route=203.0.113.0/24", &[NETWORK]);

    bed.replace("[login]", "[login]\nnetmask_routes = 'narrow'");
    bed.dial("wide+198.51.100.1/27", &[]);
    bed.dial("narrow+198.51.100.33/28", &["198.51.100.32/28"]);
    assert!(!bed.run(&["status"]).contains("netmask_routes"));
    bed.replace("'narrow'", "'none'");
    bed.dial("none+198.51.100.65/29", &[]);
    bed.replace("'none'", "'all'");
    bed.dial(BOB, &[NETWORK]);
    bed.until_routed(ADA, &[NETWORK]);
}

#[test]
fn subnet_stays_marked_shared_across_restarts_and_finalization() {
    let cluster = TestCluster::new();
    let _radius = configure(&cluster, &[2, 3]);
    run_previous_release(&cluster);
    let [first, second, third] = [1, 2, 3].map(|node| cluster.start(node));
    cluster.retry_on_leader(1, &["add", "2"]);
    cluster.retry_on_leader(1, &["add", "3"]);
    let mut bed = Fixture::new(&cluster);
    let ada = bed.dial(ADA, &[NETWORK]);
    bed.make_shared();
    bed.clear();
    bed.make_shared();

    // `forget` replaces the Raft log with a snapshot. Otherwise a restarted node could detect the shared
    // network again from the log.
    bed.run(&["forget", BOB, "--yes"]);
    bed.caller.until("the snapshots are written", |_| {
        (1..=3).all(|node| cluster.counter(node, "table_snapshots_total") > 0)
    });
    first.stop(Signal::SIGKILL);
    cluster.until_all_groups_owned(2, &[2, 3]);
    let first = cluster.start(1);
    bed.until_listed(&[NETWORK]);

    cluster.retry_on_leader(1, &["finalize"]);
    bed.caller.until("the network is stored", |_| cluster.logs().contains("stored shared networks"));
    stop_all([first, second, third], Signal::SIGKILL);
    let _daemons = [1, 2, 3].map(|node| cluster.start(node));
    bed.until_listed(&[NETWORK]);
    bed.until_routed(ADA, &[]);
    bed.until_counted(ada, |session| session.drops);
}
