//! Reads the certificates and private keys (PEM) that the configuration names.

use std::io;
use std::path::Path;

use encoding_rs::UTF_8;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

use crate::load::file_encoding;

/// The maximum size of a PEM file in MiB. A bundle of all public CAs has about 0.25 MiB.
const FILE_MIB_MAX: u64 = 4;

/// Reads all certificates of a PEM file.
///
/// # Errors
/// The file is unreadable or invalid, or contains no certificate.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = read(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) => Err(format!("{} contains no PEM certificate", path.display())),
        Err(error) => Err(format!("{} is not a valid PEM file: {error}", path.display())),
    }
}

/// Reads the private key of a PEM file.
///
/// # Errors
/// The file is unreadable, or contains no unencrypted private key.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let text = read(path)?;
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        let path = path.display();
        match text.contains("ENCRYPTED") {
            true => format!(
                "{path} is encrypted, and the node cannot ask for a passphrase at startup; decrypt the key \
                 (\"openssl pkey -in {path} -out NEW\") and make it readable only by the holdfast user"
            ),
            false => format!("{path} contains no PEM private key"),
        }
    })
}

fn read(path: &Path) -> Result<Zeroizing<String>, String> {
    let shown = path.display();
    let octets = file_encoding::read_at_most(path, FILE_MIB_MAX << 20).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => format!(
            "{shown} is larger than {FILE_MIB_MAX} MiB, the limit for certificates and keys: check that this is the right file"
        ),
        _ => format!("cannot read {shown}: {error}"),
    });
    // Text outside the PEM sections may be in any encoding, so malformed bytes are no error.
    Ok(Zeroizing::new(UTF_8.decode(&Zeroizing::new(octets?)).0.into_owned()))
}
