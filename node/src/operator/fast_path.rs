//! What there is to say of the fast path.

use crate::api::FastPathStatus;
use crate::io::Dataplane;
use crate::keeper::{Deposit, Prospect};

/// Nothing where nobody wants one.
pub fn tell(dataplane: &Dataplane, deposit: Option<&Deposit>) -> Option<FastPathStatus> {
    let off = |why: String| FastPathStatus {
        text: format!("off: {why}"),
        ..FastPathStatus::default()
    };
    let fast = match dataplane.fast_path()? {
        Err(why) => return Some(off(why.to_string())),
        Ok(fast) if fast.is_broken() => {
            return Some(off("the kernel refused a change; the log says which".to_owned()));
        }
        Ok(fast) => fast,
    };
    let standing = fast.standing();
    let (sessions, counted) = (fast.sessions() as u64, fast.counted());
    let shards = dataplane.totals();
    let slow: u64 = shards.iter().map(|shard| shard.uplink + shard.downlink).sum();
    let percent = percent(counted.up + counted.down, slow);
    let on = !standing.cards.is_empty();
    let text = match (on, &standing.why) {
        (false, _) => standing.to_string(),
        (true, None) => format!("{percent}% of packets, {sessions} sessions"),
        (true, Some(why)) => format!("{percent}% of packets, {sessions} sessions; more were possible: {why}"),
    };
    let prospect = deposit.map(Deposit::prospect).unwrap_or_default();
    Some(FastPathStatus {
        keeper: prospect.to_string(),
        linger_s: match prospect {
            Prospect::GoesOn(time) => time.as_secs(),
            Prospect::Idle | Prospect::Ends(_) => 0,
        },
        interfaces: standing.cards,
        on,
        text,
        sessions,
        packets: counted.of("fast"),
        percent,
    })
}

/// What went the fast way, of all.
fn percent(fast: u64, slow: u64) -> u64 {
    let all = u128::from(fast) + u128::from(slow);
    (u128::from(fast) * 100).checked_div(all).unwrap_or_default() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_rounded_down_and_none_of_nothing() {
        assert_eq!([percent(0, 0), percent(999, 1), percent(1, 0)], [0, 99, 100]);
        assert_eq!(percent(u64::MAX, u64::MAX), 50);
    }
}
