//! Loads the files that `[cluster] ca`, `certificate` and `key` name, and validates them as the other members will.

mod expiry_warning;

use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use holdfast_cluster::NodeId;
use holdfast_config::values::pem;
use holdfast_config::{CertificateFileError, ClusterConfig, is_cluster_id};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, TrustAnchor, UnixTime};
use rustls::sign::CertifiedKey;

use super::certificate_authority::CA_NAME_PREFIX;
use super::refusal::ConnectionRefusal;
use super::revocation::Fingerprint;
use super::tls::{CLOCK_HINT, CertificateIdentity, Credentials, TlsRole, TrustStore, provider};
pub use expiry_warning::{expiry_warning, how_to_replace};

/// Validates the files for this node, and returns all problems.
pub fn validate(cluster: &ClusterConfig, node: NodeId) -> Vec<CertificateFileError> {
    load(cluster, node).err().unwrap_or_default()
}

/// Returns whether a finding of [`validate`] is about an expired or not yet valid certificate.
pub fn depends_on_clock(finding: &str) -> bool {
    finding.ends_with(CLOCK_HINT)
}

/// Reads the cluster ID from a CA certificate that `holdfast cluster init` created.
pub fn cluster_of_ca(path: &Path) -> Result<String, String> {
    let name = common_name(&pem::certificates(path)?[0]);
    let id = name.as_deref().and_then(|name| name.strip_prefix(CA_NAME_PREFIX));
    id.filter(|id| is_cluster_id(id)).map(str::to_owned).ok_or_else(|| {
        let path = path.display();
        format!(
            "{path} was not created by \"holdfast cluster init\"; issue the certificate with your own CA's \
             tools"
        )
    })
}

/// Returns the fingerprint and the node ID of the first certificate in a file.
pub fn identify_certificate(path: &Path) -> Result<(Fingerprint, NodeId), String> {
    let certificates = pem::certificates(path)?;
    let identity = CertificateIdentity::of(&certificates[0])
        .map_err(|refusal| format!("{}: {refusal}", path.display()))?;
    Ok((Fingerprint::of(&certificates[0]), identity.node))
}

/// Checks that a newly issued PEM certificate names `node`, and that the CA in `ca` validates it for both TLS
/// client and server use.
pub fn verify_issued_by(ca: &Path, certificate: &str, node: NodeId) -> Result<(), String> {
    let trust = TrustStore::new(trust_anchors(ca)?);
    let own = CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(|error| error.to_string())?;
    for role in [TlsRole::Dialler, TlsRole::Acceptor] {
        let identity = trust.verify(&own, &[], now(), role).map_err(|refusal| refusal.to_string())?;
        if identity.node != node {
            return Err(format!("the certificate is for node {}", identity.node));
        }
    }
    Ok(())
}

/// Reads and validates the files.
pub(super) fn load(cluster: &ClusterConfig, node: NodeId) -> Result<Credentials, Vec<CertificateFileError>> {
    let mut findings = Vec::new();
    let mut note = |key, text| findings.push(CertificateFileError { key, text });
    let anchors = trust_anchors(&cluster.ca).map_err(|text| note("ca", text)).ok();
    let chain = certificates(&cluster.certificate).map_err(|text| note("certificate", text)).ok();
    let key = private_key(&cluster.key).map_err(|text| note("key", text)).ok();
    let trust = anchors.map(|anchors| Arc::new(TrustStore::new(anchors)));
    if let Some(chain) = &chain
        && let Err(text) = validate_chain(chain, trust.as_deref(), cluster, node)
    {
        note("certificate", text);
    }
    if let (Some(chain), Some(key)) = (&chain, &key)
        && let Err(error) = CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider())
    {
        let (key, certificate) = (cluster.key.display(), cluster.certificate.display());
        let text = match error {
            rustls::Error::InconsistentKeys(_) => {
                format!(
                    "{key} does not belong to the certificate {certificate}; copy the certificate and its \
                     key together"
                )
            }
            _ => format!(
                "{key} has an unsupported key type; use ECDSA on P-256 or P-384, Ed25519, or RSA with 2048 \
                 to 8192 bits"
            ),
        };
        note("key", text);
    }
    match (trust, chain, key) {
        (Some(trust), Some(chain), Some(key)) if findings.is_empty() => Ok(Credentials { trust, chain, key }),
        _ => Err(findings),
    }
}

fn validate_chain(
    chain: &[CertificateDer<'static>],
    trust: Option<&TrustStore>,
    cluster: &ClusterConfig,
    node: NodeId,
) -> Result<(), String> {
    let path = cluster.certificate.display();
    let Some((own, between)) = chain.split_first() else {
        return Err(format!("{path} contains no certificate"));
    };
    let about = |refusal: ConnectionRefusal| format!("{path}: {refusal}");
    let found = match trust {
        None => CertificateIdentity::of(own).map_err(about)?,
        Some(trust) => {
            trust.verify(own, between, now(), TlsRole::Acceptor).map_err(about)?;
            trust.verify(own, between, now(), TlsRole::Dialler).map_err(about)?
        }
    };
    if found.cluster_id != cluster.id {
        return Err(format!(
            "{path} is for the cluster \"{}\", not for \"{}\" ([cluster] id): copy this cluster's certificate",
            found.cluster_id, cluster.id
        ));
    }
    if found.node != node {
        return Err(format!(
            "{path} is for node {}, not for node {node} ([node] id): copy node {node}'s own certificate and key",
            found.node
        ));
    }
    Ok(())
}

fn trust_anchors(path: &Path) -> Result<Vec<TrustAnchor<'static>>, String> {
    let anchor = |certificate: &CertificateDer<'static>| {
        webpki::anchor_from_trusted_cert(certificate)
            .map(|anchor| anchor.to_owned())
            .map_err(|error| format!("{} contains an invalid CA certificate: {error}", path.display()))
    };
    certificates(path)?.iter().map(anchor).collect()
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    pem::certificates(path).map_err(|text| add_missing_file_hint(path, text))
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    pem::private_key(path).map_err(|text| add_missing_file_hint(path, text))
}

fn add_missing_file_hint(path: &Path, text: String) -> String {
    match path.exists() {
        true => text,
        false => format!("{text}; \"holdfast cluster init\" creates certificates and keys"),
    }
}

fn now() -> UnixTime {
    UnixTime::since_unix_epoch(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Returns the last common name of the certificate's subject, which is the most specific one.
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(certificate.subject().iter_common_name().last()?.as_str().ok()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_name_is_not_taken_from_inside_another_attribute() {
        use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "client");
        // The DER encoding of a common name.
        params.distinguished_name.push(DnType::OrganizationName, "\x06\x03\x55\x04\x03\x0c\x06radius");
        let certificate = params.self_signed(&KeyPair::generate().expect("a key")).expect("signed");
        assert_eq!(common_name(certificate.der()).as_deref(), Some("client"));
    }
}
