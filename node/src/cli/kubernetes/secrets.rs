//! `holdfast cluster secrets`: creates a cluster's certificates as Kubernetes Secrets, unless they exist. The chart
//! runs it as a Job.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use holdfast_cluster::NodeId;
use holdfast_config::is_cluster_id;
use holdfast_members::peers::certificate_authority::{CertificateAuthority, Validity};
use serde_json::{Value, json};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::api::KubernetesClient;
use super::run_in_pod;
use crate::cli::CliError;

/// The arguments of `holdfast cluster secrets`.
#[derive(Debug, Args)]
pub(crate) struct SecretsArgs {
    /// Name of the Secret for the node certificates and keys
    ///
    /// The CA's key is stored in a second Secret, NAME-ca, which the members do not need.
    name: String,
    /// Cluster ID, the same as [cluster] id
    #[arg(long, value_name = "TEXT")]
    id: String,
    /// Create certificates for node IDs 1 to NUMBER, including members that do not exist yet
    #[arg(long, value_name = "NUMBER", default_value = "9", value_parser = clap::value_parser!(u8).range(1..=9))]
    members: u8,
}

/// Creates the Secrets that are missing, and leaves existing ones unchanged.
pub(crate) fn secrets(args: &SecretsArgs) -> Result<(), CliError> {
    if !is_cluster_id(&args.id) {
        return Err(CliError::Usage(format!(
            "--id must consist of 1 to 64 letters, digits, \"-\", \".\" or \"_\", not \"{}\"",
            args.id
        )));
    }
    run_in_pod(|api| create_missing_secrets(args, api))
}

fn create_missing_secrets(args: &SecretsArgs, api: &KubernetesClient) -> Result<String, String> {
    let name = &args.name;
    if read(api, name)?.is_some() {
        return Ok(format!("the Secret {name} already exists and was not changed"));
    }
    let failed = |error: rcgen::Error| format!("cannot create the certificates: {error}");
    let validity = Validity::starting_at(OffsetDateTime::now_utc());
    let ca_name = format!("{name}-ca");
    let authority = match read(api, &ca_name)? {
        Some(ca) => {
            let part =
                |key: &str| ca.get(key).ok_or_else(|| format!("the Secret {ca_name} does not contain {key}"));
            CertificateAuthority::open(&args.id, part("ca.pem")?.to_string(), part("ca.key")?)
                .map_err(failed)?
        }
        None => {
            let authority = CertificateAuthority::new(&args.id, validity).map_err(failed)?;
            let ca = authority.issued();
            let parts =
                [("ca.pem".to_owned(), Zeroizing::new(ca.certificate)), ("ca.key".to_owned(), ca.key)];
            create(api, &ca_name, parts.into())?;
            authority
        }
    };
    let mut parts = BTreeMap::from([("ca.pem".to_owned(), Zeroizing::new(authority.issued().certificate))]);
    for node in 1..=args.members {
        let issued = authority.issue(NodeId::new(node.into()), validity).map_err(failed)?;
        parts.insert(format!("node-{node}.pem"), Zeroizing::new(issued.certificate));
        parts.insert(format!("node-{node}.key"), issued.key);
    }
    create(api, name, parts)?;
    Ok(format!(
        "created the Secret {name} with certificates for {} members, valid until {}; the CA's key is in the \
         Secret {ca_name}",
        args.members,
        validity.ends()
    ))
}

/// The contents of a Secret, by key.
type SecretData = BTreeMap<String, Zeroizing<String>>;

/// Reads a Secret. Returns `None` if it does not exist.
fn read(api: &KubernetesClient, name: &str) -> Result<Option<SecretData>, String> {
    let secret = api.read(&api.namespaced_path(&format!("secrets/{name}")))?;
    let parts = secret.map(|secret| {
        decode(&secret).ok_or_else(|| format!("the Secret {name} contains data that is not UTF-8 text"))
    });
    parts.transpose()
}

fn create(api: &KubernetesClient, name: &str, parts: SecretData) -> Result<(), String> {
    let parts: BTreeMap<&str, &str> = parts.iter().map(|(key, text)| (key.as_str(), text.as_str())).collect();
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": name, "labels": { "app.kubernetes.io/part-of": "holdfast" } },
        "stringData": parts,
    });
    api.create(&api.namespaced_path("secrets"), &secret)
}

fn decode(secret: &Value) -> Option<SecretData> {
    let Some(data) = secret["data"].as_object() else {
        return Some(SecretData::new());
    };
    let part = |(key, value): (&String, &Value)| {
        let octets = STANDARD.decode(value.as_str()?).ok()?;
        Some((key.clone(), Zeroizing::new(String::from_utf8(octets).ok()?)))
    };
    data.iter().map(part).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_data_is_decoded_from_base64() {
        let secret = json!({ "data": { "ca.pem": "LS0tCg==", "empty": "" } });
        let parts = decode(&secret).expect("text");
        assert_eq!(parts["ca.pem"].as_str(), "---\n");
        assert_eq!(parts["empty"].as_str(), "");
        assert_eq!(decode(&json!({})).map(|parts| parts.len()), Some(0));
        assert!(decode(&json!({ "data": { "a": "not base64!" } })).is_none());
    }
}
