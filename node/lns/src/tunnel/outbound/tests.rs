//! Tests of outbound tunnels, with this side as the LAC and a `protocol` connection as the LNS.

use std::assert_matches;
use std::time::Duration;

use holdfast_cluster::commands::session_change::Change;
use holdfast_protocol::avp::Context;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::message::{Iccn, Icrq, Proxy};
use holdfast_protocol::{Event, Secret};

use super::super::tests::{NOW, params, session as id};
use super::super::{CallRefusal, RestoreParams, TunnelCounter};
use super::idle_and_stall_timeouts::{HALF_OPEN_STALL_TIMEOUT, STALL_TIMEOUT};
use super::*;

const PASSWORD: &[u8] = b"open sesame";

fn settings(secret: Option<&str>) -> Settings {
    Settings { secret: secret.map(Secret::new), challenge: secret.map(|_| [7; 16]), ..Settings::default() }
}

fn caller(session: u32) -> Caller {
    Caller { tunnel_id: 5, session_id: session, attempt: 1 }
}

fn outbound_call(session: u32) -> OutboundCall {
    let icrq = Icrq { calling_number: Some(b"0301234567".to_vec()), ..Icrq::new(id(1), session) };
    let mut proxy = Proxy::default();
    proxy.authen_response = Some(PASSWORD.to_vec());
    let dial = Dial { icrq, iccn: Iccn { proxy, ..Iccn::default() }, random_vector: Some([9; 16]) };
    OutboundCall { caller: caller(session), dial }
}

/// Both ends of a tunnel, and the changes that the table has accepted from our end.
struct TunnelPair {
    ours: Tunnel,
    theirs: Option<Connection>,
    secret: Option<&'static str>,
    rows: Vec<SessionRow>,
    removed: Vec<Reason>,
    not_placed: Vec<Caller>,
    /// All datagrams that we sent, concatenated.
    sent: Vec<u8>,
    /// The port from which the other LNS answers.
    port: u16,
    /// The first row, with any later update of its window and port.
    row: TunnelRow,
}

impl TunnelPair {
    fn new(secret: Option<&'static str>) -> Self {
        let tunnel = TunnelId::new(7).expect("not zero");
        let row = first_row(NOW, settings(secret), tunnel, "next", (None, lns_at(1701)), None);
        let row = TunnelRow { revision: 1, ..row };
        Self {
            ours: restore_tunnel(&row, &[], secret),
            theirs: None,
            secret,
            rows: Vec::new(),
            removed: Vec::new(),
            not_placed: Vec::new(),
            sent: Vec::new(),
            port: 1701,
            row,
        }
    }

    /// Returns an established tunnel without a secret, with one connected call.
    fn with_call() -> Self {
        let mut pair = Self::new(None);
        pair.ours.bring(NOW, outbound_call(1));
        pair.run_until_idle();
        pair
    }

    /// Lets the remote LNS clear the first call.
    fn clear_remotely(&mut self, cdn: Cdn) {
        self.remote().close_call(NOW.monotonic, id(40), cdn).expect("it is there");
        self.send_remote_replies(&mut Vec::new());
        self.run_until_idle();
    }

    /// Exchanges messages until both ends are idle. Returns the remote LNS's events.
    fn run_until_idle(&mut self) -> Vec<Event> {
        let mut events = Vec::new();
        loop {
            let commands = Vec::from(self.ours.take_output());
            if commands.is_empty() {
                return events;
            }
            for command in commands {
                match command {
                    Command::Transmit(datagram) => self.deliver_to_remote(&datagram, &mut events),
                    Command::Propose(change) => {
                        if let Some(answer) = change.update.as_ref().and_then(|update| update.answer.as_ref())
                        {
                            (self.row.peer_window, self.row.reply_port) =
                                (answer.peer_window, answer.reply_port);
                        }
                        for change in change.sessions.iter().filter_map(|session| session.change.clone()) {
                            match change {
                                Change::Put(put) => self.rows.extend(put.row.as_deref().cloned()),
                                Change::Remove(remove) => self.removed.extend(remove.reason),
                            }
                        }
                        self.ours.handle_result(NOW, change.revision, None);
                    }
                    Command::NotBrought { caller, .. } => self.not_placed.push(caller),
                    _ => {}
                }
            }
        }
    }

    fn deliver_to_remote(&mut self, datagram: &[u8], events: &mut Vec<Event>) {
        self.sent.extend_from_slice(datagram);
        match &mut self.theirs {
            Some(theirs) => {
                theirs.handle_input(NOW.monotonic, datagram).expect("the peer accepts the datagram")
            }
            None => {
                let Ok(Packet::Control(packet)) = header::decode(datagram) else {
                    panic!("expected a control message");
                };
                let Ok(Message::Sccrq(sccrq)) = Message::decode(packet.body, &Default::default()) else {
                    panic!("an SCCRQ");
                };
                let local = TunnelId::new(9).expect("not zero");
                let theirs = Connection::respond(settings(self.secret), NOW.monotonic, local, &sccrq);
                self.theirs = Some(theirs.expect("the peer accepts the tunnel"));
            }
        }
        self.send_remote_replies(events);
    }

    fn send_remote_replies(&mut self, events: &mut Vec<Event>) {
        let Some(theirs) = &mut self.theirs else { return };
        while let Some(event) = theirs.poll_event() {
            if let Event::CallRequested { peer, .. } = &event {
                let next = id(40 + theirs.call_count() as u16);
                theirs.accept_call(NOW.monotonic, *peer, next).expect("it is there");
            }
            events.push(event);
        }
        theirs.accept(NOW.monotonic, theirs.progress());
        while let Some(datagram) = theirs.poll_transmit(NOW.monotonic) {
            self.ours.handle_input_from(NOW, lns_at(self.port), &datagram);
        }
    }

    fn remote(&mut self) -> &mut Connection {
        self.theirs.as_mut().expect("the peer was dialled")
    }
}

fn restore_tunnel(row: &TunnelRow, sessions: &[std::sync::Arc<SessionRow>], secret: Option<&str>) -> Tunnel {
    Tunnel::restore(NOW, settings(secret), &RestoreParams { sessions, ..params(row, 2) })
}

fn lns_at(port: u16) -> SocketAddr {
    ([192, 0, 2, 7], port).into()
}

#[test]
fn sccrp_source_port_becomes_the_peer_port() {
    let mut pair = TunnelPair::new(Some("hunter2"));
    let zlb = [0xc8, 2, 0, 12, 0, 7, 0, 0, 0, 0, 0, 0];
    pair.ours.handle_input_from(NOW, lns_at(999), &zlb);
    assert_eq!(pair.ours.dialled_peer(), Some(lns_at(1701)));
    pair.port = 40_001;
    pair.ours.bring(NOW, outbound_call(1));
    assert!(pair.run_until_idle().iter().any(is_connected));
    assert_eq!(rows::peer(&pair.row), Some(lns_at(40_001)));
    pair.port = 40_002;
    pair.ours.bring(NOW, outbound_call(2));
    assert!(!pair.run_until_idle().iter().any(is_connected), "the port changes only once");
    assert_eq!(pair.ours.dialled_peer(), Some(lns_at(40_001)));
}

#[test]
fn stored_tunnel_keeps_the_dialled_endpoint() {
    let tunnel = TunnelId::new(7).expect("not zero");
    let mut row = first_row(NOW, settings(None), tunnel, "next", (None, lns_at(1701)), None);
    assert_eq!(dialled_endpoint(&row), Some(LnsAddressOrHostname::Address(lns_at(1701))));
    let name: LnsAddressOrHostname = "lns.example:1701".parse().expect("a name");
    row.dialled_endpoint = name.to_string();
    assert_eq!(dialled_endpoint(&row), Some(name));
}

#[test]
fn a_tunnel_stalls_while_a_message_is_unacknowledged_and_keeps_its_sessions() {
    let mut pair = TunnelPair::new(None);
    assert_eq!(pair.ours.stalls_at(), Some(NOW.monotonic + HALF_OPEN_STALL_TIMEOUT));
    pair.ours.bring(NOW, outbound_call(1));
    pair.run_until_idle();
    // From here on, the peer's acknowledgements are lost.
    pair.port = 999;
    pair.ours.bring(NOW, outbound_call(2));
    pair.run_until_idle();
    assert_eq!(pair.ours.stalls_at(), Some(NOW.monotonic + STALL_TIMEOUT));
    let [high, low] = pair.ours.next_to_send.to_be_bytes();
    let zlb = [0xc8, 2, 0, 12, 0, 7, 0, 0, 0, 2, high, low];
    pair.ours.handle_input_from(NOW, lns_at(1701), &zlb);
    assert_eq!(pair.ours.stalls_at(), None);
    assert_eq!(pair.removed, []);
}

fn is_connected(event: &Event) -> bool {
    matches!(event, Event::CallConnected { .. })
}

#[test]
fn s_200_queued_call_is_placed_once_the_tunnel_is_established() {
    let mut pair = TunnelPair::new(Some("hunter2"));
    pair.ours.bring(NOW, outbound_call(1));
    assert!(pair.rows.is_empty(), "no call is stored before the tunnel is open");
    let events = pair.run_until_idle();
    assert!(events.iter().any(is_connected), "{events:?}");
    let states: Vec<_> = pair.rows.iter().map(|row| (row.state(), row.peer_session_id)).collect();
    assert_eq!(states, [(SessionState::WaitConnect, 0), (SessionState::Connected, 40)]);
    assert!(pair.rows.iter().all(|row| row.caller == Some(caller(1)) && row.calling_number == b"0301234567"));
}

#[test]
fn s_201_proxy_password_is_relayed_hidden_or_not_at_all() {
    for secret in [Some("hunter2"), None] {
        let mut pair = TunnelPair::new(secret);
        pair.ours.bring(NOW, outbound_call(1));
        let events = pair.run_until_idle();
        let received = events.iter().find_map(|event| match event {
            Event::CallConnected { iccn, .. } => Some(iccn.proxy.authen_response.clone()),
            _ => None,
        });
        assert_eq!(received.expect("connected"), secret.map(|_| PASSWORD.to_vec()));
        assert!(!pair.sent.windows(PASSWORD.len()).any(|part| part == PASSWORD));
    }
}

#[test]
fn s_202_cdn_of_the_next_lns_is_relayed_to_the_lac() {
    let mut pair = TunnelPair::with_call();
    let cdn = Cdn::new(ResultCode::with_error(2, 4, "no address left"));
    pair.clear_remotely(cdn.clone());
    let [reason] = &pair.removed[..] else {
        panic!("{:?}", pair.removed);
    };
    assert_eq!(reason.why(), Why::OnwardCleared);
    assert_eq!(crate::switching::relayed_avps::cdn_for_lac(reason).result, cdn.result);
}

#[test]
fn s_203_queued_calls_fail_when_the_lns_never_answers() {
    let mut pair = TunnelPair::new(None);
    pair.ours.bring(NOW, outbound_call(1));
    pair.ours.close(NOW, ResultCode::new(1), terminate_cause::LOST_CARRIER);
    while let Some(command) = pair.ours.commands.pop_front() {
        match command {
            Command::Propose(change) => pair.ours.handle_result(NOW, change.revision, None),
            Command::NotBrought { caller, reason } => {
                assert_eq!(reason.why(), Why::OnwardSilent);
                pair.not_placed.push(caller);
            }
            _ => {}
        }
    }
    assert_eq!(pair.not_placed, [caller(1)]);
}

#[test]
fn s_204_restore_clears_unanswered_calls_and_keeps_connected_ones() {
    let pair = TunnelPair::with_call();
    let [waiting, connected] = &pair.rows[..] else {
        panic!("{:?}", pair.rows);
    };
    let waiting = SessionRow { session_id: connected.session_id ^ 1, ..waiting.clone() };
    let row = TunnelRow {
        tunnel_id: 7,
        peer_tunnel_id: 9,
        peer_window: 16,
        state: TunnelState::Established.into(),
        dialled: true,
        ..TunnelRow::default()
    };
    let mut sessions = [waiting.clone(), connected.clone()];
    sessions.sort_by_key(|row| row.session_id);
    let mut ours = restore_tunnel(&row, &sessions.map(std::sync::Arc::new), None);
    let commands = Vec::from(ours.take_output());
    assert!(!commands.iter().any(|command| matches!(command, Command::StartSession { .. })), "no PPP here");
    let removed = commands.iter().find_map(|command| match command {
        Command::Propose(change) => change.sessions.first().map(|session| session.id()),
        _ => None,
    });
    assert_eq!(removed, Some(waiting.id()));
}

#[test]
fn s_205_outbound_tunnel_refuses_calls_from_the_peer() {
    let mut pair = TunnelPair::with_call();
    let dial = outbound_call(2).dial;
    pair.remote().place_call(NOW.monotonic, id(41), dial).expect("the tunnel is open");
    pair.send_remote_replies(&mut Vec::new());
    let refused = pair.ours.take_output().into_iter().any(|command| {
        matches!(command, Command::Count(TunnelCounter::CallRefused(CallRefusal::NotAllowed)))
    });
    assert!(refused);
}

#[test]
fn outbound_calls_are_limited_by_max_sessions() {
    let mut pair = TunnelPair::new(None);
    for session in 1..=3 {
        pair.ours.bring(NOW, outbound_call(session));
    }
    pair.run_until_idle();
    assert_eq!(pair.not_placed, [caller(3)]);
}

#[test]
fn s_206_call_cancelled_before_the_tunnel_opens_leaves_no_stored_session() {
    let mut pair = TunnelPair::new(None);
    pair.ours.bring(NOW, outbound_call(1));
    let ids = (TunnelId::new(5).expect("not zero"), id(1));
    pair.ours.give_up_brought(NOW, ids);
    let events = pair.run_until_idle();
    assert!(!events.iter().any(|event| matches!(event, Event::CallRequested { .. })), "{events:?}");
    assert!(pair.rows.is_empty() && pair.removed.is_empty());
}

#[test]
fn idle_outbound_tunnel_is_closed_after_a_timeout() {
    let mut pair = TunnelPair::with_call();
    assert_eq!(pair.ours.idle_until, None);
    pair.clear_remotely(Cdn::new(ResultCode::new(3)));
    let until = pair.ours.idle_until.expect("the tunnel is idle");
    assert!(pair.ours.poll_timeout() <= Some(until));
    for (monotonic, state) in
        [(until - Duration::from_millis(1), TunnelState::Established), (until, TunnelState::Closing)]
    {
        pair.ours.handle_timeout(Now { monotonic, ..NOW });
        assert_eq!(pair.ours.state(), state);
    }
    pair.ours.bring(NOW, outbound_call(2));
    let not_placed = pair.ours.take_output().into_iter().find_map(|command| match command {
        Command::NotBrought { reason, .. } => Some(reason),
        _ => None,
    });
    assert_eq!(not_placed, Some(Reason::default()), "the caller retries at once");
}

fn site() -> Site {
    Site { name: "berlin".to_owned(), ..Site::default() }
}

#[test]
fn s_208_tunnel_that_loses_the_tie_break_closes_silently() {
    let tunnel = TunnelId::new(7).expect("not zero");
    let with = |tie_breaker| Settings { tie_breaker: Some(tie_breaker), ..settings(None) };
    let row = first_row(NOW, with(5), tunnel, "berlin", (None, lns_at(1701)), None);
    assert_eq!(tie_breaker(&row), Some(5), "the tie breaker survives a failover");
    for (theirs, survives) in [(4, false), (6, true)] {
        let mut ours = Tunnel::restore(NOW, with(5), &params(&TunnelRow { revision: 1, ..row.clone() }, 2));
        ours.dial_out(NOW, site(), None);
        ours.take_output();
        let Ok(Message::Sccrq(mut sccrq)) =
            Message::decode(&row.unacknowledged[0].octets[12..], &Context::default())
        else {
            panic!("expected an SCCRQ first");
        };
        sccrq.tie_breaker = Some(theirs);
        ours.cross(NOW, &sccrq);
        let commands = Vec::from(ours.take_output());
        assert!(!commands.iter().any(|command| matches!(command, Command::Transmit(_))), "{commands:?}");
        assert_eq!(ours.state() == TunnelState::HalfOpen, survives, "{theirs}");
    }
}

#[test]
fn s_212_site_to_site_call_is_resumed_after_failover_without_redialling() {
    let mut pair = TunnelPair::new(Some("hunter2"));
    pair.ours.dial_out(NOW, site(), None);
    assert!(pair.run_until_idle().iter().any(is_connected));
    let row = pair.rows.last().expect("the row is stored").clone();
    assert_eq!((row.state(), row.site.as_deref()), (SessionState::Connected, Some(&site())));
    // A new owner resumes the call and does not place a second one.
    let tunnel = TunnelRow {
        state: TunnelState::Established.into(),
        revision: 9,
        ns: 3,
        nr: 2,
        unacknowledged: Vec::new(),
        ..first_row(NOW, settings(None), pair.ours.id(), "berlin", (None, lns_at(1701)), None)
    };
    let mut restored = restore_tunnel(&tunnel, &[row.into()], None);
    restored.dial_out(NOW, site(), None);
    let commands = Vec::from(restored.take_output());
    let is_first = matches!(&commands[0], Command::StartSession { proxy: None, .. });
    let changes = commands.iter().any(|command| matches!(command, Command::Propose(_)));
    assert!(is_first && !changes, "{commands:?}");
    // The remote LNS clears the call, so the tunnel is closed.
    pair.clear_remotely(Cdn::new(ResultCode::new(3)));
    let reason = pair.removed.first().expect("the session is gone");
    assert_eq!(reason.why(), Why::SiteCleared);
    assert_matches!(pair.ours.state(), TunnelState::Closing | TunnelState::Closed);
}
