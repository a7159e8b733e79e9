//! `holdfast cluster init`: writes the certificates and configuration sections for the members of a new
//! cluster.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::Args;
use holdfast_cluster::NodeId;
use holdfast_config::{MemberAddress, PAIR_LIMITS, STANDARD_PEER_PORT, is_cluster_id};
use holdfast_members::peers::certificate_authority::{CertificateAuthority, Validity};
use rand::RngExt;
use time::OffsetDateTime;

use crate::cli::{CliError, output};

/// The arguments of `holdfast cluster init`.
#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// Output directory; existing files are never overwritten
    dir: PathBuf,
    /// Node ID of a member and the address at which the other members reach it; repeat for each member
    #[arg(long = "member", value_name = "ID=ADDRESS:PORT", required = true)]
    members: Vec<MemberArg>,
    /// Make this member a witness, which votes but serves no subscribers; can be repeated
    #[arg(long = "witness", value_name = "ID")]
    witnesses: Vec<NodeId>,
    /// Cluster ID [default: random]
    #[arg(long, value_name = "TEXT")]
    id: Option<String>,
    /// Directory in which the certificates and keys will be installed on each member
    #[arg(long, value_name = "DIR", default_value = "/etc/holdfast")]
    install: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct MemberArg {
    id: NodeId,
    address: MemberAddress,
}

/// A file to be written.
struct FileToWrite {
    name: String,
    text: zeroize::Zeroizing<String>,
    mode: u32,
}

/// Writes the certificates and configuration sections of a new cluster. Writes nothing if one of the files
/// exists.
pub(super) fn init(args: &InitArgs) -> Result<(), CliError> {
    validate_init_args(args)?;
    let id = args.id.clone().unwrap_or_else(random_id);
    let validity = Validity::starting_at(OffsetDateTime::now_utc());
    let files = plan_files(args, &id, validity)
        .map_err(|error| CliError::Failure(format!("cannot create the certificates: {error}")))?;
    write(&args.dir, &files)?;
    output::print(instructions(args, &id, validity))
}

fn validate_init_args(args: &InitArgs) -> Result<(), CliError> {
    let usage = |text: String| Err(CliError::Usage(text));
    for (index, member) in args.members.iter().enumerate() {
        for earlier in &args.members[..index] {
            if earlier.id == member.id {
                return usage(format!("--member {} is given twice", member.id));
            }
            if earlier.address == member.address {
                return usage(format!("two members have the same address: {}", member.address));
            }
        }
    }
    let is_member = |id: &NodeId| args.members.iter().any(|member| member.id == *id);
    if let Some(id) = args.witnesses.iter().find(|id| !is_member(id)) {
        return usage(format!("--witness {id} needs a matching --member {id}=..."));
    }
    if args.members.iter().all(|member| args.witnesses.contains(&member.id)) {
        return usage("all members are witnesses; at least one member must serve subscribers".to_owned());
    }
    match &args.id {
        Some(id) if !is_cluster_id(id) => usage(format!(
            "--id must consist of 1 to 64 letters, digits, \"-\", \".\" or \"_\", not \"{id}\""
        )),
        _ if !args.install.is_absolute() => {
            usage(format!("--install must be an absolute path, not {}", args.install.display()))
        }
        _ => Ok(()),
    }
}

/// Returns a random cluster ID. With 64 bits, two clusters of one operator never get the same ID.
pub(crate) fn random_id() -> String {
    format!("{:016x}", rand::rng().random::<u64>())
}

fn plan_files(args: &InitArgs, id: &str, validity: Validity) -> Result<Vec<FileToWrite>, rcgen::Error> {
    let file = |name: String, text: zeroize::Zeroizing<String>, mode| FileToWrite { name, text, mode };
    let authority = CertificateAuthority::new(id, validity)?;
    let ca = authority.issued();
    let mut files = vec![
        file("ca.pem".to_owned(), ca.certificate.into(), 0o644),
        file("ca.key".to_owned(), ca.key, 0o600),
    ];
    for member in &args.members {
        let node = member.id;
        let issued = authority.issue(node, validity)?;
        files.push(file(format!("node-{node}.pem"), issued.certificate.into(), 0o644));
        files.push(file(format!("node-{node}.key"), issued.key, 0o600));
        let text = sections(args, id, member);
        files.push(file(format!("node-{node}.toml"), text.into(), 0o644));
    }
    Ok(files)
}

/// Returns the `[cluster]` and `[[member]]` sections for one member's configuration file.
fn sections(args: &InitArgs, id: &str, own: &MemberArg) -> String {
    let node = own.id;
    let path = |name: String| quoted(&args.install.join(name).display().to_string());
    let mut text = format!(
        "# Append this to the configuration file of node {node} only, and set [node] id = {node} there.\n\
         [cluster]\nid = \"{id}\"\nlisten = \"{}\"\nca = {}\ncertificate = {}\nkey = {}\n",
        listen_address(&own.address),
        path("ca.pem".to_owned()),
        path(format!("node-{node}.pem")),
        path(format!("node-{node}.key")),
    );
    for member in &args.members {
        text += &format!("\n[[member]]\nid = {}\naddress = \"{}\"\n", member.id, member.address);
        if args.witnesses.contains(&member.id) {
            text.push_str("witness = true\n");
        }
    }
    text
}

/// Returns the address on which a member listens for its peers. For a DNS name this is the wildcard address,
/// because the name's address may change.
fn listen_address(address: &MemberAddress) -> SocketAddr {
    match address {
        MemberAddress::At(address) => *address,
        MemberAddress::Named { port, .. } => (Ipv4Addr::UNSPECIFIED, *port).into(),
    }
}

fn quoted(text: &str) -> String {
    toml_edit::Value::from(text).to_string()
}

fn write(dir: &Path, files: &[FileToWrite]) -> Result<(), CliError> {
    if let Some(existing) = files.iter().map(|file| dir.join(&file.name)).find(|path| path.exists()) {
        return Err(CliError::Failure(format!(
            "{} already exists, so nothing was written; choose another directory, or remove the file first",
            existing.display()
        )));
    }
    let failed = |path: &Path, error| CliError::Failure(format!("cannot write {}: {error}", path.display()));
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|error| failed(dir, error))?;
    for file in files {
        let path = dir.join(&file.name);
        let written = OpenOptions::new().write(true).create_new(true).mode(file.mode).open(&path).and_then(
            |mut handle| {
                handle.write_all(file.text.as_bytes())?;
                handle.sync_all()
            },
        );
        written.map_err(|error| failed(&path, error))?;
    }
    fs::File::open(dir).and_then(|dir| dir.sync_all()).map_err(|error| failed(dir, error))
}

fn instructions(args: &InitArgs, id: &str, validity: Validity) -> String {
    let (dir, install) = (args.dir.display(), args.install.display());
    let mut text = format!(
        "Cluster {id}: created certificates for {} members in {dir}, valid until {}.\n\
         Copy these files to {install} on each member, and make them readable only by the user that runs \
         Holdfast:\n",
        args.members.len(),
        validity.ends(),
    );
    for member in &args.members {
        let MemberArg { id, address } = member;
        text += &format!("  node {id} ({address}): ca.pem node-{id}.pem node-{id}.key\n");
    }
    let voters = args.members.len();
    if voters == 2 {
        text += &format!("This cluster is a pair. {PAIR_LIMITS}.\n");
    } else if voters.is_multiple_of(2) {
        text += &format!(
            "An even number of members adds no fault tolerance: {voters} members tolerate the loss of {}, \
             the same as {}.\n",
            (voters - 1) / 2,
            voters - 1
        );
    }
    text + "Append node-N.toml to the configuration file of node N, and set [node] id = N there.\n\
        Then run: holdfast check --config FILE\n\
        Do not copy ca.key to the members: anyone who has this key can issue member certificates."
}

impl FromStr for MemberArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form = || format!("must be ID=ADDRESS:PORT, such as 1=10.0.0.1:{STANDARD_PEER_PORT}");
        let (id, address) = text.split_once('=').ok_or_else(form)?;
        let id = id.parse().ok().filter(|id: &NodeId| (1..=u64::from(u32::MAX)).contains(&id.get()));
        let address: MemberAddress = address.parse()?;
        if address.ip().is_some_and(|ip| ip.is_unspecified() || ip.is_multicast()) {
            return Err(format!("{address} is not a unicast address that other members can connect to"));
        }
        Ok(Self { id: id.ok_or_else(form)?, address })
    }
}
