//! Tests of tunnel switching on the fast path.

use holdfast_dataplane::downlink::V2_DATA_HEADERS_LEN;
use holdfast_dataplane::header;

use super::*;
use crate::mirror::{Content, PacketCopy};
use crate::samples::entries::{session_id, tunnel_id};

#[test]
#[ignore = "needs root: run by the test command"]
fn switched_frames_are_relayed_unchanged() {
    let lac = tunnel(4);
    let mut next = tunnel(5);
    next.peer = "203.0.113.7:1701".parse().expect("an address");
    next.local = Some("203.0.113.1:1701".parse().expect("an address"));
    let mut sessions = [ipv4_session(), session(5, 12, [10, 0, 0, 2])];
    sessions[0].is_mirrored = true;
    let mut bed = XdpFixture::new(&[lac.clone(), next.clone()], &sessions);
    shell("ip neigh replace 203.0.113.7 lladdr 02:00:00:00:00:07 dev core nud permanent");
    let ids = [(4, 11), (5, 12)].map(|(tunnel, session)| (tunnel_id(tunnel), session_id(session)));
    bed.apply(TableUpdate::OtherLeg(ids[0], Some(ids[1])));
    bed.apply(TableUpdate::OtherLeg(ids[1], Some(ids[0])));

    // An LCP Echo-Request: PPP control frames are switched on the fast path too.
    let frame = [0xff, 3, 0xc0, 0x21, 9, 1, 0, 8, 1, 2, 3, 4];
    let directions = [("access", &lac, &next, 0, 1), ("core", &next, &lac, 1, 0)];
    for (interface, from, to, own, other) in directions {
        for (with_length, offset_len) in [(false, 0), (true, 0), (false, 2), (true, 2)] {
            let mut payload = vec![if with_length { 0x40 } else { 0 }, 2];
            if with_length {
                payload.extend([0, 8 + offset_len + frame.len() as u8]);
            }
            payload.extend(ids[own].0.get().to_be_bytes());
            payload.extend(ids[own].1.get().to_be_bytes());
            if offset_len > 0 {
                payload[0] |= 0x02;
                let padded = [&payload[..], &[0, 2], &frame].concat();
                assert_eq!(bed.kernel.test_run(interface, &from_lac(from, 0x49, &padded)).0, PASS);
                payload.extend([0, 0]);
            }
            payload.extend(frame);
            let (verdict, out) = bed.kernel.test_run(interface, &from_lac(from, 0x49, &payload));
            assert_eq!(verdict, REDIRECT, "{:?}", bed.kernel.outcome_counts());
            let mut expected = [&[0; V2_DATA_HEADERS_LEN][..], &frame].concat();
            let session = 0x7000 | ids[other].1.get();
            let start = header::write_data(
                &mut expected,
                V2_DATA_HEADERS_LEN,
                0x7000 | to.tunnel.get(),
                session,
                None,
            );
            let mut back = to.clone();
            (back.peer, back.local) = (to.local.expect("an address"), Some(to.peer));
            // The DSCP is kept. The ECN field is not, because the next peer may not propagate marks.
            let mut expected = from_lac(&back, 0x48, &expected[start..]);
            expected.resize(expected.len().max(MIN_FRAME_LEN), 0);
            // Ignore the Identification, DF and the checksums, which the XDP program sets differently.
            let same = |frame: &[u8]| [&frame[14..18], &frame[22..24], &frame[26..40], &frame[42..]].concat();
            assert_eq!(same(&out), same(&expected));
        }
        let counted = &sessions[own].shared.totals();
        assert_eq!((counted.received_packets, counted.received_octets), (4, 48));
    }
    let sent = sessions.map(|session| session.shared.totals().sent_octets);
    assert_eq!(sent, [48, 48]);
    let mut copies = bed.kernel.copies.take().expect("the maps");
    let copy = || PacketCopy { session: ids[0], content: Content::PppFrame, bytes: frame.to_vec() };
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| copies.next())), [(); 8].map(|()| copy()));

    // Without the other leg, the frame goes to the slow path.
    bed.apply(TableUpdate::RemoveSession(ids[1].0, ids[1].1));
    let payload = [&[0, 2, 0, 4, 0, 11][..], &frame].concat();
    let (verdict, _) = bed.kernel.test_run("access", &from_lac(&lac, 0, &payload));
    assert_eq!(verdict, PASS);
}
