//! Queries the other members for session diagnostics, such as drop counters and negotiation state.
//!
//! Drop counters are kept by the node that forwards a packet, and the state of a negotiation by the session's
//! owner; neither is in the table. A member of an older release ignores the query, and is reported as not
//! having answered.

use holdfast_api::TunnelIpsec;
use holdfast_cluster::NodeId;
use holdfast_cluster::records::Reason;
use prost::Message;
use tokio::sync::mpsc;

use super::pending_replies::PendingReplies;
use super::request_queue::RequestQueue;
use crate::peers::tags;

/// Maximum queued queries from other members. Further queries are dropped and counted in
/// `orders_dropped_total`.
const QUERIES_MAX: usize = 64;
/// Maximum queued replies to one query. It exceeds the size of any cluster.
const REPLIES_MAX: usize = 64;

/// A request for diagnostics of some sessions.
#[derive(Clone, PartialEq, Message)]
pub struct DiagnosticQuery {
    /// If not empty, selects the calls in setup whose user name matches this search text.
    #[prost(string, tag = "1")]
    pub who: String,
    /// The sessions to report on, each as tunnel ID << 16 | session ID.
    #[prost(uint32, repeated, tag = "2")]
    pub sessions: Vec<u32>,
    /// The sessions whose probe streaks are wanted, in the same form. An older release reports none.
    #[prost(uint32, repeated, tag = "3")]
    pub streaks: Vec<u32>,
}

/// One member's reply to a diagnostic query.
#[derive(Clone, PartialEq, Message)]
pub struct DiagnosticReply {
    #[prost(message, repeated, tag = "1")]
    pub sessions: Vec<SessionDiagnostics>,
}

/// What one member observes about one session. See [`holdfast_api::Diagnosis`].
#[derive(Clone, PartialEq, Message)]
pub struct SessionDiagnostics {
    /// The session, as tunnel ID << 16 | session ID.
    #[prost(uint32, tag = "1")]
    pub session: u32,
    #[prost(message, repeated, tag = "2")]
    pub drops: Vec<DroppedPacketCount>,
    #[prost(bool, tag = "3")]
    pub is_shaped: bool,
    /// The member's ID, if it shares the downstream rate with other members.
    #[prost(uint64, optional, tag = "20")]
    pub divides_down: Option<u64>,
    /// The same for the upstream rate.
    #[prost(uint64, optional, tag = "21")]
    pub divides_up: Option<u64>,
    /// Whether the member has just received a datagram from the tunnel's peer.
    #[prost(bool, tag = "25")]
    pub hears_peer: bool,
    /// See [`holdfast_api::Diagnosis::unexpected_source`].
    #[prost(string, optional, tag = "26")]
    pub unexpected_source: Option<String>,
    /// This field and the following ones come from the owner only.
    #[prost(string, tag = "4")]
    pub phase: String,
    #[prost(bytes = "vec", tag = "5")]
    pub user: Vec<u8>,
    #[prost(message, optional, tag = "6")]
    pub problem: Option<Reason>,
    #[prost(uint32, tag = "7")]
    pub unacknowledged: u32,
    #[prost(uint32, tag = "8")]
    pub unacknowledged_by_next_lns: u32,
    #[prost(message, optional, tag = "9")]
    pub ipsec: Option<IpsecState>,
    #[prost(message, optional, tag = "10")]
    pub ipsec_to_next_lns: Option<IpsecState>,
    /// See [`holdfast_api::Ipv6Diagnosis`].
    #[prost(string, repeated, tag = "22")]
    pub asked_for: Vec<String>,
    #[prost(bool, tag = "27")]
    pub wants_multilink: bool,
    /// What this member sees of a flood, as the JSON of `holdfast_api::Flood`.
    #[prost(string, optional, tag = "28")]
    pub flood: Option<String>,
    #[prost(string, tag = "23")]
    pub dhcpv6: String,
    #[prost(uint32, optional, tag = "24")]
    pub unrequested_option: Option<u32>,
    /// Set by any member that does not serve the session.
    #[prost(message, optional, tag = "11")]
    pub unserved: Option<UnservedSessionReport>,
    /// Set by the member that probes the line, if the query asks for it.
    #[prost(message, optional, tag = "12")]
    pub streak: Option<ProbeStreakReport>,
}

/// The wire form of [`holdfast_dataplane::probe::ProbeStreak`].
#[derive(Clone, Copy, PartialEq, Message)]
pub struct ProbeStreakReport {
    #[prost(bool, tag = "1")]
    pub is_lost: bool,
    #[prost(uint64, tag = "2")]
    pub probes: u64,
    #[prost(uint64, tag = "3")]
    pub seconds: u64,
    #[prost(bool, tag = "4")]
    pub has_answered: bool,
}

/// The wire form of [`holdfast_api::Unserved`].
#[derive(Clone, PartialEq, Message)]
pub struct UnservedSessionReport {
    #[prost(uint64, tag = "1")]
    pub node: u64,
    #[prost(string, tag = "2")]
    pub undecodable: String,
}

/// The wire form of [`TunnelIpsec`].
#[derive(Clone, PartialEq, Message)]
pub struct IpsecState {
    #[prost(string, tag = "1")]
    mode: String,
    #[prost(bool, tag = "2")]
    is_missing: bool,
    #[prost(string, tag = "3")]
    text: String,
}

impl From<TunnelIpsec> for IpsecState {
    fn from(TunnelIpsec { mode, is_missing, text }: TunnelIpsec) -> Self {
        Self { mode, is_missing, text }
    }
}

impl From<IpsecState> for TunnelIpsec {
    fn from(IpsecState { mode, is_missing, text }: IpsecState) -> Self {
        Self { mode, is_missing, text }
    }
}

/// The packets that were dropped for one reason.
#[derive(Clone, PartialEq, Message)]
pub struct DroppedPacketCount {
    /// The reason's name, which is stable across releases.
    #[prost(string, tag = "1")]
    pub reason: String,
    #[prost(uint64, tag = "2")]
    pub packets: u64,
    #[prost(uint64, tag = "3")]
    pub last_seconds_ago: u64,
}

/// Another member's query, with its sender and its ID.
pub type ReceivedQuery = (NodeId, u64, DiagnosticQuery);

/// This node's queries that await replies, and the queue of other members' queries.
#[derive(Debug, Default)]
pub struct DiagnosticQueries {
    open: PendingReplies<(NodeId, DiagnosticReply)>,
    requests: RequestQueue<ReceivedQuery, QUERIES_MAX>,
}

impl DiagnosticQuery {
    /// Encodes the query with the ID `number`.
    pub fn encode_as(&self, number: u64) -> Vec<u8> {
        [&[tags::QUERY], &number.to_be_bytes()[..], &self.encode_to_vec()].concat()
    }
}

impl DiagnosticReply {
    /// Encodes the reply to the query with the ID `number`.
    pub fn encode_as(&self, number: u64) -> Vec<u8> {
        [&[tags::QUERY_REPLY], &number.to_be_bytes()[..], &self.encode_to_vec()].concat()
    }
}

impl DiagnosticQueries {
    /// Registers the query `number`, and returns a channel that gets its replies until the receiver is
    /// dropped.
    pub fn expect(&self, number: u64) -> mpsc::Receiver<(NodeId, DiagnosticReply)> {
        self.open.expect(number, REPLIES_MAX)
    }

    /// Handles a message from another member. Returns `None` if it is neither a query nor a reply, and
    /// `Some(false)` if the query queue is full.
    pub fn take(&self, from: NodeId, message: &[u8]) -> Option<bool> {
        let (kind, rest) = message.split_first()?;
        let (number, body) = rest.split_first_chunk()?;
        let number = u64::from_be_bytes(*number);
        match *kind {
            tags::QUERY => Some(self.requests.push((from, number, DiagnosticQuery::decode(body).ok()?))),
            tags::QUERY_REPLY => Some(self.open.deliver(number, (from, DiagnosticReply::decode(body).ok()?))),
            _ => None,
        }
    }

    /// Takes the receiver of other members' queries. Later calls return `None`.
    pub fn inbox(&self) -> Option<mpsc::Receiver<ReceivedQuery>> {
        self.requests.take_receiver()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_is_matched_to_its_query_and_the_query_queue_is_bounded() {
        let (queries, node) = (DiagnosticQueries::default(), NodeId::new(2));
        let mut answers = queries.expect(7);
        for number in [8, 7] {
            assert_eq!(queries.take(node, &DiagnosticReply::default().encode_as(number)), Some(true));
        }
        assert!(answers.try_recv().is_ok() && answers.try_recv().is_err());
        let question = DiagnosticQuery::default().encode_as(1);
        let taken = (0..100).filter(|_| queries.take(node, &question) == Some(true));
        assert_eq!(taken.count(), QUERIES_MAX);
        assert_eq!(queries.take(node, &[0xd9; 12]), None);
    }
}
