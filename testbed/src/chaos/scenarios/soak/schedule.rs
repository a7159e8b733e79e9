//! Derives the faults of a soak from its seed alone, so that a run can be repeated.

use std::ops::RangeInclusive;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

/// Delay between the faults of an episode.
const STAGGER_MS: RangeInclusive<u64> = 0..=6_000;
/// How long all faults of an episode are active together. Some episodes outlast a LAC's timeout and the login
/// time limit.
const OVERLAP_MS: RangeInclusive<u64> = 4_000..=40_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The node dies with its disk, and a node with a new ID takes its place.
    Replacement,
    Kill,
    Shutdown,
    Freeze,
    Partition,
    OutboundPartition,
    InboundPartition,
    StalledDisk,
    FullDisk,
    SlowDisk,
    LacLinkDown,
    NoRadiusForNode,
    NoRadius,
    LossyMesh,
}

/// Faults that take a node out of the quorum.
const SEVERE: [Fault; 8] = [
    Fault::Replacement,
    Fault::Kill,
    Fault::Shutdown,
    Fault::Freeze,
    Fault::Partition,
    Fault::OutboundPartition,
    Fault::InboundPartition,
    Fault::StalledDisk,
];
/// Faults used to break the quorum. A shutdown is unsuitable, because it would wait for a quorum.
const QUORUM_BREAKING: [Fault; 4] = [Fault::Kill, Fault::Freeze, Fault::Partition, Fault::StalledDisk];
const MILD: [Fault; 6] = [
    Fault::FullDisk,
    Fault::SlowDisk,
    Fault::LacLinkDown,
    Fault::NoRadiusForNode,
    Fault::NoRadius,
    Fault::LossyMesh,
];
/// Every Nth episode loses the quorum.
const NO_QUORUM_EVERY: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScheduledFault {
    pub fault: Fault,
    /// The victim's index in the member list, because a replaced node gets a new ID.
    pub member: usize,
    /// The time until the next step, or until all faults end.
    pub pause: Duration,
}

/// Episodes of overlapping faults. One node is always spared, so no session may be lost. The first episode
/// replaces a node and loses the quorum, so that a short run has both.
pub(crate) fn episodes(seed: u64, members: usize) -> impl Iterator<Item = Vec<ScheduledFault>> {
    let (mut rng, mut severe) = (StdRng::seed_from_u64(seed), SEVERE);
    (0..).map(move |number| {
        if number % severe.len() == 0 {
            severe[1..].shuffle(&mut rng);
        }
        let mut victims = Vec::from_iter(0..members);
        victims.shuffle(&mut rng);
        let mut pick = |faults: &[Fault]| *faults.choose(&mut rng).expect("the list is not empty");
        let mut faults = vec![(severe[number % severe.len()], victims[0]), (pick(&MILD), victims[1])];
        if number % NO_QUORUM_EVERY == 0 {
            faults.extend(
                victims[1..members.div_ceil(2)].iter().map(|victim| (pick(&QUORUM_BREAKING), *victim)),
            );
        }
        let step = |(at, &(fault, member))| {
            let range = if at + 1 < faults.len() { STAGGER_MS } else { OVERLAP_MS };
            ScheduledFault { fault, member, pause: Duration::from_millis(rng.random_range(range)) }
        };
        faults.iter().enumerate().map(step).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_is_deterministic_covers_all_faults_and_spares_a_node() {
        let hour = |seed| Vec::from_iter(episodes(seed, 3).take(50));
        assert_eq!(hour(1), hour(1));
        assert_ne!(hour(1), hour(2));
        for fault in SEVERE.iter().chain(&MILD) {
            assert!(hour(1).concat().iter().any(|step| step.fault == *fault), "{fault:?}");
        }
        for steps in hour(1) {
            assert!((0..3).any(|member| steps.iter().all(|step| step.member != member)));
        }
    }
}
