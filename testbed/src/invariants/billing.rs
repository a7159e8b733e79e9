//! Invariant: an accounting record never has more bytes than were forwarded, and never fewer than an earlier
//! record. A Stop includes all bytes that the reachable members have stored, and all that their running
//! processes have forwarded.

use std::collections::BTreeMap;

use super::Invariant;
use crate::sim::{BillingEvent, ObservedEvent, World};

/// For each node, the boot number of the process that is counting traffic.
type BootNumbersByNode = BTreeMap<u64, u64>;

#[derive(Debug, Default)]
pub(super) struct BillingInvariant {
    accounts: BTreeMap<String, SessionByteCounts>,
    processes: BootNumbersByNode,
    /// Log index of the last membership change.
    members_since: u64,
    /// The state at the start of each counter query, keyed by node, session and whether it is for a Stop.
    queries: BTreeMap<(u64, String, bool), CounterQuerySnapshot>,
    /// The check result of each proposed Stop, by session and byte count. It applies only if the table
    /// accepts that Stop.
    stops: BTreeMap<(String, u64), Result<(), String>>,
}

#[derive(Clone, Debug, Default)]
struct SessionByteCounts {
    forwarded: u64,
    /// Bytes forwarded by each node's latest process.
    running: BTreeMap<u64, u64>,
    /// Stored byte counts, keyed by forwarding node and storing node.
    stored: BTreeMap<(u64, u64), StoredByteCount>,
    last: Option<LastAccountingRecord>,
}

#[derive(Clone, Copy, Debug, Default)]
struct StoredByteCount {
    now: u64,
    /// The stored count when the forwarding node's latest process started.
    before: u64,
}

#[derive(Clone, Debug)]
struct LastAccountingRecord {
    octets: u64,
    /// The processes that answered the query for this record. `processes` has all that were counting.
    responders: BootNumbersByNode,
    processes: BootNumbersByNode,
    members_since: u64,
}

#[derive(Debug)]
struct CounterQuerySnapshot {
    account: SessionByteCounts,
    processes: BootNumbersByNode,
    members_since: u64,
}

impl Invariant for BillingInvariant {
    const NAME: &'static str = "bills";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::Billing { node, event: what } => self.handle_event(world, *node, what)?,
            ObservedEvent::Members { applied, .. } => self.members_since = self.members_since.max(*applied),
            ObservedEvent::Accounted { id, octets: Some(octets), .. } => {
                self.stops.remove(&(id.clone(), *octets)).unwrap_or(Ok(()))?
            }
            _ => {}
        }
        Ok(())
    }
}

impl BillingInvariant {
    fn handle_event(&mut self, world: &World, node: u64, what: &BillingEvent) -> Result<(), String> {
        match what {
            BillingEvent::Started => {
                self.processes.extend(world.process(node).map(|process| (node, process.boot())));
                self.accounts.values_mut().for_each(|account| account.restart(node));
            }
            BillingEvent::Forwarded { id, octets } => {
                let account = self.account(id);
                account.forwarded += octets;
                *account.running.entry(node).or_default() += octets;
            }
            BillingEvent::Stored { id, by_node } => {
                for (origin, octets) in by_node {
                    let stored = self.account(id).stored.entry((*origin, node)).or_default();
                    stored.now = stored.now.max(*octets);
                }
            }
            BillingEvent::Queried { ids, is_for_stop } => {
                for id in ids {
                    let query = CounterQuerySnapshot {
                        account: self.account(id).clone(),
                        processes: self.processes.clone(),
                        members_since: self.members_since,
                    };
                    self.queries.insert((node, id.clone(), *is_for_stop), query);
                }
            }
            BillingEvent::Interim { id, octets, responders } => {
                let record = self.check_record(world, (node, id.clone(), false), *octets, responders)?;
                self.account(id).last = Some(record);
            }
            BillingEvent::Stop { id, octets, responders, closed } => {
                let key = (node, id.clone(), true);
                let verdict = self
                    .check_record(world, key.clone(), *octets, responders)
                    .and_then(|record| {
                        let due = self.queries[&key].account.minimum_for_stop(&record.responders, closed);
                        (*octets >= due).ok_or_else(|| {
                        format!(
                            "node {node} bills {octets} bytes for {id}, but the nodes {responders:?} know of {due}"
                        )
                    })
                    });
                let known = self.stops.entry((id.clone(), *octets)).or_insert(verdict.clone());
                *known = known.clone().or(verdict);
            }
        }
        Ok(())
    }

    /// Runs the checks that apply to both Interim-Updates and Stops.
    fn check_record(
        &self,
        world: &World,
        key: (u64, String, bool),
        octets: u64,
        responders: &[u64],
    ) -> Result<LastAccountingRecord, String> {
        let (query, (node, id, _)) = (&self.queries[&key], &key);
        let forwarded = self.accounts[id].forwarded;
        if octets > forwarded {
            return Err(format!("node {node} bills {octets} bytes for {id}, which has sent {forwarded}"));
        }
        let mut record = LastAccountingRecord {
            octets,
            responders: query.processes.clone(),
            processes: query.processes.clone(),
            members_since: query.members_since,
        };
        record.responders.retain(|node, boot| {
            responders.contains(node) && world.process(*node).is_some_and(|process| process.boot() == *boot)
        });
        // Each record has the counts of a majority, and two majorities overlap. But their common member may
        // have restarted and lost its in-memory counters, which excuses a lower count.
        let is_remembered = |last: &LastAccountingRecord| {
            (&last.processes, last.members_since) == (&self.processes, self.members_since)
                || last.responders.iter().any(|(node, boot)| record.responders.get(node) == Some(boot))
        };
        match query.account.last.as_ref().filter(|last| last.octets > octets && is_remembered(last)) {
            Some(last) => {
                Err(format!("node {node} bills {octets} bytes for {id}, after a record with {}", last.octets))
            }
            None => Ok(record),
        }
    }

    fn account(&mut self, id: &str) -> &mut SessionByteCounts {
        self.accounts.entry(id.to_owned()).or_default()
    }
}

impl SessionByteCounts {
    fn restart(&mut self, node: u64) {
        self.running.remove(&node);
        for (_, stored) in self.stored.range_mut((node, 0)..(node + 1, 0)) {
            stored.before = stored.now;
        }
    }

    /// Returns the minimum bytes of a Stop, if the processes in `responders` answered and the nodes in `closed`
    /// had closed the session.
    fn minimum_for_stop(&self, responders: &BootNumbersByNode, closed: &[u64]) -> u64 {
        let mut running = self.running.clone();
        running.retain(|node, _| responders.contains_key(node) && closed.contains(node));
        let mut due = running.clone();
        for ((origin, _), stored) in
            self.stored.iter().filter(|((_, holder), _)| responders.contains_key(holder))
        {
            let least = stored.now.max(stored.before + running.get(origin).unwrap_or(&0));
            let due = due.entry(*origin).or_default();
            *due = least.max(*due);
        }
        due.values().sum()
    }
}
