//! Saves a connection's state, and restores it after a restart or failover.
//!
//! Everything in a snapshot is treated as committed (safely stored), so a restored connection may send or
//! acknowledge it at once. Deadlines use the same clock as the `now` arguments, so the application must
//! convert them for storage. A snapshot omits out-of-order messages, which the peer retransmits, and the
//! congestion window, which is only an estimate and restarts with slow start.

use std::time::Duration;

use super::settings::{Peer, Settings};
use super::state::State;
use super::{Connection, VecDeque};
use crate::call::{CallSnapshot, CallTable};
use crate::channel::{Channel, Progress};
use crate::ids::TunnelId;

/// The state needed to restore a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The local tunnel ID.
    pub local: TunnelId,
    /// The peer's parameters, including its tunnel ID.
    pub peer: Peer,
    /// The state of the control connection.
    pub state: State,
    /// When the setup times out or, for a closed tunnel, when it stops acknowledging the peer's late
    /// messages.
    pub deadline: Option<Duration>,
    /// The local challenge, which the peer's next message must answer.
    pub challenge: Option<[u8; 16]>,
    /// The Ns that the next message to be queued will take.
    pub ns: u16,
    /// The Ns expected next from the peer.
    pub nr: u16,
    /// The unacknowledged messages with their Ns. The last one has `ns - 1`.
    pub unacknowledged: Vec<(u16, Vec<u8>)>,
    /// The calls, sorted by local session ID.
    pub calls: Vec<CallSnapshot>,
}

impl Connection {
    /// Returns the connection's persistent state.
    pub fn snapshot(&self) -> Snapshot {
        let progress = self.channel.progress();
        let unacknowledged = self.channel.messages_from(progress.acknowledged);
        Snapshot {
            local: self.local,
            peer: self.peer.clone(),
            state: self.state,
            deadline: self.deadline,
            challenge: self.settings.challenge,
            ns: progress.queued,
            nr: progress.received,
            unacknowledged: unacknowledged.map(|(ns, octets)| (ns, octets.to_vec())).collect(),
            calls: self.calls.snapshot().collect(),
        }
    }

    /// Restores a connection from a snapshot. It immediately repeats the last acknowledgement, and
    /// retransmits unacknowledged messages as slow start allows.
    pub fn restore(settings: Settings, now: Duration, snapshot: &Snapshot) -> Self {
        let settings = Settings { challenge: snapshot.challenge, ..settings };
        let count = snapshot.unacknowledged.len() as u16;
        let progress = Progress {
            received: snapshot.nr,
            queued: snapshot.ns,
            acknowledged: snapshot.ns.wrapping_sub(count),
        };
        let channel = Channel::restore(
            settings.timing(),
            settings.receive_window,
            snapshot.peer.receive_window,
            progress,
            snapshot.unacknowledged.iter().map(|(_, octets)| octets.as_slice().into()),
        );
        let mut calls = CallTable::default();
        for call in &snapshot.calls {
            calls.restore(call);
        }
        let silent_since = now.saturating_sub(hello_jitter(snapshot.local, settings.hello_interval));
        Self {
            settings,
            previous_secret: None,
            local: snapshot.local,
            peer: snapshot.peer.clone(),
            state: snapshot.state,
            channel,
            calls,
            peer_challenge: None,
            deadline: snapshot.deadline,
            silent_since,
            reports_outgoing_calls: false,
            events: VecDeque::new(),
            v3: None,
        }
    }
}

/// Returns how much earlier a restored tunnel sends its first HELLO: up to half an interval, derived from its
/// ID. Otherwise, tunnels that are restored together would all send their HELLOs at once.
fn hello_jitter(local: TunnelId, interval: Duration) -> Duration {
    let spread = u32::from(local.get().wrapping_mul(0x9e37) >> 8);
    interval / 2 * spread / 256
}
