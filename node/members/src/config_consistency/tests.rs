//! Tests of the comparison of the members' configurations.

use super::digests::{DIGEST_LEN, lac_text, policy_text};
use super::*;

fn digests_of(pools: u8, subscribers: u8) -> ConfigDigests {
    ConfigDigests {
        pools: [pools; DIGEST_LEN],
        members: [0; DIGEST_LEN],
        subscribers: [subscribers; DIGEST_LEN],
    }
}

fn hello(node: NodeId, versions: (u32, u32), reported: Vec<u8>) -> Hello {
    Hello {
        cluster_id: "c".into(),
        node,
        program: "9.9".into(),
        oldest_version: versions.0,
        newest_version: versions.1,
        configuration: reported,
        boot: 1,
        lineage: holdfast_cluster::replica::Lineage::default(),
        past: StoredMembership::default(),
    }
}

fn with_reports(reported: &[(u64, ConfigDigests)]) -> ConfigConsistencyChecker {
    let agreements = ConfigConsistencyChecker::new(digests_of(1, 1), (1, 2));
    for (node, theirs) in reported {
        agreements.hello(NodeId::new(*node), &hello(NodeId::new(*node), (1, 2), theirs.encode()));
    }
    agreements
}

#[test]
fn digests_round_trip_and_unknown_formats_are_rejected() {
    let reported = digests_of(1, 2).encode();
    assert_eq!(ConfigDigests::decode(&reported), Some(digests_of(1, 2)));
    assert_eq!(ConfigDigests::decode(&reported[1..]), None);
    assert_eq!(ConfigDigests::decode(&[]), None);
    let mut newer = reported;
    newer[0] = 2;
    assert_eq!(ConfigDigests::decode(&newer), None);
}

#[test]
fn node_whose_pools_differ_from_the_majority_must_not_start() {
    let (same, other) = (digests_of(1, 1), digests_of(2, 1));
    assert_eq!(with_reports(&[]).refusal(NodeId::new(2)), None);
    assert_eq!(with_reports(&[(2, same), (3, other)]).refusal(NodeId::new(3)), None, "the majority decides");
    assert!(with_reports(&[(2, other), (3, other)]).refusal(NodeId::new(1)).is_some());
    assert!(with_reports(&[(2, other)]).refusal(NodeId::new(2)).is_some(), "the leader decides");
    assert_eq!(with_reports(&[(2, other)]).refusal(NodeId::new(1)), None);
    let text = with_reports(&[(2, other), (3, other)]).refusal(NodeId::new(3)).expect("refused");
    assert!(text.contains("node 3 has different pools"), "{text}");
}

#[test]
fn different_secrets_are_reported_but_tolerated() {
    let agreements = with_reports(&[(2, digests_of(1, 9)), (3, digests_of(1, 9))]);
    assert_eq!(agreements.differences(NodeId::new(2)), [MemberMismatch::Subscribers]);
    assert_eq!(agreements.refusal(NodeId::new(2)), None);
    agreements.changed(NodeId::new(2), digests_of(1, 1));
    assert_eq!(agreements.differences(NodeId::new(2)), []);
    agreements.reconfigure(digests_of(1, 9));
    assert_eq!(agreements.differences(NodeId::new(2)), [MemberMismatch::Subscribers]);
    assert_eq!(agreements.differences(NodeId::new(3)), []);
}

#[test]
fn clock_skew_is_reported_until_it_is_corrected() {
    let agreements = with_reports(&[(2, digests_of(1, 1))]);
    let noon = Duration::from_secs(1_800_000_000);
    let hour = Duration::from_secs(3_600);
    let reported = |theirs: Duration| {
        agreements.clock(NodeId::new(2), theirs, noon);
        agreements.differences(NodeId::new(2))
    };
    assert_eq!(reported(noon + Duration::from_secs(59)), []);
    let hour_ahead = reported(noon + hour);
    assert_eq!(hour_ahead, [MemberMismatch::Clock(3_600)]);
    assert!(hour_ahead[0].text(NodeId::new(2)).contains("the clock of node 2 is 60 minutes ahead of"));
    assert_eq!(reported(noon + hour + Duration::from_secs(1)), hour_ahead, "logged only once");
    assert_eq!(reported(noon - hour), [MemberMismatch::Clock(-3_600)]);
    assert_eq!(agreements.refusal(NodeId::new(2)), None);
    assert_eq!(reported(noon), []);
}

#[test]
fn table_version_ranges_must_overlap() {
    let agreements = ConfigConsistencyChecker::new(digests_of(1, 1), (2, 3));
    agreements.hello(NodeId::new(2), &hello(NodeId::new(2), (3, 4), Vec::new()));
    assert_eq!(agreements.differences(NodeId::new(2)), []);
    agreements.hello(NodeId::new(2), &hello(NodeId::new(2), (4, 5), Vec::new()));
    let text = agreements.refusal(NodeId::new(2)).expect("refused");
    assert!(text.contains("node 2 (version 9.9) supports session table versions 4 to 5"), "{text}");
    assert_eq!(agreements.outdated_member(), None);
    agreements.hello(NodeId::new(3), &hello(NodeId::new(3), (1, 1), Vec::new()));
    let text = agreements.outdated_member().expect("one outdated member is enough");
    assert!(text.starts_with("node 3") && text.contains("to Holdfast 0.4.0 first"), "{text}");
}

/// A configuration with one pool and one LAC, whose section ends with `more`.
fn config_with(pool: &str, secret: &str, more: &str) -> holdfast_config::Config {
    let text = format!(
        "[node]\nlisten = [\"127.0.0.1:1701\"]\n[[pool]]\nname = \"p\"\nprefixes = [\"{pool}\"]\n\
         [[lac]]\nname = \"a\"\nhost_name = \"*\"\nsecret = \"{secret}\"\n{more}"
    );
    holdfast_config::Config::parse("f".as_ref(), &text, Vec::new()).expect("sound")
}

#[test]
fn lac_digest_ignores_path_mtu_and_matches_earlier_releases() {
    let [plain, narrow] = ["", "path_mtu = 1400\n"].map(|more| config_with("100.64.0.0/24", "s", more));
    assert_eq!(narrow.lacs[0].path_mtu, Some(1400));
    assert_eq!(ConfigDigests::of(&plain), ConfigDigests::of(&narrow));
    let old_format = "LacConfig { name: \"a\", host_name: Pattern(\"*\"), addresses: [], allowed: true, \
        secret: Some(Secret(redacted)), require_challenge: true, permissive: false, auth: None, accept_proxy: None, \
        radius: None, max_tunnels: None, max_sessions: None }";
    assert_eq!(lac_text(&plain.lacs[0]), old_format);
}

#[test]
fn a_policy_without_line_rates_has_the_digest_of_earlier_releases() {
    let text = |more: &str| {
        let config =
            holdfast_config::test_config::with(&format!("[[policy]]\nname = 'p'\nrate_up = '1k'\n{more}"));
        policy_text(&config.policies[0])
    };
    let earlier = "PolicyConfig { name: \"p\", rate_up: 1000, rate_down: 0, burst_up: 0, burst_down: 0, filters: [], \
                   session_timeout: 0ns, idle_timeout: 0ns }";
    assert_eq!(text(""), earlier);
    let policed = ", line_percent_up: 0, line_percent_down: 0, line_type: Auto, line_overhead: None, weight: 1, \
                   rate_mode: Police }";
    assert_eq!(text("rate_mode = 'police'"), earlier.replace(" }", policed));
    assert_ne!(text("multi_line = 'backup'"), earlier);
    assert_ne!(text("line_percent_up = 90"), text("line_percent_up = 91"));
}

#[test]
fn secrets_and_pools_change_the_digests() {
    let parse = |pool: &str, secret: &str| ConfigDigests::of(&config_with(pool, secret, ""));
    let one = parse("100.64.0.0/24", "hunter2");
    assert_eq!(one, parse("100.64.0.0/24", "hunter2"));
    let secret = parse("100.64.0.0/24", "hunter3");
    assert!(one.pools == secret.pools && one.subscribers != secret.subscribers);
    let pool = parse("100.64.1.0/24", "hunter2");
    assert!(one.pools != pool.pools && one.subscribers == pool.subscribers);
}
