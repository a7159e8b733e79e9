//! Tunnel switching with LNSs that answer from another port, restart or refuse, and the limits of a switched
//! session. The node under test is node 4, standalone.

use std::net::UdpSocket;
use std::time::SystemTime;

use holdfast_aaa::radius::{Builder, Packet};
use holdfast_config::radius_attributes::dictionary::vendor::MIKROTIK;
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use holdfast_host::process::{Process, WAIT_TIMEOUT};
use holdfast_lab::caller::ConnectedLac;
use holdfast_lns::terminate_cause;
use holdfast_protocol::Secret;
use nix::sys::signal::Signal;

use super::mocks::MockLns;
use crate::coa::coa_section;
use crate::fixture::{POOL, SECRET, TestCluster};
use crate::mock_radius::{MockRadius, SECRET as RADIUS_SECRET, START, STOP};
use crate::test_lac::{open_tunnel, until_decided};

/// The user of the first call.
const USER: &str = "257";
const MIKROTIK_RATE_LIMIT: u8 = 8;

pub(crate) fn start(cluster: &TestCluster, sections: &str) -> Process {
    let config = format!(
        "[[pool]]\nname = \"p\"\nprefixes = [\"{POOL}\"]\n\
         [[lac]]\nname = \"any\"\nhost_name = \"*\"\nsecret = \"{SECRET}\"\n[ppp]\nauth = [\"pap\"]\n{sections}"
    );
    cluster.start_outsider("test", &config)
}

fn forward_to(endpoint: impl std::fmt::Display, more: &str) -> String {
    format!("[[forward]]\nname = \"shop\"\nlacs = [\"any\"]\nendpoints = [\"{endpoint}\"]\n{more}")
}

/// A node whose RADIUS server switches every user to `endpoints`.
struct TunnelSwitchWithRadius {
    radius: MockRadius,
    daemon: Process,
}

impl TunnelSwitchWithRadius {
    fn start(cluster: &TestCluster, endpoints: String, more: fn(&mut Builder)) -> Self {
        let radius = MockRadius::accepting_all(&cluster.address(0), move |reply| {
            more(reply.tagged_octets(attribute::TUNNEL_SERVER_ENDPOINT, 1, endpoints.as_bytes()));
        });
        let sections = format!("[aaa]\nforward = true\n{}{}", radius.section(), coa_section(cluster, 4));
        Self { radius, daemon: start(cluster, &sections) }
    }

    /// Waits for the Stop of the first session.
    fn terminate_cause(&self, caller: &mut ConnectedLac) -> Option<u32> {
        caller.until("the Stop is sent", |_| !self.radius.records(STOP).is_empty());
        self.radius.records(STOP)[0].number(attribute::ACCT_TERMINATE_CAUSE)
    }
}

/// Sends a CoA or Disconnect request for [`USER`], and returns the code of the answer and its Error-Cause.
pub(crate) fn request(
    cluster: &TestCluster,
    code: Code,
    fill: impl FnOnce(&mut Builder) -> &mut Builder,
) -> (Code, Option<u32>) {
    let socket = UdpSocket::bind((cluster.address(0), 0)).expect("a loopback address");
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs();
    let mut builder = Builder::new(code, 1);
    fill(builder.message_authenticator())
        .u32(attribute::EVENT_TIMESTAMP, now as u32)
        .text(attribute::USER_NAME, USER);
    let request = builder.finish_request(RADIUS_SECRET.as_bytes()).expect("it fits");
    socket.send_to(&request, (cluster.address(4), 3799)).expect("sent");
    let mut buffer = [0; 4096];
    let length = socket.recv(&mut buffer).expect("an answer");
    let answer = Packet::parse(&buffer[..length]).expect("well-formed");
    let cause = answer.first(attribute::ERROR_CAUSE);
    (answer.code(), cause.and_then(|cause| cause.u32().ok()))
}

pub(crate) fn until_why_contains(cluster: &TestCluster, words: &str) {
    cluster.until(words, || cluster.stdout(4, &["why", USER]).contains(words));
}

#[test]
fn tunnel_answered_from_another_port_survives_a_crash() {
    let cluster = TestCluster::new();
    let lns = MockLns::start(&cluster.address(1), true);
    let daemon = start(&cluster, &forward_to(lns.address, ""));
    let mut caller = open_tunnel(&cluster, 4, 1);
    caller.place_call(1);
    caller.until("the first call is switched", |_| lns.state().calls == 1);
    drop(daemon);
    let daemon = start(&cluster, &forward_to(lns.address, ""));
    caller.place_call(2);
    caller.until("the second call is switched", |_| lns.state().calls == 2);
    assert_eq!(lns.state().dialled, 1);
    daemon.stop(Signal::SIGTERM);
}

#[test]
fn site_is_dialled_by_hostname_and_may_answer_from_another_port() {
    let cluster = TestCluster::new();
    let lns = MockLns::start("127.0.0.1", true);
    let line = format!(
        "[[site]]\nname = \"far\"\nendpoints = [\"localhost:{}\"]\nuser = \"us\"\npassword = \"pw\"\n",
        lns.address.port()
    );
    let daemon = start(&cluster, &line);
    cluster.until("the call is connected", || lns.state().calls == 1);
    // Long enough for the node to close the tunnel if it wrongly treats the endpoint as removed.
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(lns.state().dialled, 1, "{}", cluster.log(4));
    assert!(!cluster.log(4).contains("another LNS is closed"), "{}", cluster.log(4));
    daemon.stop(Signal::SIGTERM);
}

#[test]
fn a_call_gets_through_in_a_new_tunnel_after_the_next_lns_has_restarted() {
    let cluster = TestCluster::new();
    let lns = MockLns::start(&cluster.address(1), false);
    let daemon = start(&cluster, &forward_to(lns.address, ""));
    let mut caller = open_tunnel(&cluster, 4, 1);
    caller.place_call(1);
    caller.until("the first call is switched", |_| lns.state().calls == 1);
    lns.state().tunnels.clear();
    let second = caller.place_call(2);
    caller.until("the second call is switched or cleared", |caller| {
        lns.state().calls == 2 || caller.lac.call(second).over
    });
    assert_eq!(lns.state().calls, 2, "{}", cluster.log(4));
    drop(daemon);
}

#[test]
fn secret_mismatch_backs_off_redialling_the_lns() {
    let cluster = TestCluster::new();
    let lns = MockLns::start(&cluster.address(1), false);
    lns.state().secret = Some(Secret::new("theirs"));
    let daemon = start(&cluster, &forward_to(lns.address, "secret = \"ours\"\n"));
    let mut caller = open_tunnel(&cluster, 4, 1);
    for call in 1..=20 {
        let id = caller.place_call(call);
        caller.until("the call is cleared", |caller| caller.lac.call(id).over);
    }
    let dialled = lns.state().dialled;
    assert!((1..10).contains(&dialled), "{dialled} tunnels\n{}", cluster.log(4));
    assert!(cluster.counter(4, "lns_held_down_total") > 0);
    assert!(cluster.log(4).contains("the secret is wrong"), "{}", cluster.log(4));
    daemon.stop(Signal::SIGTERM);
}

#[test]
fn lns_endpoints_share_the_load_and_the_backup_gets_none() {
    let cluster = TestCluster::new();
    let [a, b, backup] = [1, 2, 3].map(|node| MockLns::start(&cluster.address(node), false));
    let node = TunnelSwitchWithRadius::start(
        &cluster,
        format!("{},{}/{}", a.address, b.address, backup.address),
        |_| {},
    );
    let mut caller = open_tunnel(&cluster, 4, 1);
    let calls = || [&a, &b, &backup].map(|lns| lns.state().calls);
    for call in 1..=6 {
        caller.place_call(call);
        caller.until("the call is switched", |_| calls().iter().sum::<u16>() == call);
    }
    assert_eq!(calls(), [3, 3, 0]);
    node.daemon.stop(Signal::SIGTERM);
}

#[test]
fn lns_hostname_resolving_to_the_lac_clears_the_call() {
    let cluster = TestCluster::new();
    // `localhost` resolves without a DNS server, to the address of the LAC.
    let node = TunnelSwitchWithRadius::start(&cluster, "localhost".to_owned(), |_| {});
    let mut caller = open_tunnel(&cluster, 4, 1);
    let call = caller.place_call(1);
    caller.until("the call is cleared", |caller| caller.lac.call(call).over);
    assert!(!caller.lac.call(call).client.is_up());
    until_why_contains(&cluster, "switching loop");
    node.daemon.stop(Signal::SIGTERM);
}

#[test]
fn login_for_another_lns_is_refused_by_default_unless_an_endpoint_is_this_one() {
    let cluster = TestCluster::new();
    let (ip, own) = (cluster.address(0), cluster.address(4));
    let endpoints = std::sync::Arc::new(std::sync::Mutex::new(String::new()));
    let named = endpoints.clone();
    let radius = MockRadius::accepting_all(&ip, move |reply| {
        reply.tagged_octets(attribute::TUNNEL_SERVER_ENDPOINT, 1, named.lock().unwrap().as_bytes());
    });
    let _daemon = start(&cluster, &crate::accounting::radius_section(&radius));
    let mut caller = open_tunnel(&cluster, 4, 1);
    let other = cluster.address(1);
    for (number, (endpoint, is_served)) in
        (1..).zip([(other.clone(), false), ("localhost".to_owned(), false), (format!("{other},{own}"), true)])
    {
        endpoints.lock().unwrap().clone_from(&endpoint);
        let call = caller.place_call(number);
        until_decided(&mut caller, call);
        assert_eq!(caller.lac.call(call).client.is_up(), is_served, "{endpoint}");
    }
}

#[test]
fn the_idle_timeout_ends_a_switched_session() {
    let cluster = TestCluster::new();
    let lns = MockLns::start(&cluster.address(1), false);
    let node = TunnelSwitchWithRadius::start(&cluster, lns.address.to_string(), |reply| {
        reply.u32(attribute::IDLE_TIMEOUT, 2);
    });
    let mut caller = open_tunnel(&cluster, 4, 1);
    caller.place_call(1);
    assert_eq!(node.terminate_cause(&mut caller), Some(terminate_cause::IDLE_TIMEOUT));
    cluster.until("the log names the user who went online and offline", || {
        let log = cluster.log(4);
        let has =
            |what| log.lines().any(|line| line.contains(what) && line.contains(&format!("user={USER}")));
        has("subscriber online") && has("subscriber offline")
    });
    node.daemon.stop(Signal::SIGTERM);
}

#[test]
fn coa_sets_a_persistent_timeout_but_no_rate_on_a_switched_session() {
    let cluster = TestCluster::new();
    let lns = MockLns::start(&cluster.address(1), false);
    let mut node = TunnelSwitchWithRadius::start(&cluster, lns.address.to_string(), |_| {});
    let mut caller = open_tunnel(&cluster, 4, 1);
    caller.place_call(1);
    caller.until("the Start is sent", |_| !node.radius.records(START).is_empty());
    let rate_limit = request(&cluster, Code::COA_REQUEST, |request| {
        request.vendor(MIKROTIK, MIKROTIK_RATE_LIMIT, b"1M/1M")
    });
    assert_eq!(rate_limit, (Code::COA_NAK, Some(401)));
    let timeout = request(&cluster, Code::COA_REQUEST, |request| request.u32(attribute::SESSION_TIMEOUT, 4));
    assert_eq!(timeout, (Code::COA_ACK, None));
    drop(node.daemon);
    node.daemon = cluster.start(4);
    assert_eq!(node.terminate_cause(&mut caller), Some(terminate_cause::SESSION_TIMEOUT));
    node.daemon.stop(Signal::SIGTERM);
}

#[test]
fn a_disconnect_request_ends_both_calls_as_an_admin_reset() {
    let cluster = TestCluster::new();
    let lns = MockLns::start(&cluster.address(1), false);
    let node = TunnelSwitchWithRadius::start(&cluster, lns.address.to_string(), |_| {});
    let mut caller = open_tunnel(&cluster, 4, 1);
    let call = caller.place_call(1);
    caller.until("the Start is sent", |_| !node.radius.records(START).is_empty());
    let answer = request(&cluster, Code::DISCONNECT_REQUEST, |request| request);
    assert_eq!(answer, (Code::DISCONNECT_ACK, None));
    assert_eq!(node.terminate_cause(&mut caller), Some(terminate_cause::ADMIN_RESET));
    caller.until("both calls are cleared", |caller| {
        let is_empty = lns.state().tunnels.values().all(|(tunnel, _)| tunnel.call_count() == 0);
        is_empty && caller.lac.call(call).over
    });
    node.daemon.stop(Signal::SIGTERM);
}

#[test]
fn a_subscriber_who_hangs_up_is_accounted_as_a_user_request() {
    let cluster = TestCluster::new();
    let lns = MockLns::start(&cluster.address(1), false);
    let node = TunnelSwitchWithRadius::start(&cluster, lns.address.to_string(), |_| {});
    let mut caller = open_tunnel(&cluster, 4, 1);
    let call = caller.place_call(1);
    caller.until("the Start is sent", |_| !node.radius.records(START).is_empty());
    let before = cluster.counter(4, "control_received_total");
    let terminate_request = vec![0xff, 0x03, 0xc0, 0x21, 5, 1, 0, 4];
    let subscriber = caller.lac.line.calls.get_mut(&call).expect("it was placed");
    subscriber.client.out.extend([terminate_request]);
    caller.until("the node has handled a later message", |_| {
        cluster.counter(4, "control_received_total") > before + 1
    });
    caller.hang_up(1);
    assert_eq!(node.terminate_cause(&mut caller), Some(terminate_cause::USER_REQUEST));
    node.daemon.stop(Signal::SIGTERM);
}
