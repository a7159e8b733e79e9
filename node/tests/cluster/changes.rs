//! Tests that a change of the configuration does what `check` and `reload` say, also after a restart.

mod all_members;
mod restart_property;
mod secrets;
mod setup;

use std::process::Output;

use holdfast_api::SessionInfo;
use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster, text};
use crate::mock_radius::MockRadius;
use crate::test_lac::{connect_lac, place_call_as};

/// The LAC has its own pool and aggregate, so that a fallback to the defaults shows.
const SERVICE: &str = "[[lac]]\nname = 'north'\nhost_name = 'lac-*'\nsecret = 'hunter2'\npool = 'own'\n\
    [[pool]]\nname = 'own'\nprefixes = ['100.70.0.0/24']\ndefault = false\n\
    [[filter]]\nname = 'no-mail'\nrules = ['permit both ip from any to any']\n\
    [[policy]]\nname = 'gold'\nrate_down = '10M'\nfilters = ['no-mail']\n\
    [[aggregate]]\nname = 'link'\nrate_down = '1G'\nlacs = ['north']\n\
    [[aggregate]]\nname = 'product'\nrate_down = '2G'\npolicies = ['gold']\n\
    [aaa]\ndefault_policy = 'gold'\n";

/// A cluster of one node, with one tunnel.
struct OneNode {
    daemon: Option<Process>,
    caller: ConnectedLac,
    calls: u16,
    _radius: MockRadius,
    cluster: TestCluster,
}

impl OneNode {
    fn start(more: impl FnOnce(&TestCluster) -> String) -> Self {
        let cluster = TestCluster::new();
        let radius = MockRadius::start(&cluster.address(0));
        cluster.configure(1, &[1], POOL, &(service(&radius) + &more(&cluster)));
        let (daemon, mut caller) = (Some(cluster.start(1)), connect_lac(&cluster.address(1), 1));
        caller.until("the tunnel is up", |caller| caller.lac.established && cluster.node(1).status().is_ok());
        caller.hiding_secret = Some("hunter2");
        Self { daemon, caller, calls: 0, _radius: radius, cluster }
    }

    fn edit(&self, old: &str, new: &str) {
        self.cluster.rewrite(1, |file| file.replace(old, new));
    }

    fn run(&self, command: &str) -> (bool, String) {
        run(&self.cluster, command)
    }

    #[track_caller]
    fn expect(&self, command: &str, succeeds: bool, part: &str) {
        expect(&self.cluster, command, succeeds, part);
    }

    fn restart(&mut self) {
        self.daemon.take().unwrap().stop(Signal::SIGKILL);
        self.daemon = Some(self.cluster.start(1));
        self.caller.until("the node serves", |_| self.cluster.node(1).status().is_ok());
    }

    /// Returns the session, or `None` if the call is cleared.
    fn dial(&mut self) -> Option<SessionInfo> {
        self.calls += 1;
        dial(&self.cluster, &mut self.caller, self.calls, &format!("user-{}", self.calls))
    }
}

fn service(radius: &MockRadius) -> String {
    SERVICE.to_owned() + &radius.login_section()
}

fn dial(cluster: &TestCluster, caller: &mut ConnectedLac, call: u16, user: &str) -> Option<SessionInfo> {
    let (id, mut found) = (place_call_as(caller, call, user), None);
    caller.until("the call is online or cleared", |caller| {
        found = caller.lac.call(id).client.is_up().then(|| session(cluster, user)).flatten();
        found.is_some() || caller.lac.call(id).over
    });
    found
}

fn session(cluster: &TestCluster, user: &str) -> Option<SessionInfo> {
    cluster.node(1).sessions().unwrap().into_iter().find(|session| session.user == user)
}

/// Runs a command for node 1, and returns whether it has succeeded, and all its output.
fn run(cluster: &TestCluster, command: &str) -> (bool, String) {
    let Output { status, stdout, stderr } = cluster.run(1, &Vec::from_iter(command.split(' ')));
    (status.success(), text(&stdout) + &text(&stderr))
}

#[track_caller]
fn expect(cluster: &TestCluster, command: &str, succeeds: bool, part: &str) {
    let (has_succeeded, output) = run(cluster, command);
    assert!(has_succeeded == succeeds && output.contains(part), "{command}: {has_succeeded}\n{output}");
}

#[test]
fn tunnel_follows_a_renamed_lac_and_takes_no_calls_without_one() {
    let mut node = OneNode::start(|_| String::new());
    node.dial().unwrap();
    node.edit("'north'", "'south'");
    node.edit("pool = 'own'", "pool = 'own'\nmax_sessions = 2");
    node.expect("reload", true, "[[lac]] \"south\" applies instead");
    assert!(node.dial().unwrap().address.unwrap().starts_with("100.70."));
    node.caller.until("the tunnel has the new name", |_| {
        node.cluster.node(1).tunnels().unwrap()[0].profile == "south"
    });
    assert_eq!(node.dial(), None, "the limit counts the session from before the rename");
    assert_eq!(session(&node.cluster, "user-1").unwrap().aggregates.len(), 2);

    node.edit("host_name = 'lac-*'", "host_name = 'other'");
    node.edit("secret = \"hunter2\"", "secret = 'of another carrier'");
    node.expect("reload", false, "[[lac]] \"any\" would apply, whose secret the LAC has not proved");
    node.edit("host_name = \"*\"", "host_name = 'third'");
    node.expect("reload", true, "new calls are refused");
    node.caller.hiding_secret = None;
    node.restart();
    assert_eq!(node.dial(), None);
    node.expect("problems", true, "lac_profile_missing");
    node.edit("'third'", "'*'");
    node.expect("reload", false, "whose secret the LAC has not proved");
    assert_eq!(node.cluster.node(1).sessions().unwrap().len(), 2);
}

#[test]
fn tunnel_takes_no_calls_while_its_lac_matches_no_section() {
    let mut node = OneNode::start(|_| String::new());
    node.dial().unwrap();
    node.edit("host_name = \"*\"", "host_name = 'third'");
    node.edit("host_name = 'lac-*'", "host_name = 'other'");
    node.expect("reload", true, "new calls are refused, and online sessions stay");
    assert_eq!(node.dial(), None);
    node.edit("'other'", "'lac-*'");
    node.expect("reload", true, "applied");
    node.dial().unwrap();
    assert_eq!(node.cluster.node(1).sessions().unwrap().len(), 2);
}

#[test]
fn check_and_reload_agree() {
    let mut node = OneNode::start(|_| String::new());
    node.dial().unwrap();
    let cases = [
        ("'no-mail'", "'no-smtp'", [true, false], "sessions still use it"),
        ("'gold'", "'silver'", [true, false], "aggregate product, 1 online session: the limit would end"),
        (
            "'10M'",
            "'20M'",
            [true, true],
            "policy gold, 1 online session: the new rates apply at the next login",
        ),
        (
            "[ppp]",
            "[ppp]\ndns = ['100.70.0.53']",
            [true, true],
            "100.70.0.0/24 contains the DNS server 100.70.0.53",
        ),
        ("100.70.0.0", "100.71.0.0", [true, true], "pool own, 1 online session: the address stays"),
        ("[[lac]]", "[[lac]]\nallowed = false", [true, true], "new calls are refused"),
    ];
    for (old, new, [passes_check, passes_reload], part) in cases {
        node.edit(old, new);
        node.expect("check", passes_check, part);
        node.expect("reload --dry-run", passes_reload, part);
        node.expect("reload", passes_reload, part);
        node.edit(new, old);
        node.expect("reload", true, if passes_reload { "applied" } else { "nothing has changed" });
    }
    node.edit("100.70.0.0", "100.71.0.0");
    node.expect("reload --dry-run", true, "routers: they must accept and route 100.71.0.0/24");
    node.edit(&node.cluster.users(), "");
    node.edit("[aaa]", "[aaa]\nlocal = 'only'");
    ["check", "reload"]
        .into_iter()
        .for_each(|command| node.expect(command, false, "no subscriber can log in"));
}

#[test]
fn status_shows_a_change_until_the_restart() {
    let mut node = OneNode::start(|_| String::new());
    node.edit("shards = 1", "shards = 2");
    node.expect("reload", true, "needs a restart");
    node.expect("status", true, "wait for a restart of this node: node.shards");
    node.restart();
    assert!(!node.run("status").1.contains("wait for a restart"));
}

#[test]
fn echoes_that_a_reload_turns_on_reach_online_sessions() {
    let mut node = OneNode::start(|_| "[quality]\nprobe_interval = '0s'\n".to_owned());
    node.edit("[ppp]", "[ppp]\necho_interval = '0s'");
    node.restart();
    node.dial().unwrap();
    node.caller.impair = Box::new(|_, _| None);
    node.edit("echo_interval = '0s'", "echo_interval = '1s'\necho_failures = 1");
    node.expect("reload", true, "ppp.echo_interval");
    node.caller.until("the silent line is cleared", |caller| caller.lac.first().over);
}
