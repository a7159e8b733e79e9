//! One TLS connection between members: its socket options, the reading of frames, and the initial Hello exchange.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Hello;
use super::frame::{self, DecodedFrame, LENGTH_OCTETS};
use super::limits::{FRAME_OCTETS_MAX, RAFT_FRAME_OCTETS_MAX, READ_TIMEOUT, UNACKNOWLEDGED_TIMEOUT};
use super::refusal::ConnectionRefusal;
use super::tls::{self, CertificateIdentity};

/// A frame is read in chunks of this many bytes, so that its untrusted length prefix cannot force a large
/// allocation.
const READ_CHUNK_BYTES: usize = 64 * 1024;

/// Why a connection failed or ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    /// Nothing listens at the member's address.
    #[error(
        "connection refused; check that the member is running and that its [[member]] address is correct"
    )]
    NotListening,
    /// The member's DNS name does not resolve.
    #[error("cannot resolve the [[member]] host name {0}: {1}")]
    Unresolved(String, String),
    /// The network failed, or the peer's process exited.
    #[error("{0}")]
    Io(io::Error),
    /// The peer rejected this node's certificate.
    #[error("the peer refused this node; see the peer's log for the reason")]
    RefusedByPeer,
    /// The connection timed out.
    #[error(
        "the peer does not answer; check that it is running, that its [[member]] address is correct and that \
         firewalls allow TCP and UDP"
    )]
    TimedOut,
    /// The peer closed the connection cleanly.
    #[error("the peer closed the connection")]
    Closed,
    /// This node rejected the peer.
    #[error("{0}")]
    Refused(#[from] ConnectionRefusal),
}

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> Self {
        if let Some(refusal) = tls::refusal(&error) {
            return Self::Refused(refusal);
        }
        if tls::is_rejection_by_peer(&error) {
            return Self::RefusedByPeer;
        }
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::NotListening,
            io::ErrorKind::UnexpectedEof => Self::Closed,
            io::ErrorKind::TimedOut => Self::TimedOut,
            _ => Self::Io(error),
        }
    }
}

/// Sets the TCP options that detect a dead peer within two seconds, even on an idle connection.
pub(super) fn set_options(stream: &TcpStream) -> io::Result<()> {
    let second = Duration::from_secs(1);
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(second).with_interval(second).with_retries(1))?;
    socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED_TIMEOUT))
}

/// Reads the next frame incrementally, and enforces the size limit for its type.
pub(super) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Result<DecodedFrame, ConnectionError> {
    let mut length = [0; LENGTH_OCTETS];
    read_exact_with_timeout(stream, &mut length).await?;
    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    if length == 0 {
        return Ok(DecodedFrame::Beat);
    }
    if length > RAFT_FRAME_OCTETS_MAX {
        return Err(too_long(length));
    }
    let mut first = [0];
    read_exact_with_timeout(stream, &mut first).await?;
    if length > frame::max_length(first[0]) {
        return Err(too_long(length));
    }
    let mut octets = Vec::with_capacity(length.min(READ_CHUNK_BYTES));
    octets.push(first[0]);
    while octets.len() < length {
        let missing = (length - octets.len()).min(READ_CHUNK_BYTES) as u64;
        let mut part = (&mut *stream).take(missing);
        let read = timeout(READ_TIMEOUT, part.read_buf(&mut octets)).await;
        if read.map_err(|_| ConnectionError::TimedOut)?? == 0 {
            return Err(ConnectionError::Closed);
        }
    }
    frame::decode(&octets).map_err(|error| ConnectionRefusal::Protocol(error.to_string()).into())
}

async fn read_exact_with_timeout(
    stream: &mut (impl AsyncRead + Unpin),
    octets: &mut [u8],
) -> Result<(), ConnectionError> {
    let read = timeout(READ_TIMEOUT, stream.read_exact(octets)).await;
    read.map_err(|_| ConnectionError::TimedOut)??;
    Ok(())
}

fn too_long(length: usize) -> ConnectionError {
    ConnectionRefusal::Protocol(format!("a frame of {length} bytes is too long")).into()
}

pub(super) async fn write_hello(
    stream: &mut (impl AsyncWrite + Unpin),
    hello: &Hello,
) -> Result<(), ConnectionError> {
    let octets = frame::encode_hello(hello).map_err(|error| {
        ConnectionRefusal::Protocol(format!("cannot encode the local Hello message: {error}"))
    })?;
    stream.write_all(&octets).await?;
    stream.flush().await?;
    Ok(())
}

/// Reads the peer's Hello, and checks it against the identity in the peer's certificate.
pub(super) async fn read_hello(
    stream: &mut (impl AsyncRead + Unpin),
    certified: &CertificateIdentity,
) -> Result<Hello, ConnectionError> {
    let refuse = |text: &str| Err(ConnectionRefusal::Protocol(text.to_owned()).into());
    match read(stream).await? {
        DecodedFrame::Hello(hello) if hello.node != certified.node => {
            refuse("the node ID in the peer's Hello message does not match its certificate")
        }
        DecodedFrame::Hello(hello) if hello.cluster_id != certified.cluster_id => {
            refuse("the cluster ID in the peer's Hello message does not match its certificate")
        }
        DecodedFrame::Hello(hello) => Ok(hello),
        DecodedFrame::Beat
        | DecodedFrame::LaneConfirmed(_)
        | DecodedFrame::Frame(_)
        | DecodedFrame::Part(..) => refuse("the peer's first message was not a Hello"),
    }
}

/// The peer's certificate, followed by its intermediate certificates. It is never empty.
#[derive(Clone, Debug)]
pub(super) struct PeerCertificateChain(pub(super) Vec<CertificateDer<'static>>);

/// Returns the peer's identity and certificate chain.
pub(super) fn peer_identity<Data>(
    connection: &rustls::ConnectionCommon<Data>,
) -> Result<(CertificateIdentity, PeerCertificateChain), ConnectionError> {
    let shown = connection.peer_certificates().unwrap_or_default();
    let certificate = shown.first();
    let certificate = certificate
        .ok_or_else(|| ConnectionRefusal::Certificate("the peer presented no certificate".to_owned()))?;
    let owned = shown.iter().map(|certificate| certificate.clone().into_owned());
    Ok((CertificateIdentity::of(certificate)?, PeerCertificateChain(owned.collect())))
}

/// Converts `address` to an IPv4-mapped address if it is IPv4 and `local` is IPv6.
pub(super) fn map_to_local_family(local: SocketAddr, address: SocketAddr) -> SocketAddr {
    match (local, address) {
        (SocketAddr::V6(_), SocketAddr::V4(v4)) => {
            SocketAddr::new(v4.ip().to_ipv6_mapped().into(), v4.port())
        }
        _ => address,
    }
}

const _: () = assert!(FRAME_OCTETS_MAX < RAFT_FRAME_OCTETS_MAX);
