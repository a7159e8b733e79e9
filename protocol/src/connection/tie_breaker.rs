//! The tie breaker (RFC 2661 §4.4.3), which decides which tunnel survives when both sides send an SCCRQ at
//! the same time.
//!
//! | local | peer | outcome |
//! |---|---|---|
//! | present | present, different | the lower value wins |
//! | present | present, equal | both discard their tunnels |
//! | present | absent | the local side wins |
//! | absent | present | the peer wins |
//! | absent | absent | two tunnels come up |

use std::cmp::Ordering;

/// The outcome when both sides open a tunnel at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tie {
    /// The local attempt continues, and the peer silently discards its own.
    Won,
    /// The local attempt is discarded, and the peer's SCCRQ is handled normally.
    Lost,
    /// Both attempts are discarded.
    BothLost,
    /// Both attempts continue, as two tunnels.
    Independent,
}

/// Compares the tie breakers, big-endian numbers of 8 octets.
pub fn resolve(ours: Option<u64>, peers: Option<u64>) -> Tie {
    match (ours, peers) {
        (None, None) => Tie::Independent,
        (Some(_), None) => Tie::Won,
        (None, Some(_)) => Tie::Lost,
        (Some(ours), Some(peers)) => match ours.cmp(&peers) {
            Ordering::Less => Tie::Won,
            Ordering::Greater => Tie::Lost,
            Ordering::Equal => Tie::BothLost,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s_22_lower_tie_breaker_wins_and_a_missing_one_loses() {
        assert_eq!(resolve(Some(1), Some(0x8000_0000_0000_0000)), Tie::Won);
        assert_eq!(resolve(Some(2), Some(1)), Tie::Lost);
        assert_eq!(resolve(Some(2), Some(2)), Tie::BothLost);
        assert_eq!(resolve(Some(2), None), Tie::Won);
        assert_eq!(resolve(None, Some(2)), Tie::Lost);
        assert_eq!(resolve(None, None), Tie::Independent);
    }
}
