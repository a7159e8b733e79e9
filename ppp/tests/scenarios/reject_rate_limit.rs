//! Tests the rate limit on Protocol-Reject and Code-Reject (RFC 1661 §5.6, §5.7).

use holdfast_ppp::Counter;

use crate::fixture::*;

/// Sends a burst of `frames` packets, and returns how many get a reply with the code `answer`.
fn count_rejects(bench: &mut LinkFixture, protocol: u16, code: u8, frames: u32, answer: u8) -> usize {
    let mut rejections = 0;
    for _ in 0..frames {
        let output = bench.input(protocol, code, 1, &[1, 2]);
        assert!(output.len() <= 1, "{output:?}");
        rejections += usize::from(matches!(output[..], [LinkOutput::Packet(_, with, ..)] if with == answer));
    }
    rejections
}

#[test]
fn rejects_are_rate_limited() {
    for (protocol, code, answer) in
        [(0x8281, REQUEST, PROTOCOL_REJECT), (LCP, 99, CODE_REJECT), (IPCP, 99, CODE_REJECT)]
    {
        let (mut bench, _) = LinkFixture::open(config_without_auth());
        assert_eq!(count_rejects(&mut bench, protocol, code, 100, answer), 8);
        assert_eq!(count_rejects(&mut bench, protocol, code, 100, answer), 0);
        let discarded = bench.counts.iter().filter(|count| **count == Counter::Discarded);
        assert_eq!(discarded.count(), 192);
        // After the burst, one reject is sent per second. A pause restores the full burst.
        for _ in 0..3 {
            bench.now += seconds(1);
            assert_eq!(count_rejects(&mut bench, protocol, code, 5, answer), 1);
        }
        bench.now += seconds(60);
        assert_eq!(count_rejects(&mut bench, protocol, code, 20, answer), 8);
        assert!(bench.link.row().is_some());
    }
}

#[test]
fn protocol_rejects_and_code_rejects_share_one_rate_limit() {
    let (mut bench, _) = LinkFixture::open(config_without_auth());
    assert_eq!(count_rejects(&mut bench, 0x8281, REQUEST, 5, PROTOCOL_REJECT), 5);
    assert_eq!(count_rejects(&mut bench, IPCP, 99, 5, CODE_REJECT), 3);
    // Other packets are still answered.
    assert_eq!(bench.input(LCP, ECHO, 1, &[0; 4]).len(), 1);
}
