//! One connection to a RADIUS server, over UDP or TLS.

use std::io;
use std::sync::Arc;

use holdfast_aaa::radius::client::{EndpointId, EndpointSettings};
use holdfast_config::Transport;
use holdfast_io::tasks::Task;
use socket2::{SockAddr, SockRef};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::{SocketEvent, server_name, tls, udp};

const TASK: Task = Task::essential("radius-connection");

/// Packets that wait for a TLS stream; more are dropped.
const STREAM_QUEUE: usize = 256;

/// A UDP socket or a TLS stream to a server. Dropping it closes the connection.
pub(super) struct RadiusConnection {
    number: u64,
    sink: PacketSink,
    task: JoinHandle<()>,
}

enum PacketSink {
    Udp(Arc<UdpSocket>, SockAddr),
    Stream(mpsc::Sender<Arc<[u8]>>),
}

impl RadiusConnection {
    /// Opens the connection. A TLS stream connects in the background.
    pub(super) fn open(
        settings: &EndpointSettings,
        key: (EndpointId, u16),
        number: u64,
        arrivals: mpsc::Sender<SocketEvent>,
    ) -> io::Result<Self> {
        let (sink, task) = match &settings.transport {
            Transport::Udp => {
                let socket = Arc::new(udp::open(settings.address)?);
                let context = (socket.clone(), settings.address, key, arrivals);
                let task = TASK.spawn(&context, |(socket, server, key, arrivals)| {
                    udp::receive(socket, server, key, arrivals)
                });
                (PacketSink::Udp(socket, settings.address.into()), task)
            }
            Transport::Tls(files) => {
                let (packets, queue) = mpsc::channel(STREAM_QUEUE);
                let config = tls::config(files, settings.address).map_err(io::Error::other)?;
                let name = server_name::handshake_name(
                    &tls::expected_name(files, settings.address),
                    settings.address,
                );
                let run =
                    tls::run_connection(settings.address, config, name, queue, key, number, arrivals.clone());
                let task = async move {
                    if TASK.catch_async(run).await.is_none() {
                        // The client then opens a new connection.
                        let ((endpoint, socket), why) = (key, "internal error".to_owned());
                        let _ = arrivals
                            .send(SocketEvent::Ended { endpoint, socket, connection: number, why })
                            .await;
                    }
                };
                (PacketSink::Stream(packets), tokio::spawn(task))
            }
        };
        Ok(Self { number, sink, task })
    }

    /// Distinguishes successive connections that have the same key.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Sends a packet without blocking. Returns false on failure.
    pub(super) fn send(&self, octets: Arc<[u8]>) -> bool {
        match &self.sink {
            // Bypass tokio, which treats a new socket as not writable until it has been polled. The first
            // packet would otherwise be lost.
            PacketSink::Udp(socket, server) => SockRef::from(&**socket).send_to(&octets, server).is_ok(),
            PacketSink::Stream(packets) => packets.try_send(octets).is_ok(),
        }
    }
}

impl Drop for RadiusConnection {
    fn drop(&mut self) {
        self.task.abort();
    }
}
