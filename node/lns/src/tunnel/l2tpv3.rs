//! The L2TPv3 parts of a tunnel: secrets, cookies and the pseudowire of each session.
//!
//! The connection holds each session's pseudowire, and the tunnel writes it into every row that it proposes.
//! The session's state machine can therefore ignore it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::SessionRow;
use holdfast_protocol::v3::{Format, Secrets};
use holdfast_protocol::{Connection, SessionId, Settings};

use super::{RestoreParams, Tunnel, put};
use crate::rows::ethernet::PseudowireSettings;
use crate::rows::v3::{self, CookieLength};
use crate::{Now, access_line, rows};

/// The settings of an L2TPv3 tunnel that a reload can change.
#[derive(Clone, Debug, Default)]
pub struct V3Settings {
    /// The secrets for message digests.
    pub secrets: Secrets,
    /// The cookie length for sessions that the peer requests; see [`v3::mirror`].
    pub cookie: Option<CookieLength>,
}

/// The L2TPv3 state that a tunnel keeps for its sessions.
#[derive(Debug, Default)]
pub(super) struct V3SessionStates {
    cookie: Option<CookieLength>,
    /// The last row of each session. The row must change together with the acknowledgement of an SLI, so the tunnel
    /// cannot leave that to the session.
    rows: BTreeMap<SessionId, Arc<SessionRow>>,
}

/// Restores the L2TPv2 or L2TPv3 control connection from a tunnel's rows.
pub(super) fn restore(now: Now, mut settings: Settings, params: &RestoreParams<'_>) -> Connection {
    if crate::rows::ethernet::is_static(params.row) {
        settings.hello_interval = Duration::ZERO;
    }
    let snapshot = rows::snapshot(params.row, params.sessions, now, settings.connect_timeout);
    let Some(control) = v3::control(params.row) else {
        return Connection::restore(settings, now.monotonic, &snapshot);
    };
    let mut wires: BTreeMap<_, _> =
        params.sessions.iter().filter_map(|row| row.id().zip(v3::pseudowire(row))).collect();
    let mut connection = Connection::restore_v3(settings, now.monotonic, snapshot, control, |id| {
        wires.remove(&id).unwrap_or_default()
    });
    if let Some(settings) = &params.v3 {
        connection.set_secrets(settings.secrets.clone());
    }
    connection
}

impl V3SessionStates {
    /// Caches the row of an L2TPv3 session.
    pub(super) fn adopt(&mut self, session: SessionId, row: &Arc<SessionRow>) {
        // Rewriting an undecodable row would turn the substituted defaults into valid state.
        if row.pseudowire.is_some() && row.check_encoding().is_ok() {
            self.rows.insert(session, row.clone());
        }
    }

    /// The last row that was proposed for a session.
    pub(super) fn row(&self, session: SessionId) -> Option<Arc<SessionRow>> {
        self.rows.get(&session).cloned()
    }

    pub(super) fn forget(&mut self, session: SessionId) {
        self.rows.remove(&session);
    }

    pub(super) fn forget_all(&mut self) {
        self.rows.clear();
    }
}

impl Tunnel {
    /// Whether the tunnel uses L2TPv3.
    pub fn is_v3(&self) -> bool {
        self.connection.control().is_some()
    }

    /// Applies the current L2TPv3 settings. Call it before each input.
    pub fn set_v3(&mut self, settings: V3Settings) {
        self.connection.set_secrets(settings.secrets);
        self.pseudowires.cookie = settings.cookie;
    }

    /// Returns the data format that the peer must send in the call that it has requested. `circuit` is the
    /// call's Ethernet pseudowire, if any.
    pub(super) fn format_for(&mut self, peer: SessionId, circuit: Option<&PseudowireSettings>) -> Format {
        let cookie = circuit.and_then(|circuit| circuit.cookie).or(self.pseudowires.cookie);
        let is_sequenced = circuit.is_some_and(|circuit| circuit.wire.receive.sequencing);
        let theirs = self.connection.requested_pseudowire(peer).map(|wire| wire.send);
        theirs.map_or_else(Format::default, |theirs| {
            let mut format = v3::mirror(theirs, cookie, self.entropy.next_u64());
            format.sublayer |= is_sequenced;
            format.sequencing |= is_sequenced;
            format
        })
    }

    /// Adds what only the tunnel changes to a row that is about to be proposed. Most rows need nothing, and are
    /// not copied.
    pub(super) fn complete_row(&mut self, session: SessionId, row: &mut Arc<SessionRow>) {
        if let Some(speeds) = self.speeds.get(&session) {
            access_line::update(Arc::make_mut(row), *speeds);
        }
        if let Some(marks) = self.line_marks.get(&session) {
            Arc::make_mut(row).marks = *marks;
        }
        if let Some(wire) = self.connection.pseudowire(session)
            && row.check_encoding().is_ok()
        {
            v3::store_pseudowire(Arc::make_mut(row), wire);
            self.pseudowires.rows.insert(session, row.clone());
        }
    }

    pub(super) fn on_circuit_status(&mut self, session: SessionId) {
        if let Some(mut row) = self.pseudowires.rows.get(&session).cloned() {
            self.complete_row(session, &mut row);
            self.changes.push_back(put(row, None));
        }
    }
}
