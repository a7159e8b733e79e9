//! Every counter of the node, as `holdfast status --counters` lists them.

use holdfast_aaa::Filters;
use holdfast_dataplane::DropReason;
use holdfast_io::xdp::{OUTCOMES, XdpPacketCounters};
use holdfast_table::RuntimeHandles;
use holdfast_telemetry::metrics::CounterRow;

const UPLINK: &str = "Upstream IP packets (from subscribers) forwarded.";
const DOWNLINK: &str = "Downstream IP packets (to subscribers) encapsulated.";
const DROPS: &str = "Packets dropped, by reason.";
const FAST_PATH: &str = "Packets seen by the XDP fast path, by outcome: \"fast\" was forwarded, \"rate_up\" \
     and \"rate_down\" were dropped by a rate limit, and any other outcome is the reason why the fast path did \
     not handle the packet.";
const FAILED_REDIRECTS: &str =
    "Frames that the fast path forwarded and counted, but that the kernel or the driver did not transmit.";
const INDEX_OVERFLOWS: &str = "Address blocks that did not fit into the fast path's index. Their packets \
     stay on the fast path, and need more CPU time.";

/// Returns all counters. The function is long because it is mostly a table.
pub(crate) fn rows(common: &RuntimeHandles, filters: &Filters) -> Vec<CounterRow> {
    let mut rows = common.metrics.counters();
    rows.extend(holdfast_telemetry::logging::counters());
    rows.extend(filters.counters());
    if let Some(Ok(fast)) = common.dataplane.fast_path() {
        rows.extend(fast_path_counters(&fast.counted()));
        let failed =
            |frames| CounterRow::new("fast_path_failed_redirects_total", &[], frames, FAILED_REDIRECTS);
        rows.extend(fast.failed_redirects().map(failed));
        rows.push(CounterRow::new(
            "fast_path_index_overflows_total",
            &[],
            fast.index_overflows(),
            INDEX_OVERFLOWS,
        ));
    }
    rows.extend(queue_counters(&common.dataplane));
    rows.extend(trunk_counters(common.dataplane.trunks()));
    for (shard, totals) in common.dataplane.totals().iter().enumerate() {
        let labels = |reason: Option<&str>| {
            let mut labels = vec![("shard", shard.to_string())];
            labels.extend(reason.map(|reason| ("reason", reason.to_owned())));
            labels
        };
        let named = [
            ("shard_received_total", totals.received, "Datagrams read from the shard's sockets."),
            ("shard_sent_total", totals.sent, "Datagrams passed to the kernel for sending."),
            ("shard_uplink_total", totals.uplink, UPLINK),
            ("shard_downlink_total", totals.downlink, DOWNLINK),
            ("shard_control_total", totals.control, "L2TP control messages passed to the control plane."),
            ("shard_ppp_total", totals.ppp, "PPP control frames passed to the control plane."),
            (
                "shard_handed_over_total",
                totals.handed_over,
                "Datagrams passed to the shard that handles their tunnel.",
            ),
            ("shard_taken_over_total", totals.taken_over, "Datagrams received from other shards."),
            (
                "shard_passed_on_total",
                totals.passed_on,
                "Packets of sequenced or MPPE sessions passed to the node or shard that handles the session.",
            ),
            (
                "shard_passed_by_tls_total",
                totals.passed_by_stream,
                "Packets passed to another node over TLS, because that node had not confirmed that UDP works.",
            ),
            (
                "shard_passed_in_total",
                totals.passed_in,
                "Packets of sequenced or MPPE sessions received from other nodes or shards.",
            ),
            (
                "shard_offload_fallbacks_total",
                totals.fallbacks,
                "Times that a kernel offload or batching feature was unavailable, or a burst had to be sent \
                 packet by packet.",
            ),
            (
                "shard_lcp_echoes_total",
                totals.lcp_echoes,
                "LCP Echo-Requests answered directly by the packet thread.",
            ),
            (
                "shard_ecn_marks_total",
                totals.ecn_marks,
                "Packets that a rate limit marked with ECN instead of dropping them.",
            ),
            (
                "shard_probes_total",
                totals.probes,
                "LCP Echo-Requests sent to measure the loss and latency of lines.",
            ),
            (
                "shard_icmp_errors_total",
                totals.icmp_errors,
                "ICMP errors sent: packet too big, unassigned destination address, or source address not \
                 assigned to the subscriber.",
            ),
            (
                "shard_icmp_errors_withheld_total",
                totals.icmp_errors_withheld,
                "ICMP errors suppressed by the limit of 1,000 per second for each kind and shard.",
            ),
            (
                "shard_stalls_total",
                totals.stalls,
                "Packet thread stalls longer than 200 ms; the queued packets were dropped.",
            ),
        ];
        rows.extend(named.map(|(name, value, help)| CounterRow::new(name, &labels(None), value, help)));
        rows.extend(DropReason::ALL.iter().map(|reason| {
            let value = totals.dropped(*reason);
            CounterRow::new("shard_drops_total", &labels(Some(reason.name())), value, DROPS)
        }));
    }
    rows
}

fn queue_counters(dataplane: &holdfast_io::Dataplane) -> [CounterRow; 2] {
    [
        (
            "forwarding_resyncs_total",
            dataplane.table().resyncs(),
            "Times that a hung packet thread missed table updates and got the whole state instead.",
        ),
        (
            "send_queue_drops_total",
            dataplane.refused(),
            "Control messages and PPP frames dropped because a packet thread's send queue was full.",
        ),
    ]
    .map(|(name, value, help)| CounterRow::new(name, &[], value, help))
}

fn trunk_counters(trunks: &holdfast_io::trunk::SharedTrunkState) -> [CounterRow; 3] {
    [
        (
            "ethernet_fragmented_total",
            &trunks.fragmented,
            "Ethernet frames that were sent in IP fragments, because the path to the peer is too small.",
        ),
        (
            "ethernet_unlearned_total",
            &trunks.unlearned,
            "Ethernet frames whose source address was not learned, because of max_addresses.",
        ),
        (
            "ethernet_announced_total",
            &trunks.announced,
            "Frames that announced a host behind a pseudowire to the switch.",
        ),
    ]
    .map(|(name, value, help)| {
        CounterRow::new(name, &[], value.load(std::sync::atomic::Ordering::Relaxed), help)
    })
}

/// Returns the fast path's outcome counters, and its traffic as the shard "kernel", so that a sum over all
/// shards covers both paths.
fn fast_path_counters(counted: &XdpPacketCounters) -> Vec<CounterRow> {
    let shard = || ("shard", "kernel".to_owned());
    let drops = |reason: DropReason| {
        let labels = [shard(), ("reason", reason.name().to_owned())];
        CounterRow::new("shard_drops_total", &labels, counted.of(reason.name()), DROPS)
    };
    let mut rows = vec![
        CounterRow::new("shard_uplink_total", &[shard()], counted.up, UPLINK),
        CounterRow::new("shard_downlink_total", &[shard()], counted.down, DOWNLINK),
        drops(DropReason::RateUp),
        drops(DropReason::RateDown),
    ];
    let outcomes = OUTCOMES.iter().zip(&counted.outcomes);
    rows.extend(outcomes.map(|(outcome, packets)| {
        let labels = [("outcome", (*outcome).to_owned())];
        CounterRow::new("fast_path_total", &labels, *packets, FAST_PATH)
    }));
    rows
}
