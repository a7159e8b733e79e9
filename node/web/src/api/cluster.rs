//! API routes that show and manage the nodes and the cluster.

use axum::http::StatusCode;
use axum::{Extension, Json};
use holdfast_api::{
    AppliedRates, ClusterOperation, ClusterReloadReport, ClusterStatus, Condition, ConfigOperation,
    Finalized, ReloadOptions, ReloadReport, Request, RequestOptions, StatusReport,
};
use holdfast_cluster::NodeId;
use holdfast_daemon::cluster::member_rpc::MemberRequest;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::{ApiRouter, Audit, WebStateExtractor};
use crate::access_control::AuthenticatedAccount;
use crate::error::{Body, Query, RequestFailure, Result};

pub(super) fn routes() -> ApiRouter {
    ApiRouter::new()
        .routes(routes!(account))
        .routes(routes!(status))
        .routes(routes!(problems))
        .routes(routes!(dismiss))
        .routes(routes!(cluster))
        .routes(routes!(change_cluster))
        .routes(routes!(finalize))
        .routes(routes!(promote))
        .routes(routes!(revoke))
        .routes(routes!(reload))
        .routes(routes!(reload_all))
        .routes(routes!(apply_rates))
        .routes(routes!(shutdown))
}

/// An account of the configuration.
#[derive(Serialize, ToSchema)]
struct Account {
    name: String,
    /// `read`, `support` or `operate`.
    role: &'static str,
    /// When the account ends, in seconds since 1970. Absent if it does not expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_unix_s: Option<u64>,
    /// The realms to which the token is limited. Absent if it sees all subscribers.
    #[serde(skip_serializing_if = "Option::is_none")]
    realms: Option<Vec<String>>,
}

/// Show the account that the token belongs to
#[utoipa::path(get, path = "/account", tag = "cluster", security(("token" = ["read"])),
    responses((status = 200, description = "The account.", body = Account)))]
async fn account(Extension(caller): Extension<AuthenticatedAccount>) -> Json<Account> {
    Json(Account {
        name: caller.account.name,
        role: caller.account.role.name(),
        expires_unix_s: caller.account.limits.expires.map(|expiry| expiry.unix_s),
        realms: caller.account.limits.realms,
    })
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct StatusQuery {
    /// The ID of a member. The default is the node that answers.
    node: Option<u64>,
    /// Whether to include all counters.
    #[serde(default)]
    counters: bool,
}

/// Show the state of a node, its pools and its RADIUS servers
#[utoipa::path(get, path = "/status", tag = "cluster", security(("token" = ["read"])), params(StatusQuery),
    responses((status = 200, description = "The same as `holdfast status --json`.", body = StatusReport)))]
async fn status(
    web: WebStateExtractor,
    Query(StatusQuery { node, counters }): Query<StatusQuery>,
) -> Result<Json<StatusReport>> {
    Ok(Json(web.members.ask(node.map(NodeId::new), MemberRequest::Status { counters }).await?))
}

/// List the current problems of all nodes, LACs, sites and pseudowires
#[utoipa::path(get, path = "/problems", tag = "cluster", security(("token" = ["read"])),
    responses((status = 200, description = "The problems, the newest first.", body = [Condition])))]
async fn problems(web: WebStateExtractor) -> Result<Json<Vec<Condition>>> {
    Ok(Json(web.backend().problems().await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Dismissal {
    /// The `subject` of a problem, or the host name or address of a LAC.
    subject: String,
    /// Selects one of the subject's problems.
    code: Option<String>,
}

/// Dismiss a problem that will not end, such as the outage of a retired LAC
///
/// It applies to all members. New failures raise the problem again.
#[utoipa::path(post, path = "/problems/dismiss", tag = "cluster", security(("token" = ["operate"])), request_body = Dismissal,
    responses((status = 200, description = "The dismissed problems.", body = [Condition])))]
async fn dismiss(
    web: WebStateExtractor,
    audit: Audit,
    Body(it): Body<Dismissal>,
) -> Result<Json<Vec<Condition>>> {
    Ok(Json(web.dismiss(&audit, it.subject, it.code).await?))
}

/// Show the members of the cluster
///
/// A standalone node answers with status 404.
#[utoipa::path(get, path = "/cluster", tag = "cluster", security(("token" = ["read"])),
    responses((status = 200, description = "The same as `holdfast cluster status --json`.", body = ClusterStatus)))]
async fn cluster(web: WebStateExtractor) -> Result<Json<ClusterStatus>> {
    Ok(Json(web.backend().cluster(ClusterOperation::Show).await?))
}

/// A subcommand of `holdfast cluster`.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ClusterAction {
    Drain,
    Undrain,
    BeginMaintenance,
    EndMaintenance,
    Rebalance,
    Add,
    Remove,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ClusterChange {
    action: ClusterAction,
    /// The ID of the node. Every action but `rebalance` requires it.
    node: Option<u64>,
}

/// Move tunnel groups, begin or end a maintenance, or add or remove a member
#[utoipa::path(post, path = "/cluster/change", tag = "cluster", security(("token" = ["operate"])), request_body = ClusterChange,
    responses((status = 200, description = "The cluster after the change.", body = ClusterStatus)))]
async fn change_cluster(
    web: WebStateExtractor,
    audit: Audit,
    Body(change): Body<ClusterChange>,
) -> Result<Json<ClusterStatus>> {
    let operation = match (change.action, change.node.map(NodeId::new)) {
        (ClusterAction::Drain, Some(node)) => ClusterOperation::Drain { node },
        (ClusterAction::Undrain, Some(node)) => ClusterOperation::Undrain { node },
        (ClusterAction::BeginMaintenance, Some(node)) => ClusterOperation::BeginMaintenance { node },
        (ClusterAction::EndMaintenance, Some(node)) => ClusterOperation::EndMaintenance { node },
        (ClusterAction::Add, Some(node)) => ClusterOperation::Add { node },
        (ClusterAction::Remove, Some(node)) => ClusterOperation::Remove { node },
        (ClusterAction::Rebalance, None) => ClusterOperation::Rebalance,
        (ClusterAction::Rebalance, Some(_)) => {
            return Err(RequestFailure::bad_request("rebalance concerns all nodes; remove node"));
        }
        (_, None) => {
            return Err(RequestFailure::bad_request("node is missing; set it to the ID of the member"));
        }
    };
    Ok(Json(web.recorded(&audit, Request::Cluster { operation }, web.backend().cluster(operation)).await?))
}

/// Finalize an upgrade
///
/// This cannot be undone. It also works on a standalone node. The status is 503 unless every member is
/// running the new release.
#[utoipa::path(post, path = "/cluster/finalize", tag = "cluster", security(("token" = ["operate"])),
    responses((status = 200, description = "The same as `holdfast cluster finalize --json`.", body = Finalized)))]
async fn finalize(web: WebStateExtractor, audit: Audit) -> Result<Json<Finalized>> {
    Ok(Json(web.recorded(&audit, Request::Finalize, web.backend().finalize()).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Promotion {
    /// The ID of the node that answers. It has no default, because a load balancer may choose that node.
    node: u64,
    /// Confirms that the other members are powered off. Without it, the error says what would be done.
    #[serde(default)]
    force: bool,
}

/// Restart a node whose other members have failed as a one-member cluster
///
/// Power off the other members first. The node keeps its sessions.
#[utoipa::path(post, path = "/cluster/promote", tag = "cluster", security(("token" = ["operate"])), request_body = Promotion,
    responses((status = 202, description = "The node is about to restart.")))]
async fn promote(
    web: WebStateExtractor,
    audit: Audit,
    Body(Promotion { node, force }): Body<Promotion>,
) -> Result<StatusCode> {
    let own = web.backend().cluster(ClusterOperation::Show).await?.node;
    if own.get() != node {
        return Err(RequestFailure::bad_request(format!(
            "this is node {own}; send the request to node {node} itself"
        )));
    }
    let operation = ClusterOperation::Promote { force };
    web.recorded(&audit, Request::Cluster { operation }, web.backend().cluster(operation)).await?;
    Ok(StatusCode::ACCEPTED)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Revocation {
    /// The SHA-256 fingerprint of the certificate, as 64 hexadecimal digits.
    certificate: String,
    /// The ID of the member that the certificate was issued for, if it is known.
    node: Option<u64>,
}

/// Revoke a member's certificate on all nodes
///
/// This cannot be undone.
#[utoipa::path(post, path = "/cluster/revoke", tag = "cluster", security(("token" = ["operate"])), request_body = Revocation,
    responses((status = 200, description = "The cluster after the change.", body = ClusterStatus)))]
async fn revoke(
    web: WebStateExtractor,
    audit: Audit,
    Body(it): Body<Revocation>,
) -> Result<Json<ClusterStatus>> {
    let node = it.node.map_or(NodeId::NONE, NodeId::new);
    let request = Request::Revoke { certificate: it.certificate.clone(), node };
    Ok(Json(web.recorded(&audit, request, web.backend().revoke(&it.certificate, node)).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Reload {
    /// The ID of a member. The default is the node that answers.
    node: Option<u64>,
}

/// Reload the configuration file of one node
///
/// If the file has errors, the status is 422 and nothing changes.
#[utoipa::path(post, path = "/reload", tag = "cluster", security(("token" = ["operate"])), request_body = Reload,
    responses((status = 200, description = "What has changed.", body = ReloadReport)))]
async fn reload(web: WebStateExtractor, audit: Audit, Body(it): Body<Reload>) -> Result<Json<ReloadReport>> {
    let (node, operator) = (it.node.map(NodeId::new), audit.operator.clone());
    let reload = web.members.ask(node, MemberRequest::Reload { operator });
    Ok(Json(web.recorded_on(node, &audit, Request::Reload, reload).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ReloadAll {
    /// Whether only to report the changes and their effects.
    #[serde(default)]
    dry_run: bool,
    /// Whether to go on although the files differ or a member is absent.
    #[serde(default)]
    force: bool,
}

/// Reload the configuration files of all members
///
/// Each member validates its own file first. If the reply has `obstacles`, nothing has changed.
#[utoipa::path(post, path = "/reload/all", tag = "cluster", security(("token" = ["operate"])), request_body = ReloadAll,
    responses((status = 200, description = "The result of each member.", body = ClusterReloadReport)))]
async fn reload_all(
    web: WebStateExtractor,
    audit: Audit,
    Body(it): Body<ReloadAll>,
) -> Result<Json<ClusterReloadReport>> {
    let options = ReloadOptions { all: true, dry_run: it.dry_run, force: it.force };
    let request = Request::Configuration { operation: ConfigOperation::Reload(options) };
    Ok(Json(web.recorded(&audit, request, holdfast_daemon::reload_members(web.backend(), options)).await?))
}

/// Give online sessions the current rates of their policies
///
/// Rates from RADIUS stay. Repeat the request until `remaining` is 0.
#[utoipa::path(post, path = "/reload/rates", tag = "cluster", security(("token" = ["operate"])),
    responses((status = 200, description = "The progress.", body = AppliedRates)))]
async fn apply_rates(web: WebStateExtractor, audit: Audit) -> Result<Json<AppliedRates>> {
    let request = Request::Configuration { operation: ConfigOperation::ApplyRates };
    Ok(Json(web.recorded(&audit, request, holdfast_daemon::apply_rates(web.backend())).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Shutdown {
    /// The ID of the node. It has no default, because a load balancer may choose the node that answers.
    node: u64,
    /// Whether to disconnect the node's sessions, instead of keeping them or handing them over.
    #[serde(default)]
    disconnect: bool,
    /// Whether to answer with status 409 while the cluster cannot do without the node. Repeat the request then.
    #[serde(default)]
    in_turn: bool,
    /// Whether to stop a node that rides through the loss of its quorum, which can lose all sessions. Such a node
    /// otherwise answers with status 409. It does not override `in_turn`.
    #[serde(default)]
    force: bool,
}

/// Stop one node
#[utoipa::path(post, path = "/shutdown", tag = "cluster", security(("token" = ["operate"])), request_body = Shutdown,
    responses((status = 202, description = "The node is about to stop.")))]
async fn shutdown(web: WebStateExtractor, audit: Audit, Body(it): Body<Shutdown>) -> Result<StatusCode> {
    let question = MemberRequest::Shutdown {
        operator: audit.operator.clone(),
        disconnect: it.disconnect,
        in_turn: it.in_turn,
    };
    let (node, disconnect) = (Some(NodeId::new(it.node)), it.disconnect);
    let stop = web.members.ask_with::<()>(node, question, RequestOptions { force: it.force });
    web.recorded_on(node, &audit, Request::Shutdown { disconnect }, stop).await?;
    Ok(StatusCode::ACCEPTED)
}
