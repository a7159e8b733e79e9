//! Invariant for ride-through, in which a node without a quorum acknowledges and discards control messages to
//! keep tunnels alive.
//!
//! Such a node sends only acknowledgements, and none after its isolation limit. No request takes effect
//! twice. A tunnel's owner skips a gap in Ns only if the messages were discarded, or were lost repeatedly
//! soon after a fault or after the tunnel was restored from the table.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::Effect;
use holdfast_cluster::records::{SessionRow, TunnelRow};
use holdfast_lns::ride_through::sequence_gap::DOUBT_TIMEOUT;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::{SessionIds, TunnelId};

use super::Invariant;
use crate::sim::{CallNumber, ObservedEvent, World};

/// How long the audit after an outage, which probes sessions with LCP echoes, takes to end all unresponsive
/// ones: up to one interval, then five echoes 30 seconds apart.
pub const AUDIT_DURATION: Duration = Duration::from_secs(200);

/// A LAC retransmits a message for the first time after one second.
const FIRST_RETRANSMISSION: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct RideThroughInvariant {
    /// The session that each call request has created.
    calls: BTreeMap<CallNumber, SessionIds>,
    tunnels: BTreeMap<TunnelId, ObservedTunnel>,
}

#[derive(Debug, Default)]
struct ObservedTunnel {
    /// The creation time and the revision of the newest row.
    newest: (u64, u64),
    generation: u64,
    nr: u32,
    restored_at: Duration,
    in_order_at: Duration,
}

impl Invariant for RideThroughInvariant {
    const NAME: &'static str = "ride-through";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::RideThroughReply { node, octets, is_in_time } => match header::decode(octets) {
                Ok(Packet::Control(packet)) if packet.is_zlb() && *is_in_time => Ok(()),
                _ => {
                    Err(format!("node {node} replies with a sequenced message, or after its isolation limit"))
                }
            },
            // The tunnel's own Nr lags behind what ride-through has acknowledged, so at xl2tpd this message
            // would undo an acknowledgement.
            ObservedEvent::Control { node, tunnel, .. }
                if world.process(*node).is_some_and(|process| process.is_riding()) =>
            {
                Err(format!("tunnel {tunnel} sends while its node {node} rides through"))
            }
            ObservedEvent::Skipped { tunnel } if !world.discarded().contains_key(tunnel) => {
                self.check_false_skip(world, *tunnel)
            }
            ObservedEvent::Effect { effect: Effect::SessionChanged { tunnel, session, row, .. }, .. } => {
                self.check_once((*tunnel, *session), row)
            }
            ObservedEvent::Effect { effect: Effect::TunnelChanged { tunnel, row }, .. } => {
                self.tunnels.entry(*tunnel).or_default().track_row(world.now(), row);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl RideThroughInvariant {
    fn check_once(&mut self, ids: SessionIds, row: &SessionRow) -> Result<(), String> {
        if SessionKind::of(row).has_subscriber()
            && SessionKind::of(row).is_listed()
            && let Some(first) = self.calls.insert(row.call_serial, ids).filter(|first| *first != ids)
        {
            return Err(format!("call {} has created the sessions {first:?} and {ids:?}", row.call_serial));
        }
        Ok(())
    }

    fn check_false_skip(&self, world: &World, id: TunnelId) -> Result<(), String> {
        let lac = world.lacs().iter().find(|lac| lac.tunnel() == Some(id));
        let Some((lac, tunnel)) = lac.zip(self.tunnels.get(&id)) else {
            return Ok(());
        };
        if lac.waiting_since().is_none_or(|since| world.now() < since + FIRST_RETRANSMISSION) {
            return Err(format!("tunnel {id} skips a message that its LAC has not retransmitted yet"));
        }
        let from = tunnel.in_order_at.saturating_sub(2 * DOUBT_TIMEOUT);
        (tunnel.restored_at >= from || !world.was_calm(from, world.now()))
            .ok_or_else(|| format!("tunnel {id} skips a message although it is not in doubt"))
    }
}

impl ObservedTunnel {
    /// Tracks a tunnel's row. Every node reports each revision, so older ones are ignored.
    fn track_row(&mut self, now: Duration, row: &TunnelRow) {
        if (row.created_ms, row.revision) < self.newest {
            return;
        }
        if (row.created_ms, row.generation) != (self.newest.0, self.generation) {
            self.restored_at = now;
        }
        if row.nr != self.nr {
            self.in_order_at = now;
        }
        (self.newest, self.generation, self.nr) = ((row.created_ms, row.revision), row.generation, row.nr);
    }
}
