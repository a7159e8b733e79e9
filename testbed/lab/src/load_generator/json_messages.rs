//! The load generator's control protocol: one JSON object per line on standard input and output.
//!
//! Each input line is a [`Command`] and gets one [`CommandReply`]. An unsolicited [`Event`] may arrive in between.
//! Each output [`OutputLine`] is a reply or an event.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::impairment::Impairment;

/// A command for the simulator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// Dials idle subscribers (never dialled, failed, lost or hung up), the lowest number first.
    Dial {
        sessions: u32,
        /// Calls per second. If absent, only `concurrency` limits the rate.
        #[serde(default)]
        rate: Option<f64>,
        /// Maximum number of concurrent call setups. Unlimited if absent.
        #[serde(default)]
        concurrency: Option<u32>,
    },
    /// Dials all idle subscribers from index `from` on.
    DialFrom {
        from: u32,
    },
    /// Ends `sessions` calls (default: all), starting at subscriber index `from`.
    HangUp {
        #[serde(default)]
        from: u32,
        #[serde(default)]
        sessions: Option<u32>,
        #[serde(default)]
        by: HangUpMethod,
    },
    /// Ends every tunnel by StopCCN.
    Close,
    /// Discards the state of the first `tunnels` tunnels (default: all) without notifying the LNS.
    Vanish {
        #[serde(default)]
        tunnels: Option<u32>,
    },
    /// Sets the interval of pings (0: none) and the host (absent: the LNS itself).
    ///
    /// The first `fast_sessions` subscribers ping every `fast_interval_us` instead.
    Ping {
        interval_ms: u64,
        #[serde(default)]
        host: Option<Ipv4Addr>,
        #[serde(default)]
        fast_sessions: u32,
        #[serde(default)]
        fast_interval_us: u64,
    },
    /// Sends a HELLO every `interval_ms` to the tunnels in turn (0: none). The gap tunnels, or all tunnels if there
    /// are none, retransmit their control messages every `repeat_ms` (0: with their usual backoff).
    Probe {
        interval_ms: u64,
        #[serde(default)]
        repeat_ms: u64,
    },
    /// Starts a new outage measurement ([`SimulatorReport::since_mark`]), just before a fault.
    Mark,
    /// Changes the network impairment.
    Impair {
        impairment: Impairment,
    },
    /// Starts withholding the clients' IPCP Configure-Acks, or releases them.
    Hold {
        on: bool,
    },
    /// Sends a HELLO on every tunnel.
    Hello,
    /// Checks that every tunnel (HELLO) and every open session (LCP echo and ping) responds.
    /// [`Event::Checked`] reports the result.
    Check {
        within_ms: u64,
    },
    /// Emits an event `delay_us` after `moment` has occurred `count` more times. If `kill` is a PID, also
    /// starts an outage measurement, like [`Command::Mark`], and sends SIGKILL to that process.
    Trigger {
        moment: ProtocolMilestone,
        count: u64,
        #[serde(default)]
        delay_us: u64,
        #[serde(default)]
        kill: Option<i32>,
    },
    /// Counts milestones only on these tunnels, each given as LAC index and local tunnel ID. If absent,
    /// counts on all tunnels.
    Watch {
        #[serde(default)]
        tunnels: Option<Vec<(u16, u16)>>,
    },
    /// Cancels the triggers that have not fired.
    Disarm,
    /// Sends a raw datagram, given in hexadecimal, from a LAC's socket to the LNS.
    Inject {
        lac: u16,
        octets: String,
    },
    /// Sends `count` malformed datagrams, spread over the LACs' sockets.
    InjectGarbage {
        count: u32,
        seed: u64,
    },
    /// Resets the measured latencies and ping gaps.
    ResetMeasurements,
    Report,
    /// Lists the status of every subscriber.
    Sessions,
    Quit,
}

/// How a call is hung up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HangUpMethod {
    /// The client sends a Terminate-Request. After the reply, the LAC sends a CDN.
    Terminate,
    /// The LAC sends a CDN.
    #[default]
    Disconnect,
    /// The CPE loses power: the call is discarded without any message.
    PowerLoss,
}

/// Points in the protocol exchange that can trigger a kill, because a crash is most harmful there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum ProtocolMilestone {
    /// A control message left a LAC (for the first time).
    ControlSent,
    /// The LNS acknowledged a control message.
    ControlAcknowledged,
    /// The LNS acknowledged a HELLO.
    HelloAcknowledged,
    /// The LNS took a call: its ICRP has arrived.
    CallTaken,
    /// The LNS acknowledged an ICCN.
    CallConnected,
    /// The LNS acknowledged a CDN.
    CallCleared,
    /// A client was let in: IPCP comes next.
    Authenticated,
    /// A client acknowledged the server's IPCP request: the server's own Configure-Ack is on its way or held.
    AddressAcknowledged,
    /// A client saw IPCP open.
    Opened,
    /// A client holds its Configure-Ack for IPCP back.
    Held,
}

impl ProtocolMilestone {
    pub const ALL: [Self; 10] = [
        Self::ControlSent,
        Self::ControlAcknowledged,
        Self::HelloAcknowledged,
        Self::CallTaken,
        Self::CallConnected,
        Self::CallCleared,
        Self::Authenticated,
        Self::AddressAcknowledged,
        Self::Opened,
        Self::Held,
    ];
}

/// The answer to a command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "snake_case")]
pub enum CommandReply {
    Done,
    Report(Box<SimulatorReport>),
    Sessions { sessions: Vec<SessionReport> },
    Error { text: String },
}

/// An unsolicited notification from the simulator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// The sockets are bound. `sources` are the LACs' addresses.
    Ready {
        sources: Vec<SocketAddr>,
    },
    Triggered {
        moment: ProtocolMilestone,
        at_ms: u64,
    },
    Checked(LivenessResult),
    /// An established session ended unexpectedly.
    Lost {
        subscriber: u32,
        reason: String,
        at_ms: u64,
    },
    /// The server renegotiated an open session.
    Renegotiated {
        subscriber: u32,
        at_ms: u64,
    },
}

/// The replies received within the timeout of [`Command::Check`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LivenessResult {
    pub tunnels_asked: u64,
    pub tunnels_answered: u64,
    pub sessions_asked: u64,
    /// Sessions whose LCP echo was answered.
    pub echoes_answered: u64,
    /// Sessions whose ping was answered.
    pub pings_answered: u64,
}

impl LivenessResult {
    pub fn tunnels_stuck(&self) -> u64 {
        self.tunnels_asked - self.tunnels_answered
    }

    /// Returns the larger of two counts, which may overlap: tunnels that have timed out so far, and tunnels
    /// that did not answer this check.
    pub fn control_channels_stuck(&self, report: &SimulatorReport) -> u64 {
        report.control_channels_stuck.max(self.tunnels_stuck())
    }

    /// Returns the number of sessions that did not answer the LCP echo or the ping.
    pub fn sessions_silent(&self) -> u64 {
        self.sessions_asked - self.echoes_answered.min(self.pings_answered)
    }
}

/// One line of a simulator's output.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum OutputLine {
    Event(Event),
    Answer(CommandReply),
}

/// Everything counted since the start, and the measurements since the last reset.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SimulatorReport {
    pub at_ms: u64,
    /// Calls placed.
    pub sessions_asked: u64,
    /// Calls that reached IPCP open.
    pub sessions_established: u64,
    /// Calls that the dialler has yet to place.
    #[serde(default)]
    pub calls_to_place: u64,
    /// Call setups in progress.
    pub sessions_pending: u64,
    /// Sessions open now.
    pub sessions_open: u64,
    /// Calls that ended unexpectedly before IPCP opened.
    pub sessions_failed: u64,
    pub failures: BTreeMap<String, u64>,
    /// Established sessions that ended unexpectedly.
    pub sessions_lost: u64,
    pub losses: BTreeMap<String, u64>,
    /// Established sessions that the server renegotiated.
    pub sessions_renegotiated: u64,
    /// Calls that we ended.
    pub sessions_hung_up: u64,
    /// Those of them that had not come up yet.
    #[serde(default)]
    pub calls_abandoned: u64,
    pub tunnels_open: u64,
    pub tunnels_failed: u64,
    pub tunnels_lost: u64,
    /// Tunnels on which a message went unacknowledged for the full cycle of retransmissions.
    pub control_channels_stuck: u64,
    /// Longest time that any tunnel has currently been waiting for an acknowledgement. A LAC gives up at 31
    /// s.
    pub longest_unacknowledged_ms: u64,
    /// Sessions given an address that another open session had.
    pub addresses_duplicated: u64,
    pub pings_sent: u64,
    pub pings_answered: u64,
    /// Longest time without a ping reply in any open session.
    pub longest_gap_ms: u64,
    /// Number of timed setups. `setup_rate` is that number per second, from the first ICRQ to the last IPCP
    /// completion.
    pub setups_measured: u64,
    pub setup_rate: f64,
    /// From the first SCCRQ or ICRQ to the last IPCP open, milliseconds.
    #[serde(default)]
    pub bring_up_ms: f64,
    /// From ICRQ to IPCP open, milliseconds.
    pub setup_p50_ms: f64,
    pub setup_p99_ms: f64,
    pub datagrams_sent: u64,
    pub datagrams_received: u64,
    /// Retransmitted control messages.
    pub retransmitted: u64,
    /// Datagrams that the simulated network lost.
    pub datagrams_dropped: u64,
    /// Datagrams from the LNS that could not be decoded.
    pub datagrams_undecodable: u64,
    /// Datagrams for tunnels or sessions that are not (or no longer) ours.
    pub datagrams_stray: u64,
    /// Data messages from the LNS with a duplicate Ns, in sequenced sessions. Includes duplicates made by the
    /// simulated network.
    #[serde(default)]
    pub data_numbers_repeated: u64,
    /// Data messages from the LNS without an Ns where one is required.
    #[serde(default)]
    pub data_numbers_missing: u64,
    /// Lost sessions that had been established before the preceding [`Command::Mark`]. `marked_renegotiated`
    /// counts renegotiations likewise.
    pub marked_lost: u64,
    pub marked_renegotiated: u64,
    /// The outage measurement since the last [`Command::Mark`], if there has been one.
    #[serde(default)]
    pub since_mark: Option<OutageReport>,
}

impl SimulatorReport {
    /// Returns the number of data messages from the LNS whose required Ns was missing or a duplicate.
    pub fn data_numbers_wrong(&self) -> u64 {
        self.data_numbers_repeated + self.data_numbers_missing
    }
}

/// Measurements since the last [`Command::Mark`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OutageReport {
    pub at_ms: u64,
    /// Sessions established at the mark.
    pub sessions_before: u64,
    /// For each measuring tunnel that was up: milliseconds from the mark until a HELLO sent after the mark was
    /// acknowledged.
    pub control_gaps_ms: Vec<Option<f64>>,
    /// For each tunnel with new calls: milliseconds from the mark until the first new call was open.
    pub new_calls_ms: Vec<Option<f64>>,
    /// For each session with the fast ping interval: the longest time without a reply, in milliseconds.
    pub fast_gaps_ms: Vec<f64>,
    /// For each session with the normal ping interval: the longest time without a reply, in milliseconds.
    pub slow_gaps_ms: Vec<f64>,
}

/// Status and statistics of one subscriber.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SessionReport {
    pub subscriber: u32,
    pub state: SessionState,
    pub address: Option<Ipv4Addr>,
    /// Why the last call ended, if it ended unexpectedly.
    pub reason: Option<String>,
    pub setup_ms: Option<f64>,
    pub renegotiated: bool,
    /// LCP Configure-Requests that the LNS has sent in the present call.
    #[serde(default)]
    pub lcp_requests: u32,
    pub pings_sent: u32,
    pub pings_answered: u32,
    pub longest_gap_ms: u64,
    /// Present while the session is open.
    #[serde(default)]
    pub ids: Option<CallIds>,
}

/// The tunnel and session IDs in a call's data messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallIds {
    pub lac: u16,
    /// The IDs assigned by the LAC.
    pub tunnel: u16,
    pub session: u16,
    /// The IDs assigned by the LNS.
    pub peer_tunnel: u16,
    pub peer_session: u16,
    /// Whether the call uses L2TPv3. Each side's tunnel ID and session ID then form its 32-bit Session ID.
    pub is_v3: bool,
}

/// State of a subscriber's call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SessionState {
    Idle,
    Pending,
    Open,
    Closing,
    Failed,
    Lost,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_parse_and_output_lines_round_trip() {
        let dial: Command = serde_json::from_str(r#"{"command":"dial","sessions":20}"#).unwrap();
        assert_eq!(dial, Command::Dial { sessions: 20, rate: None, concurrency: None });
        let hang_up: Command = serde_json::from_str(r#"{"command":"hang_up","by":"terminate"}"#).unwrap();
        assert_eq!(hang_up, Command::HangUp { from: 0, sessions: None, by: HangUpMethod::Terminate });
        for line in [
            OutputLine::Answer(CommandReply::Done),
            OutputLine::Answer(CommandReply::Report(Box::default())),
            OutputLine::Event(Event::Triggered { moment: ProtocolMilestone::Opened, at_ms: 5 }),
            OutputLine::Event(Event::Checked(LivenessResult::default())),
        ] {
            let text = serde_json::to_string(&line).unwrap();
            assert_eq!(serde_json::from_str::<OutputLine>(&text).unwrap(), line, "{text}");
        }
    }
}
