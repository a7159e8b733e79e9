//! `holdfast cluster lost`: deletes the pods and volume claims of members on permanently lost Kubernetes nodes, so that
//! those members restart elsewhere. The chart runs it as a Job.
//!
//! Kubernetes never replaces a pod on an unresponsive node, and a pod whose volume is a local disk of that node cannot
//! run anywhere else.

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value, json};

use super::api::KubernetesClient;
use super::run_in_pod;
use crate::cli::CliError;

/// The maximum number of members in a cluster.
const MEMBERS_MAX: usize = 9;
/// How long to wait for Kubernetes to mark a lost node as not ready.
const NOT_READY_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The arguments of `holdfast cluster lost`.
#[derive(Debug, Args)]
pub(crate) struct LostNodesArgs {
    /// Name of the StatefulSet
    name: String,
    /// Kubernetes nodes that are permanently lost, including their disks
    #[arg(required = true)]
    nodes: Vec<String>,
}

/// Deletes the pods on the lost Kubernetes nodes, and the claims to local volumes of those nodes.
pub(crate) fn lost(args: &LostNodesArgs) -> Result<(), CliError> {
    run_in_pod(|api| delete_stranded_resources(args, api))
}

fn delete_stranded_resources(
    LostNodesArgs { name, nodes }: &LostNodesArgs,
    api: &KubernetesClient,
) -> Result<String, String> {
    let members: Vec<MemberResourcePaths> =
        (0..MEMBERS_MAX).map(|number| MemberResourcePaths::new(api, name, number)).collect();
    for node in nodes {
        if !stranded_resources(api, &members, node)?.is_empty() {
            wait_until_not_ready(api, node)?;
        }
    }
    // Query again: a member may have started on another node during the wait.
    let (mut present, mut lost) = (0, Vec::new());
    for member in &members {
        present += usize::from(api.read(&member.claim)?.is_some());
    }
    for node in nodes {
        lost.extend(stranded_resources(api, &members, node)?);
    }
    let disks = lost.iter().filter(|path| path.contains("/persistentvolumeclaims/")).count();
    if disks * 2 >= present && disks > 0 && !has_ready_survivor(api, &members, &lost)? {
        return Err(format!(
            "{disks} of {present} members would lose their volumes, and the cluster would lose its quorum; \
             bring some of these Kubernetes nodes back, or first run \"holdfast cluster promote\" in a \
             surviving pod (see docs/two-nodes.md)"
        ));
    }
    for path in &lost {
        api.delete(path)?;
    }
    Ok(match lost.as_slice() {
        [] => "no member has a pod or a volume on these Kubernetes nodes".to_owned(),
        lost => format!("deleted: {}", lost.join(", ")),
    })
}

/// Returns whether a surviving member is ready, which requires a quorum. Without the lost members, it has one
/// only after `holdfast cluster promote`.
fn has_ready_survivor(
    api: &KubernetesClient,
    members: &[MemberResourcePaths],
    lost: &[String],
) -> Result<bool, String> {
    for member in members.iter().filter(|member| !lost.contains(&member.pod)) {
        if api.read(&member.pod)?.is_some_and(|pod| is_ready(&pod)) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn stranded_resources(
    api: &KubernetesClient,
    members: &[MemberResourcePaths],
    node: &str,
) -> Result<Vec<String>, String> {
    let mut left = Vec::new();
    for member in members {
        left.extend(member.stranded_on(api, node)?);
    }
    Ok(left)
}

/// The API paths of one member's pod and volume claim.
struct MemberResourcePaths {
    pod: String,
    claim: String,
}

impl MemberResourcePaths {
    fn new(api: &KubernetesClient, name: &str, number: usize) -> Self {
        Self {
            pod: api.namespaced_path(&format!("pods/{name}-{number}")),
            claim: api.namespaced_path(&format!("persistentvolumeclaims/data-{name}-{number}")),
        }
    }

    /// Returns the API paths of this member's resources that are tied to `node`. The claim to a local volume
    /// is listed before the pod that uses it.
    fn stranded_on(&self, api: &KubernetesClient, node: &str) -> Result<Vec<String>, String> {
        let claim = api.read(&self.claim)?;
        let volume = claim.as_ref().and_then(|claim| claim["spec"]["volumeName"].as_str());
        let volume = match volume {
            Some(volume) => api.read(&format!("/api/v1/persistentvolumes/{volume}"))?,
            None => None,
        };
        let pod = api.read(&self.pod)?;
        let has_disk = volume.is_some_and(|volume| is_local_volume_of(&volume, node));
        let on_node = pod.as_ref().is_some_and(|pod| pod["spec"]["nodeName"] == node);
        let claim = has_disk.then(|| self.claim.clone());
        // A pod that waits for a volume of the lost node would wait forever.
        let pod = (pod.is_some() && (has_disk || on_node)).then(|| self.pod.clone());
        Ok(claim.into_iter().chain(pod).collect())
    }
}

/// Waits until `node` is no longer ready. Kubernetes takes almost a minute to detect a failed node.
fn wait_until_not_ready(api: &KubernetesClient, node: &str) -> Result<(), String> {
    let until = Instant::now() + NOT_READY_TIMEOUT;
    while api.read(&format!("/api/v1/nodes/{node}"))?.is_some_and(|node| is_ready(&node)) {
        if Instant::now() > until {
            return Err(format!(
                "the Kubernetes node {node} is ready and hosts members, so it is not lost; remove it from \
                 lostNodes. To move members off a working node, use \"kubectl drain\""
            ));
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn is_ready(node_or_pod: &Value) -> bool {
    let conditions = node_or_pod["status"]["conditions"].as_array();
    conditions.is_some_and(|all| all.iter().any(|one| one["type"] == "Ready" && one["status"] == "True"))
}

/// Returns whether the volume is available only on `node`. Storage drivers use different affinity labels, but
/// the value is always the node's name.
fn is_local_volume_of(volume: &Value, node: &str) -> bool {
    let on_node =
        |expression: &Value| expression["operator"] == "In" && expression["values"] == json!([node]);
    let terms = volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"].as_array();
    let requires_node = |term: &Value| {
        let expressions = term["matchExpressions"].as_array();
        expressions.is_some_and(|all| all.iter().any(on_node))
    };
    terms.is_some_and(|terms| !terms.is_empty() && terms.iter().all(requires_node))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_volume_with_affinity_to_one_node_is_local() {
        let volume = |key: &str, values: &[&str]| {
            let expression = json!({ "key": key, "operator": "In", "values": values });
            let terms = json!([{ "matchExpressions": [expression] }]);
            json!({ "spec": { "nodeAffinity": { "required": { "nodeSelectorTerms": terms } } } })
        };
        for key in ["kubernetes.io/hostname", "topology.topolvm.io/node"] {
            assert!(is_local_volume_of(&volume(key, &["worker-2"]), "worker-2"));
            assert!(!is_local_volume_of(&volume(key, &["worker-3"]), "worker-2"));
        }
        let two = volume("kubernetes.io/hostname", &["worker-2", "worker-3"]);
        assert!(!is_local_volume_of(&two, "worker-2"), "worker-3 also has the volume");
        assert!(!is_local_volume_of(&volume("topology.kubernetes.io/zone", &["west"]), "worker-2"));
        assert!(!is_local_volume_of(&json!({ "spec": {} }), "worker-2"));
    }

    #[test]
    fn node_is_ready_only_if_its_ready_condition_is_true() {
        let node =
            |status: &str| json!({ "status": { "conditions": [{ "type": "Ready", "status": status }] } });
        assert!(is_ready(&node("True")));
        assert!(!is_ready(&node("Unknown")));
        assert!(!is_ready(&json!({})));
    }
}
