//! A rate limit that follows the speed of the line, in a cluster.

use holdfast::call::echo_request;
use holdfast_api::SessionInfo;
use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::Speeds;
use nix::sys::signal::Signal;

use crate::fixture::TestCluster;
use crate::test_lac::{log_in, open_tunnel};

const POLICY: &str = "[[policy]]\nname = 'dsl'\nrate_down = '80M'\nrate_up = '200M'\nline_percent_down = 90\n\
    line_percent_up = 50\nline_type = 'ethernet'\n";

pub(crate) fn session(cluster: &TestCluster, node: u8) -> SessionInfo {
    serde_json::from_value(cluster.json(node, &["sessions"])[0].clone()).unwrap_or_default()
}

/// Waits until the rate limits match `on_line`, less 50 bytes of overhead per full-size packet.
fn until_rates(caller: &mut ConnectedLac, cluster: &TestCluster, node: u8, on_line: Speeds) {
    let expected = [on_line.tx, on_line.rx].map(|rate| rate * 1_492 / 1_542);
    caller.until("the rate limits follow the line", |_| {
        let session = session(cluster, node);
        [session.rate_down_bits_per_second, session.rate_up_bits_per_second]
            == [expected[0].min(80_000_000), expected[1]]
    });
}

#[test]
fn rate_limit_follows_the_lacs_speed_updates_across_a_failover() {
    let cluster = TestCluster::new();
    let daemons = cluster.start_three();
    cluster.edit_three(|file| file.replace("name = \"257\"\n", "name = \"257\"\npolicy = 'dsl'\n") + POLICY);
    let mut caller = open_tunnel(&cluster, 1, 1);
    let call = log_in(&mut caller, 1);
    // The LAC's ICCN reports 100 Mbit/s.
    until_rates(&mut caller, &cluster, 1, Speeds { tx: 90_000_000, rx: 50_000_000 });

    let report = |caller: &mut ConnectedLac, tx, rx| {
        let connection = &mut caller.lac.line.connection;
        connection.report_speeds(call, Speeds { tx, rx }).expect("the call is connected");
    };
    report(&mut caller, 10_000_000, 2_000_000);
    until_rates(&mut caller, &cluster, 1, Speeds { tx: 9_000_000, rx: 1_000_000 });

    let owner = session(&cluster, 1).owner.get() as u8;
    let other = owner % 3 + 1;
    daemons[usize::from(owner) - 1].signal(Signal::SIGKILL).unwrap();
    caller.send_to(&cluster.address(other));
    // The downstream speed of 1 kbit/s counts as unknown, so only the upstream limit changes.
    report(&mut caller, 1_000, 64_000);
    until_rates(&mut caller, &cluster, other, Speeds { tx: 9_000_000, rx: 32_000 });

    let shown = |command| cluster.stdout(other, &[command, "257"]);
    caller.until("the packet path drops what exceeds the new limit", |caller| {
        let client = &mut caller.lac.call(call).client;
        for _ in 0..20 {
            let frame =
                client.ipv4_frame(&echo_request(client.address(), [100, 64, 0, 1].into(), 1, 1, 1_200));
            client.out.push(frame);
        }
        session(&cluster, other).drops > 0 && shown("why").contains("which is 50 % of the line's speed of 64")
    });
    let details = shown("session");
    assert!(details.contains("down (ethernet, 50 bytes of overhead), 50 % of 64"), "{details}");
}
