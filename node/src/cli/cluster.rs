//! The subcommands of `holdfast cluster`.

pub(super) mod certificate;
pub(super) mod finalize;
pub(super) mod init;
pub(super) mod promote;
pub(super) mod recover;
pub(super) mod status_and_changes;
pub(super) mod wait_for_turn;

use std::path::Path;

use clap::{Args, Subcommand};
use holdfast_api::{ClusterOperation, Request};
use holdfast_cluster::NodeId;
use holdfast_members::peers::credentials;
use holdfast_members::peers::revocation::Fingerprint;

use super::kubernetes::{self, LostNodesArgs, SecretsArgs};
use super::output::list::ListFormat;
use super::{CliError, NodeArgs};
use certificate::CertificateArgs;
use init::init;
use promote::PromoteArgs;
use recover::RecoverArgs;

pub(crate) use init::InitArgs;

/// The subcommands of `holdfast cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Create the CA, node certificates and configuration sections for a new cluster
    Init(InitArgs),
    /// Issue or renew a node certificate with the cluster's CA
    Certificate(CertificateArgs),
    /// Create the CA and node certificates as Kubernetes Secrets (used by the Helm chart)
    ///
    /// Run this command in a pod. Existing Secrets are not changed.
    Secrets(SecretsArgs),
    /// Kubernetes only: recreate members whose worker hosts are gone (used by the Helm chart)
    ///
    /// Run this command in a pod. It deletes the members' pods and the claims for volumes on the lost nodes,
    /// so that Kubernetes starts the members on other nodes. It refuses a node that is ready.
    Lost(LostNodesArgs),
    /// Show the members, the leader, and each member's tunnels and sessions
    Status {
        #[command(flatten)]
        node: NodeArgs,
        #[command(flatten)]
        format: ListFormat,
    },
    /// Move all tunnels of a node to the other nodes
    ///
    /// Sessions stay connected. The command returns when the handover is complete.
    Drain(MemberCommandArgs),
    /// Move a share of the tunnels back to a drained or restarted node
    Undrain(MemberCommandArgs),
    /// Take a node out of service, until this command is run with --end
    ///
    /// The node's tunnels move to the other nodes and its routes are withdrawn, without a loss. It keeps its vote, and
    /// stays in maintenance through reboots. The command refuses unless the other nodes are a quorum and can serve.
    Maintenance {
        #[command(flatten)]
        member: MemberCommandArgs,
        /// Put the node back into service, with its share of the tunnels
        #[arg(long)]
        end: bool,
    },
    /// Add a node to the cluster
    ///
    /// The node needs a [[member]] section in the configuration file of every member, and must be running
    /// with [cluster] join = true. It first receives the session table and then becomes a voting member. Run
    /// `holdfast cluster undrain` afterwards to move tunnels to it.
    Add(MemberCommandArgs),
    /// Remove a node from the cluster
    ///
    /// The node can be running or down. The other members first take over its tunnels. Afterwards, stop the
    /// node and delete its [[member]] section from the configuration file of every member.
    Remove(MemberCommandArgs),
    /// Revoke a node certificate
    ///
    /// Use this command if the certificate's key is compromised. Within seconds, all members reject the
    /// certificate and close the connections that use it. Give the node a new certificate first; otherwise it
    /// is isolated from the cluster.
    Revoke(RevokeArgs),
    /// Wait until this node can be stopped safely, and leave it running
    ///
    /// Use this command in a rolling restart before another tool stops the node. The node keeps serving
    /// subscribers while it waits. To wait and then stop the node, use `holdfast shutdown --in-turn`.
    Turn {
        #[command(flatten)]
        lock_timeout: wait_for_turn::LockTimeoutArgs,
        #[command(flatten)]
        node: NodeArgs,
    },
    /// Redistribute the tunnel groups over all running nodes, in roughly equal shares
    Rebalance(NodeRequestArgs),
    /// Finalize an upgrade, which enables the new storage format and rules out a rollback
    ///
    /// Run this command on any member, or on a standalone node. Every member must be running the new release.
    /// It cannot be undone. Without it, the upgrade is finalized when [node] auto_finalize has passed.
    Finalize(NodeRequestArgs),
    /// Restore full service on a running node whose other members have failed
    ///
    /// Power off the other members first. This node cannot tell a dead member from an unreachable one, and
    /// two clusters would assign the same addresses. The command refuses to run while a member answers.
    ///
    /// The daemon restarts itself as a one-member cluster and keeps its sessions. Traffic pauses during the
    /// restart. Without --force, the command only shows what it would do.
    Promote(PromoteArgs),
    /// Turn a stopped node into a one-member cluster after the quorum is permanently lost
    ///
    /// Without --force, the command only shows what it would do.
    ///
    /// Changes that the lost nodes committed without this node are lost. Their data becomes obsolete, and they
    /// must be added again. For a node that is running, use `holdfast cluster promote`.
    ///
    /// The command refuses to run, even with --force, while another member accepts connections on its cluster
    /// address. If a majority is still available, no recovery is needed. Otherwise, stop the remaining
    /// members first.
    ///
    /// --before and --drop-tunnel remove what makes the session table panic. They also work on a standalone
    /// node, and while the other members are frozen.
    Recover(RecoverArgs),
}

/// The arguments of every command that is sent to a running node: which node, and the output format.
#[derive(Debug, Args)]
pub(crate) struct NodeRequestArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The arguments of a command that applies to one member.
#[derive(Debug, Args)]
pub(crate) struct MemberCommandArgs {
    /// The node's ID, or the name in its [[member]] section
    #[arg(value_name = "NODE")]
    member: String,
    #[command(flatten)]
    asked: NodeRequestArgs,
}

impl MemberCommandArgs {
    fn with(
        self,
        operation: fn(NodeId) -> ClusterOperation,
    ) -> Result<(ClusterOperation, NodeRequestArgs), CliError> {
        Ok((operation(status_and_changes::member_id(&self.asked.node, &self.member)?), self.asked))
    }
}

/// The arguments of `holdfast cluster revoke`.
#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// Certificate file (PEM) or SHA-256 fingerprint
    ///
    /// `openssl x509 -fingerprint -sha256` and `holdfast cluster status --json` show the fingerprint.
    certificate: String,
    #[command(flatten)]
    asked: NodeRequestArgs,
}

fn revoke(RevokeArgs { certificate, asked }: RevokeArgs) -> Result<(), CliError> {
    let (certificate, node) = match certificate.parse::<Fingerprint>() {
        Ok(fingerprint) => (fingerprint, NodeId::NONE),
        Err(_) => credentials::identify_certificate(Path::new(&certificate)).map_err(CliError::Usage)?,
    };
    let request = Request::Revoke { certificate: certificate.to_string(), node };
    status_and_changes::send_request(&asked.node, request, asked.json)
}

/// Runs a subcommand of `holdfast cluster`.
pub(super) fn run(command: ClusterCommand) -> Result<(), CliError> {
    let (operation, node_args) = match command {
        ClusterCommand::Init(args) => return init(&args),
        ClusterCommand::Certificate(args) => return certificate::certificate(&args),
        ClusterCommand::Secrets(args) => return kubernetes::secrets(&args),
        ClusterCommand::Lost(args) => return kubernetes::lost(&args),
        ClusterCommand::Promote(args) => return promote::promote(&args),
        ClusterCommand::Recover(args) => return recover::recover(&args),
        ClusterCommand::Turn { lock_timeout, node } => {
            return wait_for_turn::wait(&node, lock_timeout, std::time::Instant::now()).map(drop);
        }
        ClusterCommand::Finalize(node_args) => return finalize::finalize(&node_args.node, node_args.json),
        ClusterCommand::Revoke(args) => return revoke(args),
        ClusterCommand::Status { node, format } => return status_and_changes::status(&node, format),
        ClusterCommand::Drain(args) => args.with(|node| ClusterOperation::Drain { node })?,
        ClusterCommand::Undrain(args) => args.with(|node| ClusterOperation::Undrain { node })?,
        ClusterCommand::Maintenance { member, end: false } => {
            member.with(|node| ClusterOperation::BeginMaintenance { node })?
        }
        ClusterCommand::Maintenance { member, end: true } => {
            member.with(|node| ClusterOperation::EndMaintenance { node })?
        }
        ClusterCommand::Add(args) => args.with(|node| ClusterOperation::Add { node })?,
        ClusterCommand::Remove(args) => args.with(|node| ClusterOperation::Remove { node })?,
        ClusterCommand::Rebalance(node_args) => (ClusterOperation::Rebalance, node_args),
    };
    status_and_changes::send_command(&node_args.node, operation, node_args.json)
}
