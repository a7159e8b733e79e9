//! After any accepted reload, a restarted node serves the same calls in the same way.

use std::collections::BTreeSet;

use holdfast_api::{Reply, Request, SessionInfo};
use rand::SeedableRng;
use rand::seq::SliceRandom;

use super::{OneNode, session};

/// Each edit is made once and undone once, in a random order.
const EDITS: &[(&str, &str)] = &[
    ("'north'", "'south'"),
    ("'own'", "'renamed'"),
    ("'link'", "'uplink'"),
    ("'gold'", "'silver'"),
    ("'no-mail'", "'no-smtp'"),
    ("'10M'", "'20M'\nrate_mode = 'police'"),
    ("100.70.0.0", "100.71.0.0"),
    ("secret = 'hunter2'", "secret = 'newer'"),
    ("host_name = 'lac-*'", "previous_secret = \"hunter2\"\nhost_name = 'lac-?'"),
    ("[ppp]", "[ppp]\nmtu = 1400\nmss_clamp = false\ndns = ['192.0.2.53']"),
    ("[[radius]]", "[[realm]]\nname = 'other.example'\nradius = []\n[[radius]]"),
    ("[tun]", "[[lac]]\nname = 'first'\nhost_name = 'lac-1'\nsecret = \"hunter2\"\n[tun]"),
];

fn service(session: SessionInfo) -> String {
    let network = session.address.as_ref().map(|address| &address[..7]);
    let aggregates = Vec::from_iter(session.aggregates.iter().map(|aggregate| &aggregate.name));
    let SessionInfo { policy, rate_down_bits_per_second: rate, policed, filters, dns_servers, .. } = &session;
    format!("{network:?} {aggregates:?} {policy} {rate} {policed} {filters:?} {dns_servers:?}")
}

/// What the first session, its tunnel and a new call get.
fn observe(node: &mut OneNode) -> [Option<String>; 3] {
    let handle = node.cluster.node(1);
    node.caller.until("the forwarding table is the one that a restart would derive", |_| {
        let replies =
            holdfast_lab::node_api::send_request(&handle.socket(), Request::AuditForwarding).unwrap();
        let [Reply::ForwardingAudit { differences, .. }] = &replies[..] else { panic!("{replies:?}") };
        differences.is_empty()
    });
    let new = node.dial().map(service);
    [session(&node.cluster, "user-1").map(service), Some(handle.tunnels().unwrap().remove(0).profile), new]
}

#[test]
fn restart_does_not_change_the_result_of_a_reload() {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut steps = [EDITS, EDITS].concat();
    steps.shuffle(&mut rand::rngs::StdRng::seed_from_u64(seed));
    let (mut node, mut made, mut results) =
        (OneNode::start(|_| String::new()), BTreeSet::new(), BTreeSet::new());
    node.dial().unwrap();
    for (old, new) in steps {
        let (old, new) = if made.insert(old) { (old, new) } else { (new, old) };
        node.edit(old, new);
        if !node.run("reload").0 {
            node.edit(new, old);
            continue;
        }
        let before = observe(&mut node);
        node.restart();
        assert_eq!(before, observe(&mut node), "seed {seed}, after {old} became {new}");
        results.insert(before);
    }
    assert!(results.len() > 3, "the edits have effects: {results:?}");
}
