//! Verifies that a RADIUS server's certificate matches the configured server name.
//!
//! The name is normally a subject alternative name. The certificate scripts of FreeRADIUS write none, so a certificate
//! without any is matched by its common name (RFC 6125 §6.4.4).

use std::net::SocketAddr;
use std::sync::Arc;

use holdfast_members::peers::credentials::common_name;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};

/// Verifies a server certificate. Matches the common name if the certificate has no subject alternative
/// names.
#[derive(Debug)]
pub(super) struct ServerNameVerifier {
    /// The standard verifier, which checks the certificate chain.
    pub(super) usual: Arc<WebPkiServerVerifier>,
    /// The configured server name, or else the server's IP address.
    pub(super) name: String,
}

/// Returns the server name for the TLS handshake. If `name` is not a valid host name, returns the IP address;
/// `name` is then only compared with the certificate.
pub(super) fn handshake_name(name: &str, address: SocketAddr) -> ServerName<'static> {
    ServerName::try_from(name.to_owned()).unwrap_or(ServerName::IpAddress(address.ip().into()))
}

impl ServerCertVerifier for ServerNameVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.usual.verify_server_cert(certificate, between, server_name, ocsp, now);
        // The name is checked last, so this error means that all other checks have passed.
        let Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. })) =
            &verified
        else {
            return verified;
        };
        let common_name = common_name(certificate);
        if presented.is_empty() && common_name.as_deref() == Some(&self.name) {
            return Ok(ServerCertVerified::assertion());
        }
        let names = match (presented.is_empty(), common_name) {
            (true, Some(name)) => format!("{name:?}"),
            (true, None) => "an empty name".to_owned(),
            (false, _) => presented.join(", "),
        };
        Err(Error::General(format!(
            "the server's certificate is for {names}, not for {:?}; set server_name in this [[radius]] \
             section to the name in the certificate",
            self.name
        )))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}
