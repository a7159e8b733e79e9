//! Tests that seeds find the planted bugs. Each row has the bug, a seed that finds it, and the name or some words of
//! the invariant that must fail. `scripted.rs` has the bugs that need a particular situation.

use holdfast_testbed::sim::{Bug, SimulationParams, run};

/// Any change of the code alters a seed's history, so this many further seeds may have to be tried.
const SPARE_SEEDS: u64 = 50;

fn assert_found(bug: Bug, seed: u64, expected: &str) {
    let is_found = (seed..=seed + SPARE_SEEDS).any(|seed| {
        let failure = run(&SimulationParams::of_seed(seed, None, 3, Some(bug))).failure;
        println!("{bug:?}, seed {seed}: {:?}", failure.as_ref().map(|it| (it.invariant, it.at, &it.what)));
        failure.is_some_and(|failure| failure.invariant == expected || failure.what.contains(expected))
    });
    assert!(is_found, "no seed finds {bug:?}");
}

macro_rules! finds {
    ($tier:literal; $($name:ident: $bug:ident, $seed:literal, $expected:literal;)*) => {$(
        #[test]
        #[ignore = $tier]
        fn $name() {
            super::assert_found(super::Bug::$bug, $seed, $expected);
        }
    )*};
}

mod ci {
    finds! {
        "slow: run by test --ci";
        packets_sent_before_the_commit: OutputBeforeAcceptance, 1, "acknowledged";
        an_unreplicated_nr: NrNotReplicated, 1, "acknowledged";
        a_configure_ack_sent_before_the_commit: ConfigureAckEarly, 1, "negotiated";
        a_skipped_fsync: FsyncSkipped, 1, "durable";
        a_change_accepted_with_the_wrong_revision: RevisionUnchecked, 1, "acknowledged";
        a_link_going_down_before_the_commit: LeavingOpenNotCommitted, 1, "negotiated";
        unacknowledged_messages_lost_in_a_failover: UnacknowledgedForgotten, 1, "session-survival";
        two_nodes_bridging_the_same_pseudowire: TrunkShared, 1, "trunk";
        changes_accepted_from_a_former_tunnel_owner: EpochUnchecked, 1, "payload";
        accounting_records_removed_before_delivery: AccountingSettledUnseen, 1, "accounting";
        accounting_stops_with_inconsistent_counters: StopsDiffer, 1, "accounting";
        a_reused_access_accept: AcceptRemembered, 1, "radius-authorization";
        traffic_counters_lost_at_restart: CountersForgotten, 1, "counters";
        an_unreported_route_loss: LostRouteUnreported, 1, "reachability";
        a_node_not_reporting_uncertain_reachability: DoubtUnsaid, 1, "reachability";
        nodes_allocating_from_the_same_address_block: BlockLeasedTwice, 1, "addresses";
        bytes_billed_twice: CountedTwice, 1, "which has sent";
        counters_that_decrease_after_a_failover: BilledNotShared, 1, "after a record with";
    }
}

mod long {
    finds! {
        "slow: run by test --long";
        a_former_owner_still_using_mppe_keys: FormerOwnerEncrypts, 3, "keys";
        ppp_frames_sent_by_an_out_of_sync_node: StaleOwnerSpeaks, 3, "session-survival";
        routes_announced_by_a_node_cut_off_from_the_core: AnnouncedRegardless, 1, "reachability";
        a_session_not_restored_after_a_panic: PanicNotRecovered, 1, "engines";
        a_coa_not_forwarded_to_the_session_owner: CommandNotForwarded, 2, "orders";
        an_ignored_access_reject: RejectIgnored, 1, "radius-authorization";
        overlapping_ipv6_prefix_assignments: PrefixConflictUnchecked, 1, "call-setup";
        missing_hello_keepalives: NeverAsks, 8, "one-sided-sessions";
        a_stale_session_blocking_a_redial: RedialNotSettled, 9, "call-setup";
        a_rejected_change_treated_as_committed: RefusalIgnored, 1, "negotiated";
        unbilled_bytes: CountersNotPassedOn, 1, "bytes for";
        leaked_accounting_records: RecordsKept, 1, "leftovers";
        acknowledgements_that_xl2tpd_ignores: NsOnlyFromRow, 2, "session-survival";
        tunnels_that_send_during_a_ride_through: TunnelsNotPaused, 1, "ride-through";
        a_skip_at_the_first_copy: SkipOnFirstCopy, 2, "ride-through";
        a_missing_audit: NoAudit, 5, "one-sided-sessions";
    }
}
