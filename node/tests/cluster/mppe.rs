//! Tests of an MPPE-encrypted session in a cluster. The test subscriber hangs up if it gets clear text, a
//! packet that reuses a key, or a packet that it cannot decrypt.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::process::Stdio;

use holdfast::call::echo_request;
use holdfast_dataplane::mppe::BLOCK;
use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use nix::sys::signal::Signal;

use crate::fixture::{TestCluster, stop_all, text};
use crate::single_call_lac::SingleCallLac;
use crate::test_lac::{log_in, open_tunnel};

/// The first address of the pool. A node without a TUN interface answers pings to it.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);

/// Requires MPPE for user 257 only. The node learns that from the first login, which uses PAP, and then
/// restarts LCP to get MS-CHAPv2.
fn require_mppe(cluster: &TestCluster) {
    cluster.edit_three(|file| {
        let file = file.replace("auth = [\"pap\"]", "auth = [\"pap\", \"ms-chap-v2\"]");
        let file = file.replace("name = \"257\"\n", "name = \"257\"\nmppe = \"required\"\n");
        file + "[log]\nlevel = \"trace\"\n[history]\ntrace_packets = true\n"
    });
}

fn dial(cluster: &TestCluster) -> ConnectedLac {
    let mut caller = open_tunnel(cluster, 1, 1);
    log_in(&mut caller, 1);
    caller
}

/// Sends one ping, and returns the number of all answers so far.
fn ping(caller: &mut ConnectedLac) -> u64 {
    let call = caller.lac.line.calls.values_mut().next().expect("a call");
    assert!(call.client.is_up(), "{call:?}");
    let frame = call.client.ipv4_frame(&echo_request(call.client.address(), GATEWAY, 1, 1, 1_200));
    call.client.out.push(frame);
    call.client.mppe().expect("MS-CHAPv2 was used").1
}

fn ping_through(caller: &mut ConnectedLac, cluster: &TestCluster, node: u8, answers: u64) {
    caller.send_to(&cluster.address(node));
    let before = ping(caller);
    caller.until("pings are answered", |caller| ping(caller) >= before + answers);
}

#[test]
fn mppe_pauses_without_a_quorum_and_continues_through_every_node() {
    let cluster = TestCluster::new();
    let daemons = cluster.start_three();
    require_mppe(&cluster);
    let mut caller = dial(&cluster);
    (1..=3).for_each(|node| ping_through(&mut caller, &cluster, node, BLOCK));

    let tunnels = cluster.json(1, &["tunnels"]);
    let owner = tunnels[0]["owner"].as_u64().expect("an owner") as u8;
    let others = || (1..).zip(&daemons).filter(|(node, _)| *node != owner).map(|(_, daemon)| daemon);
    others().for_each(|daemon| daemon.signal(Signal::SIGSTOP).unwrap());
    caller.send_to(&cluster.address(owner));
    let before = ping(&mut caller);
    for _ in 0..4 * BLOCK {
        ping(&mut caller);
        caller.step();
    }
    // The owner may use only keys that it has reserved through Raft, a block at a time. One more reservation
    // may have been in flight when the quorum was lost.
    assert!(ping(&mut caller) - before <= 2 * BLOCK + 16, "more keys were used than can be reserved");

    others().for_each(|daemon| daemon.signal(Signal::SIGCONT).unwrap());
    (1..=3).for_each(|node| ping_through(&mut caller, &cluster, node, BLOCK));
}

#[test]
fn promotion_of_one_of_three_nodes_ends_only_the_sessions_with_mppe() {
    let cluster = TestCluster::new();
    let [_first, second, third] = cluster.start_three();
    require_mppe(&cluster);
    let mut clear = SingleCallLac::dial(&cluster, 1, 2);
    clear.until_up();
    let mut caller = dial(&cluster);
    cluster.until("node 1 has both logins", || {
        let sessions = cluster.stdout(1, &["sessions", "--json"]);
        ["\"257\"", "\"513\""].iter().all(|user| sessions.contains(user))
    });
    stop_all([second, third], Signal::SIGKILL);
    let plan = text(&cluster.cluster(1, &["promote"]).stderr);
    assert!(plan.contains("1 session with MPPE will be disconnected"), "{plan}");
    assert!(cluster.cluster(1, &["promote", "--force"]).status.success(), "{}", cluster.logs());
    caller.until("the call is cleared", |caller| caller.lac.first().over);
    clear.until_answered();
    cluster.until("the reason is recorded", || {
        cluster.stdout(1, &["why", "257", "--json"]).contains("latest MPPE keys")
    });
    ping_through(&mut dial(&cluster), &cluster, 1, 10);
}

#[test]
fn mppe_keys_never_appear_in_logs_traces_or_command_output() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    require_mppe(&cluster);
    let mut trace = cluster.command_on(2, &["trace", "257", "--for", "2m"]);
    let _trace = Process::start(
        trace.stdout(File::create(cluster.path("trace")).expect("a file")).stderr(Stdio::null()),
    );
    let traced = || fs::read_to_string(cluster.path("trace")).unwrap_or_default();
    let mut caller = dial(&cluster);
    // The trace may have begun after the first login.
    while !traced().contains("MPPE stateless 128-bit") {
        caller.hang_up(1);
        caller = dial(&cluster);
        ping_through(&mut caller, &cluster, 2, 10);
    }
    ping_through(&mut caller, &cluster, 2, BLOCK);

    let mut shown = traced() + &cluster.logs();
    for command in ["export 257", "session 257", "why 257", "sessions", "tunnels", "status", "cluster status"]
    {
        for format in [&[][..], &["--json"]] {
            let arguments = command.split(' ').chain(format.iter().copied()).chain(["--config", "1.toml"]);
            shown += &text(&cluster.holdfast(&arguments.collect::<Vec<_>>()).stdout);
        }
    }
    assert!(shown.contains("\"mppe\": true"), "{shown}");
    let shown = shown.to_lowercase().replace([' ', '\n', ':'], "");
    let stored = fs::read(cluster.path(&format!("1/segment-{:020}", 1))).expect("the Raft log");
    for key in caller.lac.first().client.mppe().expect("MS-CHAPv2 was used").0 {
        assert!(stored.windows(key.len()).any(|part| part == key), "these are not the session's keys");
        let hex = hex::encode(key);
        let decimal = key.map(|byte| byte.to_string()).join(",");
        let escaped = key.escape_ascii().to_string().to_lowercase().replace([' ', ':'], "");
        for form in [hex, decimal, escaped] {
            assert!(!shown.contains(&form), "{form}");
        }
    }
}
