//! Tests an aggregate: a rate limit on the sum of many sessions in the whole cluster. `bench --aggregate`
//! measures its accuracy.

use holdfast::call::echo_request;
use holdfast_api::{AggregateUse, StatusReport};
use holdfast_lab::caller::ConnectedLac;
use nix::sys::signal::Signal;

use crate::fixture::TestCluster;
use crate::test_lac::{log_in, open_tunnel};

const AGGREGATE: &str = "[[aggregate]]\nname = 'carrier'\nrate_up = '64k'\n";

fn upstream(cluster: &TestCluster, node: u8) -> Option<(AggregateUse, bool)> {
    let output = cluster.run(node, &["status", "--json"]);
    let status: StatusReport = serde_json::from_slice(&output.stdout).ok()?;
    status.aggregates.first().map(|aggregate| (aggregate.up, aggregate.is_cut_off))
}

/// Sends far more than the aggregate's rate until `done` returns true.
fn flood_until(caller: &mut ConnectedLac, what: &str, mut done: impl FnMut() -> bool) {
    caller.until(what, |caller| {
        let client = &mut caller.lac.line.calls.values_mut().next().expect("a call").client;
        for _ in 0..40 {
            let frame =
                client.ipv4_frame(&echo_request(client.address(), [100, 64, 0, 1].into(), 1, 1, 1_200));
            client.out.push(frame);
        }
        done()
    });
}

#[test]
fn new_aggregate_rate_limit_covers_existing_sessions_on_every_node() {
    let cluster = TestCluster::new();
    let daemons = cluster.start_three();
    // The reports of silent members then expire before those members count as down.
    cluster.edit_three(|file| file.replace("[cluster]\n", "[cluster]\nfailure_timeout = '2s'\n"));
    let mut caller = open_tunnel(&cluster, 1, 1);
    log_in(&mut caller, 1);
    cluster.edit_three(|file| format!("{file}{AGGREGATE}"));

    let shown = |command: &[&str]| cluster.stdout(3, command);
    for (command, expected) in [
        (&["status"][..], "per session of weight 1"),
        (&["why", "257"], "The aggregate carrier is full upstream, and limits the session to"),
        (&["session", "257"], "carrier (full: "),
    ] {
        flood_until(&mut caller, expected, || shown(command).contains(expected));
    }
    let bytes = [1, 3].map(|node| upstream(&cluster, node).expect("an aggregate").0.node_bytes);
    assert!(bytes[0] > 0 && bytes[1] == 0, "only node 1 gets packets: {bytes:?}");

    daemons[..2].iter().for_each(|daemon| daemon.signal(Signal::SIGSTOP).unwrap());
    cluster.until("the node without traffic keeps only a small share", || {
        upstream(&cluster, 3)
            .is_some_and(|(side, is_cut_off)| is_cut_off && side.limit_bits_per_second < 32_000)
    });
    daemons[..2].iter().for_each(|daemon| daemon.signal(Signal::SIGCONT).unwrap());

    cluster.edit_three(|file| file.replace(AGGREGATE, ""));
    caller.until("the aggregate is gone", |_| {
        let session = shown(&["session", "257"]);
        session.contains("rate limit") && !session.contains("aggregates")
    });
}
