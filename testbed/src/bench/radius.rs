//! A RADIUS server on loopback that accepts every login and acknowledges every accounting record, so that a benchmark
//! measures the LNS and not the server.
//!
//! It checks no password and no Message-Authenticator, because l2tpns sends none.

use std::collections::HashSet;
use std::hash::BuildHasher;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_aaa::radius::{Builder, Code, Packet};
use holdfast_config::radius_attributes::dictionary::{FRAMED_PROTOCOL_PPP, attribute, service_type};
use holdfast_host::{Error, Result};
use holdfast_lab::namespace::Namespace;

use super::BackgroundThreads;

/// The RADIUS shared secret.
pub(crate) const SECRET: &str = "bench";
/// User name pattern, with a number for the `%`. Each such user always gets the same IPv4 address, /64 and
/// /56 from [`FIXED_BLOCKS`].
pub(crate) const FIXED_USER: &str = "fixed%@isp.example";
pub(crate) const FIXED_BLOCKS: [&str; 3] = ["100.96.0.0/11", "3fff:1::/32", "3fff:2::/32"];
/// The standard authentication and accounting ports, used only inside a namespace.
const PORTS: [u16; 2] = [1812, 1813];
/// Acct-Status-Type (RFC 2866 §5.1).
const START: u32 = 1;
/// How often an idle thread checks the stop flag.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running server; it ends when dropped.
#[derive(Debug)]
pub(crate) struct MockRadiusServer {
    starts: Arc<AtomicUsize>,
    _threads: BackgroundThreads,
    ports: [u16; 2],
}

impl MockRadiusServer {
    /// Starts the server on free loopback ports. It leaves address assignment to the LNS.
    pub(crate) fn start() -> Result<Self> {
        let bind = || UdpSocket::bind((Ipv4Addr::LOCALHOST, 0));
        let sockets = [bind(), bind()].map(|bound| bound.map_err(|source| Error::io("RADIUS", source)));
        let [access, accounting] = sockets;
        Self::serve([access?, accounting?], None)
    }

    /// Starts the server on loopback in a namespace. It assigns consecutive addresses from `first`, if given.
    pub(crate) fn start_in(namespace: &Namespace, first: impl Into<Option<Ipv4Addr>>) -> Result<Self> {
        let bind = |port: u16| {
            let bound = namespace.enter(|| UdpSocket::bind((Ipv4Addr::LOCALHOST, port)))?;
            bound.map_err(|source| Error::io("RADIUS", source))
        };
        let [access, accounting] = PORTS.map(bind);
        Self::serve([access?, accounting?], first.into())
    }

    fn serve(sockets: [UdpSocket; 2], first: Option<Ipv4Addr>) -> Result<Self> {
        let starts = Arc::<AtomicUsize>::default();
        let (mut threads, mut ports) = (BackgroundThreads::default(), [0; 2]);
        for (socket, port) in sockets.into_iter().zip(&mut ports) {
            let prepared =
                socket.set_read_timeout(Some(STOP_POLL_INTERVAL)).and_then(|()| socket.local_addr());
            *port = prepared.map_err(|source| Error::io("RADIUS", source))?.port();
            let starts = starts.clone();
            threads.spawn(move |stop| answer_all(&socket, first, &starts, stop));
        }
        Ok(Self { starts, _threads: threads, ports })
    }

    /// The number of sessions whose accounting Start has arrived.
    pub(crate) fn starts(&self) -> usize {
        self.starts.load(Ordering::Relaxed)
    }

    /// Returns the `[[radius]]` section that points a node to this server.
    pub(crate) fn section(&self) -> String {
        let [auth, acct] = self.ports;
        format!(
            "[[radius]]\naddress = \"127.0.0.1\"\nauth_port = {auth}\nacct_port = {acct}\nsecret = \"{SECRET}\"\n"
        )
    }
}

fn answer_all(socket: &UdpSocket, first: Option<Ipv4Addr>, starts: &AtomicUsize, stop: &AtomicBool) {
    let mut buffer = [0; 4096];
    let mut next = first;
    let mut started = HashSet::new();
    while !stop.load(Ordering::Relaxed) {
        let (length, from) = match socket.recv_from(&mut buffer) {
            Ok(received) => received,
            // The read timed out, or a client closed its socket before the reply arrived.
            Err(error) if error.kind() != io::ErrorKind::InvalidInput => continue,
            Err(_) => return,
        };
        if let Some(session) = started_session(&buffer[..length])
            && started.insert(started.hasher().hash_one(session))
        {
            starts.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(octets) = answer(&buffer[..length], next) {
            if octets[0] == Code::ACCESS_ACCEPT.0 {
                next = next.map(|address| Ipv4Addr::from(u32::from(address) + 1));
            }
            // The client retransmits if the reply is lost.
            let _ = socket.send_to(&octets, from);
        }
    }
}

/// The Acct-Session-Id of an accounting Start.
fn started_session(request: &[u8]) -> Option<&str> {
    let request = Packet::parse(request).ok()?;
    let status = request.first(attribute::ACCT_STATUS_TYPE)?.u32().ok()?;
    let session = request.first(attribute::ACCT_SESSION_ID)?.text().ok()?;
    (status == START).then_some(session)
}

/// The number in a name like [`FIXED_USER`].
fn fixed_number(request: &Packet<'_>) -> Option<u32> {
    let (before, after) = FIXED_USER.split_once('%')?;
    let name = request.first(attribute::USER_NAME)?.text().ok()?;
    name.strip_prefix(before)?.strip_suffix(after)?.parse().ok()
}

fn add_fixed(reply: &mut Builder, number: u32) {
    let prefix = |block: u128, length: u8| {
        let address = block << 96 | u128::from(number) << (128 - length);
        ipnet::Ipv6Net::new_assert(address.into(), length)
    };
    let address = Ipv4Addr::new(100, 96, 0, 1).to_bits() + number;
    reply
        .ipv4(attribute::FRAMED_IP_ADDRESS, address.into())
        .prefix(attribute::FRAMED_IPV6_PREFIX, prefix(0x3fff_0001, 64))
        .prefix(attribute::DELEGATED_IPV6_PREFIX, prefix(0x3fff_0002, 56));
}

/// Builds the reply to a request. Returns `None` for any other packet.
pub(super) fn answer(request: &[u8], address: Option<Ipv4Addr>) -> Option<Vec<u8>> {
    let request = Packet::parse(request).ok()?;
    let code = match request.code() {
        Code::ACCESS_REQUEST => Code::ACCESS_ACCEPT,
        Code::ACCOUNTING_REQUEST => Code::ACCOUNTING_RESPONSE,
        _ => return None,
    };
    let mut reply = Builder::new(code, request.id());
    reply.message_authenticator();
    if code == Code::ACCESS_ACCEPT {
        reply
            .u32(attribute::SERVICE_TYPE, service_type::FRAMED)
            .u32(attribute::FRAMED_PROTOCOL, FRAMED_PROTOCOL_PPP);
        match (fixed_number(&request), address) {
            (Some(number), _) => add_fixed(&mut reply, number),
            (None, Some(address)) => _ = reply.ipv4(attribute::FRAMED_IP_ADDRESS, address),
            (None, None) => {}
        }
    }
    reply.finish_reply(SECRET.as_bytes(), &request.authenticator()).ok()
}

#[cfg(test)]
mod tests {
    use holdfast_aaa::radius::verify_reply;

    use super::*;

    #[test]
    fn access_accept_has_an_address_and_valid_authenticators() {
        let mut request = vec![1, 7, 0, 20];
        request.extend_from_slice(&[0xab; 16]);
        let octets = answer(&request, Some(Ipv4Addr::new(100, 64, 0, 2))).expect("a valid request");
        let reply = Packet::parse(&octets).expect("well formed");
        assert_eq!((reply.code(), reply.id()), (Code::ACCESS_ACCEPT, 7));
        let address = reply.first(attribute::FRAMED_IP_ADDRESS).expect("the reply has an address");
        assert_eq!(address.ipv4(), Ok(Ipv4Addr::new(100, 64, 0, 2)));
        assert!(verify_reply(&octets, SECRET.as_bytes(), &[0xab; 16], true).is_ok());
    }

    #[test]
    fn packets_other_than_requests_get_no_reply() {
        assert_eq!(answer(&[2; 20], None), None);
        assert_eq!(answer(&[1; 19], None), None);
    }
}
