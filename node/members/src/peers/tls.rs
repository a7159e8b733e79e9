//! Mutual TLS 1.3 (RFC 8446) between members: reads the identity from a certificate and verifies it.
//!
//! A certificate names its node in a URI subject alternative name (RFC 5280 §4.2.1.6), `holdfast://CLUSTER/node/ID`.
//! Host names are ignored, because an address may move to another host. Session resumption is disabled, so that every
//! connection presents its certificate.

use std::fmt;
use std::sync::Arc;

use holdfast_cluster::NodeId;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, OtherError,
    PeerIncompatible, ServerConfig, SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage};

use super::datagram::KEY_ROTATION;
use super::refusal::ConnectionRefusal;
use super::revocation::RevocationList;

/// The cluster and the node that a certificate names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateIdentity {
    pub cluster_id: String,
    pub node: NodeId,
}

impl CertificateIdentity {
    /// Returns the URI for the certificate's subject alternative name.
    pub(crate) fn uri(&self) -> String {
        format!("holdfast://{}/node/{}", self.cluster_id, self.node)
    }

    fn parse(uri: &str) -> Option<Self> {
        let (cluster_id, node) = uri.strip_prefix("holdfast://")?.split_once("/node/")?;
        let identity = Self { cluster_id: cluster_id.to_owned(), node: node.parse().ok()? };
        // Accept only the canonical form, without a sign or leading zeros.
        (identity.uri() == uri).then_some(identity)
    }

    /// Reads the identity from a certificate without verifying the signature. The certificate must name
    /// exactly one node.
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Result<Self, ConnectionRefusal> {
        let parsed = EndEntityCert::try_from(certificate).map_err(|error| {
            ConnectionRefusal::Certificate(format!("cannot parse the certificate: {error}"))
        })?;
        let mut found = parsed.valid_uri_names().filter_map(Self::parse);
        match (found.next(), found.next()) {
            (Some(identity), None) => Ok(identity),
            (None, _) => Err(ConnectionRefusal::Certificate(
                "the certificate names no node: it needs exactly one subject alternative name with the URI \
                 holdfast://CLUSTER/node/ID; \"holdfast cluster init\" creates such certificates"
                    .to_owned(),
            )),
            (Some(_), Some(_)) => {
                Err(ConnectionRefusal::Certificate("the certificate names several nodes".to_owned()))
            }
        }
    }
}

/// Whether a certificate is used by the TLS client or the TLS server.
#[derive(Clone, Copy, Debug)]
pub(super) enum TlsRole {
    Dialler,
    Acceptor,
}

/// Verifies certificates against the cluster's CA.
pub(super) struct TrustStore {
    anchors: Vec<TrustAnchor<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl TrustStore {
    pub(super) fn new(anchors: Vec<TrustAnchor<'static>>) -> Self {
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        Self { anchors, algorithms }
    }

    /// Verifies a certificate's signature, validity period and key usage for `role`, and returns its
    /// identity.
    pub(super) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        role: TlsRole,
    ) -> Result<CertificateIdentity, ConnectionRefusal> {
        let parsed = EndEntityCert::try_from(certificate).map_err(|error| {
            ConnectionRefusal::Certificate(format!("cannot parse the certificate: {error}"))
        })?;
        let usage = match role {
            TlsRole::Dialler => KeyUsage::client_auth(),
            TlsRole::Acceptor => KeyUsage::server_auth(),
        };
        parsed
            .verify_for_usage(self.algorithms.all, &self.anchors, intermediates, now, usage, None, None)
            .map_err(|error| ConnectionRefusal::Certificate(explain(&error)))?;
        CertificateIdentity::of(certificate)
    }
}

impl Credentials {
    /// Returns whether the chain, the CAs and the key are all equal.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let key = |credentials: &Self| credentials.key.secret_der().to_vec();
        self.chain == other.chain
            && self.trust.anchors == other.trust.anchors
            && zeroize::Zeroizing::new(key(self)) == zeroize::Zeroizing::new(key(other))
    }
}

impl fmt::Debug for TrustStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trust({} anchors)", self.anchors.len())
    }
}

/// The suffix of every error message that a wrong clock can cause.
pub(super) const CLOCK_HINT: &str = "synchronize the clocks with NTP";

fn explain(error: &webpki::Error) -> String {
    match error {
        webpki::Error::CertExpired { time, not_after } => {
            let ago = rough_duration(time.as_secs().saturating_sub(not_after.as_secs()));
            format!(
                "the certificate or its CA certificate expired {ago} ago; issue new certificates or, if a \
                 clock is wrong, {CLOCK_HINT}"
            )
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            let ahead = rough_duration(not_before.as_secs().saturating_sub(time.as_secs()));
            format!(
                "the certificate or its CA certificate is not valid yet: by this node's clock it becomes \
                 valid in {ahead}; {CLOCK_HINT}"
            )
        }
        webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey => {
            "the certificate is not signed by this node's [cluster] ca; all members need certificates from \
             the same CA"
                .to_owned()
        }
        webpki::Error::RequiredEkuNotFoundContext(_) => {
            "the certificate is not valid for both TLS roles: it needs serverAuth and clientAuth, or no \
             extended key usage"
                .to_owned()
        }
        webpki::Error::CaUsedAsEndEntity => "the certificate is a CA certificate; a node needs its own \
                                             certificate, signed by the CA, with basicConstraints CA:FALSE"
            .to_owned(),
        other => format!("the certificate is not accepted: {other}"),
    }
}

/// Formats a duration coarsely, so that the error text stays the same and is logged only once.
fn rough_duration(seconds: u64) -> String {
    match seconds {
        0..5_400 => "about an hour or less".to_owned(),
        5_400..172_800 => format!("{} hours", (seconds + 1_800) / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// The identities that are acceptable for the peer of a connection.
#[derive(Clone, Debug)]
pub(super) struct ExpectedPeer {
    /// This node's identity.
    pub(super) own: CertificateIdentity,
    /// Ids of the other members.
    pub(super) members: Arc<[NodeId]>,
    /// The member that an outbound connection must reach.
    pub(super) dialled: Option<NodeId>,
    pub(super) revoked: Arc<RevocationList>,
}

impl ExpectedPeer {
    fn check(&self, found: &CertificateIdentity) -> Result<(), ConnectionRefusal> {
        if found.cluster_id != self.own.cluster_id {
            return Err(ConnectionRefusal::Cluster {
                ours: self.own.cluster_id.clone(),
                found: found.cluster_id.clone(),
            });
        }
        if found.node == self.own.node {
            return Err(ConnectionRefusal::OwnId(found.node));
        }
        if !self.members.contains(&found.node) {
            return Err(ConnectionRefusal::UnknownNode(found.node));
        }
        match self.dialled {
            Some(wanted) if wanted != found.node => {
                Err(ConnectionRefusal::OtherNode { wanted, found: found.node })
            }
            _ => Ok(()),
        }
    }
}

/// Verifies the peer's certificate during the handshake, so that a rejected peer gets a TLS alert.
#[derive(Debug)]
struct PeerCertificateVerifier {
    trust: Arc<TrustStore>,
    expected: ExpectedPeer,
}

impl PeerCertificateVerifier {
    fn verify_certificate(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        role: TlsRole,
    ) -> Result<(), Error> {
        self.trust
            .verify(certificate, intermediates, now, role)
            .and_then(|identity| {
                self.expected.revoked.check(certificate, identity.node)?;
                self.expected.check(&identity)
            })
            .map_err(|refusal| CertificateError::Other(OtherError(Arc::new(refusal))).into())
    }
}

impl ServerCertVerifier for PeerCertificateVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_certificate(end_entity, intermediates, now, TlsRole::Acceptor)
            .map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for PeerCertificateVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify_certificate(end_entity, intermediates, now, TlsRole::Dialler)
            .map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// This node's certificate chain, private key and trusted CAs.
#[derive(Debug)]
pub(super) struct Credentials {
    pub(super) trust: Arc<TrustStore>,
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// The `Debug` output of this type omits the key.
    pub(super) key: PrivateKeyDer<'static>,
}

impl Credentials {
    /// Builds the TLS configuration for connecting to `expected.dialled`.
    pub(super) fn client_config(&self, expected: ExpectedPeer) -> Result<Arc<ClientConfig>, Error> {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(self.verifier(expected))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())?;
        config.resumption = Resumption::disabled();
        config.enable_sni = false;
        config.alpn_protocols = vec![KEY_ROTATION.to_vec()];
        Ok(Arc::new(config))
    }

    /// Builds the TLS configuration for inbound connections.
    pub(super) fn server_config(&self, expected: ExpectedPeer) -> Result<Arc<ServerConfig>, Error> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(self.verifier(expected))
            .with_single_cert(self.chain.clone(), self.key.clone_key())?;
        config.send_tls13_tickets = 0;
        config.alpn_protocols = vec![KEY_ROTATION.to_vec()];
        Ok(Arc::new(config))
    }

    fn verifier(&self, expected: ExpectedPeer) -> Arc<PeerCertificateVerifier> {
        Arc::new(PeerCertificateVerifier { trust: self.trust.clone(), expected })
    }
}

pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Returns why this node rejected a handshake, or `None` if the connection failed or the peer rejected this
/// node.
pub(super) fn refusal(error: &std::io::Error) -> Option<ConnectionRefusal> {
    let error = error.get_ref()?.downcast_ref::<Error>()?;
    Some(match error {
        Error::InvalidCertificate(CertificateError::Other(other)) => {
            match other.0.downcast_ref::<ConnectionRefusal>() {
                Some(refusal) => refusal.clone(),
                None => ConnectionRefusal::Certificate(other.to_string()),
            }
        }
        Error::InvalidCertificate(other) => {
            let why = match other {
                CertificateError::UnknownIssuer => "it is not signed by this cluster's CA".to_owned(),
                CertificateError::BadSignature => "its signature is invalid".to_owned(),
                CertificateError::BadEncoding => "it is malformed".to_owned(),
                other => other.to_string(),
            };
            ConnectionRefusal::Certificate(format!("the certificate is not accepted: {why}"))
        }
        Error::NoCertificatesPresented => {
            ConnectionRefusal::Certificate("the peer presented no certificate".to_owned())
        }
        Error::AlertReceived(_) => return None,
        other => ConnectionRefusal::Protocol(format!("the peer does not speak valid TLS 1.3: {other}")),
    })
}

/// Whether the other end ended the handshake because of our certificate.
pub(super) fn is_rejection_by_peer(error: &std::io::Error) -> bool {
    let error = error.get_ref().and_then(|error| error.downcast_ref::<Error>());
    matches!(error, Some(Error::AlertReceived(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_canonical_identity_uri_is_accepted() {
        let identity = CertificateIdentity { cluster_id: "c-1".to_owned(), node: NodeId::new(7) };
        assert_eq!(CertificateIdentity::parse("holdfast://c-1/node/7"), Some(identity));
        for wrong in [
            "holdfast://c-1/node/07",
            "holdfast://c-1/node/+7",
            "holdfast://c-1/node/",
            "holdfast://c-1/node/7/",
            "https://c-1/node/7",
        ] {
            assert_eq!(CertificateIdentity::parse(wrong), None, "{wrong}");
        }
    }
}
