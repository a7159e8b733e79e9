//! A minimal client for the Kubernetes API, which authenticates with the pod's service account.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::values::pem;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

/// The directory in which Kubernetes mounts the pod's service account.
const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum size of a response. A Secret holds at most 1 MiB, and is sent in base64.
const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A Kubernetes API client with the permissions of this pod's service account.
pub(crate) struct KubernetesClient {
    host: String,
    port: u16,
    tls: Arc<ClientConfig>,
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
        let mut roots = RootCertStore::empty();
        for certificate in pem::certificates(&Path::new(SERVICE_ACCOUNT_DIR).join("ca.crt"))? {
            roots.add(certificate).map_err(|error| error.to_string())?;
        }
        let tls =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()
                .map_err(|error| error.to_string())?
                .with_root_certificates(roots)
                .with_no_client_auth();
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        Ok(Self {
            host: variable("KUBERNETES_SERVICE_HOST")?,
            port: port.parse().map_err(|_| format!("KUBERNETES_SERVICE_PORT is not a valid port: {port}"))?,
            tls: Arc::new(tls),
            namespace: read("namespace")?,
            token: Zeroizing::new(read("token")?),
        })
    }

    /// Returns the API path of a resource in this pod's namespace, such as `secrets/NAME`.
    pub(crate) fn namespaced_path(&self, what: &str) -> String {
        format!("/api/v1/namespaces/{}/{what}", self.namespace)
    }

    /// Reads an object. Returns `None` if it does not exist.
    pub(super) async fn read(&self, path: &str) -> Result<Option<Value>, String> {
        match self.request_with_timeout(Method::GET, path, None).await? {
            (StatusCode::OK, object) => Ok(Some(object)),
            (StatusCode::NOT_FOUND, _) => Ok(None),
            (status, answer) => Err(rejection_message("read", path, status, &answer)),
        }
    }

    /// Creates an object in the collection at `path`.
    pub(super) async fn create(&self, path: &str, object: &Value) -> Result<(), String> {
        match self.request_with_timeout(Method::POST, path, Some(object)).await? {
            (StatusCode::CREATED, _) => Ok(()),
            (status, answer) => Err(rejection_message("create an object in", path, status, &answer)),
        }
    }

    /// Deletes an object without a grace period. Succeeds if the object no longer exists.
    pub(super) async fn delete(&self, path: &str) -> Result<(), String> {
        let at_once = json!({ "apiVersion": "v1", "kind": "DeleteOptions", "gracePeriodSeconds": 0 });
        match self.request_with_timeout(Method::DELETE, path, Some(&at_once)).await? {
            (StatusCode::OK | StatusCode::ACCEPTED | StatusCode::NOT_FOUND, _) => Ok(()),
            (status, answer) => Err(rejection_message("delete", path, status, &answer)),
        }
    }

    async fn request_with_timeout(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), String> {
        timeout(REQUEST_TIMEOUT, self.send_request(method, path, body)).await.unwrap_or_else(|_| {
            Err(format!("the request to the Kubernetes API server at {} timed out", self.host))
        })
    }

    async fn send_request(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), String> {
        let away = |error: &dyn std::fmt::Display| {
            format!("the request to the Kubernetes API server at {} failed: {error}", self.host)
        };
        let tcp = TcpStream::connect((self.host.as_str(), self.port)).await.map_err(|error| away(&error))?;
        let name = ServerName::try_from(self.host.clone()).map_err(|error| away(&error))?;
        let tls = TlsConnector::from(self.tls.clone()).connect(name, tcp);
        let stream = TokioIo::new(tls.await.map_err(|error| away(&error))?);
        let (mut sender, connection) = http1::handshake(stream).await.map_err(|error| away(&error))?;
        tokio::spawn(connection);
        let host = match self.host.contains(':') {
            true => format!("[{}]", self.host),
            false => self.host.clone(),
        };
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("Host", host)
            .header("Authorization", format!("Bearer {}", *self.token))
            .header("Accept", "application/json")
            .header("Content-Type", "application/json")
            .body(Full::new(Bytes::from(body.map_or_else(String::new, Value::to_string))))
            .map_err(|error| away(&error))?;
        let answer = sender.send_request(request).await.map_err(|error| away(&error))?;
        let status = answer.status();
        let text = Limited::new(answer.into_body(), RESPONSE_BYTES_MAX).collect().await;
        let text = text.map_err(|error| away(&error))?.to_bytes();
        Ok((status, serde_json::from_slice(&text).unwrap_or_default()))
    }
}

fn rejection_message(what: &str, path: &str, status: StatusCode, answer: &Value) -> String {
    let why = answer["message"].as_str().unwrap_or("no reason given");
    format!("the Kubernetes API server rejected the request to {what} {path}: {status}: {why}")
}
