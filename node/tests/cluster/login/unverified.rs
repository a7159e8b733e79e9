//! Tests of unverified sessions. The suite `sql` tests the recovery from an outage.

use holdfast_aaa::radius::Builder;
use holdfast_api::SessionInfo;
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use holdfast_ppp_client::Client;
use holdfast_protocol::SessionId;

use crate::coa::{CoaClient, coa_section};
use crate::fixture::{POOL, TestCluster};
use crate::mock_radius::{MockRadius, SECRET, START, STOP};
use crate::test_lac::{connect_lac, open_tunnel, until_decided};

const LAC: &str = r#"addresses = ["127.0.0.1/32"]
outage_policy = "basic"
reject_policy = "garden"
unverified_realms = [""]
unverified_pool = "spare""#;
const SECTIONS: &str = r#"
[login]
duplicate = "refuse"
[[pool]]
name = "spare"
default = false
prefixes = ["10.99.0.0/24"]
[[filter]]
name = "closed"
rules = ["deny in ip from any to any"]
[[policy]]
name = "garden"
filters = ["closed"]
[[policy]]
name = "basic"
[[user]]
name = "office"
password = "right"
address = "198.51.100.7"
routes = ["203.0.113.0/28"]
[[user]]
name = "encrypted"
password = "right"
mppe = "required"
"#;

struct Bed {
    lac: ConnectedLac,
    daemons: Vec<Process>,
    server: MockRadius,
    cluster: TestCluster,
    /// The node that gets the LAC's packets and the commands.
    node: u8,
}

impl Bed {
    fn start(local: &str) -> Self {
        Self::start_with(TestCluster::new(), &[1, 2, 3], local)
    }

    fn start_with(cluster: TestCluster, members: &[u8], local: &str) -> Self {
        let server = MockRadius::start(&cluster.address(0));
        for &node in members {
            let (radius, coa) = (server.section(), coa_section(&cluster, node));
            let more = format!(
                "[aaa]\nlocal = {local:?}\n{radius}test_user = \"test\"\ntest_password = \"test\"\n{coa}{SECTIONS}"
            );
            cluster.configure(node, members, POOL, &more);
            let edit = |text: String| {
                text.replace("host_name = \"*\"", LAC).replace("\"pap\"", "\"pap\", \"ms-chap-v2\"")
            };
            cluster.rewrite(node, edit);
        }
        let daemons = if members.len() == 3 { cluster.start_three().into() } else { vec![cluster.start(1)] };
        let lac = open_tunnel(&cluster, 1, 1);
        Self { lac, daemons, server, cluster, node: 1 }
    }

    /// Returns the call if it comes online. Each call has its own line.
    fn dial(&mut self, user: &str, password: &'static str) -> Option<SessionId> {
        let (now, tunnel) = (self.lac.now(), &mut self.lac.lac.line);
        let number = tunnel.calls.len() as u16 + 1;
        let call = SessionId::new(number).expect("not zero");
        tunnel.calling_number = Some(format!("line-{number}").into());
        assert!(tunnel.place_call(now, call, number.into(), Client::full(user, password, number.into())));
        until_decided(&mut self.lac, call);
        (!self.lac.lac.call(call).over).then_some(call)
    }

    fn session(&mut self, call: SessionId) -> SessionInfo {
        let mut found = None;
        self.lac.until("the session is listed", |_| {
            let mut all = self.cluster.node(self.node).sessions().into_iter().flatten();
            found = all.find(|it| it.peer_session_id == u32::from(call.get()) && it.state == "open");
            found.is_some()
        });
        found.expect("listed")
    }

    /// Logs in, and returns the session's policy.
    fn policy(&mut self, user: &str, password: &'static str) -> Option<String> {
        self.dial(user, password).map(|call| self.session(call).policy)
    }

    fn until_over(&mut self, call: SessionId) {
        self.lac.until("the call ends", |lac| lac.lac.call(call).over);
    }

    fn until_printed(&mut self, command: &[&str], text: &str) {
        self.cluster.until(text, || {
            self.lac.step();
            let output = self.cluster.node(self.node).command(command).output().expect("it runs");
            String::from_utf8_lossy(&output.stdout).contains(text)
        });
    }

    fn edit(&self, from: &str, to: &str) {
        (self.node..=3).for_each(|node| self.cluster.edit(node, |text| text.replace(from, to)));
    }

    fn order(&mut self, code: Code, fill: impl FnOnce(&mut Builder)) -> Code {
        let (mut client, mut reply) = (CoaClient::new(&self.cluster), [0; 4_096]);
        let request = client.request(code, 0, SECRET, fill);
        self.lac.until("a reply arrives", |_| {
            client.send(&self.cluster, self.node, &request);
            client.socket.recv(&mut reply).is_ok()
        });
        Code(reply[0])
    }
}

#[test]
fn billing_releases_a_rejected_line_without_ending_the_verified_session_of_its_name() {
    let mut bed = Bed::start("first");
    let [proper, first, second] =
        ["right", "wrong", "wrong"].map(|password| bed.dial("office", password).expect("online"));
    let line = bed.session(first).calling_number;
    let by_name = |it: &mut Builder| _ = it.text(attribute::USER_NAME, "office");
    let by_line = |it: &mut Builder| by_name(it.text(attribute::CALLING_STATION_ID, &line));
    assert_eq!(bed.order(Code::DISCONNECT_REQUEST, by_line), Code::DISCONNECT_ACK);
    bed.until_over(first);
    assert_eq!([proper, second].map(|call| bed.session(call).state), ["open"; 2]);
    // A claim does not shield the user from a request for the name alone.
    assert_eq!(bed.order(Code::DISCONNECT_REQUEST, by_name), Code::DISCONNECT_ACK);
    [proper, second].into_iter().for_each(|call| bed.until_over(call));
}

#[test]
fn a_claimed_name_gets_nothing_of_its_user_and_does_not_disturb_that_user() {
    let mut bed = Bed::start("first");
    let claimed = bed.dial("office", "wrong").expect("online");
    let SessionInfo { address, routes, filters, .. } = bed.session(claimed);
    let address = address.expect("an address");
    assert!(address.starts_with("10.99.") && routes.is_empty() && filters == ["closed"]);
    let proper = bed.dial("office", "right").expect("not blocked");
    bed.edit("\"refuse\"", "\"replace\"");
    let second = bed.dial("office", "wrong").expect("online");
    assert_eq!(bed.session(proper).address.as_deref(), Some("198.51.100.7"));

    let lift =
        |it: &mut Builder| _ = it.text(attribute::USER_NAME, "office").text(attribute::FILTER_ID, "basic");
    assert_eq!(bed.order(Code::COA_REQUEST, lift), Code::COA_ACK);
    assert_eq!([proper, claimed].map(|call| bed.session(call).policy), ["basic", "garden"]);
    bed.until_printed(&["sessions"], "unverified");
    bed.until_printed(&["why", &address], "because its login failed: wrong password");
    let by_address =
        |it: &mut Builder| _ = it.ipv4(attribute::FRAMED_IP_ADDRESS, address.parse().expect("IPv4"));
    assert_eq!(bed.order(Code::DISCONNECT_REQUEST, by_address), Code::DISCONNECT_ACK);
    bed.until_printed(&["why", &address], "unverified name; ");

    // The mark survives a failover, so the call gets no second guess.
    bed.daemons.remove(0);
    bed.node = 2;
    bed.lac.send_to(&bed.cluster.address(2));
    bed.cluster.until_all_groups_owned(2, &[2, 3]);
    let now = bed.lac.now();
    bed.lac.lac.call(second).client.renegotiate(now);
    bed.until_over(second);
    bed.until_printed(&["why", "office", "--json"], "after an unverified login");
}

#[test]
fn rejected_logins_get_limited_sessions_without_accounting_while_the_test_account_works() {
    let mut bed = Bed::start("first");
    assert_eq!(bed.dial("suspended@other.example", "any"), None);
    assert_eq!(bed.dial("encrypted", "wrong"), None);
    let policies = "outage_policy = \"basic\"\nreject_policy = \"garden\"";
    bed.edit(policies, "require_challenge = false");
    let authenticated = std::mem::replace(&mut bed.lac, connect_lac(&bed.cluster.address(1), 2));
    bed.lac.until("the tunnel is up", |lac| lac.lac.established);
    bed.edit("require_challenge = false", policies);
    assert_eq!(bed.dial("office", "wrong"), None);
    bed.lac = authenticated;

    bed.edit("[[policy]]\nname = \"basic", "session_timeout = \"1s\"\n[[policy]]\nname = \"basic");
    // On a busy machine, the timeout can expire before the client has seen the session open.
    if let Some(call) = bed.dial("suspended", "any") {
        bed.until_over(call);
    }
    bed.until_printed(&["why", "suspended"], "the session timeout expired");
    bed.edit("session_timeout = \"1s\"", "");
    bed.edit("[login]", "[login]\nmax_rejected = 1");
    let call = bed.dial("suspended", "any").expect("online");
    assert!(bed.session(call).unverified.expect("marked").cause.contains("pay first"));
    assert_eq!(bed.dial("suspended-2", "any"), None);
    bed.until_printed(&["why", "suspended-2"], "max_rejected is reached");
    bed.edit("max_rejected = 1", "");
    (3..13).for_each(|user| _ = bed.dial(&format!("suspended-{user}"), "any").expect("online"));
    bed.until_printed(&["problems", "--json"], "logins_rejected");

    bed.edit("outage_policy", "max_sessions = 1\noutage_policy");
    let proper = bed.dial("ada", "any").expect("the unverified session does not count");
    assert_eq!(bed.dial("bob", "any"), None);
    bed.edit("max_sessions = 1\n", "");
    let id = bed.session(proper).acct_session_id;
    bed.lac.until("the Start arrives", |_| !bed.server.records(START).is_empty());
    assert!([START, STOP].iter().flat_map(|it| bed.server.records(*it)).all(|it| it.name == id.as_bytes()));

    bed.server.reply_as("suspended");
    assert_eq!(bed.dial("bob", "any"), None);
    bed.until_printed(&["problems"], "rejects its test account");
}

#[test]
fn logins_get_the_outage_policy_only_while_the_test_account_is_unanswered_too() {
    let mut bed = Bed::start("fallback");
    bed.edit("[aaa]", "[aaa]\npatience = \"3s\"");
    let first = bed.dial("ada", "any").expect("online");
    let usual_address = bed.session(first).address;
    bed.lac.hang_up(first.get());
    bed.server.drop_logins(Some("ada"));
    assert_eq!(bed.dial("ada", "any"), None);

    bed.server.drop_logins(Some(""));
    let call = (0..40).find_map(|_| bed.dial("ada", "any")).expect("online");
    assert_eq!(bed.session(call).policy, "basic");
    assert_eq!(bed.policy("office", "right").as_deref(), Some(""));
    assert_eq!(bed.policy("office", "wrong").as_deref(), Some("garden"));
    assert_eq!(bed.dial("ada@other.example", "any"), None);
    bed.edit("[login]", "[login]\nmax_unverified = 2");
    assert_eq!(bed.dial("bob", "any"), None);
    bed.until_printed(&["events"], "has left 1 unverified session");

    bed.edit("outage_policy = \"basic\"", "");
    bed.until_over(call);
    bed.server.drop_logins(None);
    let last = (0..40).find_map(|_| bed.dial("ada", "any")).expect("online");
    assert_eq!(bed.session(last).address, usual_address);
}

#[test]
fn unverified_sessions_never_follow_a_proper_login() {
    let mut bed = Bed::start_with(TestCluster::new(), &[1], "first");
    assert_eq!(bed.policy("office", "wrong").as_deref(), Some("garden"));

    let proper = bed.dial("office", "right").expect("online");
    bed.cluster.edit(1, |text| text.replace("\"right\"", "\"changed\""));
    let now = bed.lac.now();
    bed.lac.lac.call(proper).client.renegotiate(now);
    bed.until_over(proper);
}

mod long {
    use super::*;

    #[test]
    fn outage_needs_all_members_and_its_end_waits_for_an_older_session_that_may_be_dead() {
        let mut bed = Bed::start("first");
        let other = MockRadius::start(&bed.cluster.address(0));
        let [from, to] = [&bed.server, &other].map(|it| format!("auth_port = {}", it.access.port()));
        bed.edit("[aaa]", "[aaa]\npatience = \"3s\"");
        bed.cluster.edit(3, |text| text.replace(&from, &to));
        let older = bed.dial("ada", "any").expect("online");
        bed.server.drop_logins(Some(""));
        bed.until_printed(&["problems"], "does not answer its test account");
        assert_eq!([bed.dial("ada", "any"), bed.dial("ada", "any")], [None; 2]);

        other.drop_logins(Some(""));
        let held = (0..40).find_map(|_| bed.dial("ada", "any")).expect("online");
        let later = bed.dial("bob", "any").expect("online");
        bed.server.drop_logins(None);
        bed.until_over(later);
        assert!(!bed.lac.lac.call(held).over);
        bed.lac.hang_up(older.get());
        bed.until_over(held);
    }
}
