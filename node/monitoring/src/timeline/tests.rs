//! Tests of the timeline's limits, copies, files and queries.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_api::EventKind::{Failover, MassDisconnect, OperatorAction, Reload};
use holdfast_api::{Condition, ConditionCode, TimelineEvent, TimelineQuery, TimelineReport};
use holdfast_config::HistoryConfig;

use super::actions::DisconnectRuns;
use super::entry::{Content, Entry, EventId, HOUR_MS, Sample};
use super::exchange::{Exchange, Message};
use super::files::Files;
use super::problems::{DOUBT_MS, ProblemTracker};
use super::restarts::ProcessRecord;
use super::store::{HOURLY_EVENTS_MAX, Retention, Store};
use super::view::Snapshot;

const DAY_MS: u64 = 24 * HOUR_MS;

fn retention(now_ms: u64) -> Retention {
    Retention::at(now_ms, &HistoryConfig::default())
}

fn id(recorder: u64, at_ms: u64) -> EventId {
    EventId { at_ms, recorder, serial: 1 }
}

fn add(store: &mut Store, id: EventId, event: TimelineEvent) {
    let revision = store.get(id).map_or(0, |old| old.revision + 1);
    store.insert(Entry { id, revision, content: Content::event(id, event) });
}

fn disconnect(user: &str) -> TimelineEvent {
    TimelineEvent { user: user.into(), ..OperatorAction.event("disconnect_session", "") }
}

fn ask(store: &Store, query: TimelineQuery) -> Option<TimelineReport> {
    Snapshot::of(store, &query).report(u32::MAX.into(), &query).ok()
}

fn all(store: &Store) -> TimelineReport {
    ask(store, TimelineQuery { samples: true, limit: Some(5_000), ..TimelineQuery::default() }).unwrap()
}

/// Lets `store` compare itself with `other`, and returns the number of requests. The one numbered `lost` is lost.
fn fetch(exchange: &mut Exchange, now_s: u64, store: &mut Store, other: &mut Store, lost: usize) -> usize {
    let (now, mut requests, mut count) = (Duration::from_secs(now_s), VecDeque::from([Message::Hello]), 0);
    while let Some(request) = requests.pop_front().filter(|_| count + 1 != lost) {
        count += 1;
        for reply in Exchange::default().handle_input(now, other, request) {
            let bytes = serde_json::to_vec(&reply).unwrap();
            assert!(bytes.len() < 69_000, "a message fits into a frame");
            requests.extend(exchange.handle_input(now, store, serde_json::from_slice(&bytes).unwrap()));
        }
    }
    count
}

#[test]
fn flood_displaces_only_its_own_kind() {
    let mut store = Store::new(retention(0));
    add(&mut store, id(1, 0), Failover.event("", ""));
    (1..=1_200).for_each(|second| add(&mut store, id(1, second * 1_000), Reload.event("", "")));
    let events = all(&store).events;
    assert_eq!(
        (events[1].at_unix_s, events[HOURLY_EVENTS_MAX].at_unix_s, store.take_dropped()),
        (1, 1_200, 200)
    );
    store.set_retention(Retention { bytes_max: 5_000, ..retention(0) });
    let events = all(&store).events;
    assert!(store.bytes() <= 5_000 && events[0].is(Failover) && events[1].at_unix_s > 1_100);
}

#[test]
fn name_expires_with_the_call_history_and_the_event_after_30_days() {
    let mut store = Store::new(retention(0));
    add(&mut store, id(1, DAY_MS), disconnect("ada"));
    let users = [8, 9, 31, 32].map(|day| {
        store.unsaved().clear();
        store.set_retention(retention(day * DAY_MS));
        (all(&store).events.pop().map(|it| it.user.len()), store.unsaved().len())
    });
    assert_eq!(users, [(Some(3), 0), (Some(0), 1), (Some(0), 0), (None, 1)]);
}

#[test]
fn member_catches_up_despite_a_lost_message_and_does_not_restore_an_erased_name() {
    let ([mut full, mut new], mut exchange) = ([0; 2].map(|_| Store::new(retention(0))), Exchange::default());
    (0..800).for_each(|at| add(&mut full, id(1, at * 10_000), disconnect("ada")));
    add(&mut full, id(1, 1), TimelineEvent { detail: "é\u{1}".repeat(50_000), ..disconnect("ben") });
    fetch(&mut exchange, 0, &mut new, &mut full, 4);
    assert_ne!(all(&new), all(&full));
    fetch(&mut exchange, 5, &mut new, &mut full, 0);
    assert_eq!(all(&new), all(&full));
    new.erase_users(|event| event.user == "ada");
    fetch(&mut exchange, 10, &mut new, &mut full, 0);
    assert_eq!(fetch(&mut exchange, 15, &mut new, &mut full, 0), 1, "a difference is fetched once");
    fetch(&mut Exchange::default(), 15, &mut full, &mut new, 0);
    for store in [full, new] {
        assert_eq!(String::from_iter(all(&store).events.into_iter().map(|it| it.user)), "ben");
    }
}

#[test]
fn problem_is_one_event_across_members_restarts_and_lagging_views() {
    let mut store = Store::new(retention(0));
    let outage = |count| {
        [Condition { since_unix_s: 10, subscribers: Some(count), ..ConditionCode::LacOutage.about("a", "") }]
    };
    let mut step = |now_ms, nodes: &mut [(u64, ProblemTracker)], problems: &[Condition], acts: bool| {
        let entries = store.events();
        for (node, tracker) in nodes {
            for (id, event) in tracker.update(now_ms, problems, &entries, |_, _| acts, |ms| id(*node, ms)) {
                add(&mut store, id, event);
            }
        }
        Vec::from_iter(all(&store).events.iter().map(|it| (it.at_unix_s, it.until_unix_s, it.subscribers)))
    };
    let mut nodes = [1, 2, 3].map(|node| (node, ProblemTracker::new(node)));
    assert_eq!(step(12_000, &mut nodes, &outage(5), false), [(10, None, Some(5))]);
    let open = [(10, None, Some(90))];
    assert_eq!(step(13_000, &mut nodes, &outage(90), false), open);
    nodes[2].1 = ProblemTracker::new(3);
    assert_eq!(step(14_000, &mut nodes[2..], &[], false), open, "a new process does not know yet");
    let over = [(10, Some(50), Some(90)), (50, None, None)];
    assert_eq!(step(50_000, &mut nodes[..1], &[], true), over, "the leader acts for node 3");
    assert_eq!(step(51_000, &mut nodes[1..2], &outage(9), false), over, "node 2 lags");
    assert_eq!(step(51_000 + DOUBT_MS, &mut nodes[1..2], &outage(9), false).len(), 3, "it was not over");
}

/// Runs one check of node 1, and returns the kind, code and time of each new event.
fn check(
    tracker: &mut ProblemTracker,
    store: &mut Store,
    now_ms: u64,
    problems: &[Condition],
) -> Vec<String> {
    store.set_retention(retention(now_ms));
    let events = tracker.update(now_ms, problems, &store.events(), |_, _| false, |ms| id(1, ms));
    let record = |(id, event): (EventId, TimelineEvent)| {
        let line = format!("{} {} {}", event.kind, event.code, id.at_ms / 1_000);
        add(store, EventId { serial: rand::random(), ..id }, event);
        line
    };
    events.into_iter().map(record).collect()
}

#[test]
fn dead_member_is_not_reported_as_recovered_when_the_quorum_is_lost() {
    let (mut tracker, mut store) = (ProblemTracker::new(1), Store::new(retention(0)));
    let mut step =
        |now_s: u64, problems: &[Condition]| check(&mut tracker, &mut store, now_s * 1_000, problems);
    let alone = [Condition { node: 1, since_unix_s: 10, ..ConditionCode::NoQuorum.with("") }];
    step(1, &[ConditionCode::MemberUnresponsive.about(3, "")]);
    assert_eq!(step(11, &alone), ["problem_raised no_quorum 10"]);
    let unreachable = [2, 3].map(|node| ConditionCode::MemberUnresponsive.about(node, ""));
    assert!(step(50, &[&alone[..], &unreachable].concat()).is_empty(), "node 2 may be well");
    assert!(step(99, &alone).is_empty());
    assert_eq!(step(100, &[]), ["problem_cleared no_quorum 100"]);
    assert_eq!(step(120, &[]), ["problem_cleared member_unresponsive 100"]);
}

#[test]
fn open_problem_is_recorded_again_when_its_event_expires() {
    let (mut tracker, mut store) = (ProblemTracker::new(1), Store::new(retention(0)));
    let down = [ConditionCode::SiteDown.about("a", "")];
    let new = [0, 29, 31, 32].map(|day| check(&mut tracker, &mut store, day * DAY_MS, &down).len());
    assert_eq!(new, [1, 0, 1, 0]);
}

#[test]
fn entries_from_a_clock_that_is_far_ahead_are_ignored() {
    let (mut store, down) = (Store::new(retention(0)), [ConditionCode::SiteDown.about("a", "")]);
    check(&mut ProblemTracker::new(1), &mut store, 20 * DAY_MS, &down);
    for at_ms in [0, 20 * DAY_MS] {
        let content = Content::Sample(Sample::default());
        store.insert(Entry { id: id(2, at_ms), revision: 0, content });
    }
    assert_eq!(check(&mut ProblemTracker::new(1), &mut store, 1_000, &down), ["problem_raised site_down 0"]);
    let query = TimelineQuery { samples: true, ..TimelineQuery::default() };
    let report = Snapshot::of(&store, &query).report(1, &query).unwrap();
    assert_eq!((report.events.len(), report.samples.len(), report.sample_seconds), (1, 1, 100));
}

#[test]
fn query_merges_the_members_records_and_shows_unknown_kinds() {
    let mut store = Store::new(retention(0));
    for (node, at_s, count) in [(1, 100, 7), (2, 101, 9), (1, 400, 5)] {
        let event = TimelineEvent {
            until_unix_s: Some(at_s + 60),
            subscribers: Some(count),
            ..MassDisconnect.event("operator", "")
        };
        add(&mut store, id(node, at_s * 1_000), event);
    }
    add(&mut store, id(1, 500_000), TimelineEvent { kind: "later".into(), ..TimelineEvent::default() });
    let counts = |since_unix_s, until_unix_s, kind: &str| {
        let query = TimelineQuery {
            since_unix_s,
            until_unix_s,
            kinds: vec![kind.into()],
            ..TimelineQuery::default()
        };
        Some(Vec::from_iter(ask(&store, query)?.events.iter().map(|it| it.subscribers.unwrap_or(0))))
    };
    assert_eq!(counts(0, None, "mass_disconnect"), Some(vec![9, 5]));
    assert_eq!(counts(130, Some(140), "mass"), Some(vec![9]));
    assert_eq!(counts(0, None, "later"), Some(vec![0]));
    assert_eq!([counts(0, None, "late"), counts(9, Some(8), "later")], [None, None]);
}

#[test]
fn traffic_is_summed_and_a_stale_session_count_is_ignored() {
    let mut store = Store::new(retention(0));
    for (node, ms, sessions, is_stale) in [(1, 100_000, [5, 8], false), (2, 50_000, [0, 99], true)] {
        let content = Content::Sample(Sample { ms, sessions, bytes: [1_000, 100], is_stale });
        store.insert(Entry { id: id(node, 100_000), revision: 0, content });
    }
    let it = all(&store).samples[0];
    assert_eq!(
        [it.sessions_min, it.sessions_max, it.down_bits_per_second, it.up_bits_per_second],
        [5, 8, 160, 16]
    );
}

#[test]
fn long_series_of_disconnects_is_folded() {
    let (mut store, mut runs) = (Store::new(retention(0)), DisconnectRuns::default());
    for at_ms in (0..500).chain([60_000]) {
        let (id, event) = runs.fold(id(1, at_ms), disconnect("ada"));
        add(&mut store, id, event);
    }
    let events = all(&store).events;
    assert_eq!((events.len(), events[10].subscribers, &*events[11].user), (12, Some(490), "ada"));
}

#[test]
fn version_1_is_read_and_a_damaged_line_costs_only_itself() {
    let recorded = Files { dir: concat!(env!("CARGO_MANIFEST_DIR"), "/src/timeline/stored").into() };
    let (hour, mut store) = (recorded.hours().unwrap()[0], Store::new(retention(0)));
    store.load(hour, recorded.read(hour).unwrap());
    let report = all(&store);
    assert!(store.unsaved().is_empty() && report.samples.iter().any(|it| it.sessions_max > 0));
    assert!(report.events.iter().any(|it| (&*it.operator, &*it.user) == ("root", "ada")));
    let next = ProcessRecord { release: "9.0.0".into(), ..ProcessRecord::running() };
    let start = next.start_events(recorded.read_process().as_ref(), true);
    assert_eq!(Vec::from_iter(start.iter().map(|it| &it.code)), ["restarted", "version_changed"]);

    let directory = tempfile::tempdir().unwrap();
    let files = Files::in_data_dir(directory.path());
    files.write(hour, &store.events()).unwrap();
    let path = files.dir.join(hour.0.to_string());
    std::fs::write(&path, std::fs::read_to_string(&path).unwrap().replacen('{', "", 1)).unwrap();
    let file = files.read(hour).unwrap();
    assert_eq!((file.damaged_lines, file.entries.len()), (1, store.events().len() - 1));
}

#[test]
fn stages_of_a_planned_restart_are_faults_only_if_they_last() {
    let is_recorded = |start: &str, problem: &Condition, now_s: u64| {
        let event = TimelineEvent { node: 1, ..holdfast_api::EventKind::Restart.event(start, "") };
        let entries = [Entry { id: id(1, 0), revision: 0, content: Content::event(id(1, 0), event) }.into()];
        let problems = std::slice::from_ref(problem);
        !ProblemTracker::new(1)
            .update(now_s * 1_000, problems, &entries, |_, _| false, |at| id(1, at))
            .is_empty()
    };
    let [stopped, dead] =
        [Condition::ORDERLY_STOP, ""].map(|text| ConditionCode::MemberUnresponsive.about(2, text));
    let starting = Condition { node: 1, ..ConditionCode::NotAnnounced.with("") };
    assert_eq!([&stopped, &starting, &dead].map(|it| is_recorded("restarted", it, 5)), [false, false, true]);
    assert_eq!([&stopped, &starting].map(|it| is_recorded("restarted", it, 200)), [true, true]);
    assert!(is_recorded("restarted_after_crash", &starting, 5));
}
