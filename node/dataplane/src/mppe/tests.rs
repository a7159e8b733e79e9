use std::collections::HashSet;
use std::net::IpAddr;

use proptest::prelude::*;

use super::key_chain::COUNTS;
use super::*;
use crate::DropReason;
use crate::samples::builder::ip_packet;

const UP: [u8; 16] = [1; 16];
const DOWN: [u8; 16] = [2; 16];
const SUBSCRIBER: [u8; 4] = [10, 0, 0, 1];

/// Builds a plaintext packet from `source`, with headroom for the MPPE header.
fn plaintext_packet(source: IpAddr) -> Vec<u8> {
    let (protocol, builder) = match source {
        IpAddr::V4(_) => (0x21, ip_packet(source, [192, 0, 2, 9], 64)),
        IpAddr::V6(_) => (0x57, ip_packet(source, [0x20; 16], 64)),
    };
    [vec![0, 0, 0, protocol], builder.udp(5, 5, &[7; 90])].concat()
}

/// A subscriber's sender, and the receiver of a node.
struct TestLink {
    peer: KeyChain,
    receiver: Receiver,
    thread: KeySearchBudget,
    now_ms: u64,
}

impl TestLink {
    fn new() -> Self {
        Self {
            peer: KeyChain::new(&UP),
            receiver: Receiver::new(KeyChain::new(&UP)),
            thread: KeySearchBudget::default(),
            now_ms: 1,
        }
    }

    fn receive(&mut self, packet: &mut [u8]) -> Result<(), DropReason> {
        let is_own = |source| source == IpAddr::from(SUBSCRIBER);
        self.receiver.decrypt(self.now_ms, &mut self.thread, packet, is_own)
    }

    /// The subscriber's next `lost` packets are lost, and the one after them arrives.
    fn send(&mut self, lost: u64, clear: &[u8]) -> Result<(), DropReason> {
        let mut packet = clear.to_vec();
        self.peer.advance_to(self.peer.next() + lost);
        self.peer.encrypt(&mut packet);
        self.receive(&mut packet)?;
        assert_eq!(packet[HEADER..], clear[HEADER..]);
        Ok(())
    }

    fn ping(&mut self, lost: u64) -> Result<(), DropReason> {
        self.send(lost, &plaintext_packet(SUBSCRIBER.into()))
    }

    fn forge(&mut self, count: u64) -> Result<(), DropReason> {
        let mut packet = plaintext_packet(SUBSCRIBER.into());
        packet[..HEADER].copy_from_slice(&(0x9000 | (count % COUNTS) as u16).to_be_bytes());
        self.receive(&mut packet)
    }
}

#[test]
fn decrypts_ipv4_and_ipv6_across_gaps_and_count_wraparound() {
    let mut line = TestLink::new();
    let link_local = plaintext_packet("fe80::7".parse().expect("valid address"));
    let foreign = plaintext_packet([198, 51, 100, 1].into());
    let mut compressed = plaintext_packet(SUBSCRIBER.into());
    compressed.remove(HEADER);
    let padded = [&plaintext_packet(SUBSCRIBER.into())[..], &[0; 9]].concat();
    for lost in [0, 1, 9, 2_000, 3_000, 0, 4_095, 4_096, 8_000] {
        for packet in [&link_local, &foreign, &compressed, &padded] {
            line.now_ms += 2_000;
            assert_eq!(line.send(lost, packet), Ok(()), "after {lost} lost packets");
        }
    }
}

#[test]
fn large_coherency_count_jump_is_rejected_for_a_foreign_ipv6_source() {
    let (mut line, foreign) =
        (TestLink::new(), plaintext_packet("2001:db8::1".parse().expect("valid address")));
    assert_eq!(line.send(3, &foreign), Ok(()));
    assert_eq!(line.send(100, &foreign), Err(DropReason::Undecryptable));
    line.now_ms += 100;
    assert_eq!(line.ping(0), Ok(()));
}

#[test]
fn late_replayed_and_malformed_packets_change_nothing() {
    let mut line = TestLink::new();
    let mut late = plaintext_packet(SUBSCRIBER.into());
    line.peer.encrypt(&mut late);
    assert_eq!(line.ping(0), Ok(()));
    assert_eq!(line.receive(&mut late.clone()), Err(DropReason::SequenceOld));
    line.now_ms += 60_000;
    for packet in [&late[..], &[], &[0x90], &[0x90, 2], &[0x90, 2, 0], &[0x10, 2, 0, 0x21]] {
        assert_eq!(line.receive(&mut packet.to_vec()), Err(DropReason::Undecryptable));
    }
    assert_eq!(line.ping(0), Ok(()));
}

#[test]
fn forged_packets_cause_no_loss_and_only_bounded_work() {
    let mut line = TestLink::new();
    for count in 0..COUNTS {
        assert!(line.forge(count.wrapping_mul(2_731)).is_err());
        assert_eq!(line.ping(count % 3), Ok(()));
    }
    // No time has passed, so the search budget is used up. It refills over time.
    assert_eq!(line.ping(700), Err(DropReason::Undecryptable));
    line.now_ms += 50;
    assert_eq!(line.ping(0), Ok(()));
}

#[test]
fn key_search_resynchronises_despite_forged_packets() {
    let mut line = TestLink::new();
    line.peer.advance_to(3 * COUNTS + 77);
    for count in 0..20 {
        line.now_ms += 100;
        assert!(line.forge(count * 1_000).is_err());
    }
    let tries = (0..60).position(|_| {
        line.now_ms += 100;
        line.ping(0).is_ok()
    });
    assert!(tries.is_some_and(|tries| tries > 0), "{tries:?}");
    assert_eq!(line.ping(0), Ok(()));
}

/// Two nodes that share one session row, and the packet numbers that either has sent.
struct Cluster {
    row: KeyCheckpoint,
    nodes: [Cipher; 2],
    owner: usize,
    now: Duration,
    sent: Vec<u64>,
}

impl Cluster {
    fn new() -> Self {
        let row = KeyCheckpoint::new(&DOWN, &UP);
        Self {
            row,
            nodes: [Cipher::new(row), Cipher::new(row)],
            owner: 0,
            now: Duration::ZERO,
            sent: Vec::new(),
        }
    }

    fn commit(&mut self) {
        self.now += REQUEST_INTERVAL;
        let request = self.nodes[self.owner].poll_request(self.now);
        if let Some(row) = request.and_then(|request| self.row.after(&request)) {
            assert_eq!(row.after(&request.expect("it has a row")), None, "a duplicate changes nothing");
            self.row = row;
            self.nodes.iter_mut().for_each(|node| node.follow(row));
        }
    }

    /// Returns whether the packet was sent.
    fn send(&mut self, has_quorum: bool) -> bool {
        if !self.nodes[self.owner].has_key() {
            self.nodes[self.owner].note_waiting(self.now);
        }
        if has_quorum {
            self.commit();
        }
        let node = &mut self.nodes[self.owner];
        let has_key = node.has_key();
        if has_key {
            self.sent.push(node.send.next());
            node.encrypt(&mut [0; 4]);
        }
        has_key
    }

    fn hand_over(&mut self) {
        self.owner = 1 - self.owner;
        self.nodes[self.owner].take_over();
        self.commit();
    }
}

#[test]
fn handovers_of_an_idle_session_reserve_no_further_keys() {
    let mut cluster = Cluster::new();
    assert!((0..3_000).all(|_| cluster.send(true)));
    let row = cluster.row;
    (0..5).for_each(|_| cluster.hand_over());
    assert_eq!(cluster.row, row);
    assert!(cluster.send(true));
    assert_eq!(cluster.sent.last(), Some(&row.send.next()));
}

#[test]
fn without_a_quorum_sending_pauses_and_then_continues_without_a_gap() {
    let mut cluster = Cluster::new();
    assert!((0..2_000).all(|_| cluster.send(true)));
    let sent = (0..5_000).filter(|_| cluster.send(false)).count() as u64;
    assert!((BLOCK..=2 * BLOCK).contains(&sent), "{sent}");
    assert!(cluster.send(true));
    assert!(cluster.sent.iter().copied().eq(0..2_001 + sent));
}

#[test]
fn key_reservation_from_an_earlier_login_is_ignored() {
    let mut earlier = Cipher::new(KeyCheckpoint::new(&[8; 16], &[9; 16]));
    earlier.note_waiting(Duration::ZERO);
    let request = earlier.poll_request(Duration::ZERO).expect("a packet waits");
    assert_eq!(KeyCheckpoint::new(&DOWN, &UP).after(&request), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn handovers_never_reuse_a_key_and_skip_at_most_two_key_blocks(
        terms in prop::collection::vec((prop_oneof![0..3_u32, 0..1_500_u32], any::<bool>()), 1..10),
    ) {
        let mut cluster = Cluster::new();
        for (packets, has_quorum) in terms {
            (0..packets).for_each(|_| _ = cluster.send(has_quorum));
            cluster.hand_over();
        }
        prop_assert_eq!(cluster.sent.iter().collect::<HashSet<_>>().len(), cluster.sent.len());
        prop_assert!(cluster.sent.windows(2).all(|two| two[1] - two[0] <= 2 * BLOCK + 1));
    }
}
