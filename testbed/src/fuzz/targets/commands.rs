//! Fuzz target that applies a sequence of commands to the session table and to the state that the daemon
//! derives from it.
//!
//! Nothing may panic, whatever the rows contain. As long as the rows are ones that a correct node could
//! write, three nodes must also derive the same state: one that applies every log entry, one that only
//! installs snapshots, and one that starts from the final table.

mod node;
mod rows;
mod script;

use std::time::Duration;

use holdfast_cluster::log::MemoryLog;
use holdfast_cluster::{NodeId, Replica, ReplicaConfig, Table};
use holdfast_table::ProposalReplyTarget;
use holdfast_table::engine::{EngineStepResult, TableEngine};

use self::node::Node;
use self::script::CommandSequenceBuilder;
use super::table::snapshot_round_trip;

const ME: NodeId = NodeId::new(1);

/// Flags in the first byte of a step. `SAME_ENTRY`: the next step goes into the same log entry. `SNAPSHOT`:
/// the node that only installs snapshots gets one after this step.
const SAME_ENTRY: u8 = 0x80;
const SNAPSHOT: u8 = 0x40;

/// Each four bytes are one step; see [`CommandSequenceBuilder::step`].
pub(super) fn run(input: &[u8]) {
    apply_script(input);
}

fn apply_script(input: &[u8]) -> Table {
    let (replica, _) =
        Replica::open(ReplicaConfig::single(ME, 1), MemoryLog::new()).expect("an empty log opens");
    let (applying, forwarding) = Node::start(replica.table());
    let (lagging, mut installer) = Node::start(replica.table());
    let mut engine = applying.engine(replica, forwarding);
    let mut script = CommandSequenceBuilder::new();
    for &[operation, target, a, b] in input.as_chunks().0 {
        script.step(operation & !(SAME_ENTRY | SNAPSHOT), target, [a, b]);
        if operation & SAME_ENTRY == 0 {
            commit(&mut engine, &mut script);
        }
        if operation & SNAPSHOT != 0 {
            let table = snapshot_round_trip(engine.replica().table());
            installer.replace(now(&table), &table);
        }
    }
    commit(&mut engine, &mut script);
    let table = snapshot_round_trip(engine.replica().table());
    installer.replace(now(&table), &table);
    let (started, _) = Node::start(&table);
    let [applied, installed, rebuilt] = [applying, lagging, started].map(|node| node.summary(&table));
    if script.is_plausible() {
        for (other, how) in [(rebuilt, "a restart"), (installed, "a snapshot")] {
            let differences = Vec::from_iter(applied.symmetric_difference(&other));
            assert!(differences.is_empty(), "{how} changes the derived state: {differences:#?}");
        }
    }
    table
}

fn commit(engine: &mut TableEngine, script: &mut CommandSequenceBuilder) {
    for command in script.take_commands() {
        engine.propose(ProposalReplyTarget::Nobody, command);
    }
    while !engine.is_idle() {
        let now = now(engine.replica().table());
        engine.replica_mut().exchange().expect("the log is in memory");
        while !matches!(engine.step(now).expect("the entry decodes"), EngineStepResult::Idle) {}
        engine.attach_circuits(now, None);
        engine.update_routes();
        engine.publish();
    }
}

fn now(table: &Table) -> Duration {
    Duration::from_millis(table.now_ms())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{SAME_ENTRY, SNAPSHOT};

    /// Mostly logins, changes of extensions, removals, and the ticks after which an ID can be reused.
    fn step() -> impl Strategy<Value = [u8; 4]> {
        let operation = prop::sample::select(&[2_u8, 4, 4, 5, 6, 7, 7, 7, 11, 12][..]);
        let flags = prop::sample::select(&[0, SAME_ENTRY, SAME_ENTRY, SNAPSHOT][..]);
        (operation, flags, 0..3_u8, any::<[u8; 2]>())
            .prop_map(|(operation, flags, session, [a, b])| [operation | flags, session, a, b])
    }

    proptest! {
        #[test]
        fn incremental_state_equals_rebuilt_state(steps in prop::collection::vec(step(), 1..40)) {
            let established_tunnel = [0, 0, 0, 0, 1, 0, 1, 0];
            super::run(&[&established_tunnel, steps.as_flattened()].concat());
        }
    }

    /// Checks that fuzz input can produce commands which the table accepts. If it refused them all, fuzzing
    /// would never reach the code that applies them.
    #[test]
    fn sample_fuzz_input_creates_sessions_in_the_table() {
        let table = super::apply_script(&[0, 0, 0, 0, 1, 0, 1, 0, 2, 0, 0x20, 1, 2, 1, 0x21, 2]);
        assert_eq!((table.session_count(), table.outbox_len()), (2, 2));
    }
}
