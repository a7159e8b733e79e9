//! Issues the members' certificates, and packs what each member needs. The CA's key stays out.

use std::path::Path;

use holdfast_config::{Config, MemberConfig};
use holdfast_members::peers::certificate_authority::{CertificateAuthority, Validity};
use time::OffsetDateTime;

use super::Files;
use crate::cli::CliError;

pub(crate) const CONFIG_FILE: &str = "holdfast.toml";

pub(super) fn new_authority(cluster: &str, files: &mut Files) -> Result<CertificateAuthority, CliError> {
    let authority = CertificateAuthority::new(cluster, validity()).map_err(certificate_error)?;
    let own = authority.issued();
    files.extend([("ca.pem".into(), own.certificate.into()), ("ca.key".into(), own.key.as_bytes().into())]);
    Ok(authority)
}

/// Adds the archives to `files`, and their contents. Existing files in `dir` are reused.
pub(super) fn add(
    dir: &Path,
    config: &Config,
    authority: &CertificateAuthority,
    files: &mut Files,
) -> Result<(), CliError> {
    // A secret in another directory is the operator's to copy.
    let secrets =
        config.secret_files.iter().filter_map(|path| path.to_str().filter(|name| !name.contains('/')));
    let shared =
        std::collections::BTreeSet::from_iter(secrets.chain([CONFIG_FILE, "ca.pem"]).map(str::to_owned));
    for member in &config.members {
        let id = member.id;
        let own = ["node", "console"]
            .map(|kind| ["pem", "key"].map(|ending| format!("{kind}-{id}.{ending}")))
            .concat();
        let issued = own
            .iter()
            .cloned()
            .zip(issue(member, authority).map_err(certificate_error)?.map(String::into_bytes));
        files.extend(issued.filter(|(name, _)| !dir.join(name).with_extension("pem").exists()));
        let mut archive = tar::Builder::new(Vec::new());
        for name in shared.iter().chain(&own) {
            let bytes = files.remove(name).map_or_else(|| super::read(&dir.join(name)), Ok)?;
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(holdfast_io::clock::unix().as_secs());
            archive.append_data(&mut header, name, bytes.as_slice()).map_err(CliError::Output)?;
            files.insert(name.clone(), bytes);
        }
        files.insert(format!("{}.tar", name_of(member)), archive.into_inner().map_err(CliError::Output)?);
    }
    Ok(())
}

/// A name that is safe in a path and in the settings of other programs.
pub(super) fn name_of(member: &MemberConfig) -> String {
    member
        .name
        .clone()
        .filter(|name| holdfast_config::is_cluster_id(name))
        .unwrap_or_else(|| format!("node-{}", member.id))
}

/// The certificate and key for the cluster, and a self-signed pair for the console.
fn issue(member: &MemberConfig, authority: &CertificateAuthority) -> Result<[String; 4], rcgen::Error> {
    let (validity, key) = (validity(), rcgen::KeyPair::generate()?);
    let names = member.address.ip().map(|ip| ip.to_string()).into_iter().chain([name_of(member)]);
    let mut console = rcgen::CertificateParams::new(Vec::from_iter(names))?;
    console.distinguished_name.push(rcgen::DnType::CommonName, name_of(member));
    console.not_after = validity.ends().midnight().assume_utc();
    let node = authority.issue(member.id, validity)?;
    Ok([node.certificate, node.key.to_string(), console.self_signed(&key)?.pem(), key.serialize_pem()])
}

fn validity() -> Validity {
    Validity::starting_at(OffsetDateTime::now_utc())
}

fn certificate_error(error: rcgen::Error) -> CliError {
    CliError::Failure(format!("cannot create the certificates: {error}"))
}
