//! The TLS certificate of the HTTP server. It is reloaded while the node runs, because such certificates are often
//! valid for only a few weeks.

use std::sync::Arc;
use std::time::Duration;

use holdfast_config::sections::http::TlsFiles;
use holdfast_config::values::pem;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

/// The files are read again for a new connection if they were last read this long ago.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);

/// A server certificate that is periodically reloaded from its files.
pub struct ReloadingCertificate {
    /// The section of the configuration that names the files.
    section: &'static str,
    files: TlsFiles,
    read: Mutex<(Instant, TlsAcceptor)>,
}

impl std::fmt::Debug for ReloadingCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ReloadingCertificate").field(&self.files).finish()
    }
}

impl ReloadingCertificate {
    /// Loads the certificate and its key.
    ///
    /// # Errors
    /// The files cannot be read or used.
    pub fn read(section: &'static str, files: TlsFiles) -> Result<Self, String> {
        let acceptor = acceptor(&files)?;
        Ok(Self { section, files, read: Mutex::new((Instant::now(), acceptor)) })
    }

    /// Returns the TLS acceptor for a new connection. If a reload fails, logs a warning and keeps the
    /// previous certificate.
    pub(super) fn acceptor(&self) -> TlsAcceptor {
        let mut read = self.read.lock();
        if read.0.elapsed() >= RELOAD_INTERVAL {
            read.0 = Instant::now();
            match acceptor(&self.files) {
                Ok(acceptor) => read.1 = acceptor,
                Err(error) => tracing::warn!(
                    "cannot reload the {} certificate, so the previous one stays in use: {error}",
                    self.section
                ),
            }
        }
        read.1.clone()
    }
}

fn acceptor(files: &TlsFiles) -> Result<TlsAcceptor, String> {
    let chain = pem::certificates(&files.certificate)?;
    let key = pem::private_key(&files.key)?;
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has the ciphers of all versions")
        .with_no_client_auth()
        .with_single_cert(chain, key);
    let config = config.map_err(|error| {
        let (certificate, key) = (files.certificate.display(), files.key.display());
        format!("cannot use the certificate {certificate} with the key {key}: {error}")
    })?;
    Ok(TlsAcceptor::from(Arc::new(config)))
}
