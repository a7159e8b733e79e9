//! Tests of line loss and latency measurements: which node sends the probes (the LCP Echo-Requests that
//! measure a line), what the commands show, and what survives a failure.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use holdfast_api::{SeriesReport, SessionInfo};
use holdfast_lab::caller::ConnectedLac;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::fixture::{POOL, TestCluster, others};
use crate::test_lac::{connect_lac, log_in};

const ECHO_REQUEST: [u8; 5] = [0xff, 3, 0xc0, 0x21, 9];
const DELAY: Duration = Duration::from_millis(150);

/// For each call, the nodes that sent its probes, in order.
type ProbeSendersByCall = Arc<Mutex<BTreeMap<u16, Vec<u8>>>>;

/// Connects calls 1 to `calls`, which are the users 257 and so on. `cpe` gets the call and the number of each
/// probe, and returns the delay of the reply, or `None` to lose the probe. The CPEs answer no keepalives.
fn dial(
    mut caller: ConnectedLac,
    calls: u16,
    cpe: fn(u16, usize) -> Option<Duration>,
) -> (ConnectedLac, ProbeSendersByCall) {
    let probes = ProbeSendersByCall::default();
    let seen = probes.clone();
    caller.impair = Box::new(move |call, frame| match frame.strip_prefix(&ECHO_REQUEST) {
        Some([_, 0, 12, .., b'H', b'F', 0, node]) => {
            let mut seen = seen.lock().unwrap();
            let seen = seen.entry(call.get()).or_default();
            seen.push(*node);
            cpe(call.get(), seen.len())
        }
        Some(_) => None,
        None => Some(Duration::ZERO),
    });
    caller.until("the tunnel is up", |caller| caller.lac.established);
    (1..=calls).for_each(|call| _ = log_in(&mut caller, call));
    (caller, probes)
}

/// Runs the LAC until a call has received `more` further probes from a node.
fn wait_for_probes(
    caller: &mut ConnectedLac,
    probes: &ProbeSendersByCall,
    (call, node): (u16, u8),
    more: usize,
) {
    let count = || {
        probes.lock().unwrap().get(&call).map_or(0, |all| all.iter().filter(|from| **from == node).count())
    };
    let enough = count() + more;
    caller.until("the node probes the line", |_| count() >= enough);
}

/// Does something while the LAC keeps running, so that echo replies are not delayed.
fn beside_lac<T: Send>(caller: &mut ConnectedLac, work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let thread = scope.spawn(work);
        caller.until("the command ends", |_| thread.is_finished());
        thread.join().unwrap()
    })
}

fn run_command(cluster: &TestCluster, caller: &mut ConnectedLac, node: u8, command: &str) -> String {
    beside_lac(caller, || cluster.printed(node, &Vec::from_iter(command.split(' '))))
}

/// Returns a user's session, the counts of probes, losses and replies on its line, and the lowest latency in
/// microseconds.
fn session(
    cluster: &TestCluster,
    caller: &mut ConnectedLac,
    node: u8,
    user: u16,
) -> (SessionInfo, [u64; 3], Option<u64>) {
    let shown: Value =
        serde_json::from_str(&run_command(cluster, caller, node, &format!("session {user} --json")))
            .unwrap_or_default();
    let series: SeriesReport = serde_json::from_value(shown["series"].clone()).unwrap_or_default();
    let add = |[probes, lost, replies]: [u64; 3], bin: &holdfast_api::Measurement| {
        [probes + bin.probes, lost + bin.lost, replies + bin.replies]
    };
    let shortest = series.bins.iter().filter_map(|bin| bin.latency_min_us).min();
    (serde_json::from_value(shown).unwrap_or_default(), series.bins.iter().fold([0; 3], add), shortest)
}

#[test]
fn a_reload_turns_probing_on_for_sessions_that_opened_without_it() {
    let cluster = TestCluster::new();
    cluster.configure(1, &[1, 2, 3], POOL, "[quality]\nprobe_interval = '0s'\n");
    let _nodes = cluster.start_three();
    let (mut caller, probes) = dial(connect_lac(&cluster.address(1), 1), 1, |_, _| Some(Duration::ZERO));
    cluster.configure(1, &[1, 2, 3], POOL, "");
    assert!(run_command(&cluster, &mut caller, 1, "reload").contains("probe_interval"));
    wait_for_probes(&mut caller, &probes, (1, 1), 2);
}

#[test]
fn a_node_that_does_not_probe_a_line_knows_that_it_is_silent() {
    let cluster = TestCluster::new();
    let _nodes = cluster.start_three();
    let cpe = |call, probe| (call != 1 || probe <= 8).then_some(Duration::ZERO);
    let (mut caller, probes) = dial(connect_lac(&cluster.address(2), 1), 3, cpe);
    wait_for_probes(&mut caller, &probes, (2, 2), 20);
    let mut output = String::new();
    caller.until("the silence is explained", |caller| {
        wait_for_probes(caller, &probes, (2, 2), 1);
        output = run_command(&cluster, caller, 3, "why 257");
        output.contains("The line is silent") && output.contains("but not on the 2 other lines")
    });
    assert!(output.contains("Check that the CPE has power"), "{output}");
}

#[test]
fn loss_and_delay_are_measured_at_the_ingress_node_and_survive_disk_loss() {
    let cluster = TestCluster::new();
    let [_first, second, _third] = cluster.start_three();
    let cpe = |call, probe: usize| match call {
        1..=3 => (!probe.is_multiple_of(8)).then_some(Duration::ZERO),
        4 => Some(DELAY),
        _ => None,
    };
    let (mut caller, probes) = dial(connect_lac(&cluster.address(2), 1), 5, cpe);
    wait_for_probes(&mut caller, &probes, (4, 2), 29);
    let mut output = String::new();
    caller.until("the loss is explained", |caller| {
        wait_for_probes(caller, &probes, (4, 2), 1);
        output = run_command(&cluster, caller, 3, "why 257");
        output.contains("% loss since") && output.contains("as on 2 other lines of this LAC.")
    });
    assert!(output.contains("Check the link to this LAC"), "{output}");
    assert!(run_command(&cluster, &mut caller, 1, "why 261").contains("the CPE does not answer LCP echoes"));
    assert_eq!(session(&cluster, &mut caller, 1, 261).1, [0; 3]);
    let graph = run_command(&cluster, &mut caller, 1, "session 257");
    assert!(graph.lines().any(|row| row.starts_with("loss ") && row.contains('#')), "{graph}");
    let lacs: Value = serde_json::from_str(&run_command(&cluster, &mut caller, 3, "lacs --json")).unwrap();
    assert_eq!((&lacs[0]["sessions"], &lacs[0]["lossy_lines"]), (&5.into(), &3.into()), "{lacs}");
    for name in ["any", "LAC-1", "127.0.0.1", "lac-1@127.0.0.1"] {
        assert!(
            run_command(&cluster, &mut caller, 1, &format!("lac {name}")).contains("lossy lines"),
            "{name}"
        );
    }

    // The routers choose another node. Until that node takes over the probing, it relays the replies to the
    // probing node.
    caller.send_to(&cluster.address(1));
    wait_for_probes(&mut caller, &probes, (4, 1), 6);
    let (info, before, shortest) = session(&cluster, &mut caller, 3, 260);
    assert!(before[0] >= 25 && before[1] == 0 && shortest >= Some(100_000), "{before:?} {shortest:?}");
    assert_eq!((info.rx_octets, info.tx_octets), (0, 0), "probes are not accounted");
    let [sent, lost, _] = session(&cluster, &mut caller, 3, 257).1;
    assert!(lost >= 3 && lost <= sent.div_ceil(8) + 1, "{lost} of {sent}");

    second.stop(Signal::SIGTERM);
    let second = cluster.start(2);
    let names = |node: u8| {
        fs::read_dir(cluster.path(&format!("{node}/quality"))).unwrap().flatten().map(|file| file.path())
    };
    caller.until("all files have a copy", |_| names(2).all(|name| name.extension().unwrap() != "local"));
    second.stop(Signal::SIGKILL);
    fs::remove_dir_all(cluster.path("2")).unwrap();
    cluster.until_all_groups_owned(1, &[1, 3]);
    caller.hang_up(4);
    let id = caller.place_call(9);
    caller.lac.call(id).client.name = b"260".to_vec();
    caller.until("the series continues", |caller| session(&cluster, caller, 1, 260).1[2] >= before[2]);

    let series = |caller: &mut ConnectedLac, user: u16| {
        let export: Value =
            serde_json::from_str(&run_command(&cluster, caller, 1, &format!("export {user}"))).unwrap();
        export["series"].as_array().unwrap().len()
    };
    caller.hang_up(1);
    caller.until("the session has ended", |caller| session(&cluster, caller, 1, 257).0.user.is_empty());
    assert_eq!(series(&mut caller, 257), 2, "fine and hourly");
    run_command(&cluster, &mut caller, 1, "forget 257");
    caller.until("the series are erased", |caller| series(caller, 257) == 0);
    assert_eq!(series(&mut caller, 258), 2);
}

#[test]
fn probe_replies_sent_to_a_dead_member_do_not_count_as_loss() {
    let cluster = TestCluster::new();
    let [_first, second, _third] = cluster.start_three();
    let cpe = |call, probe: usize| (call == 1 || !probe.is_multiple_of(8)).then_some(Duration::ZERO);
    let (mut caller, probes) = dial(connect_lac(&cluster.address(1), 1), 2, cpe);
    // Every member gets replies first, so that none concludes later that the CPE ignores echoes.
    for node in [1, 3, 2] {
        caller.send_to(&cluster.address(node));
        wait_for_probes(&mut caller, &probes, (1, node), 4);
    }
    second.stop(Signal::SIGKILL);
    let sent = || probes.lock().unwrap()[&1].len();
    let enough = sent() + 6;
    caller.until("a survivor's probes go unanswered", |_| sent() >= enough);
    caller.send_to(&cluster.address(1));
    let before = session(&cluster, &mut caller, 1, 258).1[1];
    caller.until("the real loss shows", |caller| {
        wait_for_probes(caller, &probes, (1, 1), 1);
        session(&cluster, caller, 1, 258).1[1] > before
    });
    let [measured, lost, _] = session(&cluster, &mut caller, 1, 257).1;
    assert!(measured > 0 && lost == 0, "{lost} of {measured}");
}

/// Places a call whose packets arrive at a node that is not its owner. The last two results are the owner and
/// that node.
fn dial_via_non_owner(cluster: &TestCluster, sequencing: bool) -> (ConnectedLac, ProbeSendersByCall, u8, u8) {
    let mut caller = connect_lac(&cluster.address(1), 1);
    caller.lac.line.sequencing = sequencing;
    let (mut caller, probes) = dial(caller, 1, |_, _| Some(Duration::ZERO));
    let owner = session(cluster, &mut caller, 1, 257).0.owner.get() as u8;
    let arrival = others(owner)[0];
    caller.send_to(&cluster.address(arrival));
    (caller, probes, owner, arrival)
}

#[test]
fn only_the_owner_probes_a_sequenced_session() {
    let cluster = TestCluster::new();
    let _nodes = cluster.start_three();
    let (mut caller, probes, owner, arrival) = dial_via_non_owner(&cluster, true);
    let taken = || [1, 2, 3].map(|node| cluster.counter(node, "groups_taken_total"));
    let before = beside_lac(&mut caller, taken);
    caller.until("the line is measured", |caller| session(&cluster, caller, arrival, 257).1[0] >= 6);
    let has_moved = beside_lac(&mut caller, taken) != before;
    assert!(has_moved || probes.lock().unwrap()[&1].iter().all(|node| *node == owner));
    assert!(has_moved || session(&cluster, &mut caller, arrival, 257).1[1] == 0);
}

#[test]
fn probe_replies_keep_a_session_up_if_the_cpe_drops_keepalives() {
    let cluster = TestCluster::new();
    for node in 1..=3 {
        let keepalive = "[ppp]\necho_interval = \"2s\"\necho_failures = 4\n";
        cluster.rewrite(node, |file| file.replace("[ppp]\n", keepalive));
    }
    let _nodes = cluster.start_three();
    let (mut caller, probes, _, arrival) = dial_via_non_owner(&cluster, false);
    wait_for_probes(&mut caller, &probes, (1, arrival), 14);
    assert_eq!(session(&cluster, &mut caller, 1, 257).0.state, "open");
}

#[test]
fn disk_quota_evicts_oldest_measurements_and_why_finds_who_had_an_address() {
    let cluster = TestCluster::new();
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    cluster.configure(1, &[1], POOL, "");
    fs::create_dir_all(cluster.path("1/quality")).unwrap();
    let files = [2, 3, 4, 800]
        .map(|hours| cluster.path(&format!("1/quality/{}-1-1.hourly", (now() / 3_600 - hours) * 3_600)));
    files.iter().for_each(|file| fs::write(file, vec![0; 400_000]).unwrap());
    let _node = cluster.start(1);
    cluster.until_all_groups_owned(1, &[1]);
    let left = || files.each_ref().map(|file| file.exists());
    cluster.until("the expired file is deleted", || left() == [true, true, true, false]);
    cluster.edit(1, |file| format!("{file}[quality]\nmegabytes = 1\n"));

    let (mut caller, probes) = dial(connect_lac(&cluster.address(1), 1), 1, |_, _| Some(Duration::ZERO));
    wait_for_probes(&mut caller, &probes, (1, 1), 3);
    let (address, then) = (session(&cluster, &mut caller, 1, 257).0.address.unwrap(), now());
    wait_for_probes(&mut caller, &probes, (1, 1), 3);
    let holder = |caller: &mut ConnectedLac, at: u64| {
        run_command(&cluster, caller, 1, &format!("why {address} --at @{at}"))
    };
    assert!(holder(&mut caller, then).contains(&format!("{address} belonged to \"257\".")));
    caller.hang_up(1);
    caller.until("the history has the session", |caller| {
        let output = holder(caller, then);
        output.contains("belonged to \"257\".") && !output.contains("to now")
    });
    let earlier = holder(&mut caller, then - 600);
    assert!(earlier.starts_with("It is not known") && earlier.contains("After: \"257\""), "{earlier}");
    assert!(holder(&mut caller, then + 600).contains("in the future"));
    cluster.until("the quota is kept", || left() == [true, true, false, false]);
}

#[test]
fn lac_whose_lines_all_fall_silent_is_reported_as_silent_on_another_member() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    let (mut caller, probes) = dial(connect_lac(&cluster.address(1), 1), 4, |_, _| Some(Duration::ZERO));
    (1..=4).for_each(|call| wait_for_probes(&mut caller, &probes, (call, 1), 2));
    let problems = || cluster.node(2).ask(&["problems"]).unwrap();
    assert!(!problems().contains("lac_silent"));
    cluster.until("the LAC is silent", || problems().contains("is silent: its 4 lines"));
    assert!(!problems().contains("lac_loss"));
    caller.until("the LAC answers again", |_| !problems().contains("lac_silent"));
}
