//! RADIUS over TLS (RadSec, RFC 6614): packets follow each other on one stream. If the connection breaks, the next
//! packet opens a new one.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::radius::client::EndpointId;
use holdfast_aaa::radius::packet::{HEADER, MAX_PACKET_LEN};
use holdfast_config::values::pem;
use holdfast_config::{Config, TlsSettings, Transport};
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::SocketEvent;
use super::server_name::ServerNameVerifier;

/// Time limit for the TCP connect and the TLS handshake together.
const SETUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Idle time before the kernel sends TCP keepalives.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// The connection is closed if sent data stays unacknowledged for this long.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the setting's name and an error message for each RADIUS server whose TLS files cannot be loaded.
pub fn file_errors(node: &Config) -> impl Iterator<Item = (String, String)> {
    node.radius.iter().enumerate().filter_map(|(index, server)| {
        let Transport::Tls(files) = &server.transport else {
            return None;
        };
        // The address is only the expected name, which does not affect the files.
        let error = config(files, (std::net::Ipv4Addr::UNSPECIFIED, 0).into()).err()?;
        let text = format!("cannot set up TLS for the RADIUS server {}: {error}", server.host);
        Some((format!("radius[{index}]"), text))
    })
}

/// Builds the configuration for mutual TLS. The server's certificate must be signed by the CA and match the
/// server name.
///
/// # Errors
/// A certificate or key file is invalid. The message names the file.
pub fn config(files: &TlsSettings, address: SocketAddr) -> Result<Arc<ClientConfig>, String> {
    let wrong = |path: &Path, error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let mut roots = RootCertStore::empty();
    for certificate in pem::certificates(&files.ca)? {
        roots.add(certificate).map_err(|error| wrong(&files.ca, &error))?;
    }
    let (chain, key) = (pem::certificates(&files.certificate)?, pem::private_key(&files.key)?);
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let usual = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let verifier = ServerNameVerifier {
        usual: usual.build().map_err(|error| wrong(&files.ca, &error))?,
        name: expected_name(files, address),
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_auth_cert(chain, key)
        .map_err(|error| wrong(&files.certificate, &error))?;
    Ok(Arc::new(config))
}

/// Returns the configured server name, or else the server's IP address.
pub(super) fn expected_name(files: &TlsSettings, address: SocketAddr) -> String {
    let name = files.server_name.clone();
    name.unwrap_or_else(|| address.ip().to_string())
}

/// Connects, and then relays packets in both directions until the stream or the `packets` channel closes.
pub(super) async fn run_connection(
    address: SocketAddr,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
    mut packets: mpsc::Receiver<Arc<[u8]>>,
    (endpoint, socket): (EndpointId, u16),
    connection: u64,
    arrivals: mpsc::Sender<SocketEvent>,
) {
    let connected = tokio::time::timeout(SETUP_TIMEOUT, connect(address, config, name)).await;
    let ended = match connected {
        Ok(Ok(stream)) => exchange(stream, &mut packets, (endpoint, socket), &arrivals).await,
        Ok(Err(error)) => Err(error),
        Err(_) => Err(io::Error::other("timed out while connecting")),
    };
    let why = match ended {
        Ok(()) => "the server closed the connection".to_owned(),
        Err(error) => error.to_string(),
    };
    let ended = SocketEvent::Ended { endpoint, socket, connection, why };
    // Sending fails only if the client has stopped.
    let _ = arrivals.send(ended).await;
}

async fn connect(
    address: SocketAddr,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> io::Result<TlsStream<TcpStream>> {
    let tcp = TcpStream::connect(address).await?;
    tcp.set_nodelay(true)?;
    // TCP keepalives detect a broken path even while there are no requests.
    let socket = SockRef::from(&tcp);
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / 3).with_retries(3);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?;
    TlsConnector::from(config).connect(name, tcp).await
}

async fn exchange(
    stream: TlsStream<TcpStream>,
    packets: &mut mpsc::Receiver<Arc<[u8]>>,
    key: (EndpointId, u16),
    arrivals: &mpsc::Sender<SocketEvent>,
) -> io::Result<()> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let write = async {
        while let Some(packet) = packets.recv().await {
            writer.write_all(&packet).await?;
            writer.flush().await?;
        }
        Ok(())
    };
    let read = async {
        while let Some(octets) = read_packet(&mut reader).await? {
            let (endpoint, socket) = key;
            let reply = SocketEvent::Reply { endpoint, socket, octets };
            if arrivals.send(reply).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    tokio::select! {
        ended = write => ended,
        ended = read => ended,
    }
}

/// Reads one packet, delimited by the length in its header. Returns `None` at the end of the stream. An
/// invalid length is an error that closes the stream (RFC 6614 §3.4).
async fn read_packet(reader: &mut (impl tokio::io::AsyncRead + Unpin)) -> io::Result<Option<Vec<u8>>> {
    let mut octets = vec![0; 4];
    match reader.read_exact(&mut octets).await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    let length = usize::from(u16::from_be_bytes([octets[2], octets[3]]));
    if !(HEADER..=MAX_PACKET_LEN).contains(&length) {
        return Err(io::Error::other(format!(
            "received a RADIUS packet with an invalid length of {length} octets"
        )));
    }
    octets.resize(length, 0);
    reader.read_exact(&mut octets[4..]).await?;
    Ok(Some(octets))
}
