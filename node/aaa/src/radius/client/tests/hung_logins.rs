//! Tests of a realm whose backend hangs, at a server that works like FreeRADIUS: 32 threads, one queue, and no reply
//! after 30 s. Time advances in seconds.

use std::assert_matches;
use std::collections::BTreeMap;

use holdfast_config::Config;
use holdfast_config::radius_attributes::dictionary::attribute::USER_NAME;

use super::*;
use crate::unverified::{RadiusAvailability, Recovery};

const REQUEST_TIME_MAX: u64 = 30;
const SECONDS: u64 = 300;
/// The second in which the slow lines begin to dial.
const START: u64 = 10;
const SLOW: &str = "@slow";

struct Scenario {
    nodes: usize,
    /// The seconds for which a slow login holds its thread.
    hang: u64,
    /// The number of slow realms.
    realms: u64,
    /// The seconds in which the server is really down.
    down: std::ops::Range<u64>,
}

/// What each second has seen.
#[derive(Default)]
struct Seconds {
    in_outage: Vec<u64>,
    healthy_login: Vec<u64>,
    disconnects: Vec<u64>,
}

impl Scenario {
    fn run(&self) -> Seconds {
        let file = "[[radius]]\ngroup = 'main'\naddress = '10.0.0.1'\nsecret = 's'\ntest_user = 'test'\ntest_password = 'p'\n\
                    [[pool]]\nname = 'p'\nprefixes = ['100.64.0.0/24']\n";
        let servers = Config::parse("h.toml".as_ref(), file, []).expect("valid").radius;
        let mut nodes = Vec::from_iter((0..self.nodes).map(|_| ClientFixture::new(vec![server(1, 1)])));
        let (mut threads, mut known, mut replies) = ([0; 32], BTreeMap::new(), Vec::new());
        let (mut seen, mut recovery, groups) = (Seconds::default(), Recovery::default(), ["main".to_owned()]);
        for second in 0..SECONDS {
            for (index, node) in nodes.iter_mut().enumerate() {
                node.outputs = node.run_for_seconds(1);
                let (now, mut random) = (node.now, || mock_random(&mut node.drawn));
                node.client.send_test_logins(now, &mut random, &servers);
                node.drain();
                node.submit(login_request(second << 16, "ada")).expect("taken");
                for line in (1..=20).filter(|_| second >= START) {
                    let name = format!("bob{SLOW}{}", (second + line) % self.realms);
                    node.submit(login_request(second << 16 | line, &name)).expect("taken");
                }
                for packet in node.sent() {
                    // The fixture's random numbers repeat, so only a recent copy is a retransmission.
                    let earlier = known.insert((index, packet.octets.clone()), second);
                    if self.down.contains(&second) || earlier.is_some_and(|at| second < at + 10) {
                        continue;
                    }
                    let parsed = Packet::parse(&packet.octets).expect("valid");
                    let name =
                        String::from_utf8_lossy(parsed.first(USER_NAME).expect("a name").value).into_owned();
                    let thread = threads.iter_mut().min().expect("there are threads");
                    if *thread < second + REQUEST_TIME_MAX {
                        *thread = second.max(*thread) + if name.contains(SLOW) { self.hang } else { 0 };
                        if *thread < second + REQUEST_TIME_MAX {
                            seen.healthy_login.extend((name == "ada" && *thread == second).then_some(second));
                            replies.push((*thread, index, packet));
                        }
                    }
                }
            }
            if self.down.contains(&second) {
                replies.clear();
            }
            for (_, index, packet) in replies.extract_if(.., |(at, ..)| *at <= second) {
                nodes[index].reply(&packet, Code::ACCESS_ACCEPT, signed);
            }
            let view = |node: &ClientFixture| RadiusAvailability {
                measured_at: node.now,
                servers: node.client.test_results(node.now),
                silent_elsewhere: Vec::new(),
            };
            let silent_elsewhere = nodes[1..].iter().map(|node| view(node).silent_groups()).collect();
            let view = RadiusAvailability { silent_elsewhere, ..view(&nodes[0]) };
            recovery.begin_round(&view, false);
            seen.in_outage.extend(view.is_down(view.measured_at, &groups).then_some(second));
            seen.disconnects.extend(recovery.take(&groups).then_some(second));
        }
        seen
    }
}

#[test]
fn hung_realms_cause_no_outage() {
    for (nodes, realms) in [(1, 1), (3, 1), (9, 1), (1, 50), (3, 50)] {
        for hang in [8, 15, 22, 28] {
            let seen = Scenario { nodes, hang, realms, down: 0..0 }.run();
            assert_eq!(seen.in_outage, [0; 0], "{nodes} nodes, {realms} realms that hang for {hang} s");
        }
    }
}

#[test]
fn hung_realm_leaves_threads_for_the_others() {
    for nodes in [1, 3, 9] {
        let seen = Scenario { nodes, hang: 28, realms: 1, down: 0..0 }.run();
        let served = seen.healthy_login.iter().filter(|second| **second >= SECONDS - 100).count();
        assert!(served >= 95 * nodes, "{served} logins at {nodes} nodes");
    }
}

#[test]
fn real_outage_begins_and_ends_beside_a_hung_realm() {
    for nodes in [1, 3] {
        let seen = Scenario { nodes, hang: 28, realms: 1, down: 100..160 }.run();
        assert_matches!(seen.in_outage[..], [130..=140, .., 159]);
        assert_matches!(seen.healthy_login.iter().find(|second| **second >= 160), Some(..=162));
        assert_matches!(seen.disconnects.iter().find(|second| **second >= 160), Some(220..=230));
    }
}
