//! Measures the busy sessions of one node, and sets the node's part of their rates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_protocol::SessionIds;

use super::samples::SAMPLE_TIME;
use super::{BucketId, RatePart, RateSample, UsageReport};
use crate::SharedSessionState;
use crate::rate::Direction;

/// The time between two steps.
pub const STEP_INTERVAL: Duration = Duration::from_millis(200);
/// The directions of sessions that a node measures at a time. It allows further ones their whole rate.
pub const MEASURED_MAX: usize = 65_536;
/// A session is busy if it uses this fraction of its rate, divided by the number of members. A session above its rate
/// uses more than an equal part on at least one member, and the margin covers the sampling error.
const BUSY: f64 = 0.75;
/// A session is no longer measured after this many steps in which it was not busy, or had no traffic on this node.
const QUIET_STEPS_MAX: u8 = 5;

/// The result of a step.
#[derive(Debug, Default)]
pub struct DivisionStep {
    /// The report for the other members. `None` if it is empty, as the last one was.
    pub report: Option<UsageReport>,
    /// The directions of sessions that are being measured.
    pub measured: usize,
    /// How many of them got less than their whole rate in this step, after having all of it.
    pub newly_divided: u64,
    /// Whether a busy session is not measured because of [`MEASURED_MAX`].
    pub is_full: bool,
}

/// The busy sessions of a node. Dropping it gives them their whole rates.
#[derive(Debug, Default)]
pub struct RateDivider {
    measured: BTreeMap<BucketId, MeasuredBucket>,
    last_step: Duration,
    has_reported: bool,
}

impl RateDivider {
    /// Measures the traffic since the last step, and sets new parts. `now` is the time since boot, `members` the size
    /// of the cluster, and `peers` the current reports of the others.
    pub fn step(
        &mut self,
        now: Duration,
        mut samples: Vec<RateSample>,
        members: usize,
        peers: &[Arc<UsageReport>],
        find: impl Fn(SessionIds) -> Option<Arc<SharedSessionState>>,
    ) -> DivisionStep {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.last_step, now));
        let (elapsed, busy) = (elapsed.max(SAMPLE_TIME), BUSY / members.max(1) as f64);
        self.measured.values_mut().for_each(|bucket| bucket.measure(now, elapsed));
        let mut is_full = false;
        samples.sort_unstable_by_key(|sample| sample.bucket);
        for same in samples.chunk_by(|first, second| first.bucket == second.bucket) {
            let (id, weight) = (same[0].bucket, same.iter().map(|sample| sample.weight).sum::<u64>());
            let used = weight as f64 * SAMPLE_TIME.div_duration_f64(elapsed);
            let elsewhere = peers.iter().filter_map(|peer| peer.usage(id));
            if used + elsewhere.map(RatePart::fraction).sum::<f64>() < busy || self.measured.contains_key(&id)
            {
                continue;
            }
            is_full = self.measured.len() >= MEASURED_MAX;
            if !is_full && let Some(session) = id.session().and_then(&find) {
                self.measured
                    .insert(id, MeasuredBucket::new(now, session, id.direction(), RatePart::of(used)));
            }
        }
        DivisionStep { is_full, ..self.divide(peers, busy) }
    }

    fn divide(&mut self, peers: &[Arc<UsageReport>], busy: f64) -> DivisionStep {
        let (mut report, mut others, mut newly_divided) = (Vec::new(), Vec::new(), 0);
        self.measured.retain(|id, bucket| {
            others.clear();
            others.extend(peers.iter().filter_map(|peer| peer.usage(*id)));
            let total: f64 = others.iter().chain([&bucket.used]).map(|used| used.fraction()).sum();
            let (has_traffic, was_whole) = (bucket.used > RatePart(0), bucket.part == RatePart::WHOLE);
            bucket.quiet_steps = if has_traffic && total >= busy { 0 } else { bucket.quiet_steps + 1 };
            bucket.approach(fair_part(&mut others));
            newly_divided += u64::from(was_whole && bucket.part < RatePart::WHOLE);
            report.extend(has_traffic.then_some((*id, bucket.used)));
            bucket.quiet_steps < QUIET_STEPS_MAX
        });
        let had_reported = std::mem::replace(&mut self.has_reported, !report.is_empty());
        DivisionStep {
            report: (had_reported || self.has_reported).then_some(UsageReport(report)),
            measured: self.measured.len(),
            newly_divided,
            is_full: false,
        }
    }
}

/// The max-min fair part of a node that wants all it can get, if the others want what they have used. It is at least
/// an equal part, so a node never has to ask before its traffic can grow.
fn fair_part(others: &mut [RatePart]) -> RatePart {
    others.sort_unstable();
    let (mut left, mut nodes) = (1.0, others.len() as f64 + 1.0);
    for used in others.iter().map(|used| used.fraction()) {
        if used < left / nodes {
            (left, nodes) = (left - used, nodes - 1.0);
        }
    }
    RatePart::of(left / nodes)
}

/// One direction of a busy session.
#[derive(Debug)]
struct MeasuredBucket {
    session: Arc<SharedSessionState>,
    direction: Direction,
    /// The packet and byte counters at the last step.
    forwarded: [u64; 2],
    /// The time that the bucket needed to fill at the last step.
    deficit: Duration,
    used: RatePart,
    fair: RatePart,
    part: RatePart,
    quiet_steps: u8,
}

impl MeasuredBucket {
    fn new(now: Duration, session: Arc<SharedSessionState>, direction: Direction, used: RatePart) -> Self {
        Self {
            forwarded: session.forwarded(direction),
            deficit: session.buckets.bucket(direction).deficit(now),
            session,
            direction,
            used,
            fair: RatePart::WHOLE,
            part: RatePart::WHOLE,
            quiet_steps: 0,
        }
    }

    /// Measures the tokens that the bucket has received, not those that it has spent. The result is steady even if the
    /// traffic comes in bursts, or if one packet takes longer than a step.
    fn measure(&mut self, now: Duration, elapsed: Duration) {
        let buckets = &self.session.buckets;
        let (forwarded, deficit) =
            (self.session.forwarded(self.direction), buckets.bucket(self.direction).deficit(now));
        let [packets, bytes] = [0, 1].map(|at| forwarded[at].saturating_sub(self.forwarded[at]));
        let spent = match (buckets.undivided(self.direction), bytes.checked_div(packets)) {
            (Some(limit), Some(size)) => {
                limit.time_of(size.min(u16::MAX.into()) as usize).as_secs_f64() * packets as f64
            }
            _ => 0.0,
        };
        let borrowed = (deficit.as_secs_f64() - self.deficit.as_secs_f64()) * self.part.fraction();
        self.used = RatePart::of((spent - borrowed) / elapsed.as_secs_f64());
        (self.forwarded, self.deficit) = (forwarded, deficit);
    }

    /// A part falls at once, but rises in two steps: after a pause on all nodes, each would claim what the others left.
    fn approach(&mut self, fair: RatePart) {
        self.part = fair.min(RatePart(fair.0.midpoint(self.fair.0)));
        self.fair = fair;
        self.session.set_rate_part(self.direction, Some(self.part));
    }
}

impl Drop for MeasuredBucket {
    fn drop(&mut self) {
        self.session.set_rate_part(self.direction, None);
    }
}
