//! `holdfast cluster promote`: makes a running node the only member of its cluster.
//!
//! Raft is not replaced inside a running process. The daemon writes a single-use marker file, stops as it
//! does on SIGTERM, and executes its own binary again, so it needs no supervisor and keeps its process ID.
//! The new process finds the marker and recovers the Raft log. It first contacts the keeper, the process that
//! holds the XDP links during a restart, so that the keeper resets no link.

use std::ffi::CString;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::LazyLock;
use std::time::Duration;
use std::{fs, io};

use holdfast_api::frontend::human;
use holdfast_api::{ApiError, ClusterStatus, Condition, ConditionCode, ErrorCode};
use holdfast_cluster::log::DiskLog;
use holdfast_cluster::replica::{Repair, Survivor};
use holdfast_cluster::{NodeId, Timers};
use holdfast_config::Config;
use holdfast_io::clock;
use holdfast_members::Members;
use holdfast_table::TableHandle;
use nix::sys::prctl;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::last_activity::SavedLastPacketTimes;
use super::member_check::{self, DnsFailurePolicy};
use super::{hold_down, obsolete_data_dir};

const MARKER: &str = "promote";
/// An older marker is ignored, because the other members may have returned since they were checked.
const MARKER_LIFETIME: Duration = Duration::from_secs(120);
/// Lets the reply reach the operator before the daemon stops.
const REPLY_DELAY: Duration = Duration::from_millis(200);
/// How long to wait for the session table's thread to answer. A slower one could not be stopped for the
/// restart either.
const TABLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the process must restart for a promotion. It is a static because it applies both during and after
/// the node's startup.
static RESTART: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

/// The contents of the marker file, which makes the next process complete the promotion.
#[derive(Debug, Serialize, Deserialize)]
struct PromotionMarker {
    /// The kernel's boot ID. `checked` is the time since that boot at which the other members were checked.
    boot: String,
    checked: Duration,
    /// The process name to restore. A process that is started from `/proc/self/exe` would be named "exe".
    process_name: String,
}

/// The node to promote. It may still be waiting for a quorum to start.
#[derive(Clone, Copy, Debug)]
pub struct PromotionCandidate<'a> {
    pub config: &'a Config,
    pub members: &'a Members,
    pub table: &'a TableHandle,
}

impl PromotionCandidate<'_> {
    /// Checks that the node may be promoted, and with `force` begins the restart. The returned status
    /// contains only the node ID.
    ///
    /// # Errors
    /// The promotion is refused, or `force` is not set. In the latter case, the message describes what the
    /// promotion would do.
    pub async fn promote(self, force: bool) -> Result<ClusterStatus, ApiError> {
        let refused = |code, why: String| ApiError::new(code, format!("nothing was changed: {why}"));
        let plan = self.check().await.map_err(|why| refused(ErrorCode::BadRequest, why))?;
        if !force {
            let why = format!("add --force to perform the promotion.\n{plan}");
            return Err(refused(ErrorCode::BadRequest, why));
        }
        write_marker(self.config).await.map_err(|error| {
            let data_dir = self.config.node.data_dir.display();
            refused(ErrorCode::Unavailable, format!("cannot write to {data_dir}: {error}"))
        })?;
        tracing::warn!("an operator has promoted this node; restarting as the only member of the cluster");
        tokio::spawn(async {
            sleep(REPLY_DELAY).await;
            RESTART.send_replace(true);
        });
        Ok(ClusterStatus { node: self.config.node.id, ..ClusterStatus::default() })
    }

    /// Checks the preconditions, and returns a description of what the promotion would do.
    async fn check(self) -> Result<String, String> {
        let node = self.config.node.id;
        self.refusal().map_or(Ok(()), Err)?;
        let counts = self.table.peek(|table| (table.session_count(), table.mppe_session_count()));
        let counts = timeout(TABLE_TIMEOUT, counts).await.ok().flatten();
        let (sessions, encrypted) =
            counts.ok_or("the session table is not responding; check the disk, and try again")?;
        let group = self.members.group();
        let mppe = super::mppe_notice(encrypted).map(|notice| {
            match group.is_joint() || group.can_commit_without(node) {
                true => notice,
                false => format!("If the log is damaged or this node was being removed, {notice}"),
            }
        });
        let all = self.members.group().all().into_iter();
        let lost: Vec<NodeId> = all.filter(|member| *member != node).collect();
        self.check_members_are_down(&lost).await?;
        let lost: Vec<String> = lost.iter().map(NodeId::to_string).collect();
        Ok(format!(
            "Node {node} would restart as the only member of the cluster, and keep its {}.\n\
             - First power off these nodes: {}. They do not answer, but may only be unreachable from here.\n\
             - Promote one node only.\n\
             - For {}, released addresses go only to their last user.{}",
            human::count(sessions as u64, "session"),
            lost.join(", "),
            human::duration(hold_down::length(self.config).as_secs()),
            mppe.map(|notice| format!("\n- {notice}.")).unwrap_or_default(),
        ))
    }

    /// Returns the reason why this node cannot be promoted, regardless of the state of the other members.
    fn refusal(self) -> Option<String> {
        let (node, group) = (self.config.node.id, self.members.group());
        let why = match () {
            () if self.table.published().failure().is_some() => {
                "has a failed session table; see \"holdfast status\" and \"holdfast cluster recover --help\""
            }
            () if group.voters.is_empty() => "is still loading its session table, or has none yet",
            () if !group.voters.contains(&node) || self.members.is_removed(node) => {
                "is not a voting member, so its session table may be out of date; promote another node"
            }
            () if group.voters == [node] && !group.is_joint() => {
                "is already the only voting member of its cluster and needs no promotion"
            }
            () if self.config.is_witness() => {
                "is a witness and serves no subscribers; promote a serving node"
            }
            () if self.table.published().reserve_in_use() => "has a full disk; free some space first",
            () => return obsolete_data_dir::refusal(self.config),
        };
        Some(format!("node {node} {why}"))
    }

    async fn check_members_are_down(self, lost: &[NodeId]) -> Result<(), String> {
        let mut running = member_check::addresses(self.config, lost)?;
        // Wait for the current lease to expire, because it stays valid briefly after the quorum is lost.
        let lease = || self.members.fresh_until().saturating_sub(clock::since_boot());
        sleep(lease().min(Timers::TIMEOUT_MAX)).await;
        let addresses = running.clone();
        let answering =
            spawn_blocking(move || member_check::reachable_members(&addresses, DnsFailurePolicy::Ignore))
                .await;
        let answering = answering.map_err(|error| error.to_string())?;
        running.retain(|node, _| {
            answering.contains_key(node) || self.members.peers().connected().contains(node)
        });
        match () {
            () if running.is_empty() => Ok(()),
            () if !lease().is_zero() => Err(format!(
                "the quorum is not lost, so no promotion is needed: {}; to take a member out of service, use \
                 \"holdfast cluster remove\"",
                member_check::describe(&running)
            )),
            () => Err(format!("{}; power off all other members first", member_check::describe(&running))),
        }
    }
}

/// Returns a warning that recommends a promotion, if this node is the survivor of a two-node cluster.
pub fn advice(node: NodeId, members: &Members) -> Option<Condition> {
    let group = members.group();
    let other = group.voters.iter().find(|voter| **voter != node)?;
    let is_survivor = group.voters.len() == 2 && group.voters.contains(&node) && !members.is_witness(node);
    (is_survivor && members.lacks_quorum() && !members.is_alive(*other)).then(|| {
        ConditionCode::PromotionNeeded.with(format!(
            "node {other}, the other node of this pair, does not answer: this node takes no new calls, and \
             forwards no longer than [cluster] isolation_limit. Bring node {other} back, or power it off and \
             run \"holdfast cluster promote --force\" here"
        ))
    })
}

/// Returns when the daemon must stop for a promotion.
pub async fn restart_due() {
    // The sender is static, so it is never dropped.
    let _ = RESTART.subscribe().wait_for(|is_due| *is_due).await;
}

/// Replaces the process if it has stopped for a promotion. It runs the same binary, even if another was
/// installed since.
///
/// # Errors
/// The binary cannot be executed.
pub fn restart_if_due() -> Result<(), String> {
    if !*RESTART.borrow() {
        return Ok(());
    }
    drop(holdfast_telemetry::logging::stderr::FlushOnExit);
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let error = Command::new("/proc/self/exe").arg0(name).args(arguments).exec();
    Err(format!("cannot restart for the promotion: {error}; start the node now to complete the promotion"))
}

/// Completes the promotion that the previous process has begun, or returns `None`. Call it before the log is opened.
///
/// # Errors
/// The log cannot be recovered. The marker is used up, so the next start is an ordinary one.
pub fn complete(config: &Config) -> Result<Option<SavedLastPacketTimes>, String> {
    let data_dir = &config.node.data_dir;
    let Ok(text) = fs::read(data_dir.join(MARKER)) else {
        return Ok(None);
    };
    let failed = |error: &dyn std::fmt::Display| format!("the promotion failed: {error}");
    let log = DiskLog::open(data_dir).map_err(|error| failed(&error))?;
    super::remove_file(data_dir, MARKER).map_err(|error| failed(&error))?;
    let last_activity = SavedLastPacketTimes::take(data_dir);
    let marker = serde_json::from_slice::<PromotionMarker>(&text).ok();
    let is_valid = |it: &PromotionMarker| {
        it.is_current(&boot_id(), clock::since_boot()) && !obsolete_data_dir::is_marked(data_dir)
    };
    let Some(marker) = marker.filter(is_valid) else {
        tracing::warn!(
            "ignoring an interrupted promotion; run \"holdfast cluster promote\" again if it is needed"
        );
        return Ok(None);
    };
    // The name only matters to tools such as ps.
    let _ = CString::new(marker.process_name).map(|name| prctl::set_name(&name));
    let survivor = Survivor::read_repaired(log, config.node.id, &Repair::default());
    let survivor = survivor.map_err(|error| failed(&error))?;
    if let Some(notice) = super::mppe_notice(survivor.table().mppe_session_count())
        && survivor.may_lack_changes()
    {
        tracing::warn!("{notice}");
    }
    let recovery_id = super::become_only_member(config, survivor).map_err(|error| failed(&error))?;
    tracing::warn!(recovery_id, "this node was promoted and is now the only member of the cluster");
    Ok(Some(last_activity))
}

impl PromotionMarker {
    fn is_current(&self, boot: &str, now: Duration) -> bool {
        self.boot == boot && now.checked_sub(self.checked).is_some_and(|age| age < MARKER_LIFETIME)
    }
}

async fn write_marker(config: &Config) -> io::Result<()> {
    let text = serde_json::to_string(&PromotionMarker {
        boot: boot_id(),
        checked: clock::since_boot(),
        process_name: fs::read_to_string("/proc/self/comm")?.trim_end().to_owned(),
    })?;
    let data_dir = config.node.data_dir.clone();
    spawn_blocking(move || super::write_file(&data_dir, MARKER, &text)).await?
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promotion_marker_expires_and_does_not_survive_a_reboot() {
        let checked = Duration::from_secs(500);
        let marker = PromotionMarker { boot: "a".into(), checked, process_name: String::new() };
        assert!(marker.is_current("a", checked + MARKER_LIFETIME / 2));
        assert!(!marker.is_current("a", checked + MARKER_LIFETIME));
        assert!(!marker.is_current("a", checked / 2));
        assert!(!marker.is_current("b", checked));
    }

    #[test]
    fn marker_of_commit_d6ebc3d_is_read() {
        let text = r#"{"boot":"a1b94802-9e57-4926-a016-501048a13334\n",
            "checked":{"secs":14369,"nanos":49226297},"process_name":"holdfast"}"#;
        let marker: PromotionMarker = serde_json::from_str(text).expect("a valid marker");
        assert_eq!(MARKER, "promote");
        assert_eq!(marker.boot, "a1b94802-9e57-4926-a016-501048a13334\n");
        assert_eq!(marker.checked, Duration::new(14_369, 49_226_297));
        assert_eq!(marker.process_name, "holdfast");
    }
}
