//! Tests the commit gate and restoring a connection from a snapshot.
//!
//! The commit gate holds back every message that acknowledges or advances state until the application has
//! stored (committed) that state and called `Connection::accept`. A restored connection continues exactly
//! from the stored state.

mod support;

use std::time::Duration;

use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::message::*;
use holdfast_protocol::*;
use support::scripted::*;
use support::{CLEAN, ConnectionPair, LOSSY, Side, dial, lns_session_id, session, tunnel};

/// Returns (Ns, Nr, is a ZLB) of every datagram that the connection sends without a further commit.
fn sent_without_commit(connection: &mut Connection, now: Duration) -> Vec<(u16, u16, bool)> {
    let octets = std::iter::from_fn(|| connection.poll_transmit(now));
    let headers = octets.map(|octets| match header::decode(&octets) {
        Ok(Packet::Control(packet)) => (packet.header.ns, packet.header.nr, packet.is_zlb()),
        other => panic!("{other:?}"),
    });
    headers.collect()
}

#[test]
fn new_tunnel_sends_nothing_before_its_state_is_committed() {
    let now = Duration::from_secs(1);
    let mut lns =
        Connection::respond(settings_without_secret(), now, tunnel(0x2002), &sccrq()).expect("acceptable");
    assert_eq!(sent_without_commit(&mut lns, now), []);
    let progress = lns.progress();
    assert_eq!(progress, Progress { received: 1, queued: 1, acknowledged: 0 });
    assert_eq!(lns.messages_from(0).count(), 1);
    lns.accept(now, progress);
    assert_eq!(sent_without_commit(&mut lns, now), [(0, 1, false)]);
}

#[test]
fn replies_and_acks_wait_for_the_commit_despite_retransmissions() {
    let mut pair = ConnectionPair::new(settings_without_secret(), settings_without_secret(), CLEAN, 1);
    pair.run_for(Duration::from_secs(1));
    pair.withheld = Some(Side::Lns);
    let accepted = pair.lns().progress();
    pair.lac.place_call(pair.now, session(1), dial(1)).expect("free");
    pair.run_for(Duration::from_secs(10));
    assert_eq!(pair.lns().call_count(), 1, "processed");
    assert_eq!(pair.lac.call(session(1)), Some((CallState::WaitReply, None)), "the call is not answered yet");
    assert_eq!(pair.lac.progress().acknowledged.wrapping_add(1), pair.lac.progress().queued);
    let advanced = pair.lns().progress();
    assert_ne!(advanced, accepted);
    pair.withheld = None;
    pair.run_for(Duration::from_secs(10));
    assert_eq!(pair.lac.call(session(1)), Some((CallState::Established, Some(lns_session_id(session(1))))));
}

#[test]
fn commit_releases_only_messages_queued_before_it_was_proposed() {
    let mut lns = ScriptedPeer::open();
    let (now, nr, ns) = (lns.now, lns.connection.progress().received, lns.connection.progress().queued);
    for peer in [0x3003, 0x3004] {
        lns.deliver(lns.ns, ns, Some(icrq(peer)));
        lns.ns += 1;
    }
    lns.connection.accept_call(now, session(0x3003), session(1)).expect("offered");
    let proposed = lns.connection.progress();
    lns.connection.accept_call(now, session(0x3004), session(2)).expect("offered");
    assert_eq!(sent_without_commit(&mut lns.connection, now), []);
    lns.connection.accept(now, proposed);
    assert_eq!(sent_without_commit(&mut lns.connection, now), [(ns, nr + 2, false)]);
    assert_eq!(lns.connection.messages_from(proposed.queued).count(), 1);
}

/// Runs a LAC and an LNS, and restores the LNS from its snapshot at intervals of `every`.
fn run_with_restores(
    path: support::NetworkConditions,
    seed: u64,
    every: Duration,
    calls: u16,
) -> ConnectionPair {
    let mut pair = ConnectionPair::new(settings_with_challenge(), settings_with_challenge(), path, seed);
    for call in 1..=calls {
        pair.lac.place_call(pair.now, session(call), dial(u32::from(call))).expect("free");
    }
    let end = pair.now + Duration::from_secs(120);
    while pair.now < end {
        pair.run_for(every);
        let (now, settings) = (pair.now, pair.lns_settings.clone());
        if let Some(lns) = &mut pair.lns {
            let snapshot = lns.snapshot();
            let restored = Connection::restore(settings, now, &snapshot);
            assert_eq!(restored.snapshot(), snapshot);
            *lns = restored;
        }
    }
    pair
}

#[test]
fn repeatedly_restored_connection_loses_no_calls() {
    for seed in 0..20 {
        let mut pair = run_with_restores(LOSSY, seed, Duration::from_millis(700), 30);
        assert_eq!(pair.lns().call_count(), 30, "seed {seed}");
        let answered = pair.count(|event| matches!(event, Event::CallAnswered { .. }));
        let connected = pair.count(|event| matches!(event, Event::CallConnected { .. }));
        assert_eq!((answered, connected), (30, 30), "seed {seed}");
        assert_eq!(pair.count(|event| matches!(event, Event::Closed(_))), 0, "seed {seed}");
    }
}

#[test]
fn half_open_tunnel_is_restored_from_its_stored_state() {
    let now = Duration::from_secs(1);
    let fresh =
        Connection::respond(settings_with_challenge(), now, tunnel(0x2002), &sccrq()).expect("acceptable");
    let snapshot = fresh.snapshot();
    assert_eq!((snapshot.state, snapshot.ns, snapshot.nr), (State::WaitCtlConn, 1, 1));
    assert_eq!(snapshot.peer.host_name, b"lac1");
    let other_challenge = Settings { challenge: Some([0; 16]), ..settings_with_challenge() };
    let mut lns =
        ScriptedPeer { now, connection: Connection::restore(other_challenge, now, &snapshot), ns: 1, nr: 0 };
    let scccn = response_to(&lns.drain(), &secret());
    lns.send(None, &Message::Scccn(scccn));
    assert_eq!(lns.events(), [Event::Established], "the stored challenge applies, not the new process's");
}

#[test]
fn restored_closed_tunnel_still_acknowledges_retransmissions() {
    let mut lns = ScriptedPeer::open();
    let ns = lns.ns;
    let stop = StopCcn { assigned_tunnel_id: None, result: ResultCode::new(1) };
    lns.send(None, &Message::StopCcn(stop));
    lns.connection = Connection::restore(settings_without_secret(), lns.now, &lns.connection.snapshot());
    assert!(only_acknowledged(&lns.drain(), ns + 1));
    lns.now += Duration::from_secs(10);
    assert!(only_acknowledged(&lns.send_with_ns(ns, None, &body(6, &[])), ns + 1));
    lns.wait(Duration::from_secs(21));
    assert_eq!(lns.events(), [Event::Finished]);
}

#[test]
fn restored_tunnels_spread_their_hellos_over_time() {
    let mut due = Vec::new();
    for id in 1..=64 {
        let now = Duration::from_secs(1000);
        let mut snapshot = ScriptedPeer::open().connection.snapshot();
        snapshot.local = tunnel(id << 8 | 1);
        snapshot.unacknowledged.clear();
        let connection = Connection::restore(settings_without_secret(), now, &snapshot);
        due.push((connection.poll_timeout().expect("a HELLO is due") - now).as_secs());
    }
    assert!(due.iter().all(|seconds| (30..=60).contains(seconds)), "{due:?}");
    due.sort_unstable();
    due.dedup();
    assert!(due.len() > 16, "{due:?}");
}

#[test]
fn local_ns_catches_up_with_the_peer_nr_after_a_commit() {
    let mut lns = ScriptedPeer::open();
    let before = lns.connection.progress();
    let acknowledge = |lns: &mut ScriptedPeer, ahead: u16| {
        let (tunnel, session) = (Some(lns.connection.local()), None);
        let (ns, nr) = (lns.ns, before.queued + ahead);
        let zlb = header::ControlHeader { tunnel, session, ns, nr }.encode(0);
        let lost = lns.connection.catch_up(&zlb);
        lns.connection.handle_input(lns.now, &zlb).expect("a ZLB");
        (lost, lns.connection.progress().acknowledged - before.acknowledged)
    };
    assert_eq!(acknowledge(&mut lns, 2_000), (0, 0), "too far ahead");
    assert_eq!(acknowledge(&mut lns, 50), (50, 0));
    assert_eq!(acknowledge(&mut lns, 50), (0, 0), "not accepted yet");
    lns.drain();
    assert_eq!(acknowledge(&mut lns, 50), (0, 50));
    assert_eq!(lns.request_call(1, 7).last().expect("an ICRP").header.ns, before.queued + 50);
}
