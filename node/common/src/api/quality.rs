//! The reports on the loss, latency and throughput of lines and LACs.

use serde::{Deserialize, Serialize};

use super::Target;

/// Whose series is wanted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// The line of a current session.
    Session(Target),
    /// A `[[lac]]` by its name, or a connected LAC by its host name or address.
    Lac(String),
}

/// What was measured in one period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Measurement {
    /// The start of the period, in seconds since 1970.
    pub from_unix_s: u64,
    /// For how long of the period the line was online and observed.
    pub seconds: u64,
    /// LCP echoes with a known outcome. Without any there is no loss figure.
    pub probes: u64,
    /// Those of them that got no reply within 4 seconds.
    pub lost: u64,
    /// The replies that were timed.
    pub replies: u64,
    /// Their round-trip times.
    pub latency_min_us: Option<u64>,
    pub latency_mean_us: Option<u64>,
    pub latency_max_us: Option<u64>,
    /// Bytes of IP packets.
    pub down_bytes: u64,
    pub up_bytes: u64,
    /// Packets that the rate limit has dropped.
    pub down_drops: u64,
    pub up_drops: u64,
    /// Set if the CPE does not answer all echoes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub echoes: Option<EchoQuirk>,
    /// Of a LAC: the lines with a loss figure, and those of them that lost 1 % or more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lines: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lossy_lines: Option<u64>,
}

/// How a CPE treats LCP echoes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EchoQuirk {
    Ignored,
    RateLimited,
}

/// The measurements of a line or a LAC over time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SeriesReport {
    /// The node's clock, in seconds since 1970.
    pub now_unix_s: u64,
    /// 100 or 3600.
    pub bin_seconds: u64,
    /// The oldest first. A period without a bin was not measured.
    pub bins: Vec<Measurement>,
    /// The nodes that did not answer; what only they have is missing.
    pub missing_nodes: Vec<u64>,
}

/// What `why` says about a line's measurements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LineQuality {
    /// The last five minutes or so.
    pub recent: Measurement,
    /// The current period of loss, or else the worst one in the fine bins.
    pub loss: Option<Trouble>,
    /// The same for high latency.
    pub delay: Option<Trouble>,
    /// The latency that the line usually has, if there is a `delay`.
    pub usual_latency_us: Option<u64>,
}

/// A period of loss or high latency.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Trouble {
    pub measured: Measurement,
    /// `None` while it lasts.
    pub until_unix_s: Option<u64>,
    /// The other lines of the LAC that were measured then, and those of them that had loss.
    pub other_lines: u64,
    pub other_lossy_lines: u64,
    /// Whether the LAC's other lines had the same trouble, which points to the carrier.
    pub is_shared: bool,
}

/// `holdfast lacs`. The figures cover the last five minutes or so.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LacInfo {
    pub host_name: String,
    pub address: String,
    /// The name of its `[[lac]]`.
    pub profile: String,
    pub tunnels: u64,
    pub sessions: u64,
    pub loss_percent: Option<f64>,
    /// Lines that lost 1 % or more.
    pub lossy_lines: Option<u64>,
    pub latency_mean_us: Option<u64>,
    pub down_bits_per_second: Option<u64>,
    pub up_bits_per_second: Option<u64>,
}

impl Measurement {
    /// `None` without probes.
    pub fn loss_percent(&self) -> Option<f64> {
        (self.probes > 0).then(|| 100.0 * self.lost as f64 / self.probes as f64)
    }

    /// The mean rates, downstream and upstream, in bit/s.
    pub fn rates(&self) -> [u64; 2] {
        [self.down_bytes, self.up_bytes].map(|bytes| bytes.saturating_mul(8) / self.seconds.max(1))
    }
}
