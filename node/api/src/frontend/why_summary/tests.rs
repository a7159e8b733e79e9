//! Tests of the summary that `holdfast why` prints.

use crate::{Diagnosis, DropCount, Problem, SiteInfo};

use super::offline_and_outage::ordinal;
use super::*;

const NOW: u64 = 1_800_000_000;

fn call(minutes_ago: u64, side: &str, cause: &str) -> PastCall {
    PastCall {
        over_unix_s: NOW - minutes_ago * 60,
        online_seconds: Some(600),
        user: "ada".to_owned(),
        calling_number: "030123".to_owned(),
        lac: "bng-7".to_owned(),
        why: cause.to_owned(),
        cause: cause.to_owned(),
        side: side.to_owned(),
        side_text: format!("side {side}"),
        remedy: "Do it.".to_owned(),
        ..PastCall::default()
    }
}

fn summary_of_report(change: impl FnOnce(&mut WhyReport)) -> Story {
    let mut report = WhyReport { now_unix_s: NOW, together: 1, ..WhyReport::default() };
    change(&mut report);
    report.sessions_total = report.sessions.len() as u64;
    summarize("ada", &report, LocalTimeFormatter { now_unix_s: NOW, offset: UtcOffset::UTC })
}

fn healthy() -> SessionInfo {
    SessionInfo {
        user: "ada".to_owned(),
        state: "open".to_owned(),
        address: Some("100.64.0.9".to_owned()),
        connected_seconds: Some(3_600),
        dns_servers: vec!["192.0.2.53".to_owned()],
        diagnosis: Some(Diagnosis::default()),
        ..SessionInfo::default()
    }
}

fn summary_of_session(change: impl FnOnce(&mut SessionInfo, &mut Diagnosis)) -> Story {
    let (mut session, mut diagnosis) = (healthy(), Diagnosis::default());
    change(&mut session, &mut diagnosis);
    session.diagnosis = Some(diagnosis);
    summary_of_report(|report| report.sessions = vec![session])
}

fn dropped(reason: &str, seconds_ago: u64) -> Vec<DropCount> {
    vec![DropCount { reason: reason.to_owned(), packets: 7, last_seconds_ago: Some(seconds_ago) }]
}

#[track_caller]
fn assert_fault_and_note(summary: &Story, fault: &str, note: &str) {
    assert!(summary.fault.contains(fault) && summary.notes.join("\n").contains(note), "{summary:?}");
}

#[test]
fn only_a_healthy_session_is_reported_as_fault_free() {
    let summary = summary_of_session(|_, _| {});
    assert_eq!(summary.headline, "ada has been online since 07:00 (1h 00m ago) with 100.64.0.9.");
    assert!(summary.fault.starts_with("nothing is wrong") && summary.notes.is_empty());

    let summary = summary_of_session(|_, found| found.portals = vec!["unpaid".to_owned()]);
    assert_fault_and_note(&summary, "account", "walled garden: the filter unpaid redirects");
    let summary =
        summary_of_session(|_, found| found.denying_by_default = vec!["nas-filter-rule".to_owned()]);
    assert_fault_and_note(&summary, "account", "walled garden: the filter that RADIUS sent denies");
    let summary = summary_of_session(|_, found| found.unknown_filter = "gone".to_owned());
    assert_fault_and_note(&summary, "the provider's network", "no filter gone");
    let summary = summary_of_session(|_, found| found.dropped = dropped("source_address", 3));
    assert_fault_and_note(&summary, "router", "7 packets dropped by the source address check");
    let summary = summary_of_session(|session, _| session.dns_servers.clear());
    assert_fault_and_note(&summary, "the provider's network", "no DNS server");
    let summary = summary_of_session(|_, found| found.is_ipcp_down = true);
    assert_fault_and_note(&summary, "router", "IPCP is not open");
    let summary = summary_of_session(|_, found| found.unacknowledged = 2);
    assert_fault_and_note(&summary, "the carrier", "2 unacknowledged control messages");
    let summary = summary_of_session(|session, _| {
        (session.rate_down_bits_per_second, session.tx_rate_bits_per_second) = (1_000_000, Some(950_000))
    });
    assert_fault_and_note(&summary, "rate limit", "downstream rate limit of 1 Mbit/s");
    let summary = summary_of_session(|session, found| {
        (session.rate_up_bits_per_second, found.dropped) = (64_000, dropped("rate_up", 0))
    });
    assert_fault_and_note(&summary, "rate limit", "upstream rate limit of 64 kbit/s");
}

#[test]
fn nodes_that_share_a_reached_rate_limit_are_named() {
    let summary = summary_of_session(|session, found| {
        (session.rate_down_bits_per_second, found.is_shaped) = (1_000_000, true);
        found.rate_down_nodes = vec![1, 2, 3];
    });
    assert_fault_and_note(&summary, "rate limit", "Nodes 1, 2 and 3 forward the downstream traffic");
}

#[test]
fn lowest_of_session_and_aggregate_limits_is_reported_as_bottleneck() {
    let summary = |limit, is_shaped| {
        summary_of_session(|session, found| {
            let aggregate = |(name, share): (&str, _)| crate::SessionAggregate {
                name: name.to_owned(),
                share_down_bits_per_second: share,
                ..Default::default()
            };
            session.aggregates = [("all", None), ("carrier", Some(9_000_000)), ("shop", Some(5_000_000))]
                .map(aggregate)
                .into();
            (session.rate_down_bits_per_second, found.is_shaped) = (limit, is_shaped);
        })
    };
    assert_fault_and_note(
        &summary(0, true),
        "aggregate rate",
        "shop is full downstream, and limits the session to 5 Mbit/s",
    );
    assert_fault_and_note(&summary(8_000_000, false), "no current fault", "less than its share of 5 Mbit/s");
    assert_fault_and_note(&summary(1_000_000, true), "rate limit", "rate limit of 1 Mbit/s");
}

#[test]
fn old_harmless_or_uncertain_findings_are_notes_not_faults() {
    let summary = summary_of_session(|_, found| found.dropped = dropped("too_big", 7_200));
    assert_fault_and_note(&summary, "no current fault", "most recently about 2h 00m ago");
    let summary = summary_of_session(|_, found| found.dropped = dropped("ipv6_link_scope", 0));
    assert_fault_and_note(&summary, "no current fault", "normal");
    let summary = summary_of_session(|session, _| session.filters = vec!["no-smtp".to_owned()]);
    assert_fault_and_note(&summary, "no current fault", "Filters apply: no-smtp");
    let summary = summary_of_session(|_, found| found.missing_nodes = vec![3]);
    assert_fault_and_note(&summary, "no current fault", "Node 3 did not answer");
    let summary = summary_of_session(|session, _| {
        (session.tx_rate_bits_per_second, session.rx_rate_bits_per_second) = (Some(9_000), Some(0))
    });
    assert_fault_and_note(&summary, "no current fault", "none come back");
}

#[test]
fn switched_sessions_and_sites_need_no_dns_server() {
    let summary = summary_of_session(|session, _| {
        (session.onward, session.dns_servers) = ("shops".to_owned(), Vec::new())
    });
    assert_fault_and_note(&summary, "no current fault", "switched to another LNS: shops");
    let summary = summary_of_session(|session, found| {
        (session.onward, found.unacknowledged_by_next_lns) = ("shops".to_owned(), 1)
    });
    assert_fault_and_note(&summary, "the next LNS", "1 unacknowledged control message");
    let summary =
        summary_of_session(|session, _| (session.site, session.dns_servers) = ("hq".to_owned(), Vec::new()));
    assert!(
        summary.headline.starts_with("Site hq has been online") && summary.notes.is_empty(),
        "{summary:?}"
    );
    let site = SiteInfo {
        name: "hq".to_owned(),
        state: "down".to_owned(),
        last_end: "no answer".to_owned(),
        ..SiteInfo::default()
    };
    assert_fault_and_note(
        &summary_of_report(|report| report.site = Some(site)),
        "the remote site",
        "no answer",
    );
}

#[test]
fn online_session_reports_node_problems_and_repeated_disconnects() {
    let summary = summary_of_report(|report| {
        report.sessions = vec![healthy()];
        report.hindrances = vec!["this node has no route to the core".to_owned()];
    });
    assert_fault_and_note(&summary, "the provider's network", "no route to the core");
    let summary = summary_of_report(|report| {
        report.sessions = vec![healthy()];
        report.past = (1..=4).map(|hour| call(hour * 60, "line", "the line was lost")).collect();
    });
    assert_fault_and_note(&summary, "the line, or", "disconnected 4 times in the last 24 hours");
}

#[test]
fn every_session_of_a_user_is_examined() {
    let second = SessionInfo { session_id: 2, dns_servers: Vec::new(), ..healthy() };
    let summary = summary_of_report(|report| report.sessions = vec![healthy(), second]);
    assert_fault_and_note(
        &summary,
        "the provider's network",
        "Session 0/2: The subscriber was given no DNS server",
    );
}

#[test]
fn several_matching_subscribers_are_counted_and_listed() {
    let summary = summary_of_report(|report| {
        let online =
            Subscriber { user: "ada@a".to_owned(), state: "online".to_owned(), ..Subscriber::default() };
        let past = Subscriber {
            user: "ada@b".to_owned(),
            over_unix_s: Some(NOW),
            cause: "wrong password".to_owned(),
            ..Subscriber::default()
        };
        (report.subscribers, report.subscribers_total) = (vec![online, past], 3);
        report.sessions = vec![healthy()];
    });
    assert_eq!(summary.headline, "3 subscribers match \"ada\":");
    assert_eq!(
        summary.notes,
        ["  ada@a is online", "  ada@b is offline, last call ended at 08:00: wrong password", "  and 1 more"]
    );
    assert!(summary.fault.starts_with("not known yet"));
}

#[test]
fn a_call_that_is_negotiating_is_shown_with_its_phase() {
    let connecting = |phase: &str, age_seconds, problem| {
        summary_of_session(|session, found| {
            (session.state, session.age_seconds) = ("negotiating".to_owned(), age_seconds);
            (found.phase, found.problem) = (phase.to_owned(), problem);
        })
    };
    let summary = connecting("lcp", 1, None);
    assert!(summary.headline.contains("phase: LCP") && summary.fault.starts_with("not known"), "{summary:?}");
    assert_eq!(connecting("ncp", 9, None).fault, "the subscriber's router");
    let problem =
        Problem { cause: "discarded".to_owned(), side_text: "RADIUS".to_owned(), ..Problem::default() };
    assert_fault_and_note(&connecting("radius", 1, Some(problem)), "RADIUS", "Problem so far: discarded");
}

#[test]
fn powered_off_cpe_is_inferred_from_the_lack_of_calls() {
    let summary = summary_of_report(|report| report.past = vec![call(60, "router", "the router hung up")]);
    assert_eq!(
        summary.headline,
        "No call from ada since 07:00 (1h 00m ago), when the last session ended: the router hung up."
    );
    assert_eq!(summary.fault, "router, line or carrier");
    let summary = summary_of_report(|report| report.past = vec![call(1, "router", "the router hung up")]);
    assert!(summary.headline.starts_with("ada has been offline since 07:59"), "{summary:?}");
    let summary = summary_of_report(|report| {
        report.past = vec![call(60, "line", "the line was lost")];
        report.unnamed_call = Some(call(2, "router", "no PPP"));
    });
    assert!(!summary.headline.contains("No call"), "{summary:?}");
    assert_fault_and_note(&summary, "side router", "A later call from the same line");
}

#[test]
fn lac_outage_is_not_blamed_on_the_subscribers_line() {
    let summary = summary_of_report(|report| {
        report.past = vec![call(5, "line", "the carrier lost the line")];
        report.together = 212;
    });
    assert!(summary.headline.starts_with("ada is offline: 212 lines of LAC bng-7 went down"), "{summary:?}");
    assert_eq!(summary.fault, "the carrier");
}

#[test]
fn times_on_another_day_include_the_date() {
    let clock =
        LocalTimeFormatter { now_unix_s: NOW, offset: UtcOffset::from_hms(2, 0, 0).expect("an offset") };
    assert_eq!(clock.at(NOW), "10:00");
    assert_eq!(clock.at(NOW - 11 * 3_600), "2027-01-14 23:00");
    assert_eq!([1, 2, 3, 11, 22].map(ordinal), ["1st", "2nd", "3rd", "11th", "22nd"]);
}

#[test]
fn a_mass_redial_explains_an_offline_subscriber_unless_the_login_was_rejected() {
    let during_redial = |last| {
        summary_of_report(|report| {
            (report.past, report.mass_redial) = (vec![last], Some("a mass redial is in progress".to_owned()));
        })
    };
    for side in ["carrier", "line", "router"] {
        assert_fault_and_note(
            &during_redial(call(10, side, "lost")),
            "the provider's network",
            "mass redial",
        );
    }
    let rejected = PastCall { online_seconds: None, ..call(1, "account", "wrong_password") };
    assert_fault_and_note(&during_redial(rejected), "side account", "mass redial");
    assert_fault_and_note(&during_redial(call(2_000, "line", "lost")), "line or carrier", "mass redial");
}

#[test]
fn flapping_line_comes_before_the_latency_of_its_lac() {
    let slow = crate::Trouble {
        symptom: crate::LineSymptom::Latency,
        party: crate::FaultParty::Carrier,
        ..Default::default()
    };
    let quality = Some(Box::new(crate::LineQuality { delay: Some(slow), ..Default::default() }));
    let session = SessionInfo { diagnosis: Some(Diagnosis { quality, ..Diagnosis::default() }), ..healthy() };
    let summary = |sessions: &[SessionInfo], drops| {
        summary_of_report(|report| {
            report.sessions = sessions.to_vec();
            report.past = (1..=drops).map(|minutes| call(minutes, "line", "carrier lost")).collect();
        })
    };
    let online = std::slice::from_ref(&session);
    assert!(summary(online, 1).fault.starts_with("the carrier"));
    for summary in [summary(online, 6), summary(&[], 6)] {
        assert_fault_and_note(&summary, "the line", "disconnected 6 times");
        assert!(summary.remedy.starts_with("The line keeps dropping"), "{summary:?}");
    }
}

#[test]
fn call_that_is_ending_is_neither_negotiating_nor_healthy() {
    let summary = summary_of_session(|session, _| session.state = "disconnecting".to_owned());
    assert_eq!(summary.headline, "ada is disconnecting.");
    assert!(summary.fault.starts_with("not known yet"), "{summary:?}");
}
