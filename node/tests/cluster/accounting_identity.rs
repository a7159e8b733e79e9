//! Tests of the attributes by which a RADIUS server matches a session's login, Start and Stop.

use holdfast_config::radius_attributes::dictionary::Code;
use holdfast_config::radius_attributes::dictionary::attribute::*;
use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::SessionId;
use nix::sys::signal::Signal;

use crate::accounting::radius_section;
use crate::coa::{CoaClient, coa_section};
use crate::fixture::TestCluster;
use crate::members::finalize::{run_previous_release, standalone};
use crate::mock_radius::{MockRadius, ReceivedAccountingRequest, SECRET, START, STOP};
use crate::test_lac::{open_tunnel, place_call_as, until_decided};

/// The attributes from which FreeRADIUS's policies derive Acct-Unique-Session-Id.
const KEY: [u8; 8] = [
    USER_NAME,
    ACCT_SESSION_ID,
    NAS_IP_ADDRESS,
    NAS_IPV6_ADDRESS,
    NAS_IDENTIFIER,
    NAS_PORT_ID,
    NAS_PORT,
    CLASS,
];

/// A standalone node with a RADIUS server and one tunnel.
struct Bed {
    lac: ConnectedLac,
    calls: u16,
    daemon: Option<Process>,
    radius: MockRadius,
    node: TestCluster,
}

impl Bed {
    fn new(node: TestCluster, sections: &str) -> Self {
        let radius = MockRadius::start(&node.address(0));
        node.rewrite(1, |file| file + &radius_section(&radius) + sections);
        let (daemon, lac) = (Some(node.start(1)), open_tunnel(&node, 1, 1));
        Self { lac, calls: 0, daemon, radius, node }
    }

    fn place_call(&mut self, user: &str) -> SessionId {
        self.calls += 1;
        place_call_as(&mut self.lac, self.calls, user)
    }

    /// Waits until the call is up or cleared, and returns whether it is up.
    fn is_accepted(&mut self, call: SessionId) -> bool {
        until_decided(&mut self.lac, call);
        !self.lac.lac.call(call).over
    }

    fn dial(&mut self, user: &str) -> SessionId {
        let call = self.place_call(user);
        assert!(self.is_accepted(call), "{}", self.node.logs());
        call
    }

    fn log_in_again(&mut self, call: SessionId, user: &str) -> bool {
        let now = self.lac.now();
        let client = &mut self.lac.lac.call(call).client;
        client.name = user.into();
        client.renegotiate(now);
        self.is_accepted(call)
    }

    fn find(&self, status: u32, user: &str) -> Option<ReceivedAccountingRequest> {
        self.radius.records(status).into_iter().find(|record| values(record, &[USER_NAME]) == [user])
    }

    fn record(&mut self, status: u32, user: &str) -> ReceivedAccountingRequest {
        let is_of_user = |record: &ReceivedAccountingRequest| values(record, &[USER_NAME]) == [user];
        self.node.until(&format!("{user} has a record of type {status}"), || {
            self.lac.step();
            self.radius.records(status).iter().any(is_of_user)
        });
        self.find(status, user).unwrap()
    }

    fn assert_stop_matches_start(&mut self, user: &str) {
        assert_eq!(values(&self.record(STOP, user), &KEY), values(&self.record(START, user), &KEY));
    }

    fn restart(&mut self) {
        self.daemon.take().unwrap().stop(Signal::SIGTERM);
        self.daemon = Some(self.node.start(1));
    }
}

fn values(record: &ReceivedAccountingRequest, kinds: &[u8]) -> Vec<String> {
    let found = record.attributes.iter().filter(|(kind, _)| kinds.contains(kind));
    found.map(|(_, value)| value.escape_ascii().to_string()).collect()
}

#[test]
fn sessions_keep_their_nas_attributes_through_reloads_and_a_restart() {
    let node = standalone();
    let coa = coa_section(&node, 1);
    let mut bed = Bed::new(node, &format!("{coa}[aaa]\nnas_identifier = 'test'\n"));
    bed.dial("ada");
    bed.record(START, "ada");
    let addresses = "'second'\nnas_ip_address = '192.0.2.1'\nnas_ipv6_address = '2001:db8::1'";
    bed.node.edit(1, |config| config.replace("'test'", addresses));
    let calls = ["bob", "kim"].map(|user| bed.dial(user));
    assert_eq!(values(&bed.record(START, "bob"), &[NAS_IDENTIFIER]), ["second"]);
    bed.record(START, "kim");
    bed.node.edit(1, |config| config.replace(addresses, "'third'"));

    // The next process must deliver a Stop whose session is gone.
    bed.radius.set_silent(true);
    bed.lac.hang_up(calls[0].get());
    bed.node.until("the session has ended", || {
        bed.lac.step();
        !bed.node.stdout(1, &["sessions"]).contains("bob")
    });
    bed.restart();
    bed.radius.set_silent(false);
    bed.dial("eve");
    bed.lac.hang_up(calls[1].get());
    // This client sends the first NAS-Identifier.
    let mut client = CoaClient::new(&bed.node);
    let disconnect = client.request(Code::DISCONNECT_REQUEST, 0, SECRET, |it| _ = it.text(USER_NAME, "ada"));
    client.send(&bed.node, 1, &disconnect);
    ["ada", "bob", "kim"].into_iter().for_each(|user| bed.assert_stop_matches_start(user));
    assert!(bed.radius.records(STOP).iter().all(|stop| values(stop, &[NAS_IDENTIFIER]) != ["third"]));
    assert_eq!(values(&bed.record(START, "eve"), &[NAS_IDENTIFIER]), ["third"]);
}

#[test]
fn sessions_from_before_the_finalization_keep_their_nas_attributes() {
    let node = standalone();
    run_previous_release(&node);
    let mut bed = Bed::new(node, "[aaa]\nnas_identifier = 'first'\n");
    let call = bed.dial("ada");
    bed.record(START, "ada");
    bed.node.until("the upgrade is finalized", || bed.node.cluster(1, &["finalize"]).status.success());
    bed.dial("bob");
    bed.node.edit(1, |config| config.replace("'first'", "'second'"));
    bed.lac.hang_up(call.get());
    bed.assert_stop_matches_start("ada");
}

#[test]
fn a_second_login_keeps_the_identity_of_the_start_or_ends_the_call() {
    let mut bed =
        Bed::new(standalone(), "[[aggregate]]\nname = 'slow'\nclasses = ['slow']\nrate_down = '10M'\n");
    let users = ["ada", "bob", "kim"];
    let [ada, bob, kim] = users.map(|user| bed.dial(user));
    assert!(!bed.log_in_again(bob, "eve"), "another user inherits no session");
    bed.radius.reply_as("+class=new+name=renamed");
    assert!(bed.log_in_again(ada, "ada"));
    bed.lac.hang_up(ada.get());
    bed.radius.reply_as("+class=slow");
    assert!(!bed.log_in_again(kim, "kim"), "a new aggregate rate is not ignored");
    users.into_iter().for_each(|user| bed.assert_stop_matches_start(user));
    assert!(!bed.radius.requested_users().contains(&b"eve".to_vec()), "the server leases nothing");
    assert_eq!(bed.node.counter(1, "renegotiations_refused_total"), 2);
}

#[test]
fn authenticated_name_applies_to_new_sessions() {
    let login = "[login]\ndefault_realm = 'isp.example'\nstrip_realm = true\n";
    let mut bed = Bed::new(standalone(), &format!("{login}[accounting]\nauthenticated_name = false\n"));
    let before = bed.dial("ada");
    bed.node.edit(1, |config| config.replace("authenticated_name = false", ""));
    let after = ["bob", "kim@elsewhere", "eve+name=chosen+"].map(|user| bed.dial(user));
    bed.node.edit(1, |config| config.replace("isp.example", "new.example"));
    after.into_iter().chain([before]).for_each(|call| bed.lac.hang_up(call.get()));
    for user in ["ada", "bob@isp.example", "kim@isp.example", "chosen"] {
        bed.assert_stop_matches_start(user);
    }
}

#[test]
fn a_redial_with_another_stripped_realm_waits_for_the_stop() {
    let mut bed = Bed::new(standalone(), "[login]\nstrip_realm = true\n");
    let call = bed.dial("ada@one");
    bed.record(START, "ada");
    bed.lac.hang_up(call.get());
    bed.dial("ada@two");
    assert!(bed.find(STOP, "ada").is_some());
}

#[test]
fn only_a_call_that_fails_after_its_accept_gets_a_stop_without_a_start() {
    let mut bed = Bed::new(standalone(), "[accounting]\nstop_failed_logins = false\n");
    let refuse = |bed: &mut Bed, user| {
        let call = bed.place_call(user);
        assert!(!bed.is_accepted(call), "{user}");
    };
    refuse(&mut bed, "switched-off+policy=unknown");
    bed.node.edit(1, |config| config.replace("stop_failed_logins = false", ""));
    refuse(&mut bed, "suspended");
    let online = bed.dial("ada+198.51.100.7");
    for user in ["bob+198.51.100.7+policy=unknown", "address-in-use+198.51.100.7"] {
        refuse(&mut bed, user);
        let stop = bed.record(STOP, user);
        assert!(stop.attributes.contains(&(FRAMED_IP_ADDRESS, vec![198, 51, 100, 7])), "{stop:?}");
        assert_eq!([ACCT_SESSION_TIME, ACCT_INPUT_OCTETS].map(|kind| stop.number(kind)), [Some(0); 2]);
        assert_eq!(bed.find(START, user), None);
    }
    bed.dial("kim+198.51.100.8");
    bed.radius.reply_as("+198.51.100.8+policy=unknown");
    refuse(&mut bed, "kim+198.51.100.8");
    assert_eq!(bed.record(STOP, "kim+198.51.100.8").number(FRAMED_IP_ADDRESS), None, "the lease is in use");
    // A failed second login must not overwrite the session's bill.
    bed.radius.reply_as("+policy=unknown");
    assert!(!bed.log_in_again(online, "ada+198.51.100.7"));
    bed.assert_stop_matches_start("ada+198.51.100.7");
    let stops = std::collections::BTreeSet::from_iter(
        bed.radius.records(STOP).into_iter().map(|stop| stop.attributes),
    );
    assert_eq!(stops.len(), 4, "{stops:?}");
}

#[test]
fn records_name_the_vrf() {
    let mut bed = Bed::new(standalone(), "[[vrf]]\nname = 'red'\nid = 1\ngateway = '10.0.0.1'\n");
    for (user, is_in_vrf) in [("ada+10.0.0.2+ip:vrf-id=red", true), ("bob+10.0.0.2", false)] {
        let call = bed.dial(user);
        bed.lac.hang_up(call.get());
        for status in [START, STOP] {
            let pairs = values(&bed.record(status, user), &[VENDOR_SPECIFIC]);
            assert_eq!(pairs == [r"\x00\x00\x00\t\x01\x0fip:vrf-id=red"], is_in_vrf, "{pairs:?}");
        }
    }
}
