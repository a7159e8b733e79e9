//! Fuzz target that feeds a sequence of L2TP control messages to a responding tunnel. Nothing may panic, and
//! a tunnel restored from its snapshot must have the same state.
//!
//! The first message must be an SCCRQ. All header fields come from the input, and the local tunnel ID is
//! fixed.

use super::chunks;

use std::time::Duration;

use holdfast_protocol::avp::Context;
use holdfast_protocol::header::{Packet, decode};
use holdfast_protocol::message::Message;
use holdfast_protocol::{Connection, Event, Secret, SessionId, Settings, TunnelId};

/// Time between two messages. Long enough for retransmissions and timeouts to occur.
const STEP: Duration = Duration::from_millis(700);

pub(super) fn run(input: &[u8]) {
    let mut messages = chunks::chunks(input);
    let Some(mut connection) = messages.next().and_then(open) else {
        return;
    };
    let mut now = Duration::ZERO;
    let mut next_session = 0x4004;
    for message in messages {
        now += STEP;
        let _ = connection.handle_input(now, message);
        if connection.poll_timeout().is_some_and(|at| at <= now) {
            connection.handle_timeout(now);
        }
        while let Some(event) = connection.poll_event() {
            if let Event::CallRequested { peer, .. } = event {
                let local = SessionId::new(next_session).expect("not zero");
                next_session += 1;
                let _ = connection.accept_call(now, peer, local);
            }
        }
        let progress = connection.progress();
        connection.accept(now, progress);
        while connection.poll_transmit(now).is_some() {}
        let snapshot = connection.snapshot();
        let again = Connection::restore(settings(), now, &snapshot).snapshot();
        assert_eq!(again, snapshot);
    }
}

/// Creates a tunnel if `datagram` is a valid SCCRQ.
fn open(datagram: &[u8]) -> Option<Connection> {
    let Ok(Packet::Control(packet)) = decode(datagram) else {
        return None;
    };
    let secret = Secret::new(*b"tunnel-secret");
    let context = Context { secret: Some(&secret), permissive: false };
    let Ok(Message::Sccrq(sccrq)) = Message::decode(packet.body, &context) else {
        return None;
    };
    let local = TunnelId::new(0x2002).expect("not zero");
    Connection::respond(settings(), Duration::ZERO, local, &sccrq).ok()
}

fn settings() -> Settings {
    Settings { secret: Some(Secret::new(*b"tunnel-secret")), ..Settings::default() }
}
