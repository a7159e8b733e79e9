//! Fuzz target that feeds a sequence of L2TPv3 control messages to a responding and to an initiating
//! connection. Nothing may panic, and every L2TPv3 call must keep its pseudowire parameters.

use super::chunks;

use std::time::Duration;

use holdfast_protocol::v3::{First, Format, Local, Offer, Opening, Secrets};
use holdfast_protocol::{Connection, Event, Secret, SessionId, Settings, TunnelId};

/// Time between two messages. Long enough for retransmissions and timeouts to occur.
const STEP: Duration = Duration::from_millis(700);
const TUNNEL: TunnelId = TunnelId::new(0x2222).expect("not zero");
const LOCAL: Local = Local { router_id: 2, id_suffix: 0x2222, nonce: [0xb0; 16] };

pub(super) fn run(input: &[u8]) {
    let mut messages = chunks::chunks(input);
    if let Some(connection) = messages.next().and_then(answer) {
        feed_messages(connection, messages);
    }
    let offer = Offer { digest: None, fallback: true };
    feed_messages(
        Connection::initiate_v3(Settings::default(), Duration::ZERO, (TUNNEL, LOCAL), offer),
        chunks::chunks(input),
    );
}

fn answer(datagram: &[u8]) -> Option<Connection> {
    let (opening, secret) = (Opening::of(datagram)?, Some(Secret::new(*b"holdfast")));
    let _ = opening.host_name();
    let secrets = Secrets { current: secret.clone(), previous: None };
    let First::Request(request) = opening.read(TUNNEL, &secrets, false).ok()? else {
        return None;
    };
    let settings = Settings { secret, ..Settings::default() };
    Connection::respond_v3(settings, None, Duration::ZERO, (TUNNEL, LOCAL), &request).ok()
}

fn feed_messages<'a>(mut connection: Connection, messages: impl Iterator<Item = &'a [u8]>) {
    let mut ids = (1..).filter_map(SessionId::new);
    for (step, message) in (1..).zip(messages) {
        let now = STEP * step;
        connection.accept(now, connection.progress());
        while connection.poll_transmit(now).is_some() {}
        let _ = connection.handle_input(now, message);
        connection.handle_timeout(now);
        while let Some(event) = connection.poll_event() {
            if let Event::CallRequested { peer, .. } = event {
                let _ = connection.accept_pseudowire(
                    now,
                    peer,
                    ids.next().expect("inputs are short"),
                    Format::default(),
                );
            }
        }
        for call in connection.snapshot().calls {
            let has_peer = connection.pseudowire(call.local).is_some_and(|wire| wire.peer_id != 0);
            assert_eq!(has_peer, connection.control().is_some());
        }
    }
}
