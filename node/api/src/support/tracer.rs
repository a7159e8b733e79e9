//! The active traces on this node: which subscribers they match, and which operator or member receives their events.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use holdfast_cluster::NodeId;
use holdfast_cluster::records::Ipv6Grant;
use ipnet::{IpNet, Ipv6Net};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::trace_target::TraceFilter;
use super::traced_calls::TracedCalls;
use super::{AccessLineIds, SearchableCallFields, SubscriberQuery, TraceEvent, TraceTarget, TracedCallId};

/// Maximum number of concurrent traces from one node. Every event is matched against each of them.
pub const ACTIVE_TRACES_MAX: usize = 16;
/// Maximum number of queued events for other members. Further events are dropped.
const OUTBOX_CAPACITY: usize = 4_096;
/// A trace for another member expires this long after its last renewal.
const REMOTE_TRACE_TIMEOUT: Duration = Duration::from_secs(15);

/// The subscriber or LAC that a trace event is about.
#[derive(Clone, Debug, Default)]
pub struct TraceSubject {
    pub user: Vec<u8>,
    pub calling_number: Vec<u8>,
    pub circuit_id: Vec<u8>,
    pub remote_id: Vec<u8>,
    /// The `[[site]]` that the call was dialled for.
    pub site: String,
    pub lac: Vec<u8>,
    pub lac_address: Option<IpAddr>,
    /// The subscriber's IP address, once assigned.
    pub address: Option<IpAddr>,
    /// The subscriber's link prefix and delegated prefix, once assigned.
    pub prefixes: [Option<Ipv6Net>; 2],
    /// Its other prefixes.
    pub further: Option<Box<Ipv6Grant>>,
    /// Name of the session's VRF; empty for the default VRF.
    pub vrf: String,
}

impl TraceSubject {
    /// Returns the first known of user name, calling number and LAC name, escaped for display.
    pub fn name(&self) -> String {
        let names = [&self.user, &self.calling_number, &self.lac];
        let known = names.into_iter().find(|name| !name.is_empty());
        known.map_or_else(|| "-".to_owned(), |name| super::escape_for_display(name))
    }

    pub(super) fn line(&self) -> AccessLineIds<'_> {
        AccessLineIds {
            calling_number: &self.calling_number,
            circuit_id: &self.circuit_id,
            remote_id: &self.remote_id,
        }
    }

    fn matches(&self, filter: &TraceFilter) -> bool {
        let [lac, own] = [self.lac_address, self.address].map(|address| address.map(IpNet::from));
        let [link, delegated] = self.prefixes.map(|prefix| prefix.map(IpNet::V6));
        let call = SearchableCallFields {
            user: &self.user,
            site: &self.site,
            line: self.line(),
            lac: &self.lac,
            vrf: &self.vrf,
            further: self.further.as_deref(),
            networks: [lac, own, link, delegated, None],
        };
        filter.matches(&call)
    }
}

/// A trace event to send to another member, with the number that identifies the trace there.
#[derive(Debug)]
pub struct RemoteTraceEvent {
    pub member: NodeId,
    pub number: u64,
    pub line: TraceEvent,
}

#[derive(Debug)]
struct ActiveTrace {
    number: u64,
    filter: TraceFilter,
    until: Instant,
    /// The member that requested the trace, or `None` for an operator on this node.
    member: Option<NodeId>,
    /// Whether the trace includes the subscriber's data packets.
    packets: bool,
    /// Whether the member has repeated its request.
    is_renewed: bool,
}

/// Delivers events to the active traces that match them. Without an active trace, the only cost is reading
/// one flag.
#[derive(Debug)]
pub struct Tracer {
    is_active: AtomicBool,
    watches: Mutex<Vec<ActiveTrace>>,
    calls: Mutex<TracedCalls>,
    /// The event channels of operators on this node, by trace number.
    operators: Mutex<HashMap<u64, mpsc::Sender<TraceEvent>>>,
    outbox: (mpsc::Sender<RemoteTraceEvent>, Mutex<Option<mpsc::Receiver<RemoteTraceEvent>>>),
}

impl Default for Tracer {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(OUTBOX_CAPACITY);
        Self {
            is_active: AtomicBool::new(false),
            watches: Mutex::default(),
            calls: Mutex::default(),
            operators: Mutex::default(),
            outbox: (sender, Mutex::new(Some(receiver))),
        }
    }
}

impl Tracer {
    /// Returns whether any trace is active.
    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Starts a trace of `target` for an operator on this node. Returns `None` if too many traces are active.
    pub fn begin(
        &self,
        number: u64,
        target: &TraceTarget,
        time: Duration,
        events: mpsc::Sender<TraceEvent>,
    ) -> Option<()> {
        self.add_trace(number, target, Instant::now() + time, None)?;
        self.operators.lock().insert(number, events);
        Some(())
    }

    /// Ends a trace.
    pub fn end(&self, number: u64) {
        self.operators.lock().remove(&number);
        self.retain(|watch| watch.number != number);
    }

    /// Starts or renews a trace of `target` for an operator on another member, which must repeat the request
    /// periodically.
    pub fn begin_for(&self, member: NodeId, number: u64, target: &TraceTarget) {
        let until = Instant::now() + REMOTE_TRACE_TIMEOUT;
        if let Some(watch) = self.watches.lock().iter_mut().find(|watch| watch.number == number) {
            (watch.until, watch.is_renewed) = (until, true);
            return;
        }
        let _ = self.add_trace(number, target, until, Some(member));
    }

    /// Makes a trace include the subscriber's data packets.
    pub fn add_packets(&self, number: u64) {
        let mut watches = self.watches.lock();
        let watch = watches.iter_mut().find(|watch| watch.number == number);
        watch.into_iter().for_each(|watch| watch.packets = true);
    }

    /// Returns the search queries of the traces that include data packets.
    pub fn whose_packets(&self) -> Vec<SubscriberQuery> {
        self.retain(|watch| watch.until > Instant::now());
        let watches = self.watches.lock();
        let with = watches.iter().filter(|watch| watch.packets);
        with.flat_map(|watch| watch.filter.queries()).collect()
    }

    fn add_trace(
        &self,
        number: u64,
        target: &TraceTarget,
        until: Instant,
        member: Option<NodeId>,
    ) -> Option<()> {
        let filter = TraceFilter::new(target);
        self.retain(|watch| watch.until > Instant::now());
        let mut watches = self.watches.lock();
        let of_node = watches.iter().enumerate().filter(|(_, other)| other.member == member);
        if of_node.clone().count() >= ACTIVE_TRACES_MAX {
            // Another member enforces the limit too, so one of its traces has ended and not expired here yet.
            let remote = of_node.filter(|(_, other)| other.member.is_some());
            let (ended, _) = remote.min_by_key(|(_, other)| (other.is_renewed, other.until))?;
            watches.remove(ended);
        }
        watches.push(ActiveTrace { number, filter, until, member, packets: false, is_renewed: false });
        self.is_active.store(true, Relaxed);
        Some(())
    }

    fn retain(&self, keep: impl Fn(&ActiveTrace) -> bool) {
        let mut watches = self.watches.lock();
        watches.retain(keep);
        if self.is_active.swap(!watches.is_empty(), Relaxed) && watches.is_empty() {
            *self.calls.lock() = TracedCalls::default();
        }
    }

    /// As [`Self::tell`], for an event of a call. A trace that matches the call only now also gets its earlier events.
    pub fn tell_of_call(&self, id: TracedCallId, subject: TraceSubject, line: TraceEvent) {
        self.retain(|watch| watch.until > Instant::now());
        let mut call = self.calls.lock().take(id, subject);
        for watch in self.watches.lock().iter() {
            if call.subject.matches(&watch.filter) {
                call.lines_for(watch.number, &line).into_iter().for_each(|line| self.send(watch, line));
            }
        }
        self.calls.lock().keep(id, call, line);
    }

    /// Must be called before the first event of a call, because peers reuse their IDs.
    pub fn begin_call(&self, id: TracedCallId) {
        self.calls.lock().forget(id);
    }

    /// Sends an event to every trace that matches `subject`. It never blocks, so a slow reader misses events.
    pub fn tell(&self, subject: &TraceSubject, line: &TraceEvent) {
        self.send_to_matching(line, |watch| subject.matches(&watch.filter));
    }

    /// Sends a data packet event to every trace that matches `subject` and includes data packets.
    pub fn tell_packet(&self, subject: &TraceSubject, line: &TraceEvent) {
        self.send_to_matching(line, |watch| watch.packets && subject.matches(&watch.filter));
    }

    /// Sends an event to every trace that includes data packets.
    pub fn tell_of_packets(&self, line: &TraceEvent) {
        self.send_to_matching(line, |watch| watch.packets);
    }

    fn send_to_matching(&self, line: &TraceEvent, is_match: impl Fn(&ActiveTrace) -> bool) {
        self.retain(|watch| watch.until > Instant::now());
        for watch in self.watches.lock().iter().filter(|watch| is_match(watch)) {
            self.send(watch, line.clone());
        }
    }

    fn send(&self, watch: &ActiveTrace, line: TraceEvent) {
        match watch.member {
            None => self.deliver(watch.number, line),
            Some(member) => {
                _ = self.outbox.0.try_send(RemoteTraceEvent { member, number: watch.number, line })
            }
        }
    }

    /// Delivers an event to an operator on this node, if the trace is still active.
    pub fn deliver(&self, number: u64, line: TraceEvent) {
        if let Some(events) = self.operators.lock().get(&number) {
            let _ = events.try_send(line);
        }
    }

    /// Takes the receiver of the events for other members. Only the first call returns it.
    pub fn outbox(&self) -> Option<mpsc::Receiver<RemoteTraceEvent>> {
        self.outbox.1.lock().take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trace_by_name_gets_the_earlier_lines_of_that_call_once() {
        let (tracer, tunnel) = (Tracer::default(), holdfast_protocol::TunnelId::new(1).expect("not zero"));
        let [mut by_name, mut by_number] = [(1, "ada"), (2, "030123")].map(|(number, text)| {
            let (events, received) = mpsc::channel(8);
            tracer.begin(number, &TraceTarget::containing(text), Duration::from_secs(3_600), events);
            received
        });
        let tell = |session, user: &str, number: &str, text: &str| {
            let subject =
                TraceSubject { user: user.into(), calling_number: number.into(), ..TraceSubject::default() };
            tracer.tell_of_call(
                (tunnel, session),
                subject,
                TraceEvent { text: text.into(), ..TraceEvent::default() },
            );
        };
        tell(7, "", "", "a former call");
        tracer.begin_call((tunnel, 7));
        tell(7, "", "030123", "ICRQ");
        tell(8, "", "", "another ICRQ");
        tell(7, "ada", "030123", "login");
        tell(8, "bob", "", "another login");
        tell(7, "", "", "CDN");
        for received in [&mut by_name, &mut by_number] {
            let texts = Vec::from_iter(std::iter::from_fn(|| Some(received.try_recv().ok()?.text)));
            assert_eq!(texts, ["ICRQ", "login", "CDN"]);
        }
    }

    #[test]
    fn events_reach_only_active_traces_that_match() {
        let tracer = Tracer::default();
        let ada = TraceSubject { user: b"ada@isp.example".to_vec(), ..TraceSubject::default() };
        assert!(!tracer.is_active());
        let (events, mut received) = mpsc::channel(8);
        let hour = Duration::from_secs(3_600);
        tracer.begin(1, &TraceTarget::containing("ada"), hour, events).expect("not full");
        tracer.begin_for(NodeId::new(2), 9, &TraceTarget::containing("10.0.0.0/8"));
        tracer.tell(&ada, &TraceEvent::default());
        tracer.tell(&TraceSubject::default(), &TraceEvent::default());
        assert!(received.try_recv().is_ok() && received.try_recv().is_err());
        let lac = TraceSubject { lac_address: Some([10, 0, 0, 7].into()), ..TraceSubject::default() };
        tracer.tell(&lac, &TraceEvent::default());
        let mut outbox = tracer.outbox().expect("once");
        assert_eq!(outbox.try_recv().map(|told| (told.member, told.number)), Ok((NodeId::new(2), 9)));
        tracer.end(1);
        tracer.end(9);
        assert!(!tracer.is_active());
    }

    #[test]
    fn number_of_active_traces_is_limited() {
        let tracer = Tracer::default();
        let begin = |number| {
            let (events, _) = mpsc::channel(1);
            tracer.begin(number, &TraceTarget::containing("x"), Duration::from_secs(60), events)
        };
        // A member's many short traces displace neither its long trace nor those of this node.
        for number in [100, 100].into_iter().chain(101..200) {
            tracer.begin_for(NodeId::new(2), number, &TraceTarget::containing("x"));
        }
        let remote = Vec::from_iter(tracer.watches.lock().iter().map(|watch| watch.number));
        assert_eq!(remote, Vec::from_iter([100].into_iter().chain(185..200)));
        let started = (0..100).filter_map(begin).count();
        assert_eq!(started, ACTIVE_TRACES_MAX);
    }

    #[test]
    fn trace_matches_ipv6_prefixes() {
        let subject =
            TraceSubject { prefixes: [None, "2001:db8:200::/56".parse().ok()], ..TraceSubject::default() };
        let matches = |text| subject.matches(&TraceFilter::new(&TraceTarget::containing(text)));
        assert!(matches("2001:db8:200::/56"));
        assert!(!matches("2001:db8:300::/56"));
    }
}
