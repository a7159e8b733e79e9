//! Tests of batched sending over real sockets, including the fallback when the kernel rejects a burst.

use std::net::UdpSocket;
use std::time::Duration;

use super::*;
use crate::SocketGroup;

fn socket() -> ShardSocket {
    let any = "127.0.0.1:0".parse().expect("an address");
    let group = SocketGroup::open(&[any], 1).expect("a free port");
    let mut sockets = group.into_shards().into_iter().flatten();
    sockets.next().expect("one socket was opened")
}

fn lac() -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
    socket.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    socket
}

fn to(lac: &UdpSocket) -> Destination {
    Destination {
        via: IpsecPath::Plain,
        exceeds_path: false,
        socket: 0,
        to: lac.local_addr().expect("a bound socket"),
        source: Some([127, 0, 0, 1].into()),
        tos: 0,
    }
}

/// Queues datagrams of these sizes, each filled with its index.
fn push(batch: &mut SendBatch, lac: &UdpSocket, sizes: &[usize]) {
    for (number, size) in sizes.iter().enumerate() {
        batch.slot()[4..4 + size].fill(number as u8);
        batch.push(&to(lac), 4..4 + size, false);
    }
}

fn received(lac: &UdpSocket, sizes: &[usize]) {
    let mut buffer = [0; 2048];
    for (number, size) in sizes.iter().enumerate() {
        let length = lac.recv(&mut buffer).expect("a datagram arrives");
        assert_eq!(buffer[..length], vec![number as u8; *size]);
    }
}

#[test]
fn a_burst_arrives_as_the_datagrams_that_it_was_made_of() {
    let (socket, first, second) = ([socket()], lac(), lac());
    let mut batch = SendBatch::new(&socket);
    for sizes in [&[100][..], &[100, 100, 100, 7, 50, 50], &[1400; 46]] {
        push(&mut batch, &first, sizes);
        push(&mut batch, &second, sizes);
        let flushed = batch.flush(&socket);
        let sent = FlushResult { sent: 2 * sizes.len() as u64, ..FlushResult::default() };
        assert_eq!(flushed, sent);
        received(&first, sizes);
        received(&second, sizes);
    }
    assert_eq!(batch.flush(&socket), FlushResult::default());
}

/// A socket with checksums disabled rejects bursts (EINVAL), like a device without checksum offload (EIO).
#[test]
fn rejected_bursts_are_sent_singly_and_gso_is_suspended() {
    let (socket, lac) = ([socket()], lac());
    let mut batch = SendBatch::new(&socket);
    let mut messages = || {
        push(&mut batch, &lac, &[100, 100, 100, 40]);
        let messages = batch.bursts.all().len();
        let flushed = batch.flush(&socket);
        assert_eq!((flushed.sent, flushed.failed), (4, 0));
        received(&lac, &[100, 100, 100, 40]);
        messages
    };
    without_checksums(&socket[0], true);
    for _ in 0..GSO_FAILURES_MAX {
        assert_eq!(messages(), 1);
    }
    let rounds = GSO_RETRY_AFTER_DATAGRAMS.div_ceil(4);
    for _ in 0..rounds {
        assert_eq!(messages(), 4);
    }
    assert_eq!((messages(), messages()), (1, 4), "GSO is retried and refused");
    without_checksums(&socket[0], false);
    for _ in 1..rounds {
        assert_eq!(messages(), 4);
    }
    assert_eq!((messages(), messages()), (1, 1), "GSO is retried and accepted");
}

fn without_checksums(socket: &ShardSocket, without: bool) {
    let value = c_int::from(without);
    // SAFETY: the pointer and the length describe `value`.
    let result = unsafe {
        libc::setsockopt(
            socket.as_fd().as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_NO_CHECK,
            (&raw const value).cast(),
            size_of::<c_int>() as _,
        )
    };
    assert_eq!(result, 0);
}

#[test]
fn each_datagram_of_a_failed_burst_is_counted() {
    let (socket, lac) = ([socket()], lac());
    let mut batch = SendBatch::new(&socket);
    let foreign = Destination { source: Some([192, 0, 2, 77].into()), ..to(&lac) };
    for at in 0..5 {
        batch.push(&foreign, 0..if at < 4 { 100 } else { 30 }, false);
    }
    push(&mut batch, &lac, &[60, 60]);
    let flushed = batch.flush(&socket);
    assert_eq!((flushed.sent, flushed.failed, flushed.too_big), (2, 5, 0));
    received(&lac, &[60, 60]);
    assert_eq!(batch.sockets[0].refusals, 0, "the error is not a GSO refusal");
}

#[test]
fn send_buffer_fits_a_maximum_gso_packet_plus_one_datagram() {
    let (socket, lac) = ([socket()], lac());
    let mut batch = SendBatch::new(&socket);
    while batch.can_read_packet() {
        batch.push(&to(&lac), 0..9000, false);
        if batch.bursts.is_full() {
            batch.flush(&socket);
        }
    }
    assert!(batch.used > PACKET_AREA_SIZE, "the packet area is what fills the batch");
    batch.flush(&socket);
    batch.used = PACKET_AREA_SIZE;
    let at = batch.hold(65_535);
    assert_eq!((at, batch.is_full()), (PACKET_AREA_SIZE + VNET_HEADER, false));
    batch.push(&to(&lac), HEADROOM..SEND_SLOT, false);
    assert!(batch.is_full());
    batch.flush(&socket);
    assert_eq!((batch.used, batch.is_full()), (at + 65_535, false));
    batch.release();
    batch.flush(&socket);
    assert_eq!(batch.used, 0);
}
