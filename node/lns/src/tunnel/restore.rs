//! Restores a tunnel and its sessions from their rows in the session table.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use holdfast_cluster::records::{Reason, SessionRow, SessionState, TunnelRow, TunnelState, Why};
use holdfast_cluster::{Generation, Initiator, Undecodable};
use holdfast_ppp::Seed;
use holdfast_protocol::{Secret, Settings};

use super::l2tpv3::V3SessionStates;
use super::outbound::OutboundTunnelState;
use super::setups_during_handover::PendingCallSetups;
use super::{Command, Tunnel, TunnelPurpose, V3Settings, l2tpv3};
use crate::entropy::SeededRng;
use crate::proposals::PendingProposals;
use crate::reason::{self, SessionEndCause};
use crate::ride_through::sequence_gap::SequenceGapDetector;
use crate::rows::session_kind::SessionKind;
use crate::rows::{ethernet, terminating};
use crate::{Now, rows, terminate_cause};

/// The rows and parameters from which a tunnel is started or restored.
#[derive(Debug)]
pub struct RestoreParams<'a> {
    /// The committed row.
    pub row: &'a TunnelRow,
    /// The rows of the tunnel's sessions.
    pub sessions: &'a [Arc<SessionRow>],
    /// The tunnel's current generation: the fencing token that its changes must carry.
    pub generation: Generation,
    /// Seed for the random session IDs.
    pub seed: Seed,
    /// Prefix of the Acct-Session-Ids, unique to this process.
    pub accounting_prefix: u64,
    /// Maximum sessions in the tunnel.
    pub max_sessions: usize,
    /// Set if the tunnel uses L2TPv3.
    pub v3: Option<V3Settings>,
}

impl Tunnel {
    /// Starts a tunnel from its row. Unacknowledged messages are sent and connected sessions are started
    /// immediately.
    pub fn restore(now: Now, settings: Settings, params: &RestoreParams<'_>) -> Self {
        let id = params.row.id().expect("a row in the table has a tunnel id");
        rows::prefetch(params.sessions.iter());
        let mut connection = l2tpv3::restore(now, settings, params);
        connection.report_outgoing_calls();
        let purpose = match params.row.initiator() {
            Initiator::Peer => TunnelPurpose::Access,
            Initiator::Local if ethernet::is_static(params.row) => TunnelPurpose::Static,
            Initiator::Local if params.row.is_v3() && params.row.profile.starts_with(ethernet::PREFIX) => {
                TunnelPurpose::Ethernet
            }
            Initiator::Local => TunnelPurpose::Switching,
        };
        let mut tunnel = Self {
            id,
            generation: params.generation,
            proposed: connection.progress(),
            connection,
            gap: SequenceGapDetector::new(now.monotonic),
            catch_up_until: None,
            state: params.row.state(),
            deadline_ms: params.row.deadline_ms,
            proposals: PendingProposals::new(params.row.revision),
            refused_change: None,
            restarting: BTreeSet::new(),
            changes: VecDeque::new(),
            notes: params.row.notes.clone(),
            has_new_notes: false,
            configured_nas: None,
            held: Vec::new(),
            after_occn: BTreeMap::new(),
            admission: Default::default(),
            unanswered: None,
            waiting: BTreeMap::new(),
            sessions: BTreeSet::new(),
            call_setups: PendingCallSetups::default(),
            pseudowires: V3SessionStates::default(),
            held_down: BTreeMap::new(),
            // A closed tunnel past its deadline must send nothing, because its LAC may have restarted and
            // forgotten the tunnel.
            abandoned: params.row.state() == TunnelState::Closed && params.row.deadline_ms <= now.table_ms,
            stop_acked: false,
            stall: None,
            cdn_backlog: BTreeMap::new(),
            send_queue_hits: 0,
            max_sessions: params.max_sessions,
            entropy: SeededRng::new(params.seed),
            accounting_prefix: params.accounting_prefix,
            removal_at: None,
            calls_refused: None,
            next_to_send: params.row.ns as u16,
            end: SessionEndCause {
                terminate_cause: terminate_cause::LOST_CARRIER,
                reason: Reason::default(),
            },
            purpose,
            dialling: params.row.dialled.then(|| OutboundTunnelState::new(params.row)),
            numbers: None,
            circuits: None,
            stored_rows: None,
            speeds: BTreeMap::new(),
            line_marks: BTreeMap::new(),
            circuit_names: BTreeMap::new(),
            site_calls: BTreeMap::new(),
            idle_until: None,
            queued_calls: BTreeSet::new(),
            ending: BTreeMap::new(),
            refusals: BTreeMap::new(),
            close_reason: None,
            commands: VecDeque::new(),
        };
        tunnel.adopt_sessions(params.sessions);
        tunnel.resume_gap_copies(now);
        tunnel.refuse_calls_of_earlier_owner(now);
        tunnel.clear_unanswered_calls(now);
        tunnel.schedule_removal(now);
        tunnel.process_pending(now);
        tunnel
    }

    /// Ends a tunnel that was just restored from a row that this release cannot decode. Nothing is sent, because the
    /// row may require a protection that this release would leave out.
    pub fn abandon_undecodable(&mut self, now: Now, what: Undecodable) {
        self.commands.retain(|command| matches!(command, Command::Propose(_)));
        self.abandoned = true;
        if self.state != TunnelState::Closed {
            self.end = SessionEndCause {
                terminate_cause: terminate_cause::NAS_ERROR,
                reason: reason::of(Why::Internal, format!("cannot decode the tunnel's {what}")),
            };
            self.drop_sessions();
        }
        self.process_pending(now);
    }

    /// Applies reloaded settings. `previous` is the secret that the one in `settings` replaces.
    pub fn reconfigure(&mut self, settings: Settings, previous: Option<Secret>) {
        if !matches!(self.purpose, TunnelPurpose::Static) {
            self.connection.reconfigure(settings, previous);
        }
    }

    fn adopt_sessions(&mut self, sessions: &[Arc<SessionRow>]) {
        for row in sessions {
            let session = row.id().expect("a row in the table has a session id");
            self.sessions.insert(session);
            self.call_setups.adopt(session, row);
            self.pseudowires.adopt(session, row);
            self.circuit_names.extend(row.ethernet.as_ref().map(|circuit| (circuit.name.clone(), session)));
            let site = SessionKind::of(row).site();
            self.site_calls.extend(site.map(|site| (session, site.name.clone())));
            self.ending.extend(terminating::terminate_cause(row).map(|cause| (session, cause.into())));
            match row.state() {
                SessionState::WaitConnect => {
                    self.waiting.insert(session, Arc::clone(row));
                }
                SessionState::Connected => {
                    let start = self.start_service(session, row.clone());
                    self.commands.extend(start);
                }
            }
        }
    }
}
