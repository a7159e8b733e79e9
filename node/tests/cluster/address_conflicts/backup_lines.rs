//! Tests of customers with a line at each of two LACs.

use std::time::{Duration, Instant};

use etherparse::PacketBuilder;
use holdfast_aaa::radius::Packet;
use holdfast_api::{LineRole, SessionInfo};
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use nix::sys::signal::Signal;

use super::*;
use crate::coa::CoaClient;
use crate::mock_radius::SECRET;

const ADDRESSES: &str = "100.64.0.9+2001:db8:1::/56+2001:db8:1::/64";

/// A user name for which the mock RADIUS server sends the customer's addresses, this policy and this line group.
fn line(name: &str, policy: &str, group: &str) -> String {
    format!("{name}+{ADDRESSES}+policy={policy}+holdfast:line-group={group}")
}

fn start() -> TwoLacFixture {
    TwoLacFixture::with_coa(
        "[login]\nduplicate = 'refuse'\n[[policy]]\nname = 'plain'\n\
         [[policy]]\nname = 'primary'\nmulti_line = 'backup'\n\
         [[policy]]\nname = 'backup'\nmulti_line = 'backup'\nmetric = 10\n\
         [[policy]]\nname = 'idle'\nidle_timeout = '10s'\n",
    )
}

impl TwoLacFixture {
    /// Like [`Self::until`], for a condition that runs a command.
    pub(super) fn poll_until(&mut self, what: &str, done: impl Fn(&Self) -> bool) {
        let last = std::cell::Cell::new(Instant::now());
        self.until(what, |bed| {
            last.get().elapsed() > Duration::from_millis(300) && (done(bed), last.set(Instant::now())).0
        });
    }

    /// Runs a command on node 3, at which no LAC's packets arrive.
    pub(super) fn run(&self, command: &[&str]) -> String {
        self.cluster.stdout(3, command)
    }

    /// Waits until the lines of `user`'s customer have these roles, in the order of their metrics.
    pub(super) fn until_roles(&mut self, user: &str, roles: &[LineRole]) {
        self.poll_until(&format!("{user} has {roles:?}"), |bed| {
            serde_json::from_str(&bed.run(&["session", user, "--json"])).is_ok_and(|mut info: SessionInfo| {
                info.lines.sort_by_key(|line| line.metric);
                info.lines.iter().map(|line| &line.role).eq(roles)
            })
        });
    }

    /// Returns the Error-Cause of the reply to a CoA-Request, or `None` for an ACK.
    fn change_policy(&mut self, (kind, value): (u8, &[u8]), policy: &str) -> Option<u32> {
        self.send_coa(Code::COA_REQUEST, &[(kind, value), (attribute::FILTER_ID, policy.as_bytes())])
    }

    /// Like [`Self::change_policy`], for any request.
    pub(super) fn send_coa(&mut self, code: Code, attributes: &[(u8, &[u8])]) -> Option<u32> {
        let (mut client, mut reply) = (CoaClient::new(&self.cluster), [0; 4096]);
        let request = client.request(code, 0, SECRET, |builder| {
            attributes.iter().for_each(|(kind, value)| _ = builder.octets(*kind, value))
        });
        self.poll_until("a reply arrives", |bed| {
            client.send(&bed.cluster, 3, &request);
            client.socket.peek(&mut [0]).is_ok()
        });
        let length = client.socket.recv(&mut reply).expect("a reply has arrived");
        let packet = Packet::parse(&reply[..length]).expect("well-formed");
        packet.first(attribute::ERROR_CAUSE)?.u32().ok()
    }
}

#[test]
fn only_the_lines_of_one_customer_share_addresses() {
    let mut bed = start();
    let users = [line("fibre", "primary", "acme"), line("dsl", "backup", "acme")];
    // A CPE that starts dials all its lines at once.
    let lines = [(0, 0), (0, 1), (1, 1)].map(|(lac, user)| bed.place_call(lac, &users[user]));
    bed.until("all lines are up", |bed| lines.iter().all(|line| bed.is_up(*line)));
    bed.until_roles("100.64.0.9", &[LineRole::Active, LineRole::Standby, LineRole::Standby]);
    let strangers = [
        line("eve", "primary", "other"),
        line("eve", "plain", "acme"),
        format!("acme+{ADDRESSES}+policy=primary"),
    ];
    for user in &strangers {
        let call = bed.dial(0, user);
        assert!(!bed.is_up(call), "{user}");
    }

    let fibre = (attribute::USER_NAME, users[0].as_bytes());
    assert_eq!(bed.change_policy((attribute::FRAMED_IP_ADDRESS, &[100, 64, 0, 9]), "plain"), Some(508));
    assert_eq!(bed.change_policy(fibre, "backup"), Some(401));
    assert_eq!(bed.change_policy(fibre, "plain"), None);

    // The last line keeps the address, although it was not the last to log in.
    let latest = bed.dial(0, &users[1]);
    for (lac, call) in [lines[1], lines[2], latest] {
        bed.lacs[lac].hang_up(call.get());
    }
    bed.until_roles(&users[0], &[]);
    let stranger = bed.dial(1, &strangers[0]);
    assert!(bed.is_up(lines[0]) && !bed.is_up(stranger));
    assert_eq!(bed.cluster.counter_sum("prefix_pool_exhausted_total"), 0);
    bed.assert_no_login_was_repeated();
}

#[test]
fn silent_line_loses_its_traffic_until_it_is_stable_under_a_new_owner() {
    let mut bed = start();
    let by_route = |metric| format!("site{metric}+route=198.51.100.0/28 0.0.0.0 {metric}");
    let customers =
        [[line("fibre", "primary", "acme"), line("dsl", "backup", "acme")], [by_route(1), by_route(5)]];
    let calls = customers.each_ref().map(|users| [0, 1].map(|lac| bed.dial(lac, &users[lac])));
    let until_all = |bed: &mut TwoLacFixture, roles: [LineRole; 2]| {
        customers.iter().for_each(|users| bed.until_roles(&users[0], &roles));
    };
    until_all(&mut bed, [LineRole::Active, LineRole::Standby]);
    // A CPE that has not yet answered a few times gets a longer timeout.
    let began = Instant::now();
    bed.until("the lines have answered", |_| began.elapsed() > Duration::from_secs(5));

    bed.lacs[0].impair = Box::new(|_, _| None);
    until_all(&mut bed, [LineRole::Silent, LineRole::Active]);
    let why = bed.run(&["why", "100.64.0.9"]);
    let explains = ["metric 0) is silent", "metric 10) is active: the preferred line does not work"];
    assert!(explains.iter().all(|text| why.contains(text)), "{why}");
    let has_event = |code| {
        move |bed: &TwoLacFixture| bed.run(&["events", "--kind", "line_switch", "--json"]).contains(code)
    };
    bed.poll_until("the timeline has the switch", has_event("line_silent"));

    bed.daemons[0].take().expect("node 1 runs").stop(Signal::SIGKILL);
    bed.lacs[0].send_to(&bed.cluster.address(2));
    until_all(&mut bed, [LineRole::Silent, LineRole::Active]);
    bed.lacs[0].impair = Box::new(|_, _| Some(Duration::ZERO));
    until_all(&mut bed, [LineRole::Active, LineRole::Standby]);
    bed.poll_until("the timeline has the return", has_event("line_recovered"));
    assert!(calls.as_flattened().iter().all(|call| bed.is_up(*call)));
}

#[test]
fn standby_line_is_idle_only_if_the_line_at_another_node_is_idle_too() {
    let mut bed = start();
    let fibre = bed.dial(0, &line("fibre", "primary", "acme"));
    let standby = bed.dial(1, &(line("dsl", "backup", "acme") + "+policy=idle"));
    let mut ping = Vec::new();
    let packet = PacketBuilder::ipv4([100, 64, 0, 9], [100, 64, 0, 1], 64).icmpv4_echo_request(1, 1);
    packet.write(&mut ping, b"ping").expect("writing to a Vec");
    // Two single lines time out one after the other, so the standby line's own timeout has long passed.
    for user in ["first+policy=idle", "second+policy=idle"] {
        let (single, lacs) = (bed.dial(1, user), &mut bed.lacs);
        bed.cluster.until("the single line ends", || {
            let client = &mut lacs[0].lac.call(fibre.1).client;
            let frame = client.ipv4_frame(&ping);
            client.out.push(frame);
            (0..4).for_each(|_| lacs.iter_mut().for_each(ConnectedLac::step));
            lacs[1].lac.call(single.1).over
        });
    }
    assert!(bed.is_up(standby));
    bed.until_cleared(standby);
    assert_eq!(bed.cluster.counter_sum("sessions_idle_total"), 3);
}
