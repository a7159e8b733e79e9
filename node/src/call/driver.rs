//! The I/O of a test call: drives the state machine with a UDP socket, the clock, and the signals that end the call.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use holdfast_protocol::v3::Transport;
use tokio::net::UdpSocket;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use super::{CallOptions, CompletedStep, FailureReason, Output, TestCall, TestCallFailure, TestCallStep};

/// The largest possible datagram.
const DATAGRAM_MAX: usize = 65_535;

/// Places a call to `lns` from an ephemeral port, and hangs up again. Returns at most a few seconds after the
/// timeout, SIGINT or SIGTERM. `on_step` is called for each completed step. Returns `None` on success.
pub(crate) async fn dial(
    lns: SocketAddr,
    plan: CallOptions,
    on_step: impl FnMut(CompletedStep),
) -> Option<TestCallFailure> {
    let called = call(lns, plan, on_step).await;
    called.unwrap_or_else(|error| {
        Some(TestCallFailure {
            step: TestCallStep::Tunnel,
            reason: FailureReason::Unreachable(describe_socket_error(lns, &error)),
        })
    })
}

/// Runs the call. An `Err` is a local error that occurred before the call started.
async fn call(
    lns: SocketAddr,
    plan: CallOptions,
    mut on_step: impl FnMut(CompletedStep),
) -> io::Result<Option<TestCallFailure>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let is_over_ip = plan.v3.as_ref().is_some_and(|dialling| dialling.transport == Transport::Ip);
    let socket = if is_over_ip { connect_raw(lns)? } else { connect(lns).await? };
    let started = Instant::now();
    let mut call = TestCall::dial(Duration::ZERO, plan, rand::random::<[u8; 16]>());
    let mut buffer = vec![0; DATAGRAM_MAX];
    loop {
        while let Some(output) = call.poll_output() {
            match output {
                Output::Send(datagram) => {
                    if let Err(error) = socket.send(datagram.expose()).await {
                        call.handle_unreachable(started.elapsed(), describe_socket_error(lns, &error));
                    }
                }
                Output::Done(done) => on_step(done),
                Output::Over(failure) => return Ok(failure),
            }
        }
        tokio::select! {
            received = socket.recv(&mut buffer) => match received {
                Ok(length) => {
                    // A raw IPv4 socket delivers the IP header too.
                    let start = if is_over_ip && lns.is_ipv4() { usize::from(buffer[0] & 0x0f) * 4 } else { 0 };
                    call.handle_input(started.elapsed(), &buffer[start.min(length)..length]);
                }
                Err(error) => call.handle_unreachable(started.elapsed(), describe_socket_error(lns, &error)),
            },
            () = tokio::time::sleep_until(started + call.poll_timeout()) => {}
            _ = interrupt.recv() => call.hang_up(started.elapsed()),
            _ = terminate.recv() => call.hang_up(started.elapsed()),
        }
        call.handle_timeout(started.elapsed());
    }
}

/// Opens a connected UDP socket, so that the kernel drops datagrams from other senders and reports ICMP Port
/// Unreachable.
async fn connect(lns: SocketAddr) -> io::Result<UdpSocket> {
    let own: SocketAddr = match lns {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(own).await?;
    socket.connect(lns).await?;
    Ok(socket)
}

/// Opens a raw socket for L2TPv3 over IP (protocol 115). It sends and receives like a connected UDP socket.
fn connect_raw(lns: SocketAddr) -> io::Result<UdpSocket> {
    let socket = holdfast_io::socket::raw_socket(lns)
        .map_err(|error| io::Error::other(format!("IP protocol 115 needs root or CAP_NET_RAW: {error}")))?;
    socket.set_nonblocking(true)?;
    socket.connect(&SocketAddr::new(lns.ip(), 0).into())?;
    UdpSocket::from_std(socket.into())
}

fn describe_socket_error(lns: SocketAddr, error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::ConnectionRefused => format!("nothing is listening on UDP {lns} (ICMP port unreachable)"),
        _ => format!("cannot reach {lns}: {error}"),
    }
}
