//! `holdfast cluster recover`: turns a stopped node into a cluster of one, after the quorum is permanently lost or to
//! remove what makes the session table panic.

use std::collections::BTreeSet;
use std::fs;
use std::net::ToSocketAddrs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_api::TableFailure;
use holdfast_api::frontend::human;
use holdfast_cluster::NodeId;
use holdfast_cluster::log::{DiskLog, LOCK_FILE};
use holdfast_cluster::replica::{Others, Repair, RepairError, Survivor};
use holdfast_config::Config;
use holdfast_daemon::recovery::member_check::{self, DnsFailurePolicy, MemberAddresses};
use holdfast_daemon::recovery::{self, hold_down};
use holdfast_io::process::host;
use holdfast_protocol::TunnelId;
use nix::unistd::{geteuid, setegid, seteuid};
use serde_json::json;

use crate::cli::{CliError, output};

/// The arguments of `holdfast cluster recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Configuration file of the surviving node, which must be stopped
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Discard the Raft log from this entry on, because the entry makes the session table panic
    #[arg(long, value_name = "INDEX", value_parser = clap::value_parser!(u64).range(1..))]
    before: Option<u64>,
    /// Remove this tunnel and end its sessions with an accounting Stop; can be repeated
    #[arg(long, value_name = "ID", value_parser = parse_tunnel)]
    drop_tunnel: Vec<TunnelId>,
    /// Perform the recovery; without this flag, only show what would be done
    #[arg(long)]
    force: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// What a recovery would do, based on the node's Raft log and the state of the other members.
struct RecoveryPlan {
    node: NodeId,
    dir: PathBuf,
    /// The other members, which the recovery removes.
    lost: Vec<NodeId>,
    /// The members in `lost` that appear to be running, with their addresses.
    answering: MemberAddresses,
    /// Whether the running members prevent the recovery.
    others: Others,
    /// The members that only forward, because their session table has stopped. They are not in `answering`.
    frozen: BTreeSet<NodeId>,
    repair: Repair,
    hold_down_s: u64,
    term: u64,
    index: u64,
    tunnels: usize,
    sessions: usize,
    /// How many of the sessions end because their MPPE keys may be out of date.
    ended_mppe_sessions: usize,
    may_be_removed: bool,
}

/// Prints the recovery plan and what may be lost. Performs the recovery only with `--force`.
pub(crate) fn recover(args: &RecoverArgs) -> Result<(), CliError> {
    let config = crate::cli::load_config(&args.config)?;
    let dir = config.node.data_dir.clone();
    let repair = Repair::new(args.before, args.drop_tunnel.clone());
    let survivor = read(&config, &repair);
    if let Err(RaftLogReadError::Repair(RepairError::Panic(panic))) = survivor {
        let report = TableFailure::from(panic);
        return Err(failure(&dir, &format!("{}. {}", report.cause, report.remedy())));
    }
    if config.cluster.is_none() && repair.is_empty() {
        let text = format!(
            "{} has no [cluster] section; a standalone node has no quorum to recover. To repair its session \
             table, use --before or --drop-tunnel",
            args.config.display()
        );
        return Err(CliError::Usage(text));
    }
    let survivor = survivor.map_err(|error| failure(&dir, &error))?;
    let plan = plan(&config, &survivor, repair).map_err(CliError::Failure)?;
    if !args.force {
        show(args, &plan, None)?;
        plan.refuse_if_others_run()?;
        return Err(CliError::Failure("nothing was changed: add --force to perform the recovery".to_owned()));
    }
    plan.refuse_if_others_run()?;
    if !args.json {
        output::print(plan.text())?;
    }
    let backup = recovery::back_up(&dir).map_err(|error| {
        CliError::Failure(format!("nothing was changed: cannot save a backup in {}: {error}", dir.display()))
    })?;
    let recovery_id = recovery::become_only_member(&config, survivor);
    let recovery_id = recovery_id.map_err(|error| failure(&dir, &error))?;
    show(args, &plan, Some((recovery_id, &backup)))
}

fn failure(dir: &Path, error: &dyn std::fmt::Display) -> CliError {
    CliError::Failure(format!("cannot recover from {}: {error}", dir.display()))
}

fn parse_tunnel(text: &str) -> Result<TunnelId, &'static str> {
    let id = text.parse().ok().and_then(TunnelId::new);
    id.ok_or("must be a local tunnel ID from 1 to 65535")
}

#[derive(Debug, thiserror::Error)]
enum RaftLogReadError {
    #[error("the data directory does not exist")]
    Missing,
    #[error("cannot switch to the user that owns it: {0}; run this command as that user")]
    User(#[from] nix::Error),
    #[error(transparent)]
    Repair(#[from] RepairError),
}

fn read(config: &Config, repair: &Repair) -> Result<Survivor<DiskLog>, RaftLogReadError> {
    let dir = &config.node.data_dir;
    if !dir.is_dir() {
        return Err(RaftLogReadError::Missing);
    }
    host::set_private_umask();
    // Switch to the daemon's user, because the daemon could not open files that root has created.
    if let Ok(lock) = fs::metadata(dir.join(LOCK_FILE))
        && geteuid().is_root()
        && lock.uid() != 0
    {
        setegid(lock.gid().into())?;
        seteuid(lock.uid().into())?;
    }
    let log = DiskLog::open(dir).map_err(|error| RepairError::Recover(error.into()))?;
    // Suppress the panic message: the returned error reports the panic and the log entry that caused it.
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| ()));
    let survivor = Survivor::read_repaired(log, config.node.id, repair);
    std::panic::set_hook(hook);
    Ok(survivor?)
}

fn plan(config: &Config, survivor: &Survivor<DiskLog>, repair: Repair) -> Result<RecoveryPlan, String> {
    let node = config.node.id;
    let all = survivor.members().all();
    let lost: Vec<NodeId> = all.into_iter().filter(|member| *member != node).collect();
    let addresses = member_check::addresses(config, &lost)?;
    check_dns_works(config, &addresses)?;
    let mut answering = member_check::reachable_members(&addresses, DnsFailurePolicy::MayRun);
    let frozen = match repair.is_empty() || answering.is_empty() {
        true => BTreeSet::new(),
        false => member_check::frozen_members(config, &answering)?,
    };
    answering.retain(|node, _| !frozen.contains(node));
    let (term, index) = survivor.last();
    Ok(RecoveryPlan {
        node,
        dir: config.node.data_dir.clone(),
        lost,
        others: survivor.others(&answering.keys().copied().collect()),
        answering,
        frozen,
        repair,
        hold_down_s: hold_down::length(config).as_secs(),
        term,
        index,
        tunnels: survivor.table().tunnel_count(),
        sessions: survivor.table().session_count(),
        ended_mppe_sessions: if survivor.may_lack_changes() {
            survivor.table().mppe_session_count()
        } else {
            0
        },
        may_be_removed: survivor.may_be_removed(),
    })
}

/// Fails if this node's own DNS name does not resolve. In that case, a failed lookup of another member does
/// not show that the member is down.
fn check_dns_works(config: &Config, others: &MemberAddresses) -> Result<(), String> {
    let has_names = others.values().any(|address| address.ip().is_none());
    let own = config.members.iter().find(|member| member.id == config.node.id);
    match own.filter(|_| has_names) {
        Some(own) if own.address.to_string().to_socket_addrs().is_err() => Err(format!(
            "cannot check whether the other members are still running: this node's own name, {}, does not \
             resolve; run this command where the members' DNS names resolve",
            own.address
        )),
        _ => Ok(()),
    }
}

impl RecoveryPlan {
    fn lost_ids(&self) -> String {
        let ids: Vec<String> = self.lost.iter().map(ToString::to_string).collect();
        ids.join(", ")
    }

    /// Refuses the recovery while other members are still running.
    fn refuse_if_others_run(&self) -> Result<(), CliError> {
        let node = self.node;
        let answering = member_check::describe(&self.answering);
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
        let head = match self.lost.is_empty() {
            true => format!(
                "Node {} keeps {} tunnels and {} sessions ({}).",
                self.node,
                self.tunnels,
                self.sessions,
                self.dir.display()
            ),
            false => self.text_of_member(),
        };
        let discarded = self.repair.before.map(|first| {
            format!(
                "- Log entries {first} to {} are discarded. Changes in them are lost, even if a node has \
                 confirmed them to a LAC.",
                self.index
            )
        });
        let dropped =
            self.repair.drop_tunnels.iter().map(|tunnel| {
                format!("- Tunnel {tunnel} is removed. Its sessions end with an accounting Stop.")
            });
        let frozen = self.frozen.iter().map(|node| {
            format!("- Node {node} is frozen. Leave it running: it forwards until this node starts, and then exits.")
        });
        let removed = self.may_be_removed.then(|| {
            "- This node was being removed. If the cluster has run without it since, its sessions are out of date."
                .to_owned()
        });
        let mppe = recovery::mppe_notice(self.ended_mppe_sessions).map(|notice| format!("- {notice}."));
        let lines = [Some(head), removed, mppe, discarded].into_iter().flatten();
        lines.chain(dropped).chain(frozen).collect::<Vec<_>>().join("\n")
    }

    fn text_of_member(&self) -> String {
        let Self { node, term, index, .. } = self;
        format!(
            "Node {node} becomes a one-member cluster with the {} tunnels and {} sessions in its Raft log \
             ({}).\n\
             - These members are removed: {}. Their current data becomes obsolete.\n\
             - Changes that they committed without this node are lost. This node's log ends at entry \
             {index} of term {term}.\n  \
             If another node still has its data, run \"holdfast cluster recover --config FILE\" there \
             first and compare:\n  \
             recover the node with the highest term or, if the terms are equal, with the highest entry.\n\
             - Recover one node only.\n\
             - For {}, released addresses go only to their last user.",
            self.tunnels,
            self.sessions,
            self.dir.display(),
            self.lost_ids(),
            human::duration(self.hold_down_s),
        )
    }

    fn next_steps(&self, backup: &Path) -> String {
        let node = self.node;
        let lost = self.lost_ids();
        let Some(one) = self.lost.first() else {
            return format!(
                "Recovery is complete. The previous data is saved in {}. Start the node.",
                backup.display()
            );
        };
        format!(
            "Recovery is complete. The previous data is saved in {}.\n\
             Next steps:\n\
             1. Start node {node}. It takes over all tunnel groups and serves the sessions again.\n\
             2. Keep the [[member]] section of each lost node ({lost}) in the configuration of node \
             {node}. A lost node that\n   \
             starts with its old data then learns that it was removed, and exits.\n\
             3. On each lost node, set [cluster] join = true, and start the node. If it exits, start it again:\n   \
             it then moves its old data aside.\n   \
             Then run on node {node}: holdfast cluster add {one}, holdfast cluster rebalance",
            backup.display(),
        )
    }
}

fn show(args: &RecoverArgs, plan: &RecoveryPlan, done: Option<(u64, &Path)>) -> Result<(), CliError> {
    if args.json {
        return output::print_json(&json!({
            "node": plan.node,
            "lost": plan.lost,
            "answering": plan.answering.keys().collect::<Vec<_>>(),
            "frozen": plan.frozen,
            "before": plan.repair.before,
            "dropped_tunnels": plan.repair.drop_tunnels.iter().map(|id| id.get()).collect::<Vec<_>>(),
            "last_term": plan.term,
            "last_index": plan.index,
            "tunnels": plan.tunnels,
            "sessions": plan.sessions,
            "ended_mppe_sessions": plan.ended_mppe_sessions,
            "recovered": done.is_some(),
            "generation": done.map(|(recovery_id, _)| recovery_id),
            "backup": done.map(|(_, backup)| backup),
        }));
    }
    match done {
        None => output::print(plan.text()),
        Some((_, backup)) => output::print(plan.next_steps(backup)),
    }
}
