//! Tells data from keepalives by the size of a switched session's frames, for its Idle-Timeout.

/// The largest frame that is treated as a keepalive: an LCP echo with its magic number and four bytes of
/// data. Every IP packet is longer.
const KEEPALIVE_BYTES: u64 = 16;

/// A switched session's traffic, summed over both directions.
#[derive(Clone, Copy, Debug, Default)]
pub struct SwitchedTraffic {
    /// PPP frames.
    pub frames: u64,
    /// Total size of the frames.
    pub bytes: u64,
}

impl SwitchedTraffic {
    /// Returns whether there was traffic other than LCP echoes since `before`. The fast path does not inspect
    /// switched frames, so this is inferred from their average size.
    pub fn has_data_since(self, before: Self) -> bool {
        let frames = self.frames.saturating_sub(before.frames);
        self.bytes.saturating_sub(before.bytes) > frames.saturating_mul(KEEPALIVE_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lcp_echoes_are_not_user_data() {
        let moved = |frames, bytes| SwitchedTraffic { frames, bytes };
        let before = moved(100, 90_000);
        assert!(!before.has_data_since(before));
        assert!(!moved(104, 90_000 + 4 * 12).has_data_since(before));
        assert!(moved(105, 90_000 + 4 * 12 + 44).has_data_since(before));
    }
}
