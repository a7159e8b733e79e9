//! Tests of CoA and Disconnect requests at nodes that do not own the session (S-157, S-158, S-159).

mod quotas;

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::time::{Duration, SystemTime};

use holdfast_aaa::radius::{Builder, Packet};
use holdfast_config::radius_attributes::dictionary::{Code, attribute, vendor};
use holdfast_host::process::Process;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::fixture::{POOL, TestCluster, member, others, text};
use crate::mock_radius::{MockRadius, SECRET, START, STOP};
use crate::subscriber_traffic::{PingingLac, l2tp_address};

/// The user name of the only subscriber.
const USER: &str = "257";

/// Sends CoA and Disconnect requests, and receives their replies.
pub(crate) struct CoaClient {
    pub socket: UdpSocket,
    next: u8,
}

impl CoaClient {
    pub(crate) fn new(cluster: &TestCluster) -> Self {
        let socket = UdpSocket::bind((cluster.address(0), 0)).expect("a loopback address");
        socket.set_read_timeout(Some(Duration::from_millis(5))).expect("a timeout");
        Self { socket, next: 0 }
    }

    /// Builds a request whose Event-Timestamp is `age` seconds old.
    pub(crate) fn request(
        &mut self,
        code: Code,
        age: u64,
        secret: &str,
        fill: impl FnOnce(&mut Builder),
    ) -> Vec<u8> {
        self.next += 1;
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs();
        let mut builder = Builder::new(code, self.next);
        builder
            .message_authenticator()
            .u32(attribute::EVENT_TIMESTAMP, u32::try_from(now - age).expect("before 2106"))
            .text(attribute::NAS_IDENTIFIER, "test");
        fill(&mut builder);
        builder.finish_request(secret.as_bytes()).expect("it fits")
    }

    pub(crate) fn send(&self, cluster: &TestCluster, node: u8, request: &[u8]) {
        let to = (cluster.address(node), 3799);
        self.socket.send_to(request, to).expect("sent");
    }

    /// Waits for the next reply, and asserts that it comes from `node` and answers the last request.
    fn answer(&self, cluster: &TestCluster, line: &mut PingingLac, node: u8) -> Vec<u8> {
        let mut buffer = [0; 4096];
        let mut answer = Vec::new();
        line.until("a reply arrives", |_| {
            if let Ok((length, from)) = self.socket.recv_from(&mut buffer) {
                assert_eq!(from.to_string(), format!("{}:3799", cluster.address(node)));
                answer = buffer[..length].to_vec();
            }
            !answer.is_empty()
        });
        assert_eq!(answer[1], self.next, "reply to a request that must be dropped");
        answer
    }

    fn ask(
        &mut self,
        cluster: &TestCluster,
        line: &mut PingingLac,
        node: u8,
        code: Code,
        fill: impl FnOnce(&mut Builder),
    ) -> (Code, Option<u32>) {
        let request = self.request(code, 0, SECRET, fill);
        self.send(cluster, node, &request);
        let answer = self.answer(cluster, line, node);
        let packet = Packet::parse(&answer).expect("well-formed");
        let cause = packet.first(attribute::ERROR_CAUSE);
        (packet.code(), cause.map(|cause| cause.u32().expect("four octets")))
    }
}

/// Returns the sections with which a node accepts the requests of a [`CoaClient`].
pub(crate) fn coa_section(cluster: &TestCluster, node: u8) -> String {
    let (own, client) = (cluster.address(node), cluster.address(0));
    format!("[coa]\nlisten = ['{own}:3799']\n[[coa_client]]\naddress = '{client}'\nsecret = '{SECRET}'\n")
}

/// Starts three nodes, and a RADIUS server whose address may send CoA requests.
fn start(cluster: &TestCluster) -> (MockRadius, Vec<Process>) {
    let server = MockRadius::start(&cluster.address(0));
    for node in 1..=3 {
        cluster.configure(node, &[1, 2, 3], POOL, &(server.section() + &coa_section(cluster, node)));
    }
    let daemons = cluster.start_three().into();
    (server, daemons)
}

// This test is long because the effect of each request depends on the earlier ones.
#[test]
fn s_157_s_158_s_159_any_node_executes_valid_requests_exactly_once() {
    let cluster = TestCluster::new();
    let (server, _daemons) = start(&cluster);
    let mut line = PingingLac::dial(&cluster, 1, false);
    let mut client = CoaClient::new(&cluster);
    let change = |class: &'static str| {
        move |b: &mut Builder| {
            b.text(attribute::USER_NAME, USER);
            b.text(attribute::CLASS, class).u32(attribute::SESSION_TIMEOUT, 3600);
        }
    };
    line.until("RADIUS receives the Start", |_| !server.records(START).is_empty());

    // Node 1 owns the session, but every node has a copy of its record and can accept the request.
    let done = client.ask(&cluster, &mut line, 2, Code::COA_REQUEST, change("silver"));
    assert_eq!(done, (Code::COA_ACK, None), "{}", cluster.logs());

    // S-158
    let unknown = |b: &mut Builder| {
        change("bronze")(b);
        b.octets(200, b"x");
    };
    let refused = client.ask(&cluster, &mut line, 3, Code::COA_REQUEST, unknown);
    assert_eq!(refused, (Code::COA_NAK, Some(401)));
    let unknown_user = |b: &mut Builder| _ = b.text(attribute::USER_NAME, "nobody");
    let refused = client.ask(&cluster, &mut line, 3, Code::DISCONNECT_REQUEST, unknown_user);
    assert_eq!(refused, (Code::DISCONNECT_NAK, Some(503)));

    // S-157: outdated and forged requests get no reply, so the next reply belongs to the third request.
    let old = client.request(Code::COA_REQUEST, 600, SECRET, change("bronze"));
    client.send(&cluster, 2, &old);
    let forged = client.request(Code::COA_REQUEST, 0, "another-secret", change("bronze"));
    client.send(&cluster, 2, &forged);
    let gold = client.request(Code::COA_REQUEST, 0, SECRET, change("gold"));
    client.send(&cluster, 2, &gold);
    let answer = client.answer(&cluster, &mut line, 2);
    let again = client.ask(&cluster, &mut line, 2, Code::COA_REQUEST, change("silver"));
    assert_eq!((answer[0], again.0), (Code::COA_ACK.0, Code::COA_ACK));
    // If this replay were executed, it would set the Class to gold.
    client.next = gold[1];
    client.send(&cluster, 2, &gold);
    assert_eq!(client.answer(&cluster, &mut line, 2), answer);
    // Nodes that have not seen the request detect the replay from the session's replicated record, whether or
    // not they own the session.
    for node in [1, 3] {
        client.send(&cluster, node, &gold);
        assert_eq!(client.answer(&cluster, &mut line, node)[0], Code::COA_ACK.0);
    }
    // A request that is older than the session does not match it by user name. It would match by
    // Acct-Session-Id.
    let earlier = client.request(Code::DISCONNECT_REQUEST, 200, SECRET, |b| {
        b.text(attribute::USER_NAME, USER);
    });
    client.send(&cluster, 3, &earlier);
    let refused = client.answer(&cluster, &mut line, 3);
    assert_eq!(refused[0], Code::DISCONNECT_NAK.0, "{}", cluster.logs());
    client.next = client.next.max(gold[1]) + 1;

    // S-159
    let end = |b: &mut Builder| _ = b.text(attribute::USER_NAME, USER);
    let done = client.ask(&cluster, &mut line, 3, Code::DISCONNECT_REQUEST, end);
    assert_eq!(done, (Code::DISCONNECT_ACK, None), "{}", cluster.logs());
    line.until("RADIUS receives the Stop", |_| !server.records(STOP).is_empty());
    let stop = &server.records(STOP)[0];
    assert_eq!(stop.number(attribute::ACCT_TERMINATE_CAUSE), Some(6));
    let classes = stop.attributes.iter().filter(|(kind, _)| *kind == attribute::CLASS);
    let classes: Vec<_> = classes.map(|(_, value)| value.as_slice()).collect();
    assert_eq!(classes, [b"silver"]);
    let reply = client.ask(&cluster, &mut line, 2, Code::DISCONNECT_REQUEST, end);
    assert_eq!(reply, (Code::DISCONNECT_NAK, Some(503)));
}

#[test]
fn a_resellers_server_reaches_only_its_own_sessions() {
    let cluster = TestCluster::new();
    let (server, own) = (MockRadius::start(&cluster.address(4)), cluster.address(0));
    let sections = format!(
        "{}[[radius]]\ngroup = 'shop'\naddress = '{own}'\nsecret = 's'\n[[realm]]\nname = 'shop'\nradius = ['shop']\n\
         [[coa_client]]\naddress = '{own}'\nsecret = '{SECRET}'\n",
        crate::accounting::radius_section(&server)
    );
    cluster.configure(1, &[1], POOL, &sections);
    let _daemon = cluster.start(1);
    let (mut line, mut client) = (PingingLac::dial(&cluster, 1, false), CoaClient::new(&cluster));
    crate::accounting::wait_for_records(&mut line, &server, START, 1);
    let end = |b: &mut Builder| _ = b.text(attribute::USER_NAME, USER);
    let refused = client.ask(&cluster, &mut line, 1, Code::DISCONNECT_REQUEST, end);
    assert_eq!(refused, (Code::DISCONNECT_NAK, Some(503)));

    // The user's names now belong to the reseller's realm.
    cluster.edit(1, |file| format!("{file}[login]\ndefault_realm = 'shop'\n"));
    assert_eq!(
        client.ask(&cluster, &mut line, 1, Code::DISCONNECT_REQUEST, end),
        (Code::DISCONNECT_ACK, None)
    );
}

#[test]
fn node_that_has_missed_the_login_still_finds_the_session() {
    let cluster = TestCluster::new();
    let (_server, daemons) = start(&cluster);
    // A long lease stays valid while the node is suspended.
    cluster.edit(1, |file| file.replace("[cluster]\n", "[cluster]\nfailure_timeout = \"2s\"\n"));
    cluster.until("all have the long timeout", || {
        (1..=3).all(|node| cluster.status(node)["lease_ms"].as_u64() > Some(1_000))
    });
    let leader = cluster.leader(1);
    let (lagging, mut client) = (others(leader)[0], CoaClient::new(&cluster));
    let daemon = &daemons[usize::from(lagging) - 1];
    daemon.signal(Signal::SIGSTOP).unwrap();
    let mut line = PingingLac::dial(&cluster, leader, false);
    let request =
        client.request(Code::DISCONNECT_REQUEST, 0, SECRET, |b| _ = b.text(attribute::USER_NAME, USER));
    client.send(&cluster, lagging, &request);
    daemon.signal(Signal::SIGCONT).unwrap();
    assert_eq!(client.answer(&cluster, &mut line, lagging)[0], Code::DISCONNECT_ACK.0, "{}", cluster.logs());
}

/// Disconnects the session through a node that does not own it.
type DisconnectFn = fn(&TestCluster, &mut PingingLac);

fn end_by_server(cluster: &TestCluster, line: &mut PingingLac) {
    let end = |b: &mut Builder| _ = b.text(attribute::USER_NAME, USER);
    let done = CoaClient::new(cluster).ask(cluster, line, 3, Code::DISCONNECT_REQUEST, end);
    assert_eq!(done, (Code::DISCONNECT_ACK, None), "{}", cluster.logs());
}

fn end_by_operator(cluster: &TestCluster, _: &mut PingingLac) {
    let list = || cluster.stdout(2, &["sessions", "--json"]);
    cluster.until("node 2 lists the session", || list().contains("session_id"));
    let sessions: Value = serde_json::from_str(&list()).expect("JSON");
    let id = format!("{}/{}", sessions[0]["tunnel_id"], sessions[0]["session_id"]);
    cluster.succeed(3, &["disconnect", &id]);
}

/// The subscriber ignores the termination, which therefore takes time, and the owner is killed meanwhile.
#[test]
fn acknowledged_disconnect_completes_after_the_owner_is_killed() {
    let cluster = TestCluster::new();
    let (server, mut daemons) = start(&cluster);
    let commands: [(u8, DisconnectFn); 2] = [(1, end_by_server), (2, end_by_operator)];
    for (owner, order) in commands {
        let mut line = PingingLac::dial(&cluster, owner, false);
        line.drops_ppp = true;
        order(&cluster, &mut line);
        daemons.remove(0).stop(Signal::SIGKILL);
        line.node = l2tp_address(&cluster, 3);
        line.drops_ppp = false;
        line.until("the call is cleared and RADIUS receives the Stop", |line| {
            let names: BTreeSet<_> = server.records(STOP).into_iter().map(|stop| stop.name).collect();
            line.is_cleared() && names.len() == usize::from(owner)
        });
        let stops = server.records(STOP);
        let causes = stops.iter().map(|stop| stop.number(attribute::ACCT_TERMINATE_CAUSE));
        assert!(causes.into_iter().all(|cause| cause == Some(6)), "{stops:?}");
        if owner == 1 {
            daemons.push(cluster.start(1));
            cluster.until("it is back", || member(&cluster.status(3), 1, "state") == "alive");
        }
    }
}

#[test]
fn request_without_a_quorum_is_answered_only_on_retransmission() {
    let cluster = TestCluster::new();
    let (server, mut daemons) = start(&cluster);
    let (mut line, mut client) = (PingingLac::dial(&cluster, 1, false), CoaClient::new(&cluster));
    // This timeout ends the session as soon as it is applied, which must not turn the reply into a NAK.
    let request = client.request(Code::COA_REQUEST, 0, SECRET, |b| {
        b.text(attribute::USER_NAME, USER).u32(attribute::SESSION_TIMEOUT, 1);
    });
    crate::fixture::stop_all(daemons.split_off(1), Signal::SIGKILL);
    line.until("the node has noticed", |_| cluster.counter(1, "ride_throughs_total") > 0);
    client.send(&cluster, 1, &request);
    line.until("the node gives up", |_| cluster.counter(1, "coa_unanswered_total") == 1);
    assert!(client.socket.recv_from(&mut [0; 4096]).is_err(), "{}", cluster.logs());
    daemons.push(cluster.start(2));
    cluster.until_all_groups_owned(1, &[1, 2]);
    client.send(&cluster, 1, &request);
    assert_eq!(client.answer(&cluster, &mut line, 1)[0], Code::COA_ACK.0, "{}", cluster.logs());
    line.until("the timeout ends the session", |_| !server.records(STOP).is_empty());
}

#[test]
fn the_next_owner_ends_a_session_at_its_expiry_date() {
    const SESSION_TIMEOUT: u32 = 5;
    let cluster = TestCluster::new();
    let (server, mut daemons) = start(&cluster);
    let (mut line, mut client) = (PingingLac::dial(&cluster, 1, false), CoaClient::new(&cluster));
    let end = time::OffsetDateTime::now_utc() + Duration::from_secs(5);
    let date = format!("{}T{}Z", end.date(), end.time());
    let reply = client.ask(&cluster, &mut line, 2, Code::COA_REQUEST, |b| {
        b.text(attribute::USER_NAME, USER).vendor(vendor::WISPR, 9, date.as_bytes());
    });
    assert_eq!(reply, (Code::COA_ACK, None));
    daemons.remove(0).stop(Signal::SIGKILL);
    line.node = l2tp_address(&cluster, 2);
    let stops = crate::accounting::wait_for_records(&mut line, &server, STOP, 1);
    assert_eq!(stops[0].number(attribute::ACCT_TERMINATE_CAUSE), Some(SESSION_TIMEOUT));
}
