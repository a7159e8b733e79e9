//! The `peers` thread: opens the cluster sockets, runs the transport's tasks, and restarts a task that panics.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use holdfast_io::inter_node::wire;
use holdfast_io::tasks::Task;
use holdfast_telemetry::metrics::Counter;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;

use super::accept::Acceptor;
use super::datagram::{DecryptError, SEALED_OCTETS_MAX};
use super::dial::Dialler;
use super::handle::{Member, TransportState};
use super::limits::RECONNECT_BACKOFF;
use super::{PeerEventHandler, StartError};

/// The listening sockets. They are opened before the thread starts, so that the caller gets any error.
pub(super) struct Sockets {
    tcp: TcpListener,
    pub(super) udp: UdpSocket,
}

impl Sockets {
    /// Listens on `address`, TCP and UDP.
    pub(super) fn open(address: SocketAddr) -> io::Result<Self> {
        let (tcp, udp) = (TcpListener::bind(address)?, UdpSocket::bind(address)?);
        // The packet threads join this port later. The bind above has already failed if the port is in use.
        socket2::SockRef::from(&udp).set_reuse_port(true)?;
        tcp.set_nonblocking(true)?;
        udp.set_nonblocking(true)?;
        Ok(Self { tcp, udp })
    }
}

/// Starts the peers thread. It keeps a connection to each member from `to_dial` until that member is removed,
/// and exits when the sender of `stop` is dropped.
pub(super) fn start(
    shared: Arc<TransportState>,
    sockets: Sockets,
    events: Arc<dyn PeerEventHandler>,
    mut to_dial: UnboundedReceiver<Arc<Member>>,
    stop: oneshot::Receiver<()>,
) -> Result<JoinHandle<()>, StartError> {
    let acceptor = Arc::new(Acceptor {
        shared: shared.clone(),
        events: events.clone(),
        slots: Acceptor::handshake_slots(),
    });
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(StartError::Thread)?;
    let (tcp, udp) = {
        let _inside = runtime.enter();
        let tcp = tokio::net::TcpListener::from_std(sockets.tcp).map_err(StartError::Thread)?;
        let udp = tokio::net::UdpSocket::from_std(sockets.udp).map_err(StartError::Thread)?;
        (Arc::new(tcp), Arc::new(udp))
    };
    let body = move || {
        runtime.block_on(async {
            let dial = {
                let (shared, events) = (shared.clone(), events.clone());
                async move {
                    while let Some(member) = to_dial.recv().await {
                        spawn_dialler(member, shared.clone(), events.clone());
                    }
                }
            };
            tokio::spawn(dial);
            tokio::spawn(supervise("peers-accept", move || acceptor.clone().run(tcp.clone())));
            tokio::spawn(supervise("peers-datagrams", move || {
                receive(udp.clone(), shared.clone(), events.clone())
            }));
            // No value is ever sent. This completes when the sender is dropped.
            stop.await.unwrap_or_default();
        });
        // Dropping the runtime ends all tasks, and each removes its connection.
    };
    std::thread::Builder::new().name("peers".to_owned()).spawn(body).map_err(StartError::Thread)
}

fn spawn_dialler(member: Arc<Member>, shared: Arc<TransportState>, events: Arc<dyn PeerEventHandler>) {
    let dialler = Arc::new(Dialler { node: member.config.load().id, member, shared, events });
    tokio::spawn(supervise("peers-dial", move || {
        let dialler = dialler.clone();
        async move { dialler.run().await }
    }));
}

/// Runs a task and restarts it after a panic, so that one faulty peer cannot cut off the others. For the same
/// reason, the delay does not grow.
async fn supervise<F>(name: &'static str, task: impl Fn() -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    while Task::essential(name).catch_async(task()).await.is_none() {
        tracing::error!(name, "a task of the peers thread panicked; restarting the task");
        tokio::time::sleep(RECONNECT_BACKOFF.0).await;
    }
}

/// Receives and decrypts datagrams forever.
async fn receive(
    socket: Arc<tokio::net::UdpSocket>,
    shared: Arc<TransportState>,
    events: Arc<dyn PeerEventHandler>,
) {
    // The extra byte reveals oversized datagrams.
    let mut buffer = [0; SEALED_OCTETS_MAX + 1];
    loop {
        let Ok((length, address)) = socket.recv_from(&mut buffer).await else {
            // An ICMP error for an earlier send, or a lack of memory. Continue, but do not spin.
            tokio::time::sleep(Duration::from_millis(1)).await;
            continue;
        };
        if buffer[..length].starts_with(&wire::MAGIC) {
            // This node's packet threads do not run yet, and the sender falls back to the TLS connection.
            continue;
        }
        match shared.inbound_keys.decrypt(&buffer[..length]) {
            Ok((node, octets)) => {
                shared.metrics.count(Counter::PeersDatagramsReceived);
                events.on_datagram(node, octets);
            }
            Err(dropped) => {
                let (counter, text) = match dropped {
                    DecryptError::Unknown => (
                        Counter::PeersDatagramsRefused,
                        "dropped a datagram that no connected member authenticated",
                    ),
                    DecryptError::Replayed => {
                        (Counter::PeersDatagramsReplayed, "dropped a duplicate datagram")
                    }
                };
                shared.refusals.record_message(
                    &shared.metrics,
                    counter,
                    format_args!("{text} (from {address})"),
                );
            }
        }
    }
}
