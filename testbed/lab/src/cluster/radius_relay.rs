//! A UDP relay between the nodes and the RADIUS server, which can hold back or drop selected replies.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Instant;

use holdfast_aaa::radius::Packet;
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::error::Result;
use super::standing_checks::CANARY;
use crate::namespace::Namespace;

/// The authentication and accounting ports of both the relay and the server.
const PORTS: [u16; 2] = [1812, ACCOUNTING_PORT];
const ACCOUNTING_PORT: u16 = 1813;
/// How often an idle relay checks the stop flag.
const POLL_TIMEOUT_MS: u16 = 20;
/// Sockets towards the server, one per client socket of a node. When all are taken, the oldest is reused.
const UPSTREAM_SOCKETS: usize = 64;
/// Acct-Status-Type (RFC 2866 §5.1).
const START: u32 = 1;
const INTERIM: u32 = 3;

/// The kinds of replies that the relay can hold back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyKind {
    /// Replies to Access-Requests.
    Access,
    /// Replies to accounting Starts.
    Start,
    /// Replies to Interim-Updates.
    Interim,
}

/// The server's ports from which a node can be cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockedPorts {
    Accounting,
    Both,
}

/// The kind and user name of a request.
#[derive(Clone, Debug)]
struct RequestInfo {
    held: Option<ReplyKind>,
    user: String,
}

/// A reply that is being held back.
#[derive(Debug)]
struct HeldReply {
    port: usize,
    to: SocketAddr,
    user: String,
    octets: Vec<u8>,
}

#[derive(Debug, Default)]
struct RelayState {
    cut_off: BTreeMap<u8, BlockedPorts>,
    held: Option<ReplyKind>,
    waiting: Vec<HeldReply>,
    /// Log with one line per datagram.
    history: String,
}

/// A running RADIUS relay. Dropping it stops its thread.
#[derive(Debug)]
pub struct RadiusRelay {
    shared: Arc<RelayInner>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct RelayInner {
    state: Mutex<RelayState>,
    sockets: [UdpSocket; 2],
    stop: AtomicBool,
    started: Instant,
}

/// A socket towards the server, and the client that uses it.
#[derive(Debug)]
struct UpstreamSocket {
    port: usize,
    socket: UdpSocket,
    from: Option<SocketAddr>,
    /// Requests by RADIUS identifier.
    requests: BTreeMap<u8, RequestInfo>,
}

impl RadiusRelay {
    /// Listens on `address` in `namespace`, and forwards to the server on that namespace's loopback.
    pub(crate) fn start(namespace: &Namespace, address: Ipv4Addr) -> Result<Self> {
        let open = || -> std::io::Result<_> {
            let listen = |port| UdpSocket::bind((address, port));
            let sockets = [listen(PORTS[0])?, listen(PORTS[1])?];
            let mut upstream = Vec::new();
            for index in 0..UPSTREAM_SOCKETS {
                let port = index % PORTS.len();
                let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
                socket.connect((Ipv4Addr::LOCALHOST, PORTS[port]))?;
                socket.set_nonblocking(true)?;
                upstream.push(UpstreamSocket { port, socket, from: None, requests: BTreeMap::new() });
            }
            sockets.iter().try_for_each(|socket| socket.set_nonblocking(true))?;
            Ok((sockets, upstream))
        };
        let (sockets, mut upstream) = namespace.enter(open)??;
        let shared = Arc::new(RelayInner {
            state: Mutex::default(),
            sockets,
            stop: AtomicBool::new(false),
            started: Instant::now(),
        });
        let of_thread = shared.clone();
        let thread = std::thread::Builder::new().name("relay".into()).spawn(move || {
            let mut next = 0;
            while !of_thread.stop.load(Ordering::Relaxed) {
                of_thread.relay_pending(&mut upstream, &mut next);
            }
        })?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Starts holding back replies of this kind.
    pub fn hold(&self, what: ReplyKind) {
        self.shared.lock().held = Some(what);
    }

    /// Returns the users whose replies to `node` are being held, except the canaries (background subscribers
    /// that test logins).
    pub fn held_users(&self, node: u8) -> BTreeSet<String> {
        let state = self.shared.lock();
        let matching = state
            .waiting
            .iter()
            .filter(|waiting| node_of(waiting.to) == Some(node) && !waiting.user.starts_with(CANARY));
        matching.map(|waiting| waiting.user.clone()).collect()
    }

    /// Drops all replies from these ports to a node. The server still gets the requests, which is the harder case for
    /// the order of records.
    pub fn drop_replies(&self, node: u8, ports: BlockedPorts) {
        self.shared.lock().cut_off.insert(node, ports);
    }

    /// Undoes every [`Self::drop_replies`].
    pub fn reconnect(&self) {
        self.shared.lock().cut_off.clear();
    }

    /// Sends all held replies and stops holding.
    pub fn release(&self) {
        let mut state = self.shared.lock();
        state.held = None;
        for waiting in std::mem::take(&mut state.waiting) {
            let line = format!("released {} to {}", waiting.user, waiting.to);
            self.shared.log(&mut state, &line);
            // The requesting node may be dead.
            let _ = self.shared.sockets[waiting.port].send_to(&waiting.octets, waiting.to);
        }
    }

    /// Returns a function that reports whether replies to Access-Requests are being held.
    pub(crate) fn watch_logins_held(&self) -> impl Fn() -> bool + use<> {
        let shared = self.shared.clone();
        move || shared.lock().held == Some(ReplyKind::Access)
    }

    /// Returns the relay's log. Each line starts with the seconds since the lab started.
    pub(crate) fn history(&self) -> String {
        self.shared.lock().history.clone()
    }
}

impl Drop for RadiusRelay {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl RelayInner {
    fn lock(&self) -> MutexGuard<'_, RelayState> {
        self.state.lock().expect("nothing panics while the state is locked")
    }

    fn log(&self, state: &mut RelayState, line: &str) {
        let at = self.started.elapsed().as_secs_f64();
        writeln!(state.history, "{at:.3} {line}").expect("writing to a string cannot fail");
    }

    /// Waits for datagrams and relays all that are queued.
    fn relay_pending(&self, upstream: &mut [UpstreamSocket], next: &mut usize) {
        let sockets = self.sockets.iter().chain(upstream.iter().map(|upstream| &upstream.socket));
        let mut ready: Vec<_> =
            sockets.map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)).collect();
        // The result is not needed, because all sockets are non-blocking.
        let _ = poll(&mut ready, PollTimeout::from(POLL_TIMEOUT_MS));
        drop(ready);
        let mut buffer = [0; 4096];
        for port in 0..PORTS.len() {
            while let Ok((length, from)) = self.sockets[port].recv_from(&mut buffer) {
                self.forward_request(upstream, next, port, from, &buffer[..length]);
            }
        }
        for upstream in upstream {
            while let Ok(length) = upstream.socket.recv(&mut buffer) {
                self.forward_reply(upstream, &buffer[..length]);
            }
        }
    }

    fn forward_request(
        &self,
        upstream: &mut [UpstreamSocket],
        next: &mut usize,
        port: usize,
        from: SocketAddr,
        octets: &[u8],
    ) {
        let Ok(packet) = Packet::parse(octets) else {
            let line = format!("malformed packet from {from}");
            return self.log(&mut self.lock(), &line);
        };
        let known = upstream.iter().position(|upstream| upstream.port == port && upstream.from == Some(from));
        let index = known.unwrap_or_else(|| {
            *next += 1;
            (*next * PORTS.len() + port) % UPSTREAM_SOCKETS
        });
        let upstream = &mut upstream[index];
        if upstream.from != Some(from) {
            upstream.from = Some(from);
            upstream.requests.clear();
        }
        let subject = request_info(&packet);
        let line = format!("{from} id {} asks: {:?} of {:?}", packet.id(), subject.held, subject.user);
        self.log(&mut self.lock(), &line);
        upstream.requests.insert(packet.id(), subject);
        // Sending fails if the server is dead. The node detects that by a timeout.
        let _ = upstream.socket.send(octets);
    }

    fn forward_reply(&self, upstream: &UpstreamSocket, octets: &[u8]) {
        let (Some(to), Some(id)) = (upstream.from, octets.get(1)) else {
            return;
        };
        let Some(subject) = upstream.requests.get(id) else {
            return;
        };
        let mut state = self.lock();
        let cut_off = node_of(to).and_then(|node| state.cut_off.get(&node));
        if cut_off
            .is_some_and(|ports| *ports == BlockedPorts::Both || PORTS[upstream.port] == ACCOUNTING_PORT)
        {
            return self.log(&mut state, &format!("{to} id {id}: the answer is dropped"));
        }
        let is_held = state.held.is_some() && subject.held == state.held;
        let word = if is_held { "waits" } else { "passes" };
        let line = format!("{to} id {id}: the answer {} for {:?} {word}", octets[0], subject.user);
        self.log(&mut state, &line);
        if is_held {
            state.waiting.push(HeldReply {
                port: upstream.port,
                to,
                user: subject.user.clone(),
                octets: octets.to_vec(),
            });
        } else {
            let _ = self.sockets[upstream.port].send_to(octets, to);
        }
    }
}

fn request_info(packet: &Packet<'_>) -> RequestInfo {
    let status = packet.first(attribute::ACCT_STATUS_TYPE).and_then(|status| status.u32().ok());
    let held = match (packet.code(), status) {
        (Code::ACCESS_REQUEST, _) => Some(ReplyKind::Access),
        (_, Some(START)) => Some(ReplyKind::Start),
        (_, Some(INTERIM)) => Some(ReplyKind::Interim),
        _ => None,
    };
    let user =
        packet.first(attribute::USER_NAME).map(|user| String::from_utf8_lossy(user.value).into_owned());
    RequestInfo { held, user: user.unwrap_or_default() }
}

/// Returns the node ID N of the address 10.1.N.2 or 10.2.N.2.
fn node_of(address: SocketAddr) -> Option<u8> {
    match address.ip() {
        IpAddr::V4(address) => Some(address.octets()[2]),
        IpAddr::V6(_) => None,
    }
}
