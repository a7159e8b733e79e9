//! A minimal client for the Kubernetes API, which authenticates with the pod's service account.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::values::pem;
use serde_json::{Value, json};
use ureq::http::{Method, Request, StatusCode};
use ureq::tls::{Certificate, TlsConfig};
use ureq::{Agent, AsSendBody};
use zeroize::Zeroizing;

/// The directory in which Kubernetes mounts the pod's service account.
const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum size of a response. A Secret holds at most 1 MiB, and is sent in base64.
const RESPONSE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A Kubernetes API client with the permissions of this pod's service account.
pub(crate) struct KubernetesClient {
    agent: Agent,
    /// The API server's host and port.
    server: String,
    namespace: String,
    token: Zeroizing<String>,
}

impl KubernetesClient {
    /// Creates the client from the pod's environment variables and service account files.
    pub(crate) fn from_pod_environment() -> Result<Self, String> {
        let variable = |name: &str| {
            std::env::var(name).map_err(|_| {
                format!(
                    "{name} is not set; run this command in a Kubernetes pod, or use \"holdfast cluster \
                     init\" outside Kubernetes"
                )
            })
        };
        let read = |name: &str| {
            let file = Path::new(SERVICE_ACCOUNT_DIR).join(name);
            let text = fs::read_to_string(&file).map_err(|error| {
                format!("cannot read {}: {error}; the pod needs a service account", file.display())
            })?;
            Ok::<_, String>(text.trim().to_owned())
        };
        let roots = pem::certificates(&Path::new(SERVICE_ACCOUNT_DIR).join("ca.crt"))?;
        let tls = TlsConfig::builder()
            .root_certs(roots.iter().map(|root| Certificate::from_der(root).to_owned()).into())
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        // The token goes only to the API server, so proxies and redirects are off.
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_global(Some(REQUEST_TIMEOUT));
        let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
        Ok(Self {
            agent: config.build().into(),
            server: if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") },
            namespace: read("namespace")?,
            token: Zeroizing::new(read("token")?),
        })
    }

    /// Returns the API path of a resource in this pod's namespace, such as `secrets/NAME`.
    pub(crate) fn namespaced_path(&self, what: &str) -> String {
        format!("/api/v1/namespaces/{}/{what}", self.namespace)
    }

    /// Reads an object. Returns `None` if it does not exist.
    pub(super) fn read(&self, path: &str) -> Result<Option<Value>, String> {
        match self.request(Method::GET, path, ())? {
            (StatusCode::OK, object) => Ok(Some(object)),
            (StatusCode::NOT_FOUND, _) => Ok(None),
            (status, answer) => Err(rejection_message("read", path, status, &answer)),
        }
    }

    /// Creates an object in the collection at `path`.
    pub(super) fn create(&self, path: &str, object: &Value) -> Result<(), String> {
        match self.request(Method::POST, path, object.to_string())? {
            (StatusCode::CREATED, _) => Ok(()),
            (status, answer) => Err(rejection_message("create an object in", path, status, &answer)),
        }
    }

    /// Deletes an object without a grace period. Succeeds if the object no longer exists.
    pub(super) fn delete(&self, path: &str) -> Result<(), String> {
        let at_once = json!({ "apiVersion": "v1", "kind": "DeleteOptions", "gracePeriodSeconds": 0 });
        match self.request(Method::DELETE, path, at_once.to_string())? {
            (StatusCode::OK | StatusCode::ACCEPTED | StatusCode::NOT_FOUND, _) => Ok(()),
            (status, answer) => Err(rejection_message("delete", path, status, &answer)),
        }
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        body: impl AsSendBody,
    ) -> Result<(StatusCode, Value), String> {
        let send = || {
            let request = Request::builder()
                .method(method)
                .uri(format!("https://{}{path}", self.server))
                .header("Authorization", format!("Bearer {}", *self.token))
                .header("Accept", "application/json")
                .header("Content-Type", "application/json");
            let mut answer = self.agent.run(request.body(body)?)?;
            let text = answer.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_vec()?;
            Ok((answer.status(), serde_json::from_slice(&text).unwrap_or_default()))
        };
        send().map_err(|error: ureq::Error| {
            format!("the request to the Kubernetes API server at {} failed: {error}", self.server)
        })
    }
}

fn rejection_message(what: &str, path: &str, status: StatusCode, answer: &Value) -> String {
    let why = answer["message"].as_str().unwrap_or("no reason given");
    format!("the Kubernetes API server rejected the request to {what} {path}: {status}: {why}")
}
