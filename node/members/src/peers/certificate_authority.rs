//! Creates a cluster's certificate authority (CA) and issues its node certificates (RFC 5280).

use std::fmt;

use holdfast_cluster::NodeId;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};
use time::{Date, Duration, OffsetDateTime};
use zeroize::Zeroizing;

use super::CertificateIdentity;

/// How long certificates are valid. The period is long because renewal is manual and easily forgotten.
pub(crate) const VALIDITY: Duration = Duration::days(3650);

/// The prefix of a CA's common name. The cluster ID follows it.
pub(super) const CA_NAME_PREFIX: &str = "Holdfast CA of ";

/// Certificates are backdated by this much, because a member's clock may be behind.
pub(crate) const BACK_DATED: Duration = Duration::days(1);

/// A certificate's validity period.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    not_before: OffsetDateTime,
    not_after: OffsetDateTime,
}

impl Validity {
    /// Returns a period of [`VALIDITY`] that starts [`BACK_DATED`] before `now`.
    pub fn starting_at(now: OffsetDateTime) -> Self {
        let not_before = now - BACK_DATED;
        Self { not_before, not_after: not_before + VALIDITY }
    }

    /// Returns a period from [`BACK_DATED`] before `now` until `days` after it.
    pub fn lasting(now: OffsetDateTime, days: u16) -> Self {
        Self { not_before: now - BACK_DATED, not_after: now + Duration::days(days.into()) }
    }

    /// Returns the expiry date.
    pub fn ends(&self) -> Date {
        self.not_after.date()
    }
}

/// A certificate and its private key, both PEM-encoded. `Debug` omits the key.
pub struct IssuedCertificate {
    pub certificate: String,
    pub key: Zeroizing<String>,
}

/// A cluster's certificate authority.
pub struct CertificateAuthority {
    cluster_id: String,
    issuer: Issuer<'static, KeyPair>,
    /// The CA's own certificate, PEM-encoded.
    certificate: String,
}

impl CertificateAuthority {
    /// Creates a CA with a new key.
    pub fn new(cluster_id: &str, validity: Validity) -> Result<Self, rcgen::Error> {
        let (params, key) = (ca_params(cluster_id, validity), KeyPair::generate()?);
        let certificate = params.self_signed(&key)?.pem();
        Ok(Self { cluster_id: cluster_id.to_owned(), issuer: Issuer::new(params, key), certificate })
    }

    /// Loads a CA that [`Self::new`] created from its PEM certificate and key. A mismatch between the two
    /// shows only when an issued certificate is verified.
    pub fn open(cluster_id: &str, certificate: String, key: &str) -> Result<Self, rcgen::Error> {
        // Signing uses only the CA's key and name, so this validity is a placeholder.
        let validity = Validity::starting_at(OffsetDateTime::UNIX_EPOCH + BACK_DATED);
        let key = KeyPair::from_pem(key)?;
        Ok(Self {
            cluster_id: cluster_id.to_owned(),
            issuer: Issuer::new(ca_params(cluster_id, validity), key),
            certificate,
        })
    }

    /// Returns the CA's own certificate and key.
    pub fn issued(&self) -> IssuedCertificate {
        IssuedCertificate {
            certificate: self.certificate.clone(),
            key: Zeroizing::new(self.issuer.key().serialize_pem()),
        }
    }

    /// Creates a key and a certificate for a node, valid for both TLS client and server use.
    pub fn issue(&self, node: NodeId, validity: Validity) -> Result<IssuedCertificate, rcgen::Error> {
        let identity = CertificateIdentity { cluster_id: self.cluster_id.clone(), node };
        self.issue_to(&identity, validity)
    }

    /// Issues a certificate for any identity, because a CA may serve several clusters.
    pub(crate) fn issue_to(
        &self,
        identity: &CertificateIdentity,
        validity: Validity,
    ) -> Result<IssuedCertificate, rcgen::Error> {
        let name = format!("node {} of {}", identity.node, identity.cluster_id);
        let mut params = params(&name, validity);
        params.subject_alt_names = vec![SanType::URI(identity.uri().try_into()?)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        Ok(IssuedCertificate {
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            key: Zeroizing::new(key.serialize_pem()),
        })
    }
}

impl fmt::Debug for IssuedCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Issued(..)")
    }
}

impl fmt::Debug for CertificateAuthority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authority({})", self.cluster_id)
    }
}

fn ca_params(cluster_id: &str, validity: Validity) -> CertificateParams {
    let mut params = params(&format!("{CA_NAME_PREFIX}{cluster_id}"), validity);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn params(common_name: &str, validity: Validity) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = validity.not_before;
    params.not_after = validity.not_after;
    params
}
