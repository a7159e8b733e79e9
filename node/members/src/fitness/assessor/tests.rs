//! Tests of the fitness assessment: three nodes with real RADIUS clients and a scripted server, in virtual
//! time.

use holdfast_aaa::radius::client::{Client, Output, RadiusRequest, Settings};
use holdfast_aaa::radius::request::{NasIdentity, RequestContent};
use holdfast_aaa::radius::{Builder, Code, Packet};
use holdfast_config::Config;
use holdfast_config::radius_attributes::dictionary::attribute;

use super::*;

const GROUP: &str = "default";
const DEAD_REALM: &str = "dead";
const TICKS_PER_SECOND: u32 = 4;
const NO_NODES: [usize; 0] = [];
const BOTH_PURPOSES: [AuthOrAccounting; 2] = [AuthOrAccounting::Access, AuthOrAccounting::Accounting];

#[derive(Default)]
struct SimulatedNode {
    assessor: FitnessAssessor,
    client: Client,
    view: FitnessInputs,
    /// This node's state as the other nodes see it.
    peer: OtherMemberState,
    is_down: bool,
    cut_off: Vec<AuthOrAccounting>,
}

#[derive(Default)]
struct TestCluster {
    now: Duration,
    nodes: [SimulatedNode; 3],
    has_status_server: bool,
    packets: u64,
    tokens: u64,
    ever_unfit: bool,
}

fn id(index: usize) -> NodeId {
    NodeId::new(index as u64 + 1)
}

impl TestCluster {
    fn new(has_status_server: bool) -> Self {
        let mut world = Self::without_radius(&[]);
        world.has_status_server = has_status_server;
        world
    }

    fn without_radius(without: &[usize]) -> Self {
        let mut world = Self::default();
        for index in 0..3 {
            world.nodes[index].view.me = id(index);
            world.nodes[index].peer.is_healthy = true;
            world.set_radius(index, !without.contains(&index));
        }
        world.advance(2);
        world
    }

    fn set_radius(&mut self, index: usize, has_radius: bool) {
        let text = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n[[lac]]\nname = \"l\"\nhost_name = \"*\"\n\
                    [[radius]]\naddress = \"10.0.0.1\"\nsecret = \"s\"\n";
        let mut settings = Settings::of(&Config::parse("h.toml".as_ref(), text, []).expect("valid"));
        settings.endpoints.retain(|_| has_radius);
        self.nodes[index].client.configure(self.now, settings);
        self.nodes[index].view.has_radius = has_radius;
    }

    /// Sends a RADIUS request. The NAS-Identifier carries the realm.
    fn request(&mut self, index: usize, purpose: AuthOrAccounting, realm: &str) {
        let nas = NasIdentity { identifier: realm.into(), ..NasIdentity::default() };
        self.tokens += 1;
        let request = RadiusRequest {
            token: self.tokens,
            groups: vec![GROUP.into()],
            purpose,
            content: RequestContent::login_check(&nas, [0; 16]),
            timeout: Duration::from_secs(20),
            wanted: None,
            lac: None,
        };
        self.nodes[index].client.ask(self.now, &mut || [127; 16], request).expect("a server");
    }

    fn advance(&mut self, seconds: u32) {
        for _ in 0..seconds * TICKS_PER_SECOND {
            self.now += Duration::from_secs(1) / TICKS_PER_SECOND;
            (0..3).for_each(|index| self.tick(index));
        }
    }

    fn tick(&mut self, index: usize) {
        let others = (0..3).filter(|other| *other != index);
        let peers = others.clone().map(|other| (id(other), self.nodes[other].peer)).collect();
        let (now, node) = (self.now, &mut self.nodes[index]);
        if node.is_down {
            return;
        }
        let view = FitnessInputs { peers, reach: node.client.reachability(now), ..node.view.clone() };
        let note = node.assessor.assess(now, view);
        node.client.check(now, &mut || [127; 16], &node.assessor.wanted_checks());
        node.client.handle_timeout(now, &mut || [127; 16]);
        self.answer(index);
        self.ever_unfit |= !note.lacks.is_empty();
        others.for_each(|other| self.nodes[other].assessor.handle_report(now, id(index), note.clone()));
    }

    fn answer(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        while let Some(output) = node.client.poll_output() {
            let Output::Send { endpoint, socket, octets } = output else {
                continue;
            };
            self.packets += 1;
            let request = Packet::parse(&octets).expect("a packet");
            let purpose = node.client.endpoint(endpoint).expect("configured").purpose;
            let realm = request.first(attribute::NAS_IDENTIFIER).map(|attr| attr.value);
            let code = match (purpose, request.code()) {
                _ if node.cut_off.contains(&purpose) || realm == Some(DEAD_REALM.as_bytes()) => continue,
                (_, Code::STATUS_SERVER) if !self.has_status_server => continue,
                (AuthOrAccounting::Accounting, _) => Code::ACCOUNTING_RESPONSE,
                (AuthOrAccounting::Access, Code::STATUS_SERVER) => Code::ACCESS_ACCEPT,
                (AuthOrAccounting::Access, _) => Code::ACCESS_REJECT,
            };
            let mut reply = Builder::new(code, request.id());
            if purpose == AuthOrAccounting::Access {
                reply.message_authenticator();
            }
            let reply = reply.finish_reply(b"s", &request.authenticator()).expect("it fits");
            node.client.handle_reply(self.now, endpoint, socket, &reply);
        }
    }

    fn cut_off(&mut self, nodes: &[usize], purposes: &[AuthOrAccounting]) {
        nodes.iter().for_each(|index| self.nodes[*index].cut_off = purposes.to_vec());
    }

    fn set_missing_filters(&mut self, names: [&str; 3]) {
        for (node, names) in self.nodes.iter_mut().zip(names) {
            node.view.missing_filters = names.chars().map(String::from).collect();
        }
        self.advance(2);
    }

    /// The node under test.
    fn first(&mut self) -> &mut FitnessAssessor {
        &mut self.nodes[0].assessor
    }

    fn unfit(&self) -> Vec<usize> {
        (0..3).filter(|index| self.nodes[0].assessor.unfit().contains(&id(*index))).collect()
    }
}

#[test]
fn one_unanswered_login_makes_an_idle_node_unfit_until_it_recovers() {
    for has_status_server in [true, false] {
        let mut world = TestCluster::new(has_status_server);
        world.cut_off(&[1], &[AuthOrAccounting::Access]);
        world.request(1, AuthOrAccounting::Access, "a");
        world.advance(16);
        for _ in 0..600 {
            assert_eq!(world.unfit(), [1]);
            world.advance(1);
        }
        world.cut_off(&[1], &[]);
        world.advance(5);
        assert_eq!(world.unfit(), [1], "a few replies are not a recovery");
        world.advance(15);
        assert_eq!(world.unfit(), NO_NODES);
        let packets = world.packets;
        world.advance(100);
        assert_eq!(world.packets, packets, "a healthy cluster sends no checks");
        let servers = world.nodes[1].client.servers();
        assert!(servers.iter().all(|it| it.outstanding == 0 && it.health.name() == "alive"));
    }
}

#[test]
fn one_unanswered_login_reveals_all_nodes_cut_off_from_radius() {
    let mut world = TestCluster::new(true);
    world.cut_off(&[1, 2], &BOTH_PURPOSES);
    world.request(1, AuthOrAccounting::Access, "a");
    world.advance(13);
    assert_eq!(world.unfit(), [1, 2]);
}

#[test]
fn radius_outage_on_all_nodes_makes_no_node_unfit() {
    for (has_status_server, busy) in [(true, 1), (true, 3), (false, 1), (false, 3)] {
        let mut world = TestCluster::new(has_status_server);
        for seconds in (1..=15).chain([45, 100]) {
            for (cut, seconds) in [(&BOTH_PURPOSES[..], seconds), (&[], seconds % 4 + 1)] {
                world.cut_off(&[0, 1, 2], cut);
                for _ in 0..seconds {
                    for purpose in BOTH_PURPOSES {
                        (0..busy).for_each(|index| world.request(index, purpose, "a"));
                    }
                    world.advance(1);
                }
            }
        }
        assert!(!world.ever_unfit);
    }
}

#[test]
fn unresponsive_realm_on_one_node_makes_no_node_unfit() {
    for has_status_server in [true, false] {
        let mut world = TestCluster::new(has_status_server);
        for _ in 0..120 {
            for purpose in BOTH_PURPOSES {
                world.request(0, purpose, DEAD_REALM);
                world.request(1, purpose, "a");
            }
            world.advance(1);
        }
        assert!(!world.ever_unfit);
    }
}

#[test]
fn accounting_outage_relays_records_without_moving_tunnels() {
    let mut world = TestCluster::new(true);
    world.cut_off(&[0], &[AuthOrAccounting::Accounting]);
    world.request(0, AuthOrAccounting::Accounting, "a");
    world.advance(13);
    assert_eq!(world.unfit(), NO_NODES);
    assert_eq!(world.first().route(GROUP), AccountingRoute::Through(id(1)));
    world.first().handle_relay_failed(id(1));
    assert_eq!(world.first().route(GROUP), AccountingRoute::Through(id(2)));
    world.cut_off(&[0], &[]);
    world.advance(15);
    assert_eq!(world.first().route(GROUP), AccountingRoute::Local);
}

#[test]
fn accounting_outage_and_recovery_are_detected_without_status_server() {
    let mut world = TestCluster::new(false);
    world.cut_off(&[0], &[AuthOrAccounting::Accounting]);
    for seconds in [15, 3] {
        let tried = world.now;
        assert_eq!(world.first().route(GROUP), AccountingRoute::Local);
        world.request(0, AuthOrAccounting::Accounting, "a");
        world.advance(seconds);
        let now = world.now;
        assert_eq!(world.first().fallback_relay(GROUP, (now - tried) / 2), None);
        assert_eq!(world.first().fallback_relay(GROUP, now - tried), Some(id(1)));
        world.first().handle_fallback_delivered(now, GROUP, tried);
    }
    world.advance(10);
    assert_eq!(world.first().route(GROUP), AccountingRoute::Local, "one trial");
    assert_eq!(world.first().route(GROUP), AccountingRoute::Through(id(1)));
    world.cut_off(&[0], &[]);
    world.request(0, AuthOrAccounting::Accounting, "a");
    world.advance(1);
    assert!(world.first().own.lacks.is_empty());
}

#[test]
fn accounting_record_is_discarded_only_if_no_member_has_its_servers() {
    assert_eq!(FitnessAssessor::default().route_without_server(GROUP, false), AccountingRoute::Hold);
    let mut world = TestCluster::without_radius(&[0, 1]);
    assert_eq!(world.unfit(), [0, 1]);
    assert_eq!(world.first().route_without_server(GROUP, false), AccountingRoute::Through(id(2)));
    assert_eq!(world.first().route_without_server("other", false), AccountingRoute::NoServer);
    world.nodes[2].is_down = true;
    world.advance(600);
    assert_eq!(world.first().route_without_server(GROUP, false), AccountingRoute::Hold);
    world.advance(5);
    assert_eq!(world.unfit(), NO_NODES, "the other node has no server either");
    world.nodes[2].is_down = false;
    world.set_radius(2, false);
    world.advance(1);
    assert_eq!(world.first().route_without_server(GROUP, false), AccountingRoute::NoServer);
    assert!(world.first().own.lacks.is_empty());
}

#[test]
fn server_group_without_accounting_does_not_count_as_losing_records() {
    let mut world = TestCluster::new(true);
    assert_eq!(world.first().route_without_server("logins", true), AccountingRoute::Unaccounted);
    (0..3).for_each(|index| world.set_radius(index, false));
    world.advance(1);
    assert_eq!(world.first().route_without_server(GROUP, true), AccountingRoute::NoServer);
}

#[test]
fn enabling_or_disabling_radius_node_by_node_makes_no_node_unfit() {
    let mut world = TestCluster::without_radius(&[0, 1, 2]);
    for has_radius in [true, false] {
        for index in 0..3 {
            world.nodes[index].view.has_local_users = true;
            world.set_radius(index, has_radius);
            world.advance(30);
        }
    }
    assert!(!world.ever_unfit);
}

#[test]
fn node_is_unfit_only_if_it_lacks_more_filters_than_another_member() {
    for (missing, unfit) in [
        (["a", "", ""], &[0][..]),
        (["a", "b", ""], &[0, 1]),
        (["a", "a", "a"], &[]),
        (["a", "b", "c"], &[]),
        (["ab", "a", "a"], &[0]),
    ] {
        let mut world = TestCluster::new(true);
        world.set_missing_filters(missing);
        assert_eq!(world.unfit(), unfit, "{missing:?}");
        assert_eq!(world.first().is_last_resort(), unfit.contains(&0));
    }
}

#[test]
fn node_missing_a_filter_keeps_serving_if_no_other_node_is_healthy() {
    let mut world = TestCluster::new(true);
    world.set_missing_filters(["a", "", ""]);
    world.nodes[1..].iter_mut().for_each(|node| node.peer.is_healthy = false);
    world.advance(1);
    assert_eq!(world.unfit(), NO_NODES);
    assert!(!world.first().is_last_resort() && world.first().is_held_down());
}

#[test]
fn reload_makes_a_node_that_lacked_a_filter_fit_without_delay() {
    let mut world = TestCluster::new(true);
    world.set_missing_filters(["a", "", ""]);
    world.set_missing_filters([""; 3]);
    assert_eq!(world.unfit(), [0]);
    world.nodes[0].view.is_reloaded = true;
    world.advance(1);
    assert_eq!(world.unfit(), NO_NODES);
}

#[test]
fn node_missing_a_filter_is_last_resort_not_unfit_if_others_lack_radius() {
    let mut world = TestCluster::without_radius(&[1, 2]);
    world.set_missing_filters(["a", "", ""]);
    assert_eq!(world.unfit(), NO_NODES);
    assert_eq!(world.nodes.map(|node| node.assessor.is_last_resort()), [true, false, false]);
}

#[test]
fn report_with_unknown_fields_is_decoded() {
    let text = r#"{"lacks":[{"kind":"future","x":1}],"is_unfit":true,"future":2}"#;
    let note: FitnessReport = serde_json::from_str(text).expect("a note");
    assert!(note.is_unfit && note.lacks.contains(&MissingCapability::Unknown));
}
