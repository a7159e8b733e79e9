//! A LAC that tests drive step by step, without I/O.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_ppp_client::Client;
use holdfast_protocol::{CloseReason, Event, SessionId, Settings, TunnelId};

use super::{Call, Lac};

/// A test LAC that places calls and starts PPP on each call that the LNS answers.
#[derive(Debug)]
pub struct ScriptedLac {
    /// The LAC's source address.
    pub address: SocketAddr,
    /// Its tunnel and calls.
    pub line: Lac,
    /// Whether the tunnel was ever established.
    pub established: bool,
    /// The reason, once the tunnel is closed.
    pub closed: Option<CloseReason>,
    tunnel: u16,
    to_place: u16,
}

impl ScriptedLac {
    /// Opens a tunnel, and places `calls` calls once it is established.
    pub fn new(now: Duration, address: SocketAddr, tunnel: u16, calls: u16, settings: Settings) -> Self {
        let local = TunnelId::new(tunnel).expect("not zero");
        Self {
            address,
            line: Lac::new(now, local, settings),
            established: false,
            closed: None,
            tunnel,
            to_place: calls,
        }
    }

    /// Returns a call. Panics if it does not exist.
    pub fn call(&mut self, session: SessionId) -> &mut Call {
        self.line.calls.get_mut(&session).expect("a call of this LAC")
    }

    /// The first call.
    pub fn first(&self) -> &Call {
        self.line.calls.values().next().expect("a call")
    }

    /// Sends a CDN for loss of carrier.
    pub fn hang_up(&mut self, now: Duration, session: SessionId) {
        if self.line.clear_call(now, session) {
            self.call(session).over = true;
        }
    }

    /// Handles a control message from the LNS.
    pub fn handle_input(&mut self, now: Duration, datagram: &[u8]) {
        // Invalid messages are dropped, as the protocol requires.
        let _ = self.line.connection.handle_input(now, datagram);
    }

    /// Places a call. The user name is `tunnel << 8 | session` in decimal.
    pub fn place_call(&mut self, now: Duration, session: u16) {
        let local = SessionId::new(session).expect("not zero");
        let number = u32::from(self.tunnel) << 8 | u32::from(session);
        let client = Client::new(&number.to_string(), number);
        self.line.place_call(now, local, u32::from(session), client);
    }

    /// Handles the connection's events, and returns the calls that were answered or closed. Unlike the LNS,
    /// this LAC stores no state before it replies, so all output is released at once.
    pub fn process_events(&mut self, now: Duration) -> Vec<SessionId> {
        let mut started = Vec::new();
        while let Some(event) = self.line.connection.poll_event() {
            match event {
                Event::Established => {
                    self.established = true;
                    for session in 1..=self.to_place {
                        self.place_call(now, session);
                    }
                }
                Event::CallAnswered { local, peer } | Event::OutgoingCallConnected { local, peer, .. } => {
                    let call = self.call(local);
                    call.peer = Some(peer);
                    call.client.dial(now);
                    started.push(local);
                }
                Event::CallClosed { local: Some(local), reason, .. } => {
                    if let Some(call) = self.line.calls.get_mut(&local) {
                        (call.over, call.end) = (true, Some(reason));
                        started.push(local);
                    }
                }
                Event::Closed(reason) => {
                    self.closed = Some(reason);
                    for (session, call) in &mut self.line.calls {
                        call.over = true;
                        started.push(*session);
                    }
                }
                _ => {}
            }
        }
        let connection = &mut self.line.connection;
        connection.accept(now, connection.progress());
        started
    }
}
