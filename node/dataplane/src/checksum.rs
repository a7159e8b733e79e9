//! The Internet checksum (RFC 1071) and its incremental update (RFC 1624).

/// Bytes that [`sum`] adds per loop iteration.
const STEP: usize = 32;

/// Returns the one's-complement sum of `data` as big-endian words, not inverted. An odd last byte is padded
/// with zero.
///
/// The words are added in native byte order and the sum is swapped at the end. This is equivalent
/// (RFC 1071 §2 (B)) and lets the compiler vectorize the loop. The accumulators are too wide to overflow, and
/// an overflow check would prevent vectorization.
pub fn sum(data: &[u8]) -> u32 {
    let mut accumulators = [0u64; STEP / 4];
    let (steps, rest) = data.as_chunks::<STEP>();
    for step in steps {
        for (accumulator, word) in accumulators.iter_mut().zip(step.as_chunks().0) {
            *accumulator = accumulator.wrapping_add(u64::from(u32::from_ne_bytes(*word)));
        }
    }
    let mut total: u64 = accumulators.iter().sum();
    let (words, rest) = rest.as_chunks();
    for word in words {
        total += u64::from(u16::from_ne_bytes(*word));
    }
    if let [last] = rest {
        total += u64::from(u16::from_ne_bytes([*last, 0]));
    }
    u32::from(u16::from_be(fold(total) as u16))
}

/// Combines two partial sums. The first must cover an even number of bytes.
pub fn add(first: u32, second: u32) -> u32 {
    fold(u64::from(first) + u64::from(second))
}

/// Returns the sum of the TCP or UDP pseudo-header (RFC 9293 §3.1, RFC 768, RFC 8200 §8.1). `addresses` holds
/// the source and destination as in the IP header. `length` covers the transport header and payload.
pub fn pseudo_header(addresses: &[u8], protocol: u8, length: usize) -> u32 {
    add(sum(addresses), fold(u64::from(protocol) + length as u64))
}

/// Returns the checksum of `data`, whose checksum field must be zero.
pub fn of(data: &[u8]) -> u16 {
    !(sum(data) as u16)
}

/// Returns the checksum after a 16-bit value has changed from `old` to `new` (RFC 1624 equation 3).
///
/// Set `odd` if the value starts at an odd offset in the checksummed data. Both values are then byte-swapped,
/// which is valid because one's-complement addition is independent of byte order.
pub fn update(checksum: u16, old: u16, new: u16, odd: bool) -> u16 {
    let (old, new) = if odd { (old.swap_bytes(), new.swap_bytes()) } else { (old, new) };
    !(fold(u64::from(!checksum) + u64::from(!old) + u64::from(new)) as u16)
}

fn fold(mut total: u64) -> u32 {
    while total > 0xffff {
        total = (total & 0xffff) + (total >> 16);
    }
    total as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn matches_the_example_of_rfc_1071() {
        assert_eq!(sum(&[0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7]), 0xddf2);
    }

    #[test]
    fn pseudo_header_sum_matches_etherparse() {
        let mut packet = Vec::new();
        let udp = etherparse::PacketBuilder::ipv4([10, 1, 2, 3], [192, 0, 2, 9], 64).udp(4000, 53);
        udp.write(&mut packet, b"odd").expect("write to a Vec");
        let pseudo = pseudo_header(&packet[12..20], 17, packet.len() - 20);
        assert_eq!(add(pseudo, sum(&packet[20..])), 0xffff);
        packet[30] ^= 1;
        assert_ne!(add(pseudo, sum(&packet[20..])), 0xffff);
    }

    /// Reference implementation that adds one word at a time.
    fn reference_sum(data: &[u8]) -> u32 {
        let word = |pair: &[u8]| u64::from(pair[0]) << 8 | pair.get(1).map_or(0, |low| u64::from(*low));
        fold(data.chunks(2).map(word).sum())
    }

    #[test]
    fn the_largest_sums_do_not_overflow() {
        for length in [31, 32, 33, 65_535, 1 << 20] {
            assert_eq!(sum(&vec![0xff; length]), reference_sum(&vec![0xff; length]), "{length}");
        }
        assert_eq!((sum(&[0; 100]), sum(&[])), (0, 0));
    }

    proptest! {
        #[test]
        fn sum_matches_the_reference_implementation(data in prop::collection::vec(any::<u8>(), 0..300)) {
            prop_assert_eq!(sum(&data), reference_sum(&data));
        }

        #[test]
        fn incremental_update_matches_recomputation(mut data in prop::collection::vec(any::<u8>(), 4..80), at in 0usize..80, new: u16) {
            data[0] = 0x45; // Avoid all-zero data, where +0 and -0 would differ.
            let at = 1 + at % (data.len() - 2);
            let before = of(&data);
            let old = u16::from_be_bytes([data[at], data[at + 1]]);
            data[at..at + 2].copy_from_slice(&new.to_be_bytes());
            prop_assert_eq!(update(before, old, new, at % 2 == 1), of(&data));
        }
    }
}
