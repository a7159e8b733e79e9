//! Property tests: coalescing followed by GSO reproduces every packet and keeps each flow in order.

use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    fn coalescing_then_splitting_keeps_packets_and_flow_order(steps in prop::collection::vec(any_packet_spec(), 0..60)) {
        let went_in = packets(&steps);
        let runs: Vec<_> = written(&went_in).iter().map(segments).collect();
        let came_out = runs.concat();
        prop_assert_eq!(came_out.len(), went_in.len());
        for packet in &went_in {
            let Some(of) = flow(packet).filter(|of| of != &[0]) else { continue };
            prop_assert_eq!(in_order(&came_out, &of), in_order(&went_in, &of));
        }
        let sorted = |mut packets: Vec<Vec<u8>>| { packets.sort(); packets };
        prop_assert_eq!(sorted(came_out), sorted(went_in));
    }

    #[test]
    fn arbitrary_bytes_pass_through_unchanged(heads in prop::collection::vec(
        (prop::sample::select(vec![&[0x45u8][..], &[0x60], &[0x46], &[]]), prop::collection::vec(any::<u8>(), 0..90)), 0..12)) {
        let went_in: Vec<Vec<u8>> = heads.into_iter().map(|(head, rest)| [head, &rest].concat()).collect();
        let mut came_out: Vec<_> = written(&went_in).iter().flat_map(segments).collect();
        let mut went_in = went_in;
        came_out.sort();
        went_in.sort();
        prop_assert_eq!(came_out, went_in);
    }
}
