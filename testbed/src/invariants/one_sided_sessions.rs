//! Invariant: no session exists on only one side, LAC or LNS, for more than about 90 seconds.
//!
//! Each side detects the loss through its own HELLOs, after 31 s without a reply. Time therefore accumulates
//! only while no fault is active. It restarts when the tunnel gets a new generation (after a failover or
//! restart), because the tunnel's timers restart too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_cluster::Generation;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_protocol::SessionIds;

use super::{AUDIT_DURATION, Invariant};
use crate::sim::{ObservedEvent, World};

/// A LAC whose StopCCN was lost keeps acknowledging for 31 s. The next HELLO follows within 20 s, and times
/// out after another 31 s.
const MAX_ONE_SIDED_TIME: Duration = Duration::from_secs(95);
/// How often the two sides are compared.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct NoOneSidedSessionInvariant {
    checked_at: Duration,
    /// The sessions that exist on only one side, with the tunnel's generation and the accumulated time.
    one_sided: BTreeMap<SessionIds, (Generation, Duration)>,
}

impl Invariant for NoOneSidedSessionInvariant {
    const NAME: &'static str = "one-sided-sessions";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        let passed = world.now().saturating_sub(self.checked_at);
        if !matches!(event, ObservedEvent::TableStep { .. }) || passed < CHECK_INTERVAL {
            return Ok(());
        }
        self.checked_at = world.now();
        let Some(table) = world.furthest_table() else {
            return Ok(());
        };
        let rows = table
            .tunnels()
            .flat_map(|(id, tunnel)| tunnel.sessions().map(move |(session, row)| ((id, session), row)));
        let open: BTreeSet<SessionIds> = rows
            // Site-to-site tunnels have no subscriber, and are checked separately.
            .filter(|(_, row)| row.is_open() && SessionKind::of(row).has_subscriber())
            .map(|(key, _)| key)
            .collect();
        let online: BTreeSet<SessionIds> = world
            .lacs()
            .iter()
            .flat_map(|lac| lac.online().map(|(tunnel, session, _)| (tunnel, session)))
            .collect();
        let passed = if world.is_calm() { passed } else { Duration::ZERO };
        let halves = open.symmetric_difference(&online).map(|key| {
            let generation = table
                .tunnel(key.0)
                .map_or_else(Generation::default, |found| table.current_generation(found.row()));
            let known = self.one_sided.get(key).filter(|(known, _)| *known == generation);
            (*key, (generation, known.map_or(Duration::ZERO, |(_, time)| *time) + passed))
        });
        self.one_sided = halves.collect();
        let longest = |ids: &SessionIds| {
            let lac = world.lacs().iter().find(|lac| lac.tunnel() == Some(ids.0));
            MAX_ONE_SIDED_TIME
                + lac.map_or(Duration::ZERO, |lac| lac.extra_retransmission_time())
                + AUDIT_DURATION * u32::from(world.discarded().contains_key(&ids.0))
        };
        match self.one_sided.iter().find(|(ids, (_, time))| *time > longest(ids)) {
            None => Ok(()),
            Some(((tunnel, session), _)) => {
                let side = match open.contains(&(*tunnel, *session)) {
                    true => "its row is open but its subscriber is offline",
                    false => "its subscriber is online and has no open row",
                };
                Err(format!("session {tunnel}/{session} is one-sided for {MAX_ONE_SIDED_TIME:?}: {side}"))
            }
        }
    }
}
