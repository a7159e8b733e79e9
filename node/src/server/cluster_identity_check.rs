//! Checks that the data directory matches the running cluster, before this node takes part in Raft.
//!
//! Raft trusts its members' storage. A member that votes after losing its disk can undo what it had
//! acknowledged, and a member with the log of another Raft group makes two clusters assign the same
//! addresses. Members therefore report their membership history in their Hello. A node with the wrong
//! directory detects the mismatch and refuses to start, with an explanation. Older versions do not send this
//! information; with them, `ReplicaError::EntriesLost` is the only protection.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_config::Config;
use holdfast_daemon::recovery::obsolete_data_dir;
use holdfast_io::atomic_file;
use holdfast_members::Members;
use holdfast_members::peers::StoredMembership;
use tokio::time::{Instant, sleep};

/// The file in the data directory that contains the cluster ID.
const CLUSTER_ID_FILE: &str = "cluster";

/// How long to wait for the Hello of every member, even if enough members have already reported.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// How often to check which members have reported.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How often a waiting node logs a warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Checks that the data directory matches the configuration, without contacting other members.
pub(crate) fn check_against_config(config: &Config, past: &StoredMembership) -> Result<(), String> {
    let dir = config.node.data_dir.display();
    let Some(cluster) = &config.cluster else {
        if past.group == [config.node.id] {
            return Ok(());
        }
        return Err(format!(
            "the data directory {dir} holds the session table of a cluster of {}, but the configuration \
             has no [cluster] section; restore the [cluster] and [[member]] sections, or set [node] data_dir \
             to another directory",
            format_nodes(&past.group)
        ));
    };
    // Obsolete data is dangerous only on the sole voter, because any other node cannot serve without a
    // quorum.
    let is_only_voter = past.group.len() == past.learners.len() + 1;
    if let Some(why) = obsolete_data_dir::refusal(config).filter(|_| is_only_voter) {
        return Err(why);
    }
    let file = config.node.data_dir.join(CLUSTER_ID_FILE);
    // On a full disk or in a power cut, earlier releases could leave the file empty or filled with zeros.
    match fs::read_to_string(&file).unwrap_or_default().trim_matches('\0').trim() {
        "" => {
            write_cluster_id(&file, &cluster.id);
            Ok(())
        }
        found if found == cluster.id => Ok(()),
        found => Err(format!(
            "the data directory {dir} belongs to the cluster \"{}\", but [cluster] id is \"{}\"; set \
             [node] data_dir to the correct directory",
            found.escape_debug(),
            cluster.id
        )),
    }
}

/// Writes the cluster ID file. If the disk is full, the next start tries again.
fn write_cluster_id(file: &Path, id: &str) {
    if let Err(error) = atomic_file::replace(file, format!("{id}\n").as_bytes()) {
        tracing::warn!(file = %file.display(), "cannot write the cluster ID to the data directory: {error}; the next start tries again");
    }
}

/// Waits until enough members have reported their membership history. Returns an error if a report
/// contradicts this node's log.
pub(crate) async fn check_against_members(
    config: &Config,
    memory: LocalRaftLogState<'_>,
    members: &Members,
) -> Result<(), String> {
    let me = config.node.id;
    let others = config.members.len().saturating_sub(1);
    let (started, mut reported) = (Instant::now(), Instant::now());
    loop {
        let theirs = members.agreements().pasts();
        let is_over = started.elapsed() >= HELLO_TIMEOUT || theirs.len() >= others;
        // After a promotion (one node was made a cluster of its own), the first report may come from a former
        // member with obsolete data. A joining node therefore waits for the promoted node's report, which
        // overrules it.
        let is_certain = is_over || memory != LocalRaftLogState::Joins;
        if let Some(why) = find_mismatch(me, memory, &theirs).filter(|_| is_certain) {
            return Err(format!("{}: {why}", config.node.data_dir.display()));
        }
        let proceed = match memory {
            // Wait for a majority, because the node could do nothing without a quorum anyway.
            LocalRaftLogState::None => (theirs.len() + 1) * 2 > others + 1 && is_over,
            // A joining node is harmless, because it cannot vote until the members add it.
            LocalRaftLogState::Joins => is_over,
            LocalRaftLogState::Of(past) => past.group != [me] || is_over,
        };
        if proceed {
            return Ok(());
        }
        if reported.elapsed() > WARNING_INTERVAL {
            reported = Instant::now();
            tracing::warn!(
                waited_seconds = started.elapsed().as_secs(),
                "waiting for a quorum of the cluster: start the other members, or check why they are \
                 unreachable"
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The state of a starting node's Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LocalRaftLogState<'a> {
    /// The log is empty, and the node will join a running cluster.
    Joins,
    /// The log is empty, and the node is an initial member.
    None,
    /// The log contains this membership history.
    Of(&'a StoredMembership),
}

impl<'a> LocalRaftLogState<'a> {
    pub(super) fn of(past: &'a StoredMembership, is_empty: bool, joins: bool) -> Self {
        match () {
            () if is_empty && joins => Self::Joins,
            () if is_empty => Self::None,
            () => Self::Of(past),
        }
    }
}

/// Returns an error message if another member's report shows that this node has lost its disk or has another
/// cluster's log.
fn find_mismatch(
    me: NodeId,
    memory: LocalRaftLogState<'_>,
    theirs: &BTreeMap<NodeId, StoredMembership>,
) -> Option<String> {
    match memory {
        LocalRaftLogState::None | LocalRaftLogState::Joins => theirs
            .iter()
            // A removed node may join again.
            .find(|(_, past)| {
                past.known.contains(&me) && (memory == LocalRaftLogState::None || past.group.contains(&me))
            })
            .map(|(node, _)| {
                format!(
                    "the data directory is empty, but node {node} reports that node {me} has run before, so \
                     its disk was lost. The log entries that it acknowledged are gone, and it cannot rejoin \
                     under this ID. Remedy: (1) run \"holdfast cluster remove {me}\" on another member; (2) \
                     replace ID {me} with a new ID in [[member]] on all members, and in this node's [node] \
                     section and certificate; (3) set [cluster] join = true and start this node; (4) run \
                     \"holdfast cluster add ID\" and \"holdfast cluster undrain ID\" on the other member"
                )
            }),
        LocalRaftLogState::Of(StoredMembership { group, known, .. }) => theirs
            .iter()
            .find(|(node, past)| {
                let shares = |member: &NodeId| *member != me && group.contains(member);
                // A non-member that has run in this cluster was removed, and may not have received its
                // removal yet.
                let is_foreign = !group.contains(node) && !known.contains(node);
                past.group.contains(&me) && is_foreign && !past.group.iter().any(shares)
            })
            .map(|(node, past)| {
                format!(
                    "the data directory holds the session table of a cluster of {}, but node {node} runs in \
                     a cluster of {}: the two clusters would assign the same addresses to different \
                     subscribers. Remedy: set [node] data_dir to the directory that node {me} uses in that \
                     cluster. To grow a standalone node into a cluster instead, start the other nodes with \
                     empty data directories and [cluster] join = true, then run \"holdfast cluster add ID\" \
                     on this node",
                    format_nodes(group),
                    format_nodes(&past.group)
                )
            }),
    }
}

fn format_nodes(ids: &[NodeId]) -> String {
    match ids {
        [] => "no nodes".to_owned(),
        [one] => format!("only node {one}"),
        several => {
            let several: Vec<String> = several.iter().map(NodeId::to_string).collect();
            format!("nodes {}", several.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(group: &[u64], known: &[u64]) -> StoredMembership {
        StoredMembership {
            group: NodeId::each(group.iter().copied()),
            known: NodeId::each(known.iter().copied()),
            learners: Vec::new(),
        }
    }

    fn reports(reported: &[(u64, &[u64], &[u64])]) -> BTreeMap<NodeId, StoredMembership> {
        reported.iter().map(|(node, group, known)| (NodeId::new(*node), history(group, known))).collect()
    }

    #[test]
    fn empty_data_dir_after_an_earlier_run_is_detected_as_a_lost_disk() {
        let first_start = reports(&[(1, &[1, 2, 3], &[1, 2]), (2, &[1, 2, 3], &[])]);
        assert_eq!(find_mismatch(NodeId::new(3), LocalRaftLogState::None, &first_start), None);
        let later = reports(&[(1, &[1, 2, 3], &[]), (2, &[1, 2, 3], &[1, 2, 3])]);
        let text = find_mismatch(NodeId::new(3), LocalRaftLogState::None, &later).expect("lost");
        assert!(text.contains("node 2 reports that node 3 has run before"), "{text}");
        let behind = history(&[1, 2, 3], &[1, 2]);
        assert_eq!(find_mismatch(NodeId::new(3), LocalRaftLogState::Of(&behind), &later), None);
    }

    #[test]
    fn join_is_refused_only_for_a_member_that_lost_its_disk() {
        let member = reports(&[(1, &[1, 2, 4], &[1, 2, 4])]);
        assert!(find_mismatch(NodeId::new(4), LocalRaftLogState::Joins, &member).is_some());
        let removed = reports(&[(1, &[1, 2], &[1, 2, 4])]);
        assert_eq!(find_mismatch(NodeId::new(4), LocalRaftLogState::Joins, &removed), None);
        let new = reports(&[(1, &[1, 2, 4], &[1, 2])]);
        assert_eq!(find_mismatch(NodeId::new(4), LocalRaftLogState::Joins, &new), None);
    }

    #[test]
    fn log_of_another_cluster_is_refused_but_lagging_log_is_accepted() {
        let theirs = reports(&[(1, &[1, 2, 3], &[1, 2, 3])]);
        let standalone = history(&[3], &[3]);
        let text =
            find_mismatch(NodeId::new(3), LocalRaftLogState::Of(&standalone), &theirs).expect("two clusters");
        assert!(text.contains("only node 3") && text.contains("nodes 1, 2, 3"), "{text}");
        // While this node was down, node 4 was added or this node was removed.
        let three = history(&[1, 2, 3], &[1, 2, 3]);
        let added = reports(&[(4, &[1, 2, 3, 4], &[])]);
        assert_eq!(find_mismatch(NodeId::new(3), LocalRaftLogState::Of(&three), &added), None);
        let removed = reports(&[(1, &[1, 2], &[])]);
        assert_eq!(find_mismatch(NodeId::new(3), LocalRaftLogState::Of(&three), &removed), None);
        // A standalone node grows into a cluster by adding empty nodes.
        assert_eq!(
            find_mismatch(NodeId::new(3), LocalRaftLogState::Of(&standalone), &reports(&[(1, &[], &[])])),
            None
        );
        // This node has removed all other members, and node 1 has not received its removal yet.
        let last = history(&[3], &[1, 2, 3]);
        let unaware = reports(&[(1, &[1, 3], &[1, 2, 3])]);
        assert_eq!(find_mismatch(NodeId::new(3), LocalRaftLogState::Of(&last), &unaware), None);
    }

    #[test]
    fn file_of_release_8cfcd63_is_read() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::write(dir.path().join("cluster"), "b8d335c822be2cb0\n").expect("written");
        let check = |id: &str| {
            let mut config = holdfast_config::test_config::with(&format!(
                "[node]\nid = 1\n[[member]]\nid = 1\naddress = \"192.0.2.1:1710\"\n[cluster]\nid = \"{id}\"\n\
                 listen = \"192.0.2.1:1710\"\nca = \"/ca\"\ncertificate = \"/pem\"\nkey = \"/key\"\n"
            ));
            config.node.data_dir = dir.path().to_owned();
            check_against_config(&config, &history(&[1], &[1]))
        };
        let text = check("other").expect_err("another cluster");
        assert!(text.contains("the cluster \"b8d335c822be2cb0\""), "{text}");
        assert_eq!(check("b8d335c822be2cb0"), Ok(()));
    }
}
