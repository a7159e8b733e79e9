//! `holdfast cluster certificate`: issues a certificate from the cluster's CA, for a new member or to replace an old
//! certificate.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_cluster::NodeId;
use holdfast_members::peers::certificate_authority::{CertificateAuthority, Validity};
use holdfast_members::peers::credentials;
use time::OffsetDateTime;
use zeroize::Zeroizing;

use crate::cli::{CliError, output};

/// The arguments of `holdfast cluster certificate`.
#[derive(Debug, Args)]
pub(crate) struct CertificateArgs {
    /// Directory that contains ca.pem and ca.key from `holdfast cluster init`; the new files are written
    /// there
    dir: PathBuf,
    /// Issue a certificate for this node ID, new or existing; can be repeated
    #[arg(long = "node", value_name = "ID", required = true, value_parser = clap::value_parser!(u32).range(1..))]
    nodes: Vec<u32>,
    /// Overwrite the node's existing certificate and key
    #[arg(long)]
    replace: bool,
    /// Validity period of the certificates in days [default: ten years]
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u16).range(1..))]
    days: Option<u16>,
}

/// Writes a certificate and a key for each node. Writes nothing if one of the files exists and `--replace` is
/// not given.
pub(crate) fn certificate(args: &CertificateArgs) -> Result<(), CliError> {
    let existing = args
        .nodes
        .iter()
        .flat_map(|node| file_names(*node))
        .map(|name| args.dir.join(name))
        .find(|path| path.exists());
    if let Some(existing) = existing.filter(|_| !args.replace) {
        return Err(CliError::Failure(format!(
            "{} already exists, so nothing was written; use --replace to overwrite it",
            existing.display()
        )));
    }
    let authority = open_authority(&args.dir)?;
    let now = OffsetDateTime::now_utc();
    let validity = args.days.map_or_else(|| Validity::starting_at(now), |days| Validity::lasting(now, days));
    for node in &args.nodes {
        let id = NodeId::new(u64::from(*node));
        let issued = authority
            .issue(id, validity)
            .map_err(|error| CliError::Failure(format!("cannot create a certificate: {error}")))?;
        let ca = args.dir.join("ca.pem");
        credentials::verify_issued_by(&ca, &issued.certificate, id).map_err(|text| {
            let dir = args.dir.display();
            CliError::Failure(format!("{dir}/ca.key does not match {dir}/ca.pem: {text}"))
        })?;
        let [certificate, key] = file_names(*node).map(|name| args.dir.join(name));
        write_atomically(&key, issued.key.as_bytes(), 0o600)?;
        write_atomically(&certificate, issued.certificate.as_bytes(), 0o644)?;
    }
    output::print(instructions(args, validity))
}

fn file_names(node: u32) -> [String; 2] {
    [format!("node-{node}.pem"), format!("node-{node}.key")]
}

pub(crate) fn open_authority(dir: &Path) -> Result<CertificateAuthority, CliError> {
    let (ca, key) = (dir.join("ca.pem"), dir.join("ca.key"));
    let id = credentials::cluster_of_ca(&ca).map_err(CliError::Failure)?;
    let read = |path: &Path| {
        fs::read_to_string(path).map_err(|error| {
            let path = path.display();
            CliError::Failure(format!(
                "cannot read {path}: {error}; specify the directory in which \"holdfast cluster init\" \
                 created ca.pem and ca.key"
            ))
        })
    };
    let pem = Zeroizing::new(read(&key)?);
    CertificateAuthority::open(&id, read(&ca)?, &pem).map_err(|error| {
        CliError::Failure(format!("{} does not contain a private key: {error}", key.display()))
    })
}

/// Writes a temporary file and renames it, so that `path` is never partly written.
pub(crate) fn write_atomically(path: &Path, octets: &[u8], mode: u32) -> Result<(), CliError> {
    let temp_path = path.with_extension("new");
    let written = || -> std::io::Result<()> {
        match fs::remove_file(&temp_path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temp_path)?;
        file.write_all(octets)?;
        file.sync_all()?;
        fs::rename(&temp_path, path)
    };
    written().map_err(|error| CliError::Failure(format!("cannot write {}: {error}", path.display())))
}

fn instructions(args: &CertificateArgs, validity: Validity) -> String {
    let dir = args.dir.display();
    let mut text = format!(
        "The certificates are valid until {}.\n\
         Copy these files to each node, and make them readable only by the user that runs Holdfast:\n",
        validity.ends()
    );
    for node in &args.nodes {
        text += &format!("  node {node}: {dir}/ca.pem {dir}/node-{node}.pem {dir}/node-{node}.key\n");
    }
    text + "A running node loads the new files on \"holdfast reload\" without dropping a connection.\n\
        For a new member, also add a [[member]] section to the configuration file of every member,\n\
        set [cluster] join = true on the new member, and run \"holdfast cluster add\"."
}
