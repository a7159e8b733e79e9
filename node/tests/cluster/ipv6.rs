//! Tests of IPv6 from RADIUS to the CPE, and on to accounting, `why` and the problems. The suite `realclient` and the
//! scenario `ipv6` test real DHCPv6 clients.

use std::net::Ipv6Addr;
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use etherparse::PacketBuilder;
use holdfast_aaa::radius::Packet;
use holdfast_cluster::limits::IPV6_VERSION;
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use holdfast_ppp_client::Client;
use holdfast_protocol::SessionId;
use serde_json::{Value, json};

use crate::coa::{CoaClient, coa_section};
use crate::fixture::{POOL, TestCluster};
use crate::mock_radius::{MockRadius, SECRET, START};
use crate::test_lac::connect_lac;

const SECTIONS: &str = r#"
[[pool]]
name = "six"
link_prefixes = ["2001:db8:100::/48"]
delegated_prefixes = ["2001:db8:200::/56"]
[[policy]]
name = "lite"
ipv4 = false
aftr_name = "aftr.isp.example"
dhcpv6_options = ["24 domain isp.example"]
[[policy]]
name = "slow"
rate_down = "1M"
"#;
const IPV6_FRAME: [u8; 4] = [0xff, 3, 0, 0x57];

struct Bed {
    lac: ConnectedLac,
    /// The frames to the subscribers.
    frames: Receiver<(SessionId, Vec<u8>)>,
    daemons: Vec<Process>,
    radius: MockRadius,
    cluster: TestCluster,
    calls: u16,
}

impl Bed {
    /// Without its third member, the cluster stays at the table version of the previous release.
    fn start(is_complete: bool) -> Self {
        let cluster = TestCluster::new();
        let radius = MockRadius::start(&cluster.address(0));
        for node in 1..=3 {
            let more = radius.section() + &coa_section(&cluster, node) + SECTIONS;
            cluster.configure(node, &[1, 2, 3], POOL, &more);
        }
        let daemons =
            if is_complete { cluster.start_three().into() } else { cluster.start_two_of_three().into() };
        let (mut lac, (sender, frames)) = (connect_lac(&cluster.address(1), 1), mpsc::channel());
        lac.impair =
            Box::new(move |call, frame| sender.send((call, frame.to_vec())).ok().map(|()| Duration::ZERO));
        lac.until("the tunnel is up", |lac| lac.lac.established);
        let mut bed = Self { lac, frames, daemons, radius, cluster, calls: 0 };
        if is_complete {
            bed.until_finalized();
        }
        bed
    }

    fn until_finalized(&mut self) {
        self.lac.until("the table has its version", |_| {
            [1, 2]
                .into_iter()
                .all(|node| self.cluster.status(node)["table_version"].as_u64() >= Some(IPV6_VERSION.into()))
        });
    }

    /// The name tells the RADIUS server what to assign.
    fn dial(&mut self, user: &str) -> SessionId {
        self.calls += 1;
        let call = self.lac.place_call(self.calls);
        let client = &mut self.lac.lac.call(call).client;
        *client = Client::full(user, "pw", self.calls.into());
        client.wants_ipv6 = true;
        self.lac.until(user, |lac| lac.lac.call(call).client.is_up() || lac.lac.call(call).client.has_ipv6());
        call
    }

    /// Rebinds an address and a prefix, and asks for two options. Returns the reply.
    fn ask(&mut self, call: SessionId) -> Vec<u8> {
        let association = |code| [&[0, code, 0, 12][..], &[0; 12]].concat();
        let header = [6, 1, 2, 3, 0, 1, 0, 3, 0, 3, 7, 0, 6, 0, 4, 0, 24, 0, 64];
        let mut frame = IPV6_FRAME.to_vec();
        PacketBuilder::ipv6(octets("fe80::9"), octets("ff02::1:2"), 1)
            .udp(546, 547)
            .write(&mut frame, &[&header[..], &association(3), &association(25)].concat())
            .expect("write to a Vec");
        self.frames.try_iter().for_each(drop);
        let mut reply = None;
        self.lac.until("DHCPv6 answers", |lac| {
            let client = &mut lac.lac.call(call).client;
            client.out.extend(client.has_ipv6().then(|| frame.clone()));
            let is_udp = |frame: &[u8]| frame.starts_with(&IPV6_FRAME) && frame[4 + 6] == 17;
            reply = self.frames.try_iter().find(|(to, frame)| *to == call && is_udp(frame));
            reply.is_some()
        });
        reply.expect("it has arrived").1
    }

    fn why(&self, node: u8, query: &str) -> Value {
        self.cluster.node(node).json(&["why", query]).expect("a report")
    }

    /// Waits until there are this many problems with IPv6, and returns them.
    fn until_problems(&mut self, count: usize) -> Vec<Value> {
        let mut problems = Vec::new();
        self.lac.until("the problems are current", |_| {
            let status = self.cluster.node(2).json::<Value>(&["status"]).expect("a status");
            let all = status["conditions"].as_array().into_iter().flatten();
            problems = all.filter(|problem| problem["code"] == "ipv6_withheld").cloned().collect();
            problems.len() == count
        });
        problems
    }

    /// Sends a CoA-Request that names a session by an IPv6 address and any user name, and returns whether it is
    /// acknowledged.
    fn throttle(&mut self, address: &str, user: Option<&str>) -> bool {
        let mut client = CoaClient::new(&self.cluster);
        let request = client.request(Code::COA_REQUEST, 0, SECRET, |request| {
            if let Some(user) = user {
                request.text(attribute::USER_NAME, user);
            }
            request
                .octets(attribute::FRAMED_IPV6_ADDRESS, &octets(address))
                .text(attribute::FILTER_ID, "slow");
        });
        client.send(&self.cluster, 2, &request);
        let (mut buffer, mut length) = ([0; 4096], 0);
        self.lac.until("the request is answered", |_| {
            client.socket.recv(&mut buffer).map(|got| length = got).is_ok()
        });
        Packet::parse(&buffer[..length]).expect("a reply").code() == Code::COA_ACK
    }
}

fn octets(address: &str) -> [u8; 16] {
    address.parse::<Ipv6Addr>().expect("an address").octets()
}

fn has(reply: &[u8], part: &[u8]) -> bool {
    reply.windows(part.len()).any(|window| window == part)
}

#[test]
fn every_network_of_a_reply_reaches_the_cpe_the_bill_and_why_and_survives_a_failover() {
    let mut bed = Bed::start(true);
    let fixed = ["2001:db8:77::a", "2001:db8:a00::", "2001:db8:b00::"];
    let ada = bed.dial("ada+ipv6:addrv6=2001:db8:77::a+2001:db8:a00::/48+2001:db8:b00::/80");
    let bob = bed.dial("bob+ipv6:addrv6=2001:db8:77::b");
    let lite = bed.dial("lite+policy=lite+ipv6:stateful-ipv6-address-pool=six");
    let replies = [ada, bob, lite].map(|call| bed.ask(call));
    assert!(fixed.iter().all(|net| has(&replies[0], &octets(net))), "{replies:?}");
    assert!(has(&replies[1], &octets("2001:db8:77::b")) && !has(&replies[1], b"aftr"));
    assert!(has(&replies[2], b"\0\x40\0\x12\x04aftr\x03isp\x07example\0\0\x18\0\x0d\x03isp"), "{replies:?}");

    let why = bed.why(2, "lite");
    let session = &why["sessions"][0];
    let leased = session["ipv6_addresses"][0].as_str().expect("an address");
    assert!(leased.starts_with("2001:db8:100:") && has(&replies[2], &octets(leased)), "{why}");
    assert_eq!(
        (&session["address"], &session["diagnosis"]["ipv6"]["dhcpv6"]),
        (&Value::Null, &json!("bound"))
    );
    assert_eq!(session["diagnosis"]["ipv6"]["asked_for"], json!(["ipv6", "address", "prefix"]));
    assert_eq!(bed.why(2, "2001:db8:77::b")["sessions"][0]["link_prefix"], "2001:db8:77::b/128");
    bed.lac.until("accounting has the addresses", |_| {
        let records = [START, 3].map(|status| bed.radius.records(status)).concat();
        let is_billed =
            |address| records.iter().any(|it| it.attributes.contains(&(168, octets(address).to_vec())));
        is_billed(leased) && is_billed(fixed[0])
    });
    assert_eq!(
        [leased, fixed[0], "2001:db8:77::c"].map(|address| bed.throttle(address, None)),
        [true, true, false]
    );
    assert_eq!(bed.why(2, "lite")["sessions"][0]["policy"], "slow");
    assert_eq!(bed.why(2, "2001:db8:b00::1")["sessions"][0]["ipv6_addresses"][0], fixed[0]);

    let thief = format!("thief+ipv6:addrv6={leased}");
    let call = bed.dial(&thief);
    assert_eq!(bed.until_problems(1)[0]["subject"], "in_use");
    assert_eq!([leased, fixed[0]].map(|address| bed.throttle(address, Some(&thief))), [true, false]);
    bed.lac.hang_up(call.get());

    let owner = session["owner"].as_u64().expect("an owner") as u8;
    let survivor = owner % 3 + 1;
    drop(bed.daemons.remove(usize::from(owner) - 1));
    bed.lac.send_to(&bed.cluster.address(survivor));
    assert_eq!([ada, bob, lite].map(|call| bed.ask(call)), replies);

    bed.lac.hang_up(ada.get());
    bed.lac.until("the history has the address", |_| {
        let why = bed.cluster.node(survivor).json::<Value>(&["why", fixed[0]]);
        why.is_ok_and(|why| why["past"][0]["ipv6_address"] == fixed[0])
    });
}

#[test]
fn withheld_value_keeps_ipv4_and_is_named_until_its_session_ends() {
    let mut bed = Bed::start(true);
    bed.dial("first+ipv6:delegated-ipv6-pool=six");
    let cases = [
        ("second+ipv6:delegated-ipv6-pool=six", "pool_exhausted six", "pool six"),
        ("typo+ipv6:addr-pool=sicks", "unknown_pool", "sicks"),
        ("default+ipv6:route=::/0", "invalid", "::/0"),
        ("thief+2001:db8:200::/56", "in_use", "2001:db8:200::/56"),
    ];
    for (user, subject, value) in cases {
        let call = bed.dial(user);
        assert!(bed.lac.lac.call(call).client.is_up(), "{user}");
        let problems = bed.until_problems(1);
        assert_eq!((&problems[0]["subject"], &problems[0]["subscribers"]), (&json!(subject), &json!(1)));
        let why = bed.cluster.node(2).ask(&["why", user]).expect("a report");
        assert!(
            problems[0]["text"].to_string().contains(value) && why.contains(value),
            "{problems:?}\n{why}"
        );
        assert!(why.contains("is withheld") && !why.contains("nothing is wrong"), "{why}");
        bed.lac.hang_up(call.get());
        bed.until_problems(0);
    }
}

#[test]
fn address_is_leased_only_after_the_finalization() {
    let mut bed = Bed::start(false);
    let call = bed.dial("ada+policy=lite+ipv6:addrv6=2001:db8:77::a+2001:db8:a00::/48+2001:db8:b00::/48");
    let reply = bed.ask(call);
    assert!(
        has(&reply, &octets("2001:db8:a00::"))
            && has(&reply, b"aftr")
            && !has(&reply, &octets("2001:db8:77::a"))
    );
    let why = bed.why(2, "ada");
    assert_eq!(why["sessions"][0]["routes"], json!(["2001:db8:b00::/48"]));
    assert!(why["remedy"].to_string().contains("cluster finalize"), "{why}");
    bed.daemons.push(bed.cluster.start(3));
    bed.until_finalized();
    assert!(has(&bed.ask(call), &octets("2001:db8:77::a")));
}
