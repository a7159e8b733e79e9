//! The active traces on this node: which subscribers they match, and which operator or member receives their events.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use holdfast_cluster::NodeId;
use ipnet::IpNet;
use tokio::sync::mpsc;

use super::{Identity, LineIds, TraceEvent, Who};

/// Traces at once; each looks at all that is said.
pub const WATCHES_MAX: usize = 16;
/// Lines for other members that may wait; more are dropped.
const OUTBOX: usize = 4_096;
/// Another member's trace ends so long after it was last asked for.
const LEASE: Duration = Duration::from_secs(15);

/// Of whom a line is.
#[derive(Clone, Debug, Default)]
pub struct Subject {
    pub user: Vec<u8>,
    pub calling_number: Vec<u8>,
    pub circuit_id: Vec<u8>,
    pub remote_id: Vec<u8>,
    /// The `[[site]]` that the call was dialled for.
    pub site: String,
    pub lac: Vec<u8>,
    pub lac_address: Option<IpAddr>,
    /// The subscriber's, once there is one.
    pub address: Option<IpAddr>,
}

impl Subject {
    /// Its name, as far as it is known.
    pub fn name(&self) -> String {
        let names = [&self.user, &self.calling_number, &self.lac];
        let known = names.into_iter().find(|name| !name.is_empty());
        known.map_or_else(|| "-".to_owned(), |name| super::shown(name))
    }

    fn is(&self, who: &Who) -> bool {
        let [lac, own] = [self.lac_address, self.address].map(|address| address.map(IpNet::from));
        let call = Identity {
            user: &self.user,
            site: &self.site,
            line: LineIds {
                calling_number: &self.calling_number,
                circuit_id: &self.circuit_id,
                remote_id: &self.remote_id,
            },
            lac: &self.lac,
            networks: [lac, own, None, None],
        };
        who.matches(&call).is_some()
    }
}

/// For another member: where its number is known.
#[derive(Debug)]
pub struct ForMember {
    pub member: NodeId,
    pub number: u64,
    pub line: TraceEvent,
}

#[derive(Debug)]
struct Watch {
    number: u64,
    who: Who,
    until: Instant,
    /// `None`: the operator is at this node.
    member: Option<NodeId>,
    /// The subscriber's own packets, too.
    packets: bool,
}

/// See the module. While nobody traces it costs a look at one flag.
#[derive(Debug)]
pub struct Tracer {
    is_active: AtomicBool,
    watches: Mutex<Vec<Watch>>,
    /// Operators at this node, by the number of their trace.
    operators: Mutex<HashMap<u64, mpsc::Sender<TraceEvent>>>,
    outbox: (mpsc::Sender<ForMember>, Mutex<Option<mpsc::Receiver<ForMember>>>),
}

impl Default for Tracer {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(OUTBOX);
        Self {
            is_active: AtomicBool::new(false),
            watches: Mutex::default(),
            operators: Mutex::default(),
            outbox: (sender, Mutex::new(Some(receiver))),
        }
    }
}

impl Tracer {
    /// Whether anybody traces anybody.
    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// An operator at this node traces `who` from now on. `None`: too many do.
    pub fn begin(
        &self,
        number: u64,
        who: Who,
        time: Duration,
        events: mpsc::Sender<TraceEvent>,
    ) -> Option<()> {
        let until = Instant::now() + time;
        self.watch(Watch {
            number,
            who,
            until,
            member: None,
            packets: false,
        })?;
        lock(&self.operators).insert(number, events);
        Some(())
    }

    /// Ends a trace.
    pub fn end(&self, number: u64) {
        lock(&self.operators).remove(&number);
        self.retain(|watch| watch.number != number);
    }

    /// An operator at another member traces `who`; said again and again while it lasts.
    pub fn begin_for(&self, member: NodeId, number: u64, who: Who) {
        let until = Instant::now() + LEASE;
        if let Some(watch) = lock(&self.watches)
            .iter_mut()
            .find(|watch| watch.number == number)
        {
            watch.until = until;
            return;
        }
        let _ = self.watch(Watch {
            number,
            who,
            until,
            member: Some(member),
            packets: false,
        });
    }

    /// From now on this trace shows the subscriber's own packets, too.
    pub fn add_packets(&self, number: u64) {
        let mut watches = lock(&self.watches);
        let watch = watches.iter_mut().find(|watch| watch.number == number);
        watch.into_iter().for_each(|watch| watch.packets = true);
    }

    /// Whose packets are to be shown.
    pub fn whose_packets(&self) -> Vec<Who> {
        self.retain(|watch| watch.until > Instant::now());
        let watches = lock(&self.watches);
        let with = watches.iter().filter(|watch| watch.packets);
        with.map(|watch| watch.who.clone()).collect()
    }

    fn watch(&self, watch: Watch) -> Option<()> {
        self.retain(|watch| watch.until > Instant::now());
        let mut watches = lock(&self.watches);
        if watches.len() >= WATCHES_MAX {
            return None;
        }
        watches.push(watch);
        self.is_active.store(true, Relaxed);
        Some(())
    }

    fn retain(&self, stays: impl Fn(&Watch) -> bool) {
        let mut watches = lock(&self.watches);
        watches.retain(stays);
        self.is_active.store(!watches.is_empty(), Relaxed);
    }

    /// Whether somebody traces this one.
    pub fn is_watched(&self, subject: &Subject) -> bool {
        lock(&self.watches).iter().any(|watch| subject.is(&watch.who))
    }

    /// Tells everybody who traces this one. Never waits: a reader who is too slow misses some.
    pub fn tell(&self, subject: &Subject, line: &TraceEvent) {
        self.tell_where(line, |watch| subject.is(&watch.who));
    }

    /// As [`Self::tell`], for one of the subscriber's own packets.
    pub fn tell_packet(&self, subject: &Subject, line: &TraceEvent) {
        self.tell_where(line, |watch| watch.packets && subject.is(&watch.who));
    }

    /// Tells everybody who sees packets.
    pub fn tell_of_packets(&self, line: &TraceEvent) {
        self.tell_where(line, |watch| watch.packets);
    }

    fn tell_where(&self, line: &TraceEvent, is_meant: impl Fn(&Watch) -> bool) {
        self.retain(|watch| watch.until > Instant::now());
        for watch in lock(&self.watches).iter().filter(|watch| is_meant(watch)) {
            match watch.member {
                None => self.deliver(watch.number, line.clone()),
                Some(member) => {
                    let line = line.clone();
                    let _ = self.outbox.0.try_send(ForMember {
                        member,
                        number: watch.number,
                        line,
                    });
                }
            }
        }
    }

    /// To an operator at this node, if the trace still runs.
    pub fn deliver(&self, number: u64, line: TraceEvent) {
        if let Some(events) = lock(&self.operators).get(&number) {
            let _ = events.try_send(line);
        }
    }

    /// What other members are to be told; to be taken once.
    pub fn outbox(&self) -> Option<mpsc::Receiver<ForMember>> {
        lock(&self.outbox.1).take()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // What is in there stays right even if a thread has panicked with it.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(text: &str) -> Who {
        text.parse().expect("somebody")
    }

    #[test]
    fn only_who_is_traced_is_told_and_only_while_somebody_traces() {
        let tracer = Tracer::default();
        let ada = Subject {
            user: b"ada@isp.example".to_vec(),
            ..Subject::default()
        };
        assert!(!tracer.is_active());
        let (events, mut heard) = mpsc::channel(8);
        let hour = Duration::from_secs(3_600);
        tracer.begin(1, who("ada"), hour, events).expect("there is room");
        tracer.begin_for(NodeId::new(2), 9, who("10.0.0.0/8"));
        tracer.tell(&ada, &TraceEvent::default());
        tracer.tell(&Subject::default(), &TraceEvent::default());
        assert!(heard.try_recv().is_ok() && heard.try_recv().is_err());
        let lac = Subject {
            lac_address: Some([10, 0, 0, 7].into()),
            ..Subject::default()
        };
        tracer.tell(&lac, &TraceEvent::default());
        let mut outbox = tracer.outbox().expect("once");
        assert_eq!(
            outbox.try_recv().map(|told| (told.member, told.number)),
            Ok((NodeId::new(2), 9))
        );
        tracer.end(1);
        tracer.end(9);
        assert!(!tracer.is_active() && !tracer.is_watched(&ada));
    }

    #[test]
    fn there_are_so_many_traces_and_no_more() {
        let tracer = Tracer::default();
        let begin = |number| {
            let (events, _) = mpsc::channel(1);
            tracer.begin(number, who("x"), Duration::from_secs(60), events)
        };
        let begun = (0..100).filter_map(begin).count();
        assert_eq!(begun, WATCHES_MAX);
    }
}
