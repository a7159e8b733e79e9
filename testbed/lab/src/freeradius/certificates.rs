//! Certificates as the scripts that come with FreeRADIUS make them: names in the subject alone, keys with a password.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::apt::install_missing;
use holdfast_host::command::run;
use holdfast_host::{Error, Result};

use super::SHIPPED;

/// Of all keys.
pub const PASSWORD: &str = "whatever";
/// In the server's certificate.
pub const SERVER_NAME: &str = "Example Server Certificate";
/// Where the package has the scripts.
const SCRIPTS: &str = "usr/share/doc/freeradius/examples/certs";
const NEEDED: &[(&str, &str)] = &[("openssl", "openssl"), ("make", "make")];

/// What a client of the server needs.
#[derive(Debug)]
pub struct TlsFiles {
    pub port: u16,
    pub ca: PathBuf,
    pub certificate: PathBuf,
    /// With its password still.
    pub key: PathBuf,
    folder: PathBuf,
}

impl TlsFiles {
    /// The key as a program can use it that nobody gives a password.
    pub fn without_password(&self) -> Result<PathBuf> {
        let plain = self.folder.join("client-plain.key");
        let password = format!("pass:{PASSWORD}");
        run(Command::new("openssl")
            .args(["pkey", "-passin", &password, "-in"])
            .arg(&self.key)
            .arg("-out")
            .arg(&plain))?;
        Ok(plain)
    }
}

/// Runs the scripts in a folder below this one.
pub(super) fn make(tree: &Path, folder: &Path, port: u16) -> Result<TlsFiles> {
    install_missing(NEEDED)?;
    let certificates = folder.join("certs");
    let scripts = [tree.join(SCRIPTS), tree.join(SHIPPED).join("certs")];
    let scripts = scripts
        .iter()
        .find(|scripts| scripts.join("Makefile").is_file())
        .ok_or_else(|| Error::unmet("the package has no scripts for certificates"))?;
    copy(scripts, &certificates)?;
    for target in [&["ca", "server"][..], &["client"]] {
        run(Command::new("make").arg("-C").arg(&certificates).args(target))?;
    }
    Ok(TlsFiles {
        port,
        ca: certificates.join("ca.pem"),
        certificate: certificates.join("client.pem"),
        key: certificates.join("client.key"),
        folder: certificates,
    })
}

/// Copies a folder, following links.
pub(super) fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).map_err(|source| Error::io(to, source))?;
    run(Command::new("cp").arg("-rL").arg(from.join(".")).arg(to)).map(drop)
}

/// A listener for RadSec, whose requests the server's own site answers.
pub(super) fn site(files: &TlsFiles) -> String {
    let (folder, port) = (files.folder.display(), files.port);
    format!(
        r#"
listen {{
  type = auth+acct
  ipaddr = 127.0.0.1
  port = {port}
  proto = tcp
  virtual_server = default
  clients = radsec
  tls {{
    private_key_password = {PASSWORD}
    private_key_file = {folder}/server.key
    certificate_file = {folder}/server.pem
    ca_file = {folder}/ca.pem
    cipher_list = "DEFAULT"
    require_client_cert = yes
  }}
}}
clients radsec {{
  client lab {{
    ipaddr = 127.0.0.1
    proto = tls
    secret = radsec
  }}
}}"#
    )
}
