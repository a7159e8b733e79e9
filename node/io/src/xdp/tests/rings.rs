//! Tests of the rings that take downstream packets above their rate limit.

use std::time::Duration;

use holdfast_dataplane::ip::set_checksum;
use holdfast_dataplane::rate::RateLimits;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};

use super::*;
use crate::clock;
use crate::xdp::{RING_PACKETS, RingBufferReader};

/// Builds a fixture whose session has exhausted its downstream rate limit, and opens one ring.
fn at_limit(mtu: u16) -> (XdpFixture, RingBufferReader) {
    let owner = SessionEntry { limits: RateLimits::new((0, 0), (40, 100)), mtu, ..dual_stack_session() };
    let mut bed = XdpFixture::new(&[tunnel(4)], &[owner]);
    let first = bed.kernel.test_run("core", &ethernet(&reply(false, 1, 1_400)));
    assert_eq!(first.0, REDIRECT);
    let rings = bed.kernel.rings.take().expect("the maps").open(1);
    (bed, rings.expect("the kernel has ring buffers").remove(0))
}

fn read(ring: &mut RingBufferReader, now: Duration) -> Vec<Vec<u8>> {
    let mut packets = Vec::new();
    ring.read(now, usize::MAX, |packet| {
        assert_eq!(packet.session, (4, 11));
        packets.push(packet.bytes.to_vec());
    });
    packets
}

#[test]
#[ignore = "needs root: run by the test command"]
fn packet_above_the_rate_reaches_the_ring_with_decremented_ttl() {
    let (mut bed, mut ring) = at_limit(1_492);
    let frame = ethernet(&reply(false, 1, 1_400));
    assert_eq!(bed.kernel.test_run("core", &frame), (PASS, frame.clone()), "the ring has no reader yet");
    assert_eq!(read(&mut ring, Duration::ZERO).len(), 0);

    for (is_v6, bytes) in [(false, 28), (false, 1_400), (true, 1_280)] {
        let mut packet = reply(is_v6, 1, bytes);
        let mut padded = ethernet(&packet);
        padded.resize(padded.len().max(MIN_FRAME_LEN), 0);
        assert_eq!(bed.kernel.test_run("core", &padded).0, DROP);
        packet[if is_v6 { 7 } else { 8 }] -= 1;
        if !is_v6 {
            set_checksum(&mut packet[..20]);
        }
        assert_eq!(read(&mut ring, Duration::ZERO), [packet]);
    }

    let taken = (0..2 * RING_PACKETS).take_while(|_| bed.kernel.test_run("core", &frame).0 == DROP);
    assert_eq!(taken.count(), RING_PACKETS);
    assert_eq!(bed.kernel.test_run("core", &frame), (PASS, frame.clone()));
    assert_eq!((bed.count("ring_full"), bed.count("rate_down")), (2, 0));
    assert_eq!(read(&mut ring, Duration::ZERO).len(), RING_PACKETS);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn all_packets_of_a_session_with_jumbo_frames_go_through_the_tun() {
    let (mut bed, mut ring) = at_limit(2_000);
    read(&mut ring, Duration::ZERO);
    assert_eq!(bed.kernel.test_run("core", &ethernet(&reply(false, 1, 100))).0, PASS);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn a_thread_polls_only_while_packets_keep_arriving() {
    let (mut bed, mut ring) = at_limit(1_492);
    let (start, frame) = (clock::since_boot(), ethernet(&reply(false, 1, 1_400)));
    let at = |ms| start + Duration::from_millis(ms);
    read(&mut ring, start);
    let polls_after = [10, 20, 21, 60].map(|ms| {
        bed.kernel.test_run("core", &frame);
        assert_eq!(read(&mut ring, at(ms)).len(), 1);
        ring.wait(at(ms + 5)) < Duration::MAX
    });
    assert_eq!(polls_after, [false, false, true, false]);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn a_thread_is_woken_once_for_each_sleep() {
    let (mut bed, mut ring) = at_limit(1_492);
    read(&mut ring, Duration::ZERO);
    // An edge-triggered wait returns only after a wake-up, although the ring stays readable.
    let epoll = Epoll::new(EpollCreateFlags::empty()).expect("a descriptor");
    epoll.add(&ring, EpollEvent::new(EpollFlags::EPOLLIN | EpollFlags::EPOLLET, 0)).expect("a ring");
    let mut voice_wakes_within = |ms: u16| {
        assert_eq!(bed.kernel.test_run("core", &ethernet(&reply(false, 1, 100))).0, DROP);
        epoll.wait(&mut [EpollEvent::empty()], ms).expect("no signal") == 1
    };
    for _ in 0..2 {
        assert!(!voice_wakes_within(20), "the thread is awake");
        ring.sleep_in(|| assert!(voice_wakes_within(10_000) && !voice_wakes_within(20)));
        ring.sleep_in(|| {});
    }
    assert_eq!(read(&mut ring, Duration::ZERO).len(), 6);
}
