use holdfast_cluster::records::{Grant, NcpRow};

use super::*;
use crate::subscriber_profile::SubscriberProfile;

const NOW: Now = Now { monotonic: Duration::from_secs(1), table_ms: 1_000, elapsed_ms: 0 };

fn new_session(seed: u64) -> Session {
    let row = SessionRow { session_id: 5, peer_session_id: 6, ..SessionRow::default() };
    let mut session = Session::restore(NOW, Arc::default(), Arc::new(row), None, seed);
    proposed_serials(&mut session);
    session
}

/// Restores an open session that sends an LCP echo every 20 s.
fn open_session() -> Session {
    let ncp =
        NcpRow { open: true, local: vec![100, 64, 0, 1], peer: vec![100, 64, 0, 2], ..NcpRow::default() };
    let ppp = PppRow {
        local_magic: 7,
        peer_magic: 9,
        local_mru: 1492,
        peer_mru: 1492,
        ipcp: Some(Box::new(ncp)),
        ..PppRow::default()
    };
    let row = SessionRow { session_id: 5, peer_session_id: 6, ppp: Some(ppp), ..SessionRow::default() };
    assert!(row.is_open());
    Session::restore(NOW, Arc::default(), Arc::new(row), None, 1)
}

/// Returns whether the session survives an hour in which the subscriber answers no echo.
fn survives(mut meanwhile: impl FnMut(&mut Session, Duration)) -> bool {
    let mut session = open_session();
    while let Some(at) = session.poll_timeout().filter(|at| *at < Duration::from_secs(3600)) {
        meanwhile(&mut session, at);
        session.handle_timeout(Now { monotonic: at, ..NOW });
    }
    std::iter::from_fn(|| session.poll_output()).all(|command| !matches!(command, Command::Ended(_)))
}

#[test]
fn received_packets_keep_a_session_alive_without_echo_replies() {
    assert!(!survives(|_, _| {}));
    assert!(survives(|session, at| session.note_heard(at - Duration::from_secs(1))));
}

fn proposed_serials(session: &mut Session) -> Vec<u32> {
    std::iter::from_fn(|| session.poll_output())
        .filter_map(|command| match command {
            Command::Request(SessionRequest::Put { serial, .. }) => Some(serial),
            _ => None,
        })
        .collect()
}

#[test]
fn liveness_check_ends_the_session_unless_the_subscriber_replies() {
    for answers in [true, false] {
        let mut session = open_session();
        session.probe(NOW);
        if answers {
            session.handle_input(NOW, &[0xff, 3, 0xc0, 0x21, 10, 1, 0, 8, 0, 0, 0, 9]);
        }
        session.handle_timeout(Now { monotonic: NOW.monotonic + LIVENESS_TIMEOUT, ..NOW });
        let all: Vec<_> = std::iter::from_fn(|| session.poll_output()).collect();
        let is_alive = all.iter().any(|command| matches!(command, Command::StillThere));
        let is_over = all.iter().any(|command| matches!(command, Command::Ended(Cause::EchoTimeout)));
        assert_eq!((is_alive, is_over), (answers, !answers), "{all:?}");
    }
}

#[test]
fn change_to_an_open_session_applies_once_the_cluster_accepts_it() {
    let mut session = open_session();
    proposed_serials(&mut session);
    let change = SessionSettingsChange {
        rate_down: Some(8_000_000),
        grant: Grant { session_timeout_s: Some(60), ..Grant::default() },
        ..SessionSettingsChange::default()
    };
    session.change(NOW, &change);
    let serial = proposed_serials(&mut session)[0];
    assert_eq!(session.row().grant.session_timeout_s, None, "not yet");
    session.handle_accepted(NOW, serial);
    assert!(session.row().is_open());
    assert_eq!(session.row().grant.service.rate_down, 8_000_000);
    let ends = session.poll_timeout().expect("a timeout is pending");
    session.handle_timeout(Now { monotonic: NOW.monotonic + Duration::from_secs(60), ..NOW });
    assert!(ends <= NOW.monotonic + Duration::from_secs(60));
    assert_eq!(proposed_serials(&mut session).len(), 1, "leaving the open state is committed first");
}

#[test]
fn a_session_that_is_not_open_does_not_change() {
    let mut session = new_session(1);
    let change = SessionSettingsChange {
        grant: Grant { session_timeout_s: Some(60), ..Grant::default() },
        ..SessionSettingsChange::default()
    };
    session.change(NOW, &change);
    assert!(proposed_serials(&mut session).is_empty() && session.proposed.is_empty());
}

#[test]
fn ipv6_needs_an_mtu_of_1280_bytes() {
    for (carried, held, opens) in [(1492, 0, true), (1280, 0, true), (1279, 0, false), (1492, 1279, false)] {
        let mut session = new_session(1);
        session.set_carried(carried);
        let mut profile = SubscriberProfile::default();
        profile.grant.service.mtu = held;
        let mut grant = AuthorizedLogin {
            profile,
            address: Some([100, 64, 0, 2].into()),
            prefixes: vec![(rows::ipv6::PrefixKind::Link, "2001:db8::/64".parse().expect("a prefix"))],
            unclaimed: Vec::new(),
            table_version: holdfast_cluster::limits::COMMAND_VERSION,
            local: [100, 64, 0, 1].into(),
            dns: [None; 2],
            replaces: None,
            inherits: Vec::new(),
        };
        assert_eq!(session.ipv6cp_config(&mut grant).is_some(), opens, "{carried} {held}");
        assert_eq!([!grant.prefixes.is_empty(), grant.profile.withheld.is_empty()], [opens; 2]);
        let reported = std::iter::from_fn(|| session.poll_output())
            .any(|command| matches!(command, Command::TooNarrowForIpv6(1279)));
        assert_eq!(reported, !opens);
    }
}

#[test]
fn commit_confirmation_for_an_earlier_session_instance_is_ignored() {
    let mut earlier = new_session(1 << 32);
    earlier.reserve_sequence(NOW);
    let stale = proposed_serials(&mut earlier)[0];
    let mut session = new_session(2 << 32);
    session.reserve_sequence(NOW);
    session.handle_accepted(NOW, stale);
    assert_eq!(session.row().sequence_reserved, 0);
    let serial = proposed_serials(&mut session)[0];
    session.handle_accepted(NOW, serial);
    assert_eq!(session.row().sequence_reserved, SEQUENCE_BLOCK);
    session.handle_accepted(NOW, serial);
    assert!(session.proposed.is_empty());
}

#[test]
fn the_text_of_a_terminate_request_explains_a_failed_login() {
    for (data, detail) in [(b"no MPPE", "no MPPE"), (b"\0<\xcdt\0\0\0", "")] {
        let mut session = new_session(1);
        session.handle_input(NOW, &[&[0xff, 3, 0xc0, 0x21, 5, 1, 0, 11][..], data].concat());
        assert_eq!(session.reason(Cause::Terminated(Direction::Peer)).detail, detail.as_bytes());
    }
}
