//! A TLS client that connects to a node's cluster port with a foreign certificate or none.
//!
//! A real node of another cluster would abort the handshake first, because it does not trust this cluster's
//! CA. This client does not verify the server, so it tests the node's own check.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned};

/// How long the node may take to answer or close the connection.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// An unauthorized TLS client.
#[derive(Clone, Debug)]
pub(crate) struct UnauthorizedTlsClient {
    config: Arc<ClientConfig>,
}

impl UnauthorizedTlsClient {
    pub(crate) fn without_certificate() -> io::Result<Self> {
        let config = builder()?.with_no_client_auth();
        Ok(Self { config: Arc::new(config) })
    }

    /// Uses the certificate of a member of another cluster, from the directory that `holdfast cluster init`
    /// wrote.
    pub(crate) fn with_foreign_certificate(dir: &Path, node: u8) -> io::Result<Self> {
        let file = |end: &str| dir.join(format!("node-{node}.{end}"));
        let certificate = CertificateDer::from_pem_file(file("pem")).map_err(io::Error::other)?;
        let key = PrivateKeyDer::from_pem_file(file("key")).map_err(io::Error::other)?;
        let config = builder()?.with_client_auth_cert(vec![certificate], key).map_err(io::Error::other)?;
        Ok(Self { config: Arc::new(config) })
    }

    /// Connects and sends data. Returns whether the node replied with application data.
    pub(crate) fn try_connect(&self, node: SocketAddr) -> io::Result<bool> {
        let socket = TcpStream::connect_timeout(&node, RESPONSE_TIMEOUT)?;
        socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        let name = ServerName::from(node.ip());
        let connection = ClientConnection::new(self.config.clone(), name).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(connection, socket);
        // In TLS 1.3 the client finishes the handshake before the server checks its certificate, so only a
        // read reveals a rejection.
        let written = stream.write_all(&[0; 64]).and_then(|()| stream.flush());
        let mut answer = [0; 1];
        Ok(written.is_ok() && matches!(stream.read(&mut answer), Ok(length) if length > 0))
    }
}

fn builder() -> io::Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>> {
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(io::Error::other)?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAnyServer)))
}

/// Accepts every server certificate.
#[derive(Debug)]
struct AcceptAnyServer;

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        aws_lc_rs::default_provider().signature_verification_algorithms.supported_schemes()
    }
}
