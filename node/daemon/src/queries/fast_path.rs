//! Builds the fast path's part of `holdfast status`: its state, its share of the packets, and the main reasons for
//! using the slow path.

use std::cmp::Reverse;

use holdfast_api::FastPathStatus;
use holdfast_io::Dataplane;
use holdfast_io::xdp::{OUTCOMES, XdpPacketCounters};
use holdfast_keeper::{ForwardingAfterExit, KeeperDescriptorSync};

/// The outcomes that are not reasons for using the slow path: the packet was forwarded, was not addressed to
/// us, or was dropped.
const NON_SLOW_PATH_OUTCOMES: [&str; 5] = ["fast", "not_ours", "rate_up", "rate_down", "aborted"];
/// The number of reasons that fit in the line of `holdfast status`.
const REASONS_SHOWN: usize = 3;

/// Builds the fast path's status. Returns `None` if the fast path is not enabled.
pub(crate) fn build_status(
    dataplane: &Dataplane,
    keeper_sync: Option<&KeeperDescriptorSync>,
) -> Option<FastPathStatus> {
    let off = |why: String| FastPathStatus { text: format!("off: {why}"), ..FastPathStatus::default() };
    let fast = match dataplane.fast_path()? {
        Err(why) => return Some(off(why.to_string())),
        Ok(fast) if fast.is_broken() => {
            return Some(off("the kernel rejected an update; see the log".to_owned()));
        }
        Ok(fast) => fast,
    };
    let status = fast.standing();
    let (sessions, counted) = (fast.sessions() as u64, fast.counted());
    let percent = percent(counted.up + counted.down, slow_packets(dataplane));
    let on = !status.nics.is_empty();
    let noun = if sessions == 1 { "session" } else { "sessions" };
    let mut share = format!("{percent}% of packets, {sessions} {noun}{}", reasons(&counted));
    if let Some(frames @ 1..) = fast.failed_redirects() {
        share += &format!("; dropped on transmit: {frames}");
    }
    if let frames @ 1.. = counted.of("aborted") {
        share += &format!("; aborted: {frames}");
    }
    let text = match (on, &status.why) {
        (false, _) => status.to_string(),
        (true, None) => share,
        (true, Some(why)) => format!("{share}; coverage is limited: {why}"),
    };
    let after_exit = keeper_sync.map(KeeperDescriptorSync::prospect).unwrap_or_default();
    Some(FastPathStatus {
        keeper: after_exit.to_string(),
        linger_s: match after_exit {
            ForwardingAfterExit::GoesOn(time) => time.as_secs(),
            ForwardingAfterExit::Idle | ForwardingAfterExit::Ends(_) => 0,
        },
        interfaces: status.nics,
        on,
        text,
        sessions,
        packets: counted.of("fast"),
        percent,
    })
}

/// The packets that the slow path has forwarded.
pub(crate) fn slow_packets(dataplane: &Dataplane) -> u64 {
    dataplane.totals().iter().map(|shard| shard.uplink + shard.downlink).sum()
}

/// The reasons for using the slow path that have occurred, each with its number of packets.
pub(crate) fn slow_path_outcomes(counted: &XdpPacketCounters) -> impl Iterator<Item = (&'static str, u64)> {
    let all = OUTCOMES.into_iter().zip(counted.outcomes.iter().copied());
    all.filter(|(name, packets)| *packets > 0 && !NON_SLOW_PATH_OUTCOMES.contains(name))
}

/// Returns a warning for each NIC that lacks transmit queues.
pub(crate) fn warnings(dataplane: &Dataplane) -> Vec<String> {
    match dataplane.fast_path() {
        Some(Ok(fast)) => fast.queue_warnings(),
        _ => Vec::new(),
    }
}

/// Formats the most frequent reasons for using the slow path, as a suffix for the status line.
fn reasons(counted: &XdpPacketCounters) -> String {
    let mut all = Vec::from_iter(slow_path_outcomes(counted));
    all.sort_by_key(|(_, packets)| Reverse(*packets));
    let shown = all.iter().take(REASONS_SHOWN);
    let shown = shown.map(|(name, packets)| format!("{} {packets}", describe_outcome(name)));
    let shown: Vec<_> = shown.collect();
    match shown.is_empty() {
        true => String::new(),
        false => format!("; slow path: {}", shown.join(", ")),
    }
}

/// Describes an outcome for `holdfast status`. Metrics use the raw label.
fn describe_outcome(outcome: &str) -> &str {
    match outcome {
        "form" => "L2TP control or header options",
        "no_session" => "no fast-path session",
        "peer" => "wrong LAC address",
        "ppp" => "PPP control",
        "inner" => "unsupported IP header",
        "source" => "wrong source address",
        "protected" => "protected range",
        "life" => "TTL expired",
        "setup" => "ND, DHCPv6 or TCP SYN",
        "size" => "too big",
        "route" => "route lookup",
        "port" => "other interface",
        "room" => "no headroom",
        "lease" => "lease expired",
        "rate" => "rate limit",
        "ring_full" => "rate limit, ring full",
        "no_queue" => "no transmit queue",
        "split" => "headers in fragments",
        "marks" => "ECN mark",
        other => other,
    }
}

/// Returns the percentage of packets that took the fast path.
fn percent(fast: u64, slow: u64) -> u64 {
    let all = u128::from(fast) + u128::from(slow);
    (u128::from(fast) * 100).checked_div(all).unwrap_or_default() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_frequent_slow_path_reasons_are_listed() {
        assert_eq!(reasons(&XdpPacketCounters::default()), "");
        let packets = |outcome| match outcome {
            "fast" | "not_ours" | "rate_up" => 1000,
            "ppp" => 7,
            "rate" => 90,
            "size" => 8,
            _ => 1,
        };
        let counted =
            XdpPacketCounters { outcomes: OUTCOMES.map(packets).into(), ..XdpPacketCounters::default() };
        assert_eq!(reasons(&counted), "; slow path: rate limit 90, too big 8, PPP control 7");
    }

    #[test]
    fn manual_documents_every_fast_path_outcome() {
        let manual = include_str!("../../../../docs/fast-path.md");
        for outcome in OUTCOMES {
            assert!(manual.contains(&format!("`{outcome}`")), "{outcome}");
        }
    }

    #[test]
    fn percentage_is_rounded_down_and_is_zero_without_packets() {
        assert_eq!([percent(0, 0), percent(999, 1), percent(1, 0)], [0, 99, 100]);
        assert_eq!(percent(u64::MAX, u64::MAX), 50);
    }
}
