//! Accepts the TCP and TLS connections of an HTTP server, within its connection limit.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_io::tasks::Task;
use hyper::server::conn::http1;
use hyper_util::rt::TokioTimer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use super::{ConnectionSlot, ConnectionSlots, ReloadingCertificate};

/// Connections that may wait in the kernel to be accepted; the default of `net.core.somaxconn`, which caps it.
const BACKLOG: u32 = 4096;
/// The time limit for the TLS handshake, and for waiting for a request's headers.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a request line and its headers.
pub(crate) const HEAD_BYTES_MAX: usize = 16 * 1024;

/// A connection for health checks or metrics is closed after this time, even if it is active. Clients reconnect.
pub(super) const CONNECTION_LIFETIME_MAX: Duration = Duration::from_secs(3600);

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Opens a TCP listener. Must be called inside a tokio runtime.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// HTTP/1.1 with the limits on a request's headers.
pub fn http1() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(CLIENT_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    builder
}

/// Accepts connections and runs the handler `handler` for each, until it returns or the connection is evicted
/// for a new one.
pub async fn accept<F: Future<Output = ()> + Send>(
    listener: TcpListener,
    certificate: Option<Arc<ReloadingCertificate>>,
    slots: Arc<ConnectionSlots>,
    handler: impl Fn(Box<dyn Stream>, SocketAddr, Arc<ConnectionSlot>) -> F + Clone + Send + Sync + 'static,
) {
    while Task::optional("http")
        .must_restart(accept_all(&listener, certificate.clone(), &slots, handler.clone()))
        .await
    {}
}

async fn accept_all<F: Future<Output = ()> + Send>(
    listener: &TcpListener,
    certificate: Option<Arc<ReloadingCertificate>>,
    slots: &Arc<ConnectionSlots>,
    handler: impl Fn(Box<dyn Stream>, SocketAddr, Arc<ConnectionSlot>) -> F + Clone + Send + Sync + 'static,
) {
    loop {
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // The process is most likely out of file descriptors. Some will be freed, and clients wait in
                // the backlog until then.
                tracing::warn!(%error, "cannot accept an HTTP connection");
                sleep(Duration::from_millis(200)).await;
                continue;
            }
        };
        let (slot, certificate, handler) =
            (Arc::new(slots.take(client.ip()).await), certificate.clone(), handler.clone());
        tokio::spawn(async move {
            let connection = async {
                if let Some(stream) = handshake_if_tls(stream, certificate.as_deref()).await {
                    handler(stream, client, slot.clone()).await;
                }
            };
            tokio::select! {
                // A request that has arrived is answered before the connection is closed for another.
                biased;
                () = connection => {}
                () = slot.evicted() => {}
            }
        });
    }
}

async fn handshake_if_tls(
    stream: TcpStream,
    certificate: Option<&ReloadingCertificate>,
) -> Option<Box<dyn Stream>> {
    // A response in several TLS records must not wait for a delayed ACK.
    let _ = stream.set_nodelay(true);
    let Some(certificate) = certificate else {
        return Some(Box::new(stream));
    };
    let handshake = timeout(CLIENT_TIMEOUT, certificate.acceptor().accept(stream)).await.ok()?;
    let stream = handshake
        .inspect_err(|error| tracing::debug!(%error, "the TLS handshake with an HTTP client failed"));
    Some(Box::new(stream.ok()?))
}
