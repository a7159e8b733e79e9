//! Tests of `rate_mode` (shaping or policing) in a running cluster. Without the XDP fast path, it affects
//! only the default burst size.

use std::time::Duration;

use holdfast::call::echo_request;
use holdfast_lab::caller::ConnectedLac;

use crate::fixture::TestCluster;
use crate::line_rate::session;
use crate::test_lac::{log_in, open_tunnel};

/// At this rate, a burst of 10 ms is less than one ping, and a burst of 250 ms is ten pings.
const POLICY: &str = "[[policy]]\nname = 'fibre'\nrate_up = '400k'\n";
const PINGS: u64 = 8;
/// Longer than either burst.
const REFILL: Duration = Duration::from_millis(300);

/// Sends bursts of pings until one has drops or, if `are_dropped` is false, has none.
fn ping_until(caller: &mut ConnectedLac, cluster: &TestCluster, are_dropped: bool) {
    let mut before: Option<(u64, u64)> = None;
    caller.until("the burst is that of the rate mode", |caller| {
        let now = session(cluster, 1);
        if let Some((received, drops)) = before {
            if now.rx_packets + now.drops < received + drops + PINGS {
                return false;
            }
            if (now.drops > drops) == are_dropped {
                return true;
            }
        }
        before = Some((now.rx_packets, now.drops));
        std::thread::sleep(REFILL);
        let client = &mut caller.lac.line.calls.values_mut().next().expect("a call").client;
        let ping = client.ipv4_frame(&echo_request(client.address(), [100, 64, 0, 1].into(), 1, 1, 1_200));
        client.out.extend((0..PINGS).map(|_| ping.clone()));
        false
    });
}

#[test]
fn reload_changes_the_rate_limit_mode_of_an_existing_session() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    cluster
        .edit_three(|file| file.replace("name = \"257\"\n", "name = \"257\"\npolicy = 'fibre'\n") + POLICY);
    let mut caller = open_tunnel(&cluster, 1, 1);
    log_in(&mut caller, 1);
    ping_until(&mut caller, &cluster, true);
    cluster.edit_three(|file| format!("{file}rate_mode = 'police'\n"));
    ping_until(&mut caller, &cluster, false);
    assert!(session(&cluster, 1).policed);
    cluster.edit_three(|file| file.replace("'police'", "'shape'"));
    ping_until(&mut caller, &cluster, true);
    assert!(!session(&cluster, 1).policed);
}
