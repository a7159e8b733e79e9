//! Unit tests of a tunnel in isolation. The tests with a peer and a session table are in `testbed/tests/lns`.

mod waiting_calls;

use std::assert_matches;

use holdfast_cluster::limits::SESSION_CHANGES_MAX;
use holdfast_cluster::records::{QueuedMessage, TunnelRow};
use holdfast_protocol::{SEND_QUEUE_MESSAGES, Settings};

use super::*;
use crate::rows::ethernet;

pub(super) const NOW: Now = Now { monotonic: Duration::from_secs(100), table_ms: 50_000, elapsed_ms: 0 };

pub(super) fn row(state: TunnelState) -> TunnelRow {
    TunnelRow {
        tunnel_id: 7,
        peer_tunnel_id: 9,
        peer_window: 16,
        state: state.into(),
        revision: 1,
        ns: 1,
        nr: 1,
        ..TunnelRow::default()
    }
}

fn restore_tunnel(row: &TunnelRow) -> Tunnel {
    let mut tunnel = restore_with_output(row);
    drain(&mut tunnel);
    tunnel
}

fn restore_with_output(row: &TunnelRow) -> Tunnel {
    Tunnel::restore(NOW, Settings::default(), &params(row, 65_535))
}

pub(super) fn params(row: &TunnelRow, max_sessions: usize) -> RestoreParams<'_> {
    let (generation, seed) = (Generation::new(1), 1.into());
    RestoreParams { v3: None, row, sessions: &[], generation, seed, accounting_prefix: 1, max_sessions }
}

pub(super) fn drain(tunnel: &mut Tunnel) -> Vec<Command> {
    tunnel.take_output().into()
}

pub(super) fn session(id: u16) -> SessionId {
    SessionId::new(id).expect("not zero")
}

#[test]
fn commands_wait_until_all_parts_of_a_split_change_are_accepted() {
    let mut tunnel = restore_tunnel(&row(TunnelState::Established));
    for _ in 0..=SESSION_CHANGES_MAX {
        tunnel.changes.push_back(PutSession::default().into());
    }
    tunnel.held.push(Command::StopSession(session(5)));
    tunnel.process_pending(NOW);
    let sizes: Vec<_> = drain(&mut tunnel)
        .into_iter()
        .filter_map(|command| match command {
            Command::Propose(change) => Some((change.revision, change.sessions.len())),
            _ => None,
        })
        .collect();
    assert_eq!(sizes, [(2, SESSION_CHANGES_MAX), (3, 1)]);
    tunnel.handle_result(NOW, 2, None);
    assert!(drain(&mut tunnel).is_empty(), "a partial commit releases no output");
    tunnel.handle_result(NOW, 3, None);
    let freed = drain(&mut tunnel);
    assert_matches!(freed[..], [Command::StopSession(id)] if id == session(5));
}

#[test]
fn many_large_rows_are_split_by_their_size() {
    let mut tunnel = restore_tunnel(&row(TunnelState::Established));
    let row = SessionRow { calling_number: vec![0; 20_000], ..SessionRow::default() };
    tunnel.changes.extend(std::iter::repeat_n(put(row, None), 120));
    tunnel.process_pending(NOW);
    let sizes = drain(&mut tunnel).into_iter().filter_map(|command| match command {
        Command::Propose(change) => Some(change.sessions.len()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(sizes), [52, 52, 16]);
}

#[test]
fn closed_tunnel_past_its_deadline_is_removed_without_retransmitting() {
    let mut over = row(TunnelState::Closed);
    over.deadline_ms = NOW.table_ms;
    over.ns = 2;
    over.unacknowledged.push(QueuedMessage { ns: 1, octets: vec![0; 12] });
    let mut tunnel = Tunnel::restore(NOW, Settings::default(), &params(&over, 1));
    assert!(drain(&mut tunnel).is_empty());
    tunnel.handle_timeout(NOW);
    assert_matches!(drain(&mut tunnel)[..], [Command::ProposeRemoval]);
}

#[test]
fn restored_tunnel_without_nas_attributes_stores_them_once() {
    let mut tunnel = restore_tunnel(&row(TunnelState::Established));
    tunnel.set_nas_attributes(Some(Arc::default()));
    for expected in [1, 0] {
        tunnel.store_missing_nas_attributes(NOW);
        let proposals = drain(&mut tunnel).into_iter().filter(|it| matches!(it, Command::Propose(..)));
        assert_eq!(proposals.count(), expected);
    }
}

#[test]
fn recently_freed_session_id_is_not_allocated() {
    let mut tunnel = restore_tunnel(&row(TunnelState::Established));
    let all_but_one = (2..=u16::MAX).map(|id| (session(id), NOW.table_ms));
    tunnel.rest_ids(NOW, &all_but_one.collect::<Vec<_>>());
    let drawn: Vec<_> = (0..100).filter_map(|_| tunnel.draw_session_id()).collect();
    assert!(drawn.iter().all(|id| *id == session(1)));
    let later = Now { monotonic: NOW.monotonic + Duration::from_millis(SESSION_ID_HOLD_DOWN_MS), ..NOW };
    tunnel.handle_timeout(later);
    assert!(!tunnel.held_down.is_empty(), "the table's clock has stood still");
    tunnel.handle_timeout(Now { table_ms: NOW.table_ms + SESSION_ID_HOLD_DOWN_MS, ..later });
    assert!(tunnel.held_down.is_empty());
}

#[test]
fn v_49_static_tunnel_neither_accepts_nor_sends_control_messages() {
    let peer = std::net::SocketAddr::from(([192, 0, 2, 7], 1701));
    let id = TunnelId::new(7).expect("not zero");
    let mut tunnel = restore_tunnel(&ethernet::static_tunnel(NOW, id, "wire", (None, peer)));
    let hello = [0xc8, 3, 0, 20, 0, 7, 0, 0, 0, 0, 0, 0, 0x80, 8, 0, 0, 0, 0, 0, 6];
    tunnel.handle_input_from(NOW, peer, &hello);
    tunnel.probe(NOW);
    assert_matches!(drain(&mut tunnel)[..], [Command::Count(TunnelCounter::ControlDropped)]);
    tunnel.close(NOW, ResultCode::new(1), terminate_cause::ADMIN_RESET);
    tunnel.handle_result(NOW, 1, None);
    assert_matches!(drain(&mut tunnel)[..], [Command::Propose(_)]);
    assert_eq!(tunnel.state(), TunnelState::Closed);
}

/// Delivers a control message with these mandatory AVPs, and accepts the change that it causes.
fn deliver(tunnel: &mut Tunnel, [ns, nr]: [u16; 2], avps: &[(u8, &[u8])]) -> Vec<Command> {
    let mut message = [0xc802, 0, 7, 0, ns, nr].map(u16::to_be_bytes).concat();
    for (attribute, value) in avps {
        message.extend([0x80, 6 + value.len() as u8, 0, 0, 0, *attribute].iter().chain(*value));
    }
    message[3] = message.len() as u8;
    tunnel.handle_input(NOW, &message);
    tunnel.handle_result(NOW, tunnel.proposals.next_revision() - 1, None);
    drain(tunnel)
}

const STOP_CCN: [(u8, &[u8]); 3] = [(0, &[0, 4]), (9, &[0, 9]), (1, b"\0\x02\0\0no licence")];

#[derive(Debug)]
struct AnyNumber;

impl CalledNumberFilter for AnyNumber {
    fn refusal(&self, _: &[u8]) -> Option<CallRefusal> {
        None
    }
}

#[test]
fn ppp_starts_when_the_occn_is_sent() {
    let mut tunnel = restore_tunnel(&row(TunnelState::Established));
    tunnel.set_number_policy(Box::new(AnyNumber));
    let mut ocrq: Vec<(u8, &[u8])> = vec![(0, &[0, 7]), (14, &[0, 5]), (21, b"1")];
    ocrq.extend((15..=19).map(|attribute| (attribute, &[0, 0, 0, 1][..])));
    let starts = |commands: Vec<Command>| {
        commands.iter().any(|command| matches!(command, Command::StartSession { .. }))
    };
    assert!(!starts(deliver(&mut tunnel, [1, 1], &ocrq)));
    assert!(starts(deliver(&mut tunnel, [2, 2], &[])));
}

#[test]
fn an_invalid_request_and_a_refused_sccrp_are_reported() {
    for (state, avps, expected) in [
        (
            TunnelState::Established,
            &[(0, &[0, 10][..]), (14, &[0, 5])][..],
            "invalid ICRQ: AVP 0/15 is missing",
        ),
        (TunnelState::HalfOpen, &STOP_CCN, "tunnel setup failed: general error (result 2): no licence"),
    ] {
        let commands = deliver(&mut restore_tunnel(&row(state)), [1, 1], avps);
        let reported = commands.iter().find_map(|command| match command {
            Command::CallRefused(_, reason) | Command::TunnelRefused(reason) => Some(&reason.detail[..]),
            _ => None,
        });
        assert_eq!(reported, Some(expected.as_bytes()), "{commands:?}");
    }
}

#[test]
fn a_rejected_login_keeps_its_reason_if_the_peer_closes_the_tunnel() {
    let mut tunnel = restore_tunnel(&row(TunnelState::Established));
    tunnel.sessions.extend([session(5), session(6)]);
    let reason = Some(reason::with_user(reason::of(Why::WrongPassword, ""), b"ada"));
    tunnel.handle_request(NOW, session(5), SessionRequest::Refused(reason.clone()));
    let removal = RemoveSession { session_id: 5, terminate_cause: terminate_cause::PORT_ERROR, reason };
    let changes = deliver(&mut tunnel, [1, 1], &STOP_CCN).into_iter().find_map(|command| match command {
        Command::Propose(change) => Some(change.sessions.clone()),
        _ => None,
    });
    assert_eq!(changes, Some(vec![removal.into()]));
}

/// The seconds for which a tunnel outlives an unacknowledged HELLO. `data` gets the seconds since that HELLO.
fn seconds_until_closed(stall_timeout_s: u64, data: impl Fn(u64) -> SessionData) -> u64 {
    let mut tunnel = restore_tunnel(&row(TunnelState::Established));
    tunnel.sessions.insert(session(5));
    tunnel.probe(NOW);
    tunnel.handle_result(NOW, 2, None);
    let closed = (0..1_000).find(|second| {
        let now = Now { monotonic: NOW.monotonic + Duration::from_secs(*second), ..NOW };
        tunnel.check_stall(now, Duration::from_secs(stall_timeout_s), |_| data(*second));
        tunnel.handle_timeout(now);
        tunnel.state() != TunnelState::Established
    });
    closed.expect("the wait is bounded")
}

#[test]
fn a_tunnel_without_acknowledgements_stays_only_while_data_arrives() {
    let here = |second| SessionData {
        received_at: Some(NOW.monotonic + Duration::from_secs(second)),
        packets_elsewhere: 0,
    };
    let elsewhere = |packets_elsewhere| SessionData { received_at: None, packets_elsewhere };
    assert_eq!([seconds_until_closed(600, here), seconds_until_closed(600, elsewhere)], [607, 607]);
    assert_eq!(seconds_until_closed(600, |second| here(second.min(104))), 135);
    assert_eq!(seconds_until_closed(600, |second| elsewhere(second.min(103))), 135);
    assert_eq!(seconds_until_closed(0, here), 31);
    // The last data of a dead LAC is recorded and reported late.
    assert_eq!(seconds_until_closed(600, |_| here(1)), 31);
    assert_eq!(seconds_until_closed(600, |second| elsewhere(second.min(10))), 31);
}

#[test]
fn a_full_send_queue_delays_cdns() {
    let mut tunnel = restore_tunnel(&row(TunnelState::Established));
    let calls = SEND_QUEUE_MESSAGES as u16;
    for call in 1..=calls {
        deliver(&mut tunnel, [call, call], &[(0, &[0, 10]), (14, &call.to_be_bytes()), (15, &[0; 4])]);
    }
    for session in tunnel.session_ids() {
        tunnel.disconnect(NOW, session, Cdn::new(ResultCode::new(3)), terminate_cause::SESSION_TIMEOUT);
    }
    assert_eq!(tunnel.take_send_queue_hits(), u32::from(calls) / 8 + 1);
    let mut cdns = 0;
    while tunnel.unacknowledged().1 > 0 {
        let numbers = [calls + 1, tunnel.next_to_send];
        let is_cdn =
            |command: &Command| matches!(command, Command::Transmit(sent) if message_type(sent) == Some(14));
        cdns += deliver(&mut tunnel, numbers, &[]).into_iter().filter(is_cdn).count();
    }
    assert_eq!(
        (cdns, tunnel.connection.call_count(), tunnel.state()),
        (calls.into(), 0, TunnelState::Established)
    );
}

#[test]
fn only_a_refusal_by_the_node_keeps_a_code_that_causes_a_lockout() {
    let sent = |(result, error), why| {
        let mut code = ResultCode::with_error(result, error, "text");
        avoid_lockout(&mut code, &reason::of(why, ""));
        code
    };
    for code in [(4, 0), (2, 4), (2, 6), (2, 7), (2, 9)] {
        assert_eq!(sent(code, Why::OnwardCleared), ResultCode::with_error(3, 0, "text"));
    }
    assert_eq!(sent((2, 3), Why::OnwardCleared), ResultCode::with_error(2, 3, "text"));
    assert_eq!(sent((2, 7), Why::CallRefused), ResultCode::with_error(2, 7, "text"));
}
