//! Tests of the outage state and of the recovery, from the packets to the decisions.

use holdfast_config::radius_attributes::dictionary::attribute::USER_NAME;
use holdfast_config::{Config, RadiusConfig};

use super::*;
use crate::unverified::{RadiusAvailability, Recovery};

/// Gets a user name, which is empty for Status-Server. Returns the reply and its delay in seconds.
type Behaviour = fn(&[u8]) -> Option<(Code, u64)>;

const UP: Behaviour = |_| Some((Code::ACCESS_ACCEPT, 0));
const WITHOUT_DATABASE: Behaviour = |name| name.is_empty().then_some((Code::ACCESS_ACCEPT, 0));
const REJECTING: Behaviour = |_| Some((Code::ACCESS_REJECT, 1));

/// A node with one server.
struct Node {
    bench: ClientFixture,
    servers: Vec<RadiusConfig>,
    replies: Vec<(Duration, SentPacket, Code)>,
    recovery: Recovery,
    logins_per_second: u64,
}

/// One second.
struct Round {
    is_down: bool,
    disconnects: usize,
}

impl Node {
    fn new() -> Self {
        let file = "[[radius]]\ngroup = \"main\"\naddress = \"10.0.0.1\"\nsecret = \"s\"\ntest_user = \"test\"\n\
                    test_password = \"p\"\n[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
                    [[lac]]\nname = \"l\"\nhost_name = \"*\"";
        let servers = Config::parse("h.toml".as_ref(), file, []).expect("valid").radius;
        let bench = ClientFixture::new(vec![server(1, 1)]);
        let mut node =
            Self { bench, servers, replies: Vec::new(), recovery: Recovery::default(), logins_per_second: 0 };
        node.run(11, UP);
        node
    }

    fn view(&self) -> RadiusAvailability {
        let now = self.bench.now;
        RadiusAvailability {
            measured_at: now,
            servers: self.bench.client.test_results(now),
            ..Default::default()
        }
    }

    fn step(&mut self, server: Behaviour) -> Round {
        let (bench, groups) = (&mut self.bench, ["main".to_owned()]);
        bench.outputs = bench.run_for_seconds(1);
        let (now, mut random) = (bench.now, || mock_random(&mut bench.drawn));
        bench.client.send_test_logins(now, &mut random, &self.servers);
        bench.client.check(now, &mut random, &bench.client.reachability(now).into_keys().collect());
        bench.drain();
        for number in 0..self.logins_per_second {
            bench.submit(login_request(now.as_secs() << 16 | number, "ada")).expect("taken");
        }
        for packet in bench.sent() {
            let name =
                Packet::parse(&packet.octets).expect("valid").first(USER_NAME).map_or(&[][..], |it| it.value);
            self.replies.extend(server(name).map(|(code, s)| (now + Duration::from_secs(s), packet, code)));
        }
        for (_, packet, code) in self.replies.extract_if(.., |(at, ..)| *at <= now) {
            bench.reply(&packet, code, signed);
        }
        self.recovery.begin_round(&self.view(), false);
        let disconnects = (0..).take_while(|_| self.recovery.take(&groups)).count();
        Round { is_down: self.view().is_down(now, &groups), disconnects }
    }

    fn run(&mut self, seconds: u64, server: Behaviour) -> Vec<Round> {
        (0..seconds).map(|_| self.step(server)).collect()
    }

    fn minutes_until_disconnect(&mut self) -> Option<usize> {
        (0..4_000).position(|_| self.step(UP).disconnects > 0).map(|seconds| seconds / 60)
    }
}

#[test]
fn an_outage_begins_after_20_silent_seconds_despite_status_server_and_ends_with_an_answer() {
    let mut node = Node::new();
    assert_eq!(node.run(30, WITHOUT_DATABASE).iter().position(|it| it.is_down), Some(19));
    assert!(!node.step(UP).is_down);
}

#[test]
fn dropped_logins_a_full_queue_late_answers_and_rejects_are_no_outage() {
    let servers: [(u64, Behaviour); 5] = [
        (100, |name| (name == b"test").then_some((Code::ACCESS_ACCEPT, 0))),
        (1, |name| (name != b"test").then_some((Code::ACCESS_ACCEPT, 0))),
        (0, |_| Some((Code::ACCESS_ACCEPT, 12))),
        (100, |_| Some((Code::ACCESS_ACCEPT, 12))),
        (0, REJECTING),
    ];
    for (case, (logins_per_second, server)) in servers.into_iter().enumerate() {
        let mut node = Node { logins_per_second, ..Node::new() };
        assert!(!node.run(90, server).iter().any(|it| it.is_down), "case {case}");
    }
}

#[test]
fn a_pause_of_the_node_is_no_outage() {
    let mut node = Node::new();
    node.bench.now += Duration::from_secs(60);
    assert!(!node.run(19, WITHOUT_DATABASE).iter().any(|it| it.is_down));
}

#[test]
fn an_outage_needs_all_servers_all_members_and_fresh_results() {
    let (mut node, healthy) = (Node::new(), Node::new().view());
    node.run(30, WITHOUT_DATABASE);
    let is_down = |change: &dyn Fn(&mut RadiusAvailability)| {
        let mut view = node.view();
        change(&mut view);
        view.is_down(node.bench.now, &["main".to_owned()])
    };
    assert!(is_down(&|view| view.silent_elsewhere.push(view.silent_groups())));
    assert!(!is_down(&|view| view.silent_elsewhere = vec![view.silent_groups(), healthy.silent_groups()]));
    assert!(!is_down(&|view| view.servers.extend(healthy.servers.clone())));
    assert!(!is_down(&|view| view.servers.clear()));
    assert!(!is_down(&|view| view.measured_at -= Duration::from_secs(3)));
}

#[test]
fn a_reject_counts_only_between_two_accepted_tests() {
    let of_subscribers: Behaviour = |name| if name == b"test" { UP(name) } else { REJECTING(name) };
    for (before, after, is_confirmed) in
        [(UP, of_subscribers, true), (UP, REJECTING, false), (REJECTING, UP, false)]
    {
        let mut node = Node { logins_per_second: 1, ..Node::new() };
        node.run(10, before);
        let times = (node.bench.now, node.bench.now + Duration::from_secs(1));
        let verdict = |node: &Node| node.view().confirms_reject("main", "10.0.0.1:1812", times);
        assert_ne!(verdict(&node), Some(true));
        node.run(4, after);
        assert_eq!(verdict(&node), Some(is_confirmed));
    }
}

#[test]
fn a_server_that_flaps_causes_no_disconnects_and_then_ever_rarer_ones() {
    let mut node = Node::new();
    for down in [WITHOUT_DATABASE, REJECTING].repeat(3) {
        assert!(node.run(25, down).iter().chain(&node.run(50, UP)).all(|it| it.disconnects == 0));
    }
    for minutes in [1, 4, 16, 64] {
        node.run(25, WITHOUT_DATABASE);
        assert_eq!(node.minutes_until_disconnect(), Some(minutes));
    }
    node.run(3_600, UP);
    node.run(25, WITHOUT_DATABASE);
    assert_eq!(node.minutes_until_disconnect(), Some(1));
}

#[test]
fn disconnects_start_slowly_and_pause_while_the_server_is_behind() {
    let mut node = Node::new();
    node.minutes_until_disconnect();
    let rounds = node.run(100, UP);
    assert_eq!((rounds[0].disconnects, rounds[99].disconnects), (1, 26));
    node.logins_per_second = 1_000;
    assert!(node.run(5, |_| Some((Code::ACCESS_ACCEPT, 1))).iter().all(|it| it.disconnects == 0));
}
