//! A mock LNS that accepts calls but runs no PPP. It runs on a thread.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::message::Message;
use holdfast_protocol::{Connection, Event, Secret, Settings, TunnelId};

const POLL: Duration = Duration::from_millis(2);

/// The mock LNS's state, which tests can read and change.
#[derive(Default)]
pub(crate) struct MockLnsState {
    /// The tunnels by the caller's tunnel ID, which the mock also uses as its own. Clearing the map simulates
    /// a restart.
    pub tunnels: BTreeMap<TunnelId, (Connection, SocketAddr)>,
    pub secret: Option<Secret>,
    /// The number of tunnels that were requested.
    pub dialled: usize,
    /// The number of calls that were connected.
    pub calls: u16,
}

/// A mock next LNS. Its thread ends on drop.
pub(crate) struct MockLns {
    /// The address that receives SCCRQs.
    pub address: SocketAddr,
    state: Arc<Mutex<MockLnsState>>,
}

impl MockLns {
    /// With `other_port`, everything after the SCCRQ uses a second socket.
    pub(crate) fn start(ip: &str, other_port: bool) -> Self {
        let bind = || UdpSocket::bind((ip, 0)).expect("a loopback address");
        let sockets: Vec<_> = (0..=u8::from(other_port)).map(|_| bind()).collect();
        let address = sockets[0].local_addr().expect("it is bound");
        let state = Arc::new(Mutex::new(MockLnsState::default()));
        let (shared, started) = (Arc::downgrade(&state), Instant::now());
        std::thread::spawn(move || {
            while let Some(state) = shared.upgrade() {
                poll_sockets(&sockets, &state, started.elapsed());
            }
        });
        Self { address, state }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, MockLnsState> {
        self.state.lock().expect("the lock is not poisoned")
    }
}

fn poll_sockets(sockets: &[UdpSocket], state: &Mutex<MockLnsState>, now: Duration) {
    let (mut buffer, main) = ([0; 2048], sockets.len() - 1);
    for (index, socket) in sockets.iter().enumerate() {
        socket.set_read_timeout(Some(POLL)).expect("a timeout");
        let received = socket.recv_from(&mut buffer);
        let mut state = state.lock().expect("the lock is not poisoned");
        if let Ok((length, from)) = received {
            state.receive(now, from, &buffer[..length], index == main);
        }
        state.answer(now, &sockets[main]);
    }
}

impl MockLnsState {
    fn receive(&mut self, now: Duration, from: SocketAddr, datagram: &[u8], is_main_socket: bool) {
        let Ok(Packet::Control(packet)) = header::decode(datagram) else {
            return;
        };
        if let Ok(Message::Sccrq(sccrq)) = Message::decode(packet.body, &Default::default()) {
            let settings = Settings { secret: self.secret.clone(), ..Settings::default() };
            let id = sccrq.assigned_tunnel_id;
            self.tunnels.entry(id).or_insert_with(|| {
                self.dialled += 1;
                let connection = Connection::respond(settings, now, id, &sccrq);
                (connection.expect("a good SCCRQ"), from)
            });
        } else if let Some((connection, _)) = packet.header.tunnel.and_then(|id| self.tunnels.get_mut(&id))
            && is_main_socket
        {
            // Retransmissions and the like may be dropped.
            let _ = connection.handle_input(now, datagram);
        }
    }

    fn answer(&mut self, now: Duration, socket: &UdpSocket) {
        for (connection, peer) in self.tunnels.values_mut() {
            connection.handle_timeout(now);
            while let Some(event) = connection.poll_event() {
                match event {
                    Event::CallRequested { peer, .. } => {
                        connection.accept_call(now, peer, peer).expect("the call exists");
                    }
                    Event::CallConnected { .. } => self.calls += 1,
                    _ => {}
                }
            }
            connection.accept(now, connection.progress());
            while let Some(datagram) = connection.poll_transmit(now) {
                // The node may be gone.
                let _ = socket.send_to(&datagram, *peer);
            }
        }
    }
}
