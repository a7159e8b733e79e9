//! Connects the detector to the calls, the clock, the other members and the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{CallOutage, Condition, ConditionCode};
use holdfast_cluster::NodeId;
use holdfast_cluster::records::{Reason, SessionRow};
use holdfast_config::Config;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::{clock, tasks};
use holdfast_lns::rows::session_kind::{SessionKind, SwitchedCallLeg};
use holdfast_members::topics::{Topic, TopicListener};
use holdfast_protocol::TunnelId;
use holdfast_table::RuntimeHandles;
use holdfast_table::ended_calls::HistoryEvent;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::{names, throttled};
use parking_lot::Mutex;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::call_links::Suspects;
use super::classify::{AcceptedBy, Call};
use super::detector::{Ended, Input, Outage, OutageDetector};
use super::held::HeldProblems;
use super::known_lacs::{GoneLac, KnownLacs};
use super::mass_disconnects::MassDisconnects;
use super::rules::{Census, Kind};
use super::stored::{FILE, StoredProblems};
use super::{census, text};
use crate::history::CallRecord;
use crate::timeline::{self, Timeline};

const INTERVAL: Duration = Duration::from_secs(1);
/// The end of a problem is sent in each round for this many seconds, and then once in this many rounds.
const ENDED_REPEAT: u64 = 30;
/// The maximum number of messages from other members in one round.
const INBOX_MAX: usize = 16_384;

/// This node's view of the outages of the whole cluster.
#[derive(Debug)]
pub struct OutageMonitor {
    common: RuntimeHandles,
    timeline: Arc<Timeline>,
    path: PathBuf,
    state: Mutex<State>,
    /// These two are apart from `state`, so that a query does not wait for the evaluation of a large outage.
    outages: Mutex<Vec<Condition>>,
    held: Mutex<HeldProblems>,
    /// The content of the file. It is locked during a write.
    written: Mutex<StoredProblems>,
    inbox: mpsc::Sender<Message>,
}

#[derive(Debug)]
struct State {
    detector: OutageDetector,
    lacs: KnownLacs,
    inbox: mpsc::Receiver<Message>,
    stalled_setups: BTreeSet<TunnelId>,
    serial: u64,
    mass_disconnects: MassDisconnects,
    /// As of the last evaluation.
    census: Census,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Message {
    Open(Outage),
    Ended(Ended),
    /// An encoded [`CallRecord`].
    Overdue(Vec<u8>),
}

impl OutageMonitor {
    /// Restores the problems of the previous process.
    pub fn load(common: RuntimeHandles, timeline: Arc<Timeline>) -> Arc<Self> {
        let path = common.config.load().node.data_dir.join(FILE);
        let stored = StoredProblems::read(&path).unwrap_or_else(|error| {
            common.metrics.count(Counter::ProblemsDropped);
            tracing::warn!(file = %path.display(), %error, "cannot read the stored problems; check \"holdfast lacs\" for outages from before this start");
            StoredProblems::default()
        });
        let StoredProblems { outages, ended, held, lacs } = stored.clone();
        let mut detector = OutageDetector::new(now_s());
        for input in ended.into_iter().map(Input::Ended).chain(outages.into_iter().map(Input::Reported)) {
            detector.handle_input(now_s(), input);
        }
        let (sender, inbox) = mpsc::channel(INBOX_MAX);
        let monitor = Arc::new(Self {
            common,
            timeline,
            path,
            outages: text::problems(&detector, &Default::default()).into(),
            state: State {
                detector,
                lacs,
                inbox,
                stalled_setups: BTreeSet::new(),
                serial: 0,
                mass_disconnects: MassDisconnects::default(),
                census: Census::default(),
            }
            .into(),
            held: held.into(),
            written: stored.into(),
            inbox: sender,
        });
        if let Some(members) = &monitor.common.members {
            members.topics().listen(Topic::Outages, monitor.clone());
        }
        monitor
    }

    /// Evaluates the evidence once per second. Spawn it as a task.
    pub async fn run(self: Arc<Self>, shared: Arc<NodeHandles>) {
        let mut saving: Option<tokio::task::JoinHandle<()>> = None;
        for round in 0..=u64::MAX {
            let (monitor, shared) = (self.clone(), shared.clone());
            tasks::blocking(move || monitor.evaluate(&shared, round)).await;
            if saving.as_ref().is_none_or(|task| task.is_finished()) {
                let monitor = self.clone();
                saving = Some(spawn_blocking(move || monitor.save()));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns the open outages.
    pub fn outages(&self) -> Vec<Condition> {
        self.outages.lock().clone()
    }

    /// Keeps the problems that a check has found. Each earlier one with this code stays unless `is_over`, which gets
    /// its subject and whether the previous check found it.
    pub fn hold(&self, code: ConditionCode, found: Vec<Condition>, is_over: impl Fn(&str, bool) -> bool) {
        let dropped = self.held.lock().update(now_s(), code, found, is_over);
        self.common.metrics.add(Counter::ProblemsDropped, dropped);
    }

    /// Returns the problems that [`Self::hold`] has kept.
    pub fn held(&self, code: ConditionCode) -> Vec<Condition> {
        self.held.lock().problems().filter(|it| it.code == code.name()).collect()
    }

    /// Returns `HOST@ADDRESS` of the matching LAC that was connected last.
    pub fn latest_lac(&self, is_match: impl Fn(&[u8], IpAddr) -> bool) -> Option<String> {
        let is_match =
            |host: &str, address: &str| address.parse().is_ok_and(|it| is_match(&names::bytes(host), it));
        self.state.lock().lacs.latest(is_match).cloned()
    }

    /// Returns the LACs that have carried subscribers, and have no tunnel now.
    pub fn gone_lacs(&self) -> Vec<GoneLac> {
        self.state.lock().lacs.gone().collect()
    }

    /// Clears problems on all members. Blocks.
    pub fn dismiss(&self, problems: &[Condition]) {
        for problem in problems {
            self.timeline.record(timeline::dismissal(problem));
            let at_s = now_s().max(problem.since_unix_s);
            let ended = Ended { code: problem.code.clone(), subject: problem.subject.clone(), at_s };
            self.send(&Message::Ended(ended.clone()));
            self.end(&mut self.state.lock(), ended);
            self.outages.lock().retain(|it| it.identity() != problem.identity());
        }
        self.save();
    }

    /// Takes an ended or refused call, or a refused tunnel.
    pub(crate) fn note_ended(&self, record: &CallRecord) {
        let mut disconnect = None;
        self.note(record, |call, state| {
            disconnect = call.disconnect();
            let mut inputs = call.ended(state.serial);
            // A LAC or a CPE that tires of waiting is not at fault.
            inputs.retain(|it| !matches!(it, Input::Failed(failure) if failure.key.kind == Kind::CallsFailing && self.is_mass_redial()));
            inputs
        });
        if disconnect
            .is_some_and(|it| !self.state.lock().mass_disconnects.note(now_s() * 1_000, record.over_ms, it))
        {
            self.common.metrics.count(Counter::ProblemsDropped);
        }
    }

    /// Finds the outages and mass disconnects that these calls were part of. Blocks.
    pub fn outages_of(&self, records: &[CallRecord]) -> Vec<CallOutage> {
        let config = self.common.config.load();
        let suspects = |record| Some(Suspects::of(&Call::new(&config, &self.state.lock().lacs, record)?));
        let suspects = Vec::from_iter(records.iter().map(suspects));
        let events = self.timeline.select(|event| suspects.iter().flatten().any(|it| it.include(event)));
        let link = |call: usize| {
            let event = suspects[call].as_ref()?.find(records[call].over_ms / 1_000, &events)?.clone();
            Some(CallOutage { call, event })
        };
        (0..records.len()).filter_map(link).collect()
    }

    /// Records the last disconnects of a stopping node, and writes the file. Blocks.
    pub fn stop(&self) {
        self.record_mass_disconnects(&mut self.state.lock());
        self.save();
    }

    /// Takes a login that is still waiting for RADIUS, and passes it to the other members.
    pub(crate) fn note_overdue(&self, tunnel: TunnelId, row: &SessionRow, reason: &Reason) {
        if let Some(lac) = self.common.directory.tunnel(tunnel) {
            let record = failed_login(row, reason).by(lac.peer, &lac.host_name);
            self.note_ended(&record);
            self.send(&Message::Overdue(record.encode_to_vec()));
        }
    }

    /// Takes a successful login.
    pub(crate) fn note_online(&self, tunnel: TunnelId, row: &SessionRow) {
        let Some(lac) = self.common.directory.tunnel(tunnel) else {
            return;
        };
        let by = match SessionKind::of(row) {
            _ if row.grant.unverified.is_some() => AcceptedBy::LacProfile,
            SessionKind::Terminated if !row.grant.identity.server_group.is_empty() => AcceptedBy::Radius,
            SessionKind::Terminated => AcceptedBy::LocalUsers,
            SessionKind::Switched(SwitchedCallLeg::Inbound(next))
                if Config::is_requested_by_radius(&next.name) =>
            {
                AcceptedBy::RadiusAndNextLns
            }
            SessionKind::Switched(_) => AcceptedBy::NextLns,
            SessionKind::Site(_) | SessionKind::Ethernet => return,
        };
        let record = CallRecord::of_session(row, None, 0, 0).by(lac.peer, &lac.host_name);
        self.note(&record, |call, state| call.online(by, |kind| state.detector.has_failures(kind)));
        // A walled garden must not hide that RADIUS rejects everybody.
        if let Some(mark) = row.grant.unverified.as_ref().filter(|mark| !mark.is_outage()) {
            let reason = holdfast_lns::reason::of(mark.why(), &mark.detail);
            self.note_ended(&failed_login(row, &reason).by(lac.peer, &lac.host_name));
        }
    }

    /// Writes the file if its content has changed. Blocks.
    pub fn save(&self) {
        let mut written = self.written.lock();
        let state = self.state.lock();
        let stored = StoredProblems {
            outages: state.detector.open().values().cloned().collect(),
            ended: state.detector.ended().collect(),
            held: self.held.lock().clone(),
            lacs: state.lacs.clone(),
        };
        drop(state);
        if stored == *written {
            return;
        }
        match stored.write(&self.path) {
            Ok(()) => *written = stored,
            Err(error) => {
                self.common.metrics.count(Counter::ProblemsDropped);
                throttled!(warn, file = %self.path.display(), %error, "cannot store the current problems, so a restart would lose them; check the disk");
            }
        }
    }

    fn is_mass_redial(&self) -> bool {
        self.common.table.published().mass_redial.current().is_some()
    }

    fn note(&self, record: &CallRecord, classify: impl FnOnce(Call<'_>, &State) -> Vec<Input>) {
        let (config, now_s, mut state) = (self.common.config.load(), now_s(), self.state.lock());
        state.serial += 1;
        let inputs = Call::new(&config, &state.lacs, record).map(|call| classify(call, &state));
        for input in inputs.into_iter().flatten() {
            state.detector.handle_input(now_s, input);
        }
    }

    fn evaluate(&self, shared: &NodeHandles, round: u64) {
        let (census, stalled) = census::take(shared);
        self.note_stalled_setups(&stalled);
        let (now_s, state) = (now_s(), &mut *self.state.lock());
        let mut reported = BTreeSet::new();
        for _ in 0..state.inbox.len() {
            match state.inbox.try_recv() {
                Ok(Message::Open(outage)) => {
                    reported.insert(outage.key.subject.clone());
                    state.detector.handle_input(now_s, Input::Reported(outage));
                }
                Ok(Message::Ended(ended)) => self.end(state, ended),
                Ok(Message::Overdue(_)) | Err(_) => {}
            }
        }
        let State { detector, lacs, .. } = state;
        detector.handle_timeout(now_s, &census);
        let with_outage = detector.open().keys().filter(|key| key.kind == Kind::LacOutage);
        let dropped = lacs.update(now_s, &census, with_outage.map(|key| &key.subject));
        self.common.metrics.add(Counter::ProblemsDropped, dropped + detector.take_dropped());
        let is_due = |it: &Ended| {
            round.is_multiple_of(ENDED_REPEAT)
                || now_s.abs_diff(it.at_s) < ENDED_REPEAT
                || reported.contains(&it.subject)
        };
        let open = detector.open().values().cloned().map(Message::Open);
        detector.ended().filter(is_due).map(Message::Ended).chain(open).for_each(|it| self.send(&it));
        self.publish(text::problems(detector, &census));
        state.census = census;
        self.record_mass_disconnects(state);
    }

    fn record_mass_disconnects(&self, state: &mut State) {
        let State { mass_disconnects, census, lacs, .. } = state;
        for (id, event) in
            mass_disconnects.evaluate(now_s() * 1_000, census, lacs, |ms| self.timeline.id_at(ms))
        {
            self.timeline.record_as(id, event);
        }
    }

    fn note_stalled_setups(&self, stalled: &BTreeMap<TunnelId, CallRecord>) {
        let counted =
            std::mem::replace(&mut self.state.lock().stalled_setups, stalled.keys().copied().collect());
        for (_, record) in stalled.iter().filter(|(id, _)| !counted.contains(id)) {
            self.note_ended(record);
        }
    }

    fn end(&self, state: &mut State, ended: Ended) {
        self.held.lock().end(&ended);
        state.detector.handle_input(now_s(), Input::Ended(ended));
    }

    fn publish(&self, outages: Vec<Condition>) {
        let before = std::mem::replace(&mut *self.outages.lock(), outages.clone());
        let mut before: BTreeSet<_> = before.iter().map(Condition::identity).collect();
        for new in outages.iter().filter(|it| !before.remove(&it.identity())) {
            tracing::warn!(code = new.code, "outage: {}", new.text);
        }
        for (_, code, subject) in before {
            tracing::info!(code, subject = names::printable(&subject), "an outage is over, or was dismissed");
        }
    }

    fn send(&self, message: &Message) {
        if let Some(members) = &self.common.members {
            let bytes = serde_json::to_vec(message).expect("a message has only strings and numbers");
            members.peers().broadcast(&Topic::Outages.encode(&bytes));
        }
    }
}

impl TopicListener for OutageMonitor {
    fn on_message(&self, _: NodeId, message: &[u8]) {
        let RuntimeHandles { table, metrics, .. } = &self.common;
        match serde_json::from_slice(message) {
            // The history's queue keeps it in order with the success of the same login.
            Ok(Message::Overdue(record)) => {
                let event = HistoryEvent::LoginOverdueElsewhere(record);
                table.published().calls_over.note(metrics, event);
            }
            Ok(message) => {
                metrics.add(Counter::ProblemsDropped, self.inbox.try_send(message).is_err().into())
            }
            Err(_) => metrics.count(Counter::ProblemsDropped),
        }
    }
}

/// The record of a failed login whose call continues.
fn failed_login(row: &SessionRow, reason: &Reason) -> CallRecord {
    CallRecord { over_ms: now_s() * 1_000, online_ms: 0, ..CallRecord::of_session(row, Some(reason), 0, 0) }
}

fn now_s() -> u64 {
    clock::unix().as_secs()
}
