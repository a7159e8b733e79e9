//! Keeps a tunnel whose peer forwards data but acknowledges no control message, as a Juniper LAC does during an
//! in-service upgrade. RFC 2661 §5.8 would close it.
//!
//! Only the data of its sessions counts. A peer that sends nothing but control messages has no service to lose.
//! No state is stored: a new owner starts the retransmissions again, and sees the same data.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_protocol::{Overdue, SessionId};

use super::Tunnel;
use crate::Now;

/// How much later than a packet the fast path may record its arrival.
const RECORDING_DELAY_MAX: Duration = Duration::from_secs(2);

/// What the cluster has received in one session.
#[derive(Clone, Copy, Debug, Default)]
pub struct SessionData {
    /// When this node last got a frame, directly or relayed.
    pub received_at: Option<Duration>,
    /// The packets that the other members have reported.
    pub packets_elsewhere: u64,
}

/// The result of [`Tunnel::check_stall`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallCheck {
    /// The tunnel depends on further data, so quiet subscribers should get an echo request.
    Watching,
    /// As `Watching`, and this is the timeout that would have closed the tunnel.
    Began,
}

/// The data that has arrived while one message is overdue.
#[derive(Debug)]
pub(super) struct ControlStall {
    ns: u16,
    data_at: Option<Duration>,
    /// Per session, because a sum would fall when a session ends.
    packets_elsewhere: BTreeMap<SessionId, u64>,
}

impl Tunnel {
    /// Extends the retransmissions up to `timeout`, while data has arrived within the time that they normally take.
    /// Call it before [`Self::handle_timeout`].
    pub fn check_stall(
        &mut self,
        now: Now,
        timeout: Duration,
        data_of: impl Fn(SessionId) -> SessionData,
    ) -> Option<StallCheck> {
        self.stall.take_if(|stall| stall.ns != self.connection.progress().acknowledged);
        let Overdue { ns, waited, limit, .. } = self.connection.overdue(now.monotonic)?;
        // Reading all sessions is too costly for ordinary packet loss. The delay also lets the other members report the
        // last data of a dead LAC first.
        if self.abandoned || waited < limit / 3 || waited.max(limit) >= timeout {
            return None;
        }
        let new = || Box::new(ControlStall { ns, data_at: None, packets_elsewhere: BTreeMap::new() });
        let stall = self.stall.get_or_insert_with(new);
        for session in &self.sessions {
            let data = data_of(*session);
            let before = stall.packets_elsewhere.insert(*session, data.packets_elsewhere);
            let has_grown = before.is_some_and(|before| before < data.packets_elsewhere);
            stall.data_at = stall.data_at.max(data.received_at).max(has_grown.then_some(now.monotonic));
        }
        let silence_max = limit - RECORDING_DELAY_MAX.min(limit / 4);
        if waited >= limit && stall.data_at.is_none_or(|at| at + silence_max <= now.monotonic) {
            return None;
        }
        self.connection.keep_retransmitting(now.monotonic);
        Some(if waited == limit { StallCheck::Began } else { StallCheck::Watching })
    }
}
