//! Tests of sessions that change while another CPU is processing their packets.

use std::thread;
use std::time::{Duration, Instant};

use aya::Ebpf;

use super::*;
use crate::xdp::nic_attachment::index_of;
use crate::xdp::program::run_on_packet;

/// Test duration. A race needs a packet to be delayed between two instructions, which happens only a few
/// times in millions.
const TIME: Duration = Duration::from_secs(3);
/// Offset of the LAC's session ID in a downstream frame.
const SESSION_AT: usize = ETHERNET + 20 + 8 + 4;

/// The session that gets the packets, its neighbour in the maps, and one with a network that contains both addresses.
fn subscribers() -> [SessionEntry; 3] {
    let mut all = [1, 2, 3].map(|number| session(4, 10 + u16::from(number), [10, 0, 0, number]));
    all[2].routes = vec!["10.0.0.0/24".parse().expect("a network")];
    all
}

#[test]
#[ignore = "needs root: run by the test command"]
fn the_lookup_maps_of_an_earlier_process_are_emptied() {
    let mut sessions = subscribers();
    sessions[0].routes = vec!["2001:db8:7::/56".parse().expect("a network")];
    let bed = XdpFixture::new(&[tunnel_over(true)], &sessions);
    let deleted = || {
        let maps = bed.kernel.maps.lookups.iter();
        maps.map(|map| crate::xdp::map_cleanup::empty(map).expect("a map")).collect::<Vec<_>>()
    };
    // The IPv4 prefixes are the three addresses and a route. The address index needs no cleanup.
    assert_eq!(deleted(), [3, 0, 4, 1, 3, 0, 0]);
    assert_eq!(deleted(), [0; 7]);
}

/// Sends packets from the core to the first session while `change` runs repeatedly. Every packet that leaves must be in
/// that session, and be counted for it.
fn under_load(is_index_full: bool, mut change: impl FnMut(&mut XdpFixture, &[SessionEntry])) {
    let sessions = subscribers();
    let mut bed = super::lookups::fixture(is_index_full, &sessions);
    let mut program = bed.kernel.program.take().expect("XDP is loaded");
    let (delivered, misrouted) = thread::scope(|scope| {
        let load = scope.spawn(|| send(&mut program, &sessions[0]));
        while !load.is_finished() {
            change(&mut bed, &sessions);
        }
        load.join().expect("the kernel runs the program")
    });
    assert_eq!(misrouted, 0, "of {delivered} packets");
    assert!(delivered > 0);
    assert_eq!(sessions.map(|one| one.shared.totals().sent_packets), [delivered, 0, 0]);
}

/// Sends packets for the test's duration. Returns how many were forwarded to the session `to`, and how many
/// to another.
fn send(program: &mut Ebpf, to: &SessionEntry) -> (u64, u64) {
    let core = index_of("core").expect("the interface exists");
    let frame = ethernet(&swap_addresses(&udp(false, 4000, 7, 50)));
    let (started, mut delivered, mut misrouted) = (Instant::now(), 0, 0);
    while started.elapsed() < TIME {
        match run_on_packet(program, core, &frame) {
            (REDIRECT, out) if out[SESSION_AT..][..2] == (0x7000 | to.session.get()).to_be_bytes() => {
                delivered += 1
            }
            (REDIRECT, _) => misrouted += 1,
            (verdict, out) => assert_eq!((verdict, &out), (PASS, &frame)),
        }
    }
    (delivered, misrouted)
}

/// The kernel reuses the memory of a hash map entry immediately, even while an XDP program is reading it.
#[test]
#[ignore = "needs root: run by the test command"]
fn rewriting_map_keys_never_misdirects_a_packet() {
    under_load(true, |bed, sessions| {
        for (pair, session) in (0..).zip(&sessions[..2]) {
            let name = MapUpdate::Address(session.address.expect("an assigned address"), Some(pair * 2 + 1));
            bed.kernel.apply(&name).expect("a map");
        }
    });
}

#[test]
#[ignore = "needs root: run by the test command"]
fn session_updates_under_load_keep_delivery_and_counters_exact() {
    under_load(false, |bed, sessions| {
        for (mtu, sequencing) in [(1300, false), (1400, true), (1400, false)] {
            for session in &sessions[..2] {
                bed.apply(TableUpdate::Session(SessionEntry { mtu, sequencing, ..session.clone() }));
            }
        }
        bed.reclaim_slots();
    });
}
