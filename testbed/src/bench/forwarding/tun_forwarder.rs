//! Forwards IP packets between a TUN device and the L2TP data messages of one session, using GSO and GRO.
//!
//! In the LAC namespace, this makes the kernel a real TCP endpoint. Super-packets from the device are
//! segmented and sent with UDP_SEGMENT. Packets received with UDP_GRO are coalesced and written to the
//! device. In place of the server, it is the "bare forwarder": a baseline with offloads but no session table,
//! checks or counters.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{SocketAddrV4, UdpSocket};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use holdfast_host::{Error, Result};
use holdfast_lab::namespace::Namespace;
use nix::cmsg_space;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn, recvmsg, sendmsg};
use nix::sys::uio::writev;
use tun_rs::{DeviceBuilder, IDEAL_BATCH_SIZE, SyncDevice, VIRTIO_NET_HDR_LEN};

use super::coalesce::{self, CoalescedSegments, first_run};
use super::cores;
use super::packet::{ENCAPSULATION, inner_packet};

/// Buffer size for a super-packet or a received burst.
const SUPER_PACKET: usize = 65_535;
/// MTU for inner packets, small enough that outer packets are never fragmented.
pub(crate) const MTU: u16 = 1400;
/// Maximum segments per burst, which is the limit of older kernels.
const SEGMENTS: usize = 64;
/// Maximum bytes per burst, so that it fits in a UDP datagram.
const BURST: usize = 65_000;
/// How often an idle thread checks the stop flag.
const POLL_TIMEOUT_MS: u16 = 100;

/// The L2TP side of a [`TunForwarder`].
#[derive(Debug)]
pub(crate) struct TunnelEndpoint {
    /// Must be in the same namespace as the TUN device.
    pub socket: UdpSocket,
    pub peer: SocketAddrV4,
    /// The L2TP and PPP headers of packets to the peer.
    pub header: [u8; ENCAPSULATION],
}

/// A running forwarder. Dropping it stops its threads and removes the TUN device.
#[derive(Debug)]
pub(crate) struct TunForwarder {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<io::Result<()>>>,
}

impl TunForwarder {
    /// Creates the TUN device `name` and starts one thread per direction, on the cores in `cpus`.
    pub(super) fn start(
        namespace: &Namespace,
        name: &str,
        ends: TunnelEndpoint,
        cpus: [usize; 2],
    ) -> Result<Self> {
        let io = |source| Error::io("the pump", source);
        let device = namespace.enter(|| {
            DeviceBuilder::new()
                .name(name)
                .mtu(MTU)
                .with(|builder| {
                    builder.offload(true).tx_queue_len(1000);
                })
                .build_sync()
        })?;
        let device = Arc::new(device.map_err(io)?);
        device.set_nonblocking(true).map_err(io)?;
        let stop = Arc::new(AtomicBool::new(false));
        let socket = ends.socket.try_clone().map_err(io)?;
        socket.set_nonblocking(true).map_err(io)?;
        let outward = {
            let (device, stop) = (device.clone(), stop.clone());
            move || forward_to_peer(&device, &ends, &stop)
        };
        let inward = {
            let stop = stop.clone();
            move || forward_to_device(&device, &socket, &stop)
        };
        Ok(Self { stop, threads: vec![spawn(cpus[0], outward), spawn(cpus[1], inward)] })
    }

    /// Returns the error of a thread that has failed.
    pub(super) fn check(&mut self) -> Result<()> {
        let Some(position) = self.threads.iter().position(JoinHandle::is_finished) else {
            return Ok(());
        };
        let outcome = self.threads.swap_remove(position).join().expect("a forwarding thread does not panic");
        outcome.map_err(|source| Error::io("the pump", source))
    }
}

impl Drop for TunForwarder {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // Callers get errors from `check`.
            let _ = thread.join();
        }
    }
}

fn spawn(core: usize, work: impl FnOnce() -> io::Result<()> + Send + 'static) -> JoinHandle<io::Result<()>> {
    std::thread::spawn(move || {
        cores::pin(&[core]).map_err(io::Error::other)?;
        work()
    })
}

/// Forwards packets from the device to the peer.
fn forward_to_peer(device: &SyncDevice, ends: &TunnelEndpoint, stop: &AtomicBool) -> io::Result<()> {
    let mut super_packet = vec![0; VIRTIO_NET_HDR_LEN + SUPER_PACKET];
    let mut segments = vec![vec![0; ENCAPSULATION + usize::from(MTU)]; IDEAL_BATCH_SIZE];
    for segment in &mut segments {
        segment[..ENCAPSULATION].copy_from_slice(&ends.header);
    }
    let mut sizes = vec![0; IDEAL_BATCH_SIZE];
    let peer = SockaddrIn::from(ends.peer);
    while !stop.load(Ordering::Relaxed) {
        match device.recv_multiple(&mut super_packet, &mut segments, &mut sizes, ENCAPSULATION) {
            Ok(count) => {
                let mut sent = 0;
                while sent < count {
                    let train = burst_len(&sizes[sent..count]);
                    send(&ends.socket, &peer, &segments[sent..sent + train], &sizes[sent..])?;
                    sent += train;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => wait(device.as_fd())?,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns how many leading packets fit in one GSO burst. They must have the same size, except that the last
/// may be shorter.
fn burst_len(sizes: &[usize]) -> usize {
    let first = sizes[0];
    let max_segments = (BURST / (first + ENCAPSULATION)).clamp(1, SEGMENTS);
    let same = sizes.iter().take(max_segments).take_while(|size| **size == first).count();
    let shorter = sizes.get(same).is_some_and(|size| *size < first);
    (same + usize::from(shorter)).min(max_segments)
}

fn send(socket: &UdpSocket, peer: &SockaddrIn, segments: &[Vec<u8>], sizes: &[usize]) -> io::Result<()> {
    let mut slices = [IoSlice::new(&[]); SEGMENTS];
    for ((slice, segment), size) in slices.iter_mut().zip(segments).zip(sizes) {
        *slice = IoSlice::new(&segment[..ENCAPSULATION + size]);
    }
    let segment = (ENCAPSULATION + sizes[0]) as u16;
    let control = [ControlMessage::UdpGsoSegments(&segment)];
    let sent = sendmsg(
        socket.as_raw_fd(),
        &slices[..segments.len()],
        if segments.len() > 1 { &control } else { &[] },
        MsgFlags::empty(),
        Some(peer),
    );
    match sent {
        Ok(_) => Ok(()),
        // A full queue drops packets, as on any network. ECONNREFUSED means that the server has just exited.
        Err(nix::errno::Errno::EAGAIN | nix::errno::Errno::ENOBUFS | nix::errno::Errno::ECONNREFUSED) => {
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

/// Forwards packets from the peer to the device.
fn forward_to_device(device: &SyncDevice, socket: &UdpSocket, stop: &AtomicBool) -> io::Result<()> {
    let mut burst = vec![0; SUPER_PACKET];
    while !stop.load(Ordering::Relaxed) {
        let Some((length, segment)) = receive(socket, &mut burst)? else {
            wait(socket.as_fd())?;
            continue;
        };
        let messages = burst[..length].chunks(segment.max(1));
        let packets: Vec<&[u8]> = messages.filter_map(inner_packet).collect();
        let mut written = 0;
        while written < packets.len() {
            let run = first_run(&packets[written..]).map_err(io::Error::other)?;
            let of_run = &packets[written..written + run.packets];
            write(device, &run, of_run)?;
            written += run.packets;
        }
    }
    Ok(())
}

/// Writes one run of coalesced segments to the device in one system call.
fn write(device: &SyncDevice, run: &CoalescedSegments, packets: &[&[u8]]) -> io::Result<()> {
    let mut slices = [IoSlice::new(&[]); 1 + coalesce::SEGMENTS];
    slices[0] = IoSlice::new(&run.header);
    for (slice, packet) in slices[1..].iter_mut().zip(packets) {
        *slice = IoSlice::new(&packet[run.skip..]);
    }
    match writev(device.as_fd(), &slices[..=packets.len()]) {
        // Drop the packet if the queue is full or the kernel rejects it as invalid.
        Ok(_) | Err(nix::errno::Errno::EAGAIN | nix::errno::Errno::EINVAL) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Receives a GRO burst. Returns its length and segment size, or `None` if nothing is queued.
fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<Option<(usize, usize)>> {
    let mut control = cmsg_space!(i32);
    let mut slices = [IoSliceMut::new(buffer)];
    let received =
        recvmsg::<SockaddrIn>(socket.as_raw_fd(), &mut slices, Some(&mut control), MsgFlags::empty());
    let message = match received {
        Ok(message) => message,
        Err(nix::errno::Errno::EAGAIN | nix::errno::Errno::ECONNREFUSED) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let segment = message.cmsgs()?.find_map(|control| match control {
        ControlMessageOwned::UdpGroSegments(octets) => usize::try_from(octets).ok(),
        _ => None,
    });
    Ok(Some((message.bytes, segment.unwrap_or(message.bytes))))
}

/// Waits until `descriptor` is readable, for at most `POLL_TIMEOUT_MS`.
fn wait(descriptor: BorrowedFd<'_>) -> io::Result<()> {
    let mut descriptors = [PollFd::new(descriptor, PollFlags::POLLIN)];
    match poll(&mut descriptors, PollTimeout::from(POLL_TIMEOUT_MS)) {
        Ok(_) | Err(nix::errno::Errno::EINTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_has_equal_sizes_except_for_the_last_packet() {
        let cases: [(&[usize], usize); 6] = [
            (&[1400, 1400, 900, 1400], 3),
            (&[1400, 1400, 1401], 2),
            (&[52], 1),
            (&[52, 60], 1),
            (&[1400; 100], 46),
            (&[52; 100], 64),
        ];
        for (sizes, expected) in cases {
            assert_eq!(burst_len(sizes), expected, "{sizes:?}");
        }
    }
}
