//! `holdfast cluster recover`: turns a stopped node into a cluster of one after the quorum is permanently lost.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use holdfast_cluster::NodeId;
use holdfast_cluster::log::DiskLog;
use holdfast_cluster::replica::{Others, RecoverError, Survivor};
use rand::RngExt;
use serde_json::json;

use super::{CliError, output};
use crate::config::{Config, MemberAddress};

/// The files of the session table in a data folder begin with one of these.
const TABLE_FILES: [&str; 2] = ["segment-", "snapshot-"];

/// How long a member's cluster address may take to answer: one lost packet is sent again after a second.
const ANSWER_PATIENCE: Duration = Duration::from_secs(2);

/// Which node goes on.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Configuration file of the surviving node, which must be stopped
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Perform the recovery; without this flag, only show what would be done
    #[arg(long)]
    force: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// What the node's log tells.
struct Plan {
    node: NodeId,
    folder: PathBuf,
    /// The others of the group that is given up.
    lost: Vec<NodeId>,
    /// Those of them that run, as it seems, and where.
    answering: BTreeMap<NodeId, MemberAddress>,
    /// What that means.
    others: Others,
    term: u64,
    index: u64,
    tunnels: usize,
    sessions: usize,
}

/// Says what is going to be done and what may be lost; does it where `--force` is given.
pub fn recover(args: &RecoverArgs) -> Result<(), CliError> {
    let config = super::load(&args.config)?;
    let folder = config.node.data_dir.clone();
    if config.cluster.is_none() {
        let text = format!(
            "{} has no [cluster] section; a standalone node has no quorum to recover",
            args.config.display()
        );
        return Err(CliError::Usage(text));
    }
    if !folder.is_dir() {
        return Err(failure(&folder, &"the data directory does not exist"));
    }
    let survivor = DiskLog::open(&folder)
        .map_err(RecoverError::from)
        .and_then(|log| Survivor::read(log, config.node.id))
        .map_err(|error| failure(&folder, &error))?;
    let plan = plan(&config, &survivor)?;
    if !args.force {
        show(args, &plan, None)?;
        plan.refuse_if_others_run()?;
        return Err(CliError::Failure(
            "nothing was changed: add --force to perform the recovery".to_owned(),
        ));
    }
    plan.refuse_if_others_run()?;
    if !args.json {
        output::print(plan.text())?;
    }
    let backup = back_up(&folder)?;
    let generation = survivor.begin_alone(rand::rng().random());
    let generation = generation.map_err(|error| failure(&folder, &error))?;
    show(args, &plan, Some((generation, &backup)))
}

fn failure(folder: &Path, error: &dyn std::fmt::Display) -> CliError {
    CliError::Failure(format!("cannot recover from {}: {error}", folder.display()))
}

fn plan(config: &Config, survivor: &Survivor<DiskLog>) -> Result<Plan, CliError> {
    let node = config.node.id;
    let all = survivor.members().all();
    let lost: Vec<NodeId> = all.into_iter().filter(|member| *member != node).collect();
    let others = addresses(config, &lost)?;
    names_lead_somewhere(config, &others)?;
    let answering = who_answers(&others);
    let (term, index) = survivor.last();
    Ok(Plan {
        node,
        folder: config.node.data_dir.clone(),
        lost,
        others: survivor.others(&answering.keys().copied().collect()),
        answering,
        term,
        index,
        tunnels: survivor.table().tunnel_count(),
        sessions: survivor.table().session_count(),
    })
}

/// Where the others are. Of whom nobody knows that, nobody can tell whether it runs.
fn addresses(config: &Config, nodes: &[NodeId]) -> Result<BTreeMap<NodeId, MemberAddress>, CliError> {
    let address = |node: &NodeId| {
        let member = config.members.iter().find(|member| member.id == *node);
        let known = member.map(|member| (*node, member.address.clone()));
        known.ok_or_else(|| {
            CliError::Failure(format!(
                "cannot check whether node {node} is still running: it is a member according to the Raft \
                 log of node {}, but no [[member]] section gives its address; restore that section, and \
                 keep it after the recovery",
                config.node.id
            ))
        })
    };
    nodes.iter().map(address).collect()
}

/// Where not even this node's own name is known, those of the others say nothing.
fn names_lead_somewhere(config: &Config, others: &BTreeMap<NodeId, MemberAddress>) -> Result<(), CliError> {
    let has_names = others.values().any(|address| address.ip().is_none());
    let own = config.members.iter().find(|member| member.id == config.node.id);
    match own.filter(|_| has_names) {
        Some(own) if own.address.to_string().to_socket_addrs().is_err() => Err(CliError::Failure(format!(
            "cannot check whether the other members are still running: this node's own name, {}, does not \
             resolve; run this command where the members' DNS names resolve",
            own.address
        ))),
        _ => Ok(()),
    }
}

/// Those whose cluster address takes a connection, all asked at once.
fn who_answers(addresses: &BTreeMap<NodeId, MemberAddress>) -> BTreeMap<NodeId, MemberAddress> {
    let connects = |address: &MemberAddress| match address.to_string().to_socket_addrs() {
        Ok(mut found) => found.any(|address| TcpStream::connect_timeout(&address, ANSWER_PATIENCE).is_ok()),
        // A name that leads nowhere is that of a member that is gone; but a name server may be gone instead.
        Err(error) => error.to_string().contains("Temporary failure"),
    };
    thread::scope(|scope| {
        let asked: Vec<_> = addresses
            .iter()
            .map(|(node, address)| (*node, address, scope.spawn(move || connects(address))))
            .collect();
        let answered = asked
            .into_iter()
            // Who cannot be asked is not known to be silent.
            .filter_map(|(node, address, asked)| {
                let answers = asked.join().unwrap_or(true);
                answers.then(|| (node, address.clone()))
            });
        answered.collect()
    })
}

impl Plan {
    fn lost(&self) -> String {
        let ids: Vec<String> = self.lost.iter().map(ToString::to_string).collect();
        ids.join(", ")
    }

    /// A group of which members still run is not recovered from under them.
    fn refuse_if_others_run(&self) -> Result<(), CliError> {
        let node = self.node;
        let answering: Vec<String> = self
            .answering
            .iter()
            .map(|(node, address)| format!("node {node} answers at {address}"))
            .collect();
        let answering = answering.join(", ");
        let why = match self.others {
            Others::Silent => return Ok(()),
            Others::Quorum => format!(
                "the quorum is not lost, and a recovery would break the cluster: {answering}, which is a \
                 majority together with node {node}. Start node {node}; no recovery is needed"
            ),
            Others::Running => format!(
                "{answering}; stop every remaining node first, then recover the one with the most recent \
                 Raft log"
            ),
        };
        Err(CliError::Failure(format!("nothing was changed: {why}")))
    }

    fn text(&self) -> String {
        let Self {
            node, term, index, ..
        } = self;
        format!(
            "Node {node} becomes a one-member cluster with the {} tunnels and {} sessions in its Raft log \
             ({}).\n\
             - These members are removed: {}. They must never start again with their current data.\n\
             - Changes that they committed without this node are lost. This node's log ends at entry \
             {index} of term {term}.\n  \
             If another node still has its data, run \"holdfast cluster recover\" there first and \
             compare:\n  \
             recover the node with the highest term or, if the terms are equal, with the highest entry.\n\
             - Recover one node only.",
            self.tunnels,
            self.sessions,
            self.folder.display(),
            self.lost(),
        )
    }

    fn next_steps(&self, backup: &Path) -> String {
        let node = self.node;
        let lost = self.lost();
        let one = self.lost.first().copied().unwrap_or_default();
        format!(
            "Recovery is complete. The previous data is saved in {}.\n\
             Next steps:\n\
             1. Start node {node}. It takes over all tunnel groups and serves the sessions again.\n\
             2. Keep the [[member]] section of each lost node ({lost}) in the configuration of node \
             {node}. A lost node that\n   \
             starts with its old data then learns that it was removed, and exits.\n\
             3. On each lost node, move the data directory away, set [cluster] join = true, and start the \
             node.\n   \
             Then run on node {node}: holdfast cluster add {one}, holdfast cluster rebalance",
            backup.display(),
        )
    }
}

fn show(args: &RecoverArgs, plan: &Plan, done: Option<(u64, &Path)>) -> Result<(), CliError> {
    if args.json {
        return output::print_json(&json!({
            "node": plan.node,
            "lost": plan.lost,
            "answering": plan.answering.keys().collect::<Vec<_>>(),
            "last_term": plan.term,
            "last_index": plan.index,
            "tunnels": plan.tunnels,
            "sessions": plan.sessions,
            "recovered": done.is_some(),
            "generation": done.map(|(generation, _)| generation),
            "backup": done.map(|(_, backup)| backup),
        }));
    }
    match done {
        None => output::print(plan.text()),
        Some((_, backup)) => output::print(plan.next_steps(backup)),
    }
}

/// Copies what is about to be replaced to a folder beside it, durably.
fn back_up(folder: &Path) -> Result<PathBuf, CliError> {
    let unix = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let backup = folder.join(format!("before-recovery-{}", unix.as_secs()));
    let copied = || -> std::io::Result<()> {
        fs::create_dir(&backup)?;
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let text = name.to_string_lossy();
            if TABLE_FILES.iter().any(|prefix| text.starts_with(prefix)) {
                let copy = backup.join(&name);
                fs::copy(entry.path(), &copy)?;
                File::open(copy)?.sync_all()?;
            }
        }
        File::open(&backup)?.sync_all()?;
        File::open(folder)?.sync_all()
    };
    copied().map_err(|error| {
        let text = format!(
            "nothing was changed: cannot save a backup in {}: {error}",
            backup.display()
        );
        CliError::Failure(text)
    })?;
    Ok(backup)
}
