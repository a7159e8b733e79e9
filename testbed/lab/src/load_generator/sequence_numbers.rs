//! Detects duplicate sequence numbers (Ns) in the data messages that a LAC receives for one session
//! (RFC 2661 §5.4). No number may repeat, even if different nodes send the messages.

/// How many numbers below the highest are remembered. This is half the sequence space, the range in which a
/// number is considered old.
const WINDOW_SIZE: u16 = 0x8000;
const WORDS: usize = 1 << 10;

/// Bitmap of the received sequence numbers.
#[derive(Clone, Debug)]
pub(crate) struct SeenSequenceNumbers {
    highest: Option<u16>,
    seen: Box<[u64; WORDS]>,
}

impl Default for SeenSequenceNumbers {
    fn default() -> Self {
        Self { highest: None, seen: Box::new([0; WORDS]) }
    }
}

impl SeenSequenceNumbers {
    /// Records `ns` and returns whether it was new.
    pub(super) fn insert(&mut self, ns: u16) -> bool {
        let highest = *self.highest.get_or_insert(ns);
        let step = ns.wrapping_sub(highest);
        if (1..WINDOW_SIZE).contains(&step) {
            for passed in 1..=step {
                // Forget the number that leaves the window, because it is valid again after wraparound.
                self.set(highest.wrapping_add(passed).wrapping_add(WINDOW_SIZE), false);
            }
            self.highest = Some(ns);
        }
        !self.set(ns, true)
    }

    /// Sets the bit for `ns` and returns its previous value.
    fn set(&mut self, ns: u16, seen: bool) -> bool {
        let word = &mut self.seen[usize::from(ns / 64)];
        let bit = 1 << (ns % 64);
        let before = *word & bit != 0;
        *word = if seen { *word | bit } else { *word & !bit };
        before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_sequence_number_is_a_duplicate_until_wraparound() {
        let mut numbers = SeenSequenceNumbers::default();
        let cases =
            [(0, true), (2, true), (1, true), (2, false), (0, false), (4096, true), (3, true), (1, false)];
        for (ns, new) in cases {
            assert_eq!(numbers.insert(ns), new, "{ns}");
        }
        for round in 0..3 {
            let first = if round == 0 { 4097 } else { 0 };
            assert!((first..=u16::MAX).all(|ns| numbers.insert(ns)), "round {round}");
            assert!((u16::MAX - 1000..=u16::MAX).all(|ns| !numbers.insert(ns)));
        }
    }
}
