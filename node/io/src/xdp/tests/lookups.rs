//! Tests that the address index and the kernel's maps find the same sessions.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use holdfast_dataplane::xdp::AddressIndex;

use super::*;

pub(super) fn fixture(is_index_full: bool, sessions: &[SessionEntry]) -> XdpFixture {
    let mut bed = XdpFixture::new(&[tunnel(4)], &[]);
    for block in (0..AddressIndex::nodes(CAPACITY)).filter(|_| is_index_full) {
        bed.kernel.index.set_address(Ipv4Addr::from(block << 8), None);
        let address = IpAddr::V6(Ipv6Addr::from(u128::from(block) << 72));
        bed.kernel.index.set_prefix(address.into(), None);
    }
    assert_eq!(bed.kernel.index.overflows() > 0, is_index_full);
    for session in sessions {
        bed.apply(TableUpdate::Session(session.clone()));
    }
    bed
}

/// Session 11 has networks that contain the sample packets' addresses. Session 12 has longer matches.
fn overlapping() -> [SessionEntry; 2] {
    let all: [(_, _, &[&str]); 2] =
        [(11, 9, &["10.0.0.0/29", "2020:2020::/32"]), (12, 1, &["2020:2020:2020:2020::/60"])];
    all.map(|(id, host, routes)| SessionEntry {
        ipv6: true,
        routes: routes.iter().map(|net| net.parse().expect("a prefix")).collect(),
        ..session(4, id, [10, 0, 0, host])
    })
}

/// Sends a packet of each family from the core and from session 11. Returns each session's upstream and
/// downstream totals.
fn exchange(bed: &mut XdpFixture, sessions: &[SessionEntry; 2]) -> [[u64; 2]; 2] {
    for is_v6 in [false, true] {
        bed.kernel.test_run("core", &ethernet(&reply(is_v6, 1, 100)));
        bed.kernel.test_run("access", &upstream(&udp(is_v6, 1, 7, 50)));
    }
    let totals = sessions.each_ref().map(|session| session.shared.totals());
    totals.map(|totals| [totals.received_packets, totals.sent_packets])
}

#[test]
#[ignore = "needs root: run by the test command"]
fn longest_match_gets_the_packets_whether_or_not_the_index_has_room() {
    for is_index_full in [false, true] {
        let sessions = overlapping();
        let mut bed = fixture(is_index_full, &sessions[..1]);
        assert_eq!(exchange(&mut bed, &sessions), [[2, 2], [0, 0]]);
        bed.apply(TableUpdate::Session(sessions[1].clone()));
        assert_eq!(exchange(&mut bed, &sessions), [[2, 2], [0, 2]]);
        assert_eq!(bed.count("source"), 2);
        for session in sessions.iter().rev() {
            bed.apply(TableUpdate::RemoveSession(session.tunnel, session.session));
            assert_eq!(exchange(&mut bed, &sessions), [[4, 4], [0, 2]]);
        }
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn indexed_sessions_need_no_hash_map_and_no_trie() {
    let sessions = overlapping();
    let mut bed = fixture(false, &sessions[..1]);
    for map in &bed.kernel.maps.lookups {
        crate::xdp::map_cleanup::empty(map).expect("a map");
    }
    assert_eq!(exchange(&mut bed, &sessions), [[2, 2], [0, 0]]);
}
