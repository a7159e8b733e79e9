//! A mock RADIUS server whose replies each test scripts.

use std::collections::HashMap;
use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_aaa::radius::{Builder, Code, Packet, verify_request};
use holdfast_host::{Error, Result};
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::RcvBufForce;

use crate::bench::BackgroundThreads;

pub(super) const SECRET: &str = "scripted";
/// Read timeout, which bounds the time to stop the server.
const TICK: Duration = Duration::from_millis(50);
/// In bytes. Enough for thousands of requests.
const RECEIVE_BUFFER: usize = 8 << 20;

/// A received request.
pub(super) struct Request {
    pub(super) user: String,
    pub(super) octets: Vec<u8>,
    /// Number of identical packets received before this one.
    pub(super) repeats: usize,
}

/// A datagram to send back.
pub(super) struct Reply {
    octets: Vec<u8>,
    after: Duration,
}

/// A running server; it ends when dropped.
pub(super) struct Server {
    _thread: BackgroundThreads,
    pub(super) port: u16,
    requests: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Request {
    /// Builds a correctly signed reply.
    pub(super) fn reply(&self, code: Code, write: impl FnOnce(&mut Builder)) -> Reply {
        self.signed(code, SECRET, |builder| {
            builder.message_authenticator();
            write(builder);
        })
    }

    /// Builds a reply signed with `secret`. It has a Message-Authenticator only if `write` adds one.
    pub(super) fn signed(&self, code: Code, secret: &str, write: impl FnOnce(&mut Builder)) -> Reply {
        let request = Packet::parse(&self.octets).expect("a verified request");
        let mut builder = Builder::new(code, request.id());
        write(&mut builder);
        let octets = builder.finish_reply(secret.as_bytes(), &request.authenticator());
        Reply { octets: octets.expect("the reply fits"), after: Duration::ZERO }
    }
}

impl Reply {
    pub(super) fn after(self, after: Duration) -> Self {
        Self { after, ..self }
    }

    /// Builds a reply from raw attribute bytes, with a valid authenticator, so that only the attributes are
    /// malformed.
    pub(super) fn with_attributes(request: &Request, code: Code, attributes: &[u8]) -> Self {
        use md5::{Digest, Md5};
        let packet = Packet::parse(&request.octets).expect("a verified request");
        let length = u16::try_from(20 + attributes.len()).expect("short").to_be_bytes();
        let mut octets = vec![code.0, packet.id(), length[0], length[1]];
        octets.extend(packet.authenticator());
        octets.extend(attributes);
        let signature = Md5::new().chain_update(&octets).chain_update(SECRET).finalize();
        octets[4..20].copy_from_slice(&signature);
        Self { octets, after: Duration::ZERO }
    }
}

impl Server {
    /// Starts a server on an unused port. `script` computes the replies to a request.
    pub(super) fn start(script: impl FnMut(&Request) -> Vec<Reply> + Send + 'static) -> Result<Self> {
        Self::start_on(0, script)
    }

    pub(super) fn start_on(
        port: u16,
        script: impl FnMut(&Request) -> Vec<Reply> + Send + 'static,
    ) -> Result<Self> {
        let io = |source| Error::io("scripted RADIUS server", source);
        let socket = UdpSocket::bind(("127.0.0.1", port)).map_err(io)?;
        socket.set_read_timeout(Some(TICK)).map_err(io)?;
        // Drop no requests: a real server reads its socket promptly, even if it is slow to reply.
        setsockopt(&socket, RcvBufForce, &RECEIVE_BUFFER).map_err(|error| io(error.into()))?;
        let port = socket.local_addr().map_err(io)?.port();
        let (mut thread, requests) = (BackgroundThreads::default(), Arc::default());
        let received = Arc::clone(&requests);
        thread.spawn(move |stop| serve(&socket, script, stop, &received));
        Ok(Self { _thread: thread, port, requests })
    }

    /// Returns all valid requests received so far.
    pub(super) fn requests(&self) -> Vec<Vec<u8>> {
        self.requests.lock().expect("no panic while they are locked").clone()
    }
}

fn serve(
    socket: &UdpSocket,
    mut script: impl FnMut(&Request) -> Vec<Reply>,
    stop: &AtomicBool,
    requests: &Mutex<Vec<Vec<u8>>>,
) {
    let mut buffer = [0; 4096];
    let mut seen: HashMap<Vec<u8>, usize> = HashMap::new();
    while !stop.load(Ordering::Relaxed) {
        let Ok((length, from)) = socket.recv_from(&mut buffer) else {
            continue;
        };
        let octets = buffer[..length].to_vec();
        let Ok(packet) = verify_request(&octets, SECRET.as_bytes()) else {
            continue;
        };
        let user = packet.first(1).map(|name| String::from_utf8_lossy(name.value).into_owned());
        let times = seen.entry(octets.clone()).or_default();
        let repeats = *times;
        *times += 1;
        requests.lock().expect("no panic while they are locked").push(octets.clone());
        let request = Request { user: user.unwrap_or_default(), octets: octets.clone(), repeats };
        for reply in script(&request) {
            std::thread::sleep(reply.after);
            let _ = socket.send_to(&reply.octets, from);
        }
    }
}
