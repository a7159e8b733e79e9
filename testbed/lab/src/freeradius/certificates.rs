//! Generates RadSec certificates with FreeRADIUS's own scripts. They have names only in the subject, and
//! encrypted keys.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::apt::install_missing;
use holdfast_host::command::run;
use holdfast_host::{Error, Result};

use super::DEFAULT_CONFIG_DIR;

/// The password of all private keys.
pub(super) const PASSWORD: &str = "whatever";
/// The name in the server's certificate.
pub const SERVER_NAME: &str = "Example Server Certificate";
/// Where the package has the scripts.
const SCRIPTS: &str = "usr/share/doc/freeradius/examples/certs";
pub(super) const NEEDED: &[(&str, &str)] = &[("openssl", "openssl"), ("make", "make")];

/// The port and files that a RadSec client needs.
#[derive(Debug)]
pub struct TlsFiles {
    pub port: u16,
    pub ca: PathBuf,
    pub certificate: PathBuf,
    /// The client's key, encrypted with the password.
    pub key: PathBuf,
    dir: PathBuf,
}

impl TlsFiles {
    /// Writes an unencrypted copy of the key and returns its path.
    pub fn without_password(&self) -> Result<PathBuf> {
        let plain = self.dir.join("client-plain.key");
        let password = format!("pass:{PASSWORD}");
        run(Command::new("openssl")
            .args(["pkey", "-passin", &password, "-in"])
            .arg(&self.key)
            .arg("-out")
            .arg(&plain))?;
        Ok(plain)
    }
}

/// Runs the scripts in a subdirectory of `dir`.
pub(super) fn make(tree: &Path, dir: &Path, port: u16) -> Result<TlsFiles> {
    install_missing(NEEDED)?;
    let certificates = dir.join("certs");
    let scripts = [tree.join(SCRIPTS), tree.join(DEFAULT_CONFIG_DIR).join("certs")];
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
        dir: certificates,
    })
}

/// Copies a directory, following symbolic links.
pub(super) fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).map_err(|source| Error::io(to, source))?;
    run(Command::new("cp").arg("-rL").arg(from.join(".")).arg(to)).map(drop)
}

/// Returns the configuration of a RadSec listener for the default virtual server.
pub(super) fn site(files: &TlsFiles) -> String {
    let (dir, port) = (files.dir.display(), files.port);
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
    private_key_file = {dir}/server.key
    certificate_file = {dir}/server.pem
    ca_file = {dir}/ca.pem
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
