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
fn run_in_pod(work: impl AsyncFnOnce(&KubernetesClient) -> Result<String, String>) -> Result<(), CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CliError::Failure(error.to_string()))?;
    let done = runtime.block_on(async { work(&KubernetesClient::from_pod_environment()?).await });
    output::print(done.map_err(CliError::Failure)?)
}
