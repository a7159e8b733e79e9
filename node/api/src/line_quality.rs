//! The reports on the loss, latency and throughput of lines and LACs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TunnelOrSessionId;

/// The line or LAC whose time series is requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QualityQueryTarget {
    /// The line of a current session.
    Session(TunnelOrSessionId),
    /// A `[[lac]]` by its name, or a connected LAC by its host name or address.
    Lac(String),
    /// A user's line, online or not. `line` is the first non-empty value among the `[[site]]` name, circuit
    /// ID, remote ID and calling number. `None` selects the most recently measured line, under any ID that it
    /// has had.
    Line { user: String, line: Option<String> },
}

/// Loss, latency and traffic of a subscriber line or a LAC in one period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Measurement {
    /// Start of the period, in Unix seconds.
    pub from_unix_s: u64,
    /// Time within the period for which the line was online and monitored, in seconds.
    pub seconds: u64,
    /// Number of LCP echo requests with a known outcome. If it is 0, packet loss is unknown.
    pub probes: u64,
    /// Number of LCP echo requests that got no reply within 4 seconds.
    pub lost: u64,
    /// Number of LCP echo replies whose round-trip time was measured.
    pub replies: u64,
    /// Minimum round-trip time of the LCP echoes, in microseconds; null if no reply was timed.
    pub latency_min_us: Option<u64>,
    /// Mean round-trip time of the LCP echoes, in microseconds; null if no reply was timed.
    pub latency_mean_us: Option<u64>,
    /// Maximum round-trip time of the LCP echoes, in microseconds; null if no reply was timed.
    pub latency_max_us: Option<u64>,
    /// Bytes of IP packets sent to the subscriber (downstream).
    pub down_bytes: u64,
    /// Bytes of IP packets received from the subscriber (upstream).
    pub up_bytes: u64,
    /// Downstream packets dropped by the rate limit.
    pub down_drops: u64,
    /// Upstream packets dropped by the rate limit.
    pub up_drops: u64,
    /// Present only if the CPE does not answer all LCP echo requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub echoes: Option<EchoQuirk>,
    /// Number of lines for which loss was measured. Present only for a LAC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lines: Option<u64>,
    /// Number of measured lines with a loss of 1% or more. Present only for a LAC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lossy_lines: Option<u64>,
}

/// How a CPE that does not answer all LCP echo requests treats them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum EchoQuirk {
    /// The CPE does not answer LCP echo requests.
    Ignored,
    /// The CPE limits the rate of its LCP echo replies.
    RateLimited,
}

/// A time series of the measurements of a subscriber line or a LAC.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct SeriesReport {
    /// Current time on the responding node, in Unix seconds.
    pub now_unix_s: u64,
    /// Length of each bin, in seconds: 100 or 3600.
    pub bin_seconds: u64,
    /// One measurement per bin, oldest first. A period without a bin was not measured.
    pub bins: Vec<Measurement>,
    /// IDs of the nodes that did not respond. Data that only those nodes hold is missing.
    pub missing_nodes: Vec<u64>,
}

/// Summary of the loss and latency of a subscriber line, as shown by `holdfast why`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct LineQuality {
    /// The conclusion from the measurements.
    pub verdict: Option<LineVerdict>,
    /// Measurements of about the last five minutes.
    pub recent: Measurement,
    /// The ongoing period of packet loss or silence, or else the worst one of 25 hours; null if there is none.
    pub loss: Option<Trouble>,
    /// The ongoing period of high latency or full load, or else the longest one of 25 hours; null if there is none.
    pub delay: Option<Trouble>,
    /// Usual round-trip time of the line, in microseconds; null if there are too few measurements.
    pub usual_latency_us: Option<u64>,
    /// Time for which the line's latency was measured in the last 30 days, in seconds.
    pub baseline_seconds: u64,
}

/// The conclusion from the measurements of a subscriber line and of the lines that it is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LineVerdict {
    /// The measurements show no fault.
    Healthy,
    /// There are too few recent probes to rule out a fault.
    TooFewMeasurements,
    /// The line has stopped answering.
    Silent,
    /// The line loses packets.
    Lossy,
    /// The subscriber's traffic fills the line.
    Full,
    /// The latency is higher than it used to be.
    Slower,
    /// Many lines of the LAC are affected, and not all LACs are known to be.
    CarrierFault,
    /// The lines of the other LACs are affected too.
    SharedFault,
    /// There was a fault, and it has ended.
    Over,
}

/// What was measured on a subscriber line in a period of trouble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LineSymptom {
    /// No probe was answered.
    Silence,
    /// Some probes were lost.
    #[default]
    Loss,
    /// The latency was higher than usual.
    Latency,
    /// The traffic was near the line's speed, without higher latency.
    Load,
}

/// Where the cause of a period of trouble lies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FaultParty {
    /// The subscriber's own traffic, which fills the line.
    Traffic,
    /// The line or the CPE.
    Line,
    /// The carrier, or the link to the LAC.
    Carrier,
    /// The part of the path that all LACs share.
    Provider,
    /// Not the line, but the other LACs' measurements allow no conclusion.
    CarrierOrProvider,
    /// The measurements of the LAC's other lines allow no conclusion.
    #[default]
    Undecided,
}

/// A period of packet loss or high latency on a subscriber line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Trouble {
    /// What was measured.
    pub symptom: LineSymptom,
    /// Where the cause lies.
    pub party: FaultParty,
    /// Measurements of the line over the whole period.
    pub measured: Measurement,
    /// End of the period, in Unix seconds; null while it is ongoing.
    pub until_unix_s: Option<u64>,
    /// Number of other lines of the same LAC that were measured during the period.
    pub other_lines: u64,
    /// Number of other lines of the same LAC that had packet loss during the period.
    pub other_lossy_lines: u64,
    /// True if the LAC's other lines had the same problem.
    pub is_shared: bool,
    /// Number of other lines of the same LAC that the line was compared with. In a large LAC they are a sample.
    pub compared_lines: u64,
    /// Number of compared lines that had the same symptom, to a similar degree.
    pub affected_lines: u64,
    /// Number of other LACs whose lines were compared.
    pub compared_lacs: u64,
    /// Number of compared LACs whose lines had the same symptom.
    pub affected_lacs: u64,
    /// The line speed that the traffic has reached, in bit/s; null if it has not, or the LAC reports no speed.
    pub reached_bits_per_second: Option<u64>,
}

/// A connected LAC, as listed by `holdfast lacs`. Measurements cover about the last five minutes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct LacInfo {
    /// Host name of the LAC (Host Name AVP).
    pub host_name: String,
    /// IP address of the LAC.
    pub address: String,
    /// Name of the `[[lac]]` profile that applies.
    pub profile: String,
    /// Number of established tunnels from the LAC.
    pub tunnels: u64,
    /// Number of sessions in the LAC's tunnels.
    pub sessions: u64,
    /// LCP echo loss over the LAC's lines, in percent; null if not measured.
    pub loss_percent: Option<f64>,
    /// Number of lines with a loss of 1% or more; null if not measured.
    pub lossy_lines: Option<u64>,
    /// Mean LCP echo round-trip time over the LAC's lines, in microseconds; null if not measured.
    pub latency_mean_us: Option<u64>,
    /// Mean throughput to the LAC's subscribers, in bit/s; null if not measured.
    pub down_bits_per_second: Option<u64>,
    /// Mean throughput from the LAC's subscribers, in bit/s; null if not measured.
    pub up_bits_per_second: Option<u64>,
    /// Where the LAC's loss has its cause; `line` means one or two lines. Null if there is no notable loss.
    pub loss_party: Option<FaultParty>,
}

/// One of the subscriber lines of a LAC with the highest loss or latency.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorstLine {
    /// Local tunnel ID of the line's session.
    pub tunnel_id: u16,
    /// Local ID of the line's session.
    pub session_id: u16,
    /// User name of the subscriber.
    pub user: String,
    /// Line identifier: the circuit ID, or else the remote ID, or else the calling number.
    pub line: String,
    /// Measurements of about the last five minutes.
    pub recent: Measurement,
}

impl LineQuality {
    /// The periods of trouble. The first one decides the verdict.
    pub fn troubles(&self) -> Vec<&Trouble> {
        let mut all = Vec::from_iter(self.loss.iter().chain(&self.delay));
        all.sort_by_key(|it| {
            let is_vague = matches!(it.party, FaultParty::Undecided | FaultParty::CarrierOrProvider);
            (it.until_unix_s.is_some(), !it.is_shared, is_vague)
        });
        all
    }
}

impl Measurement {
    /// Merges consecutive periods into one measurement.
    pub fn sum(periods: &[Self]) -> Self {
        let total = |of: fn(&Self) -> u64| periods.iter().map(of).fold(0, u64::saturating_add);
        let highest = |of: fn(&Self) -> Option<u64>| periods.iter().filter_map(of).max();
        let replies = total(|period| period.replies);
        let latency_sum_us =
            total(|period| period.latency_mean_us.unwrap_or(0).saturating_mul(period.replies));
        Self {
            from_unix_s: periods.first().map_or(0, |period| period.from_unix_s),
            seconds: total(|period| period.seconds),
            probes: total(|period| period.probes),
            lost: total(|period| period.lost),
            replies,
            latency_min_us: periods.iter().filter_map(|period| period.latency_min_us).min(),
            latency_mean_us: latency_sum_us.checked_div(replies),
            latency_max_us: highest(|period| period.latency_max_us),
            down_bytes: total(|period| period.down_bytes),
            up_bytes: total(|period| period.up_bytes),
            down_drops: total(|period| period.down_drops),
            up_drops: total(|period| period.up_drops),
            echoes: periods.last().and_then(|period| period.echoes),
            lines: highest(|period| period.lines),
            lossy_lines: highest(|period| period.lossy_lines),
        }
    }

    /// Returns the packet loss in percent, or `None` if no probes (LCP echoes) were counted.
    pub fn loss_percent(&self) -> Option<f64> {
        (self.probes > 0).then(|| 100.0 * self.lost as f64 / self.probes as f64)
    }

    /// The mean rates, downstream and upstream, in bit/s.
    pub fn rates(&self) -> [u64; 2] {
        [self.down_bytes, self.up_bytes].map(|bytes| bytes.saturating_mul(8) / self.seconds.max(1))
    }
}
