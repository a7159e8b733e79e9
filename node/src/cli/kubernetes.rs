//! The commands that the Helm chart's Jobs run in a pod, through the Kubernetes API.

mod api;
mod lost_nodes;
mod secrets;

use api::KubernetesClient;
pub(crate) use lost_nodes::LostNodesArgs;
pub(super) use lost_nodes::lost;
pub(crate) use secrets::SecretsArgs;
pub(super) use secrets::secrets;

use super::{CliError, output};

/// Runs `work` with an API client for this pod's service account, and prints the message that it returns.
fn run_in_pod(work: impl FnOnce(&KubernetesClient) -> Result<String, String>) -> Result<(), CliError> {
    let done = KubernetesClient::from_pod_environment().and_then(|api| work(&api));
    output::print(done.map_err(CliError::Failure)?)
}
