//! Raft's election and heartbeat timeouts, and the other settings of the `raft` crate.

use raft::Config;

use crate::replica::ReplicaConfig;

/// The election timeout of the voter with the lowest ID, in ticks of 10 ms. Each further voter waits
/// `ELECTION_STAGGER_TICKS` longer, which avoids split votes.
pub(super) const ELECTION_TICKS: usize = 25;
pub(super) const ELECTION_STAGGER_TICKS: usize = 5;
/// The number of distinct election timeouts: one for each old and each new voter of a joint configuration.
pub(super) const RANKS: usize = 2 * crate::limits::MEMBERS_MAX;
/// Raft's leader lease. A voter ignores candidates for this long after a message from its leader, and a
/// leader steps down after this long without a quorum. It is about one heartbeat shorter than
/// `ELECTION_TICKS`. Otherwise, voters that received the dead leader's last message slightly later would
/// ignore the first candidate.
const LEASE_TICKS: usize = 20;
const HEARTBEAT_TICKS: usize = 4;

/// Maximum size of the committed entries that one round handles, in bytes.
const ROUND_BYTES_MAX: u64 = 4 * 1024 * 1024;
const APPEND_BYTES_MAX: u64 = 256 * 1024;
/// Maximum number of unacknowledged append messages per member. For a member that is far behind, the leader
/// reads and encodes them all at once, and answers no probe meanwhile.
const MESSAGES_IN_FLIGHT: usize = 32;

pub(super) fn raft_config(config: &ReplicaConfig, applied: u64) -> Config {
    Config {
        id: config.node_id.get(),
        election_tick: LEASE_TICKS,
        heartbeat_tick: HEARTBEAT_TICKS,
        // The random timeout from this range is never used: `RaftGroup::tick` overrides it.
        min_election_tick: ELECTION_TICKS,
        max_election_tick: ELECTION_TICKS + RANKS * ELECTION_STAGGER_TICKS,
        applied,
        max_size_per_msg: APPEND_BYTES_MAX,
        max_inflight_msgs: MESSAGES_IN_FLIGHT,
        max_committed_size_per_ready: ROUND_BYTES_MAX,
        check_quorum: true,
        pre_vote: true,
        ..Config::default()
    }
}
