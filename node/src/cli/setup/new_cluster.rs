//! `holdfast setup`: writes all files of a new cluster, and the settings for its routers and servers.

mod archives;
mod config_file;
mod network_plan;
mod questions;
mod routers;
mod servers;

use std::collections::BTreeMap;
use std::fs;
use std::io::IsTerminal;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_config::Config;
use holdfast_members::peers::certificate_authority::CertificateAuthority;
use holdfast_web::credentials;
use ipnet::IpNet;

pub(super) use self::archives::CONFIG_FILE;
use self::network_plan::NetworkPlan;
use super::init::random_secret;
use crate::cli::cluster::certificate::{open_authority, write_atomically};
use crate::cli::{CliError, output, password_input};

/// The answers, which `--update` needs for the routers' settings.
const PLAN_FILE: &str = "setup.json";
const TUNNEL_SECRET_FILE: &str = "carrier.secret";
const SECRET_VARIABLE: &str = "HOLDFAST_TUNNEL_SECRET";

/// Contents by file name.
type Files = BTreeMap<String, Vec<u8>>;

#[derive(Debug, Args)]
pub(crate) struct SetupArgs {
    /// Directory for the files; it must be new or empty
    #[arg(default_value = "holdfast-cluster")]
    dir: PathBuf,
    #[command(flatten)]
    plan: NetworkPlan,
    /// Read the carrier's tunnel secret from this file [default: HOLDFAST_TUNNEL_SECRET, else random]
    #[arg(long, value_name = "FILE")]
    tunnel_secret_file: Option<PathBuf>,
    /// Add each --member to the cluster in DIR, and write the archives and settings again
    ///
    /// If a router has a link of its own to each member, give all routers again, in the same order, with their
    /// addresses for the new members.
    #[arg(long, conflicts_with_all = ["anycast", "lacs", "pools", "dns", "radius", "local_as", "router_as", "mtu",
        "bfd_interval", "protected", "link_prefixes", "delegated_prefixes", "tunnel_secret_file"])]
    update: bool,
    /// With --update: remove the prefixes that no pool has any more from the routers' settings
    #[arg(long, requires = "update")]
    drop_old_prefixes: bool,
}

pub(crate) fn run(args: SetupArgs) -> Result<(), CliError> {
    if args.update { update(&args.dir, args.plan, args.drop_old_prefixes) } else { create(args) }
}

fn create(SetupArgs { dir, mut plan, tunnel_secret_file, .. }: SetupArgs) -> Result<(), CliError> {
    if dir.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        let dir = dir.display();
        return Err(CliError::Failure(format!(
            "{dir} is not empty; choose another directory, or add a member with --update"
        )));
    }
    let mut secret = password_input::from_file_or_env(tunnel_secret_file.as_deref(), SECRET_VARIABLE)?;
    if !plan.missing().is_empty() && std::io::stdin().is_terminal() {
        questions::ask(&mut plan, std::io::stdin().lock())?;
        if secret.is_none() {
            secret = password_input::read_from_terminal("Tunnel secret (nothing for a random one): ")?
                .filter(|it| !it.is_empty());
        }
    }
    plan.validate().map_err(CliError::Usage)?;
    if secret.as_ref().is_some_and(|it| it.is_empty() || it.iter().any(u8::is_ascii_control)) {
        return Err(CliError::Usage("the tunnel secret must be one line of text".to_owned()));
    }
    let (id, password) = (crate::cli::cluster::init::random_id(), random_secret());
    let text = config_file::text(
        &plan,
        &id,
        &credentials::hash_password(password.as_bytes(), credentials::ITERATIONS),
    );
    let mut files = Files::from_iter(
        plan.radius.iter().map(|server| (servers::secret_file(*server), random_secret().into())),
    );
    files.insert(TUNNEL_SECRET_FILE.into(), secret.unwrap_or_else(|| random_secret().into()));
    let authority = archives::new_authority(&id, &mut files)?;
    write(&dir, &mut plan, text, &authority, files)?;
    output::print(format_args!(
        "{}\n\nInstall each member, then verify the cluster:\n{}  ssh root@{first} holdfast verify\n\n\
         Console: https://{}/, user admin, password (shown only once): {password}",
        overview(&dir),
        install_commands(&dir, &plan, 0),
        std::net::SocketAddr::new(plan.members[0].address, holdfast_config::sections::web::PORT),
        first = plan.members[0].address,
    ))
}

fn update(dir: &Path, added: NetworkPlan, drop_old_prefixes: bool) -> Result<(), CliError> {
    let mut plan: NetworkPlan = serde_json::from_slice(&read(&dir.join(PLAN_FILE))?).map_err(|error| {
        CliError::Failure(format!("{} is damaged: {error}", dir.join(PLAN_FILE).display()))
    })?;
    if drop_old_prefixes {
        plan.routed.clear();
    } else if plan.routed.is_empty() {
        let ipv6 = plan.link_prefixes.iter().chain(&plan.delegated_prefixes).copied().map(IpNet::V6);
        plan.routed = plan.pools.iter().copied().map(IpNet::V4).chain(ipv6).collect();
    }
    let known = plan.members.len();
    plan.add_members(added).and_then(|()| plan.validate()).map_err(CliError::Usage)?;
    let mut text = String::from_utf8(read(&dir.join(CONFIG_FILE))?)
        .map_err(|_| CliError::Failure(format!("save {CONFIG_FILE} as UTF-8 first")))?;
    // Members may have been added or removed by hand, and the ID of a removed one must not return.
    let running = Config::parse(&dir.join(CONFIG_FILE), &text, [])?.members;
    let is_used = |id: &usize| {
        running.iter().any(|it| it.id.get() == *id as u64) || dir.join(format!("node-{id}.pem")).exists()
    };
    let ids = (known + 1..).filter(|id| !is_used(id));
    text.extend(
        (known..plan.members.len()).zip(ids).map(|(index, id)| config_file::member(&plan, index, id)),
    );
    let hosts = Vec::from_iter(running.iter().filter_map(|it| Some(it.address.ip()?.to_string())));
    write(dir, &mut plan, text, &open_authority(dir)?, Files::new())?;
    output::print(overview(dir))?;
    if known == plan.members.len() {
        return Ok(());
    }
    output::print(format_args!(
        "\nUpdate the routers and the RADIUS servers. The next commands replace the file of the running members,\n\
         so this directory must have all their changes and current secrets:\n  \
         for host in {}; do ssh root@$host 'cat >{}' <{}; done\n  ssh root@{} holdfast reload --all\n{}",
        hosts.join(" "),
        holdfast_config::STANDARD_FILE,
        shell_word(&dir.join(CONFIG_FILE)),
        hosts.first().map_or("MEMBER", String::as_str),
        install_commands(dir, &plan, known).trim_end(),
    ))
}

/// Derives the remaining files. Nothing is written unless the configuration is valid for every member.
fn write(
    dir: &Path,
    plan: &mut NetworkPlan,
    text: String,
    authority: &CertificateAuthority,
    mut files: Files,
) -> Result<(), CliError> {
    let config = Config::parse_to_check(&dir.join(CONFIG_FILE), &text)?;
    let mut names = std::collections::BTreeSet::new();
    for member in &config.members {
        if let Some(twice) = names.replace(archives::name_of(member)) {
            return Err(CliError::Usage(format!("two members have the name {twice}")));
        }
        let own = config_of(&text, &member.id.to_string())?;
        holdfast_io::anycast::bird_config::configuration(&own, "", None)
            .map_err(|error| CliError::Usage(error.to_string()))?;
    }
    config.warnings().iter().for_each(|warning| output::print_stderr(format_args!("holdfast: {warning}")));
    if config.anycast.as_ref().is_some_and(|anycast| anycast.password.is_some()) {
        output::print_stderr(
            "holdfast: the routers' files lack the BGP password; add it before you use them",
        );
    }
    // Only the running cluster knows whether sessions still use a former prefix.
    let current = config.whole_networks();
    plan.routed.retain(|old| !current.iter().any(|net| net.contains(old)));
    for old in &plan.routed {
        output::print_stderr(format_args!(
            "holdfast: the routers' files keep {old}, which no pool has any more; when its last session has ended, \
             run this command with --drop-old-prefixes"
        ));
    }
    plan.routed.splice(..0, current);
    files.insert(CONFIG_FILE.into(), text.into());
    files.insert(PLAN_FILE.into(), serde_json::to_vec_pretty(plan).map_err(output::serialization_error)?);
    archives::add(dir, &config, authority, &mut files)?;
    files.extend(servers::settings(&config, &files));
    files.extend(routers::settings(plan, &config));
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.map_err(|error| CliError::Failure(format!("cannot create {}: {error}", dir.display())))?;
    files.iter().try_for_each(|(name, bytes)| write_atomically(&dir.join(name), bytes, 0o600))
}

/// The settings of one member, without its secrets.
pub(super) fn config_of(text: &str, id: &str) -> Result<Config, CliError> {
    Ok(Config::parse(Path::new(CONFIG_FILE), text, [("HOLDFAST_NODE__ID".to_owned(), id.to_owned())])?)
}

fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    fs::read(path).map_err(|error| CliError::Failure(format!("cannot read {}: {error}", path.display())))
}

fn overview(dir: &Path) -> String {
    format!(
        "Wrote {}. Keep it, and keep it secret: ca.key issues the members' certificates.\n  \
         {CONFIG_FILE}        the configuration of all members\n  \
         {TUNNEL_SECRET_FILE}       the tunnel secret, for the carrier\n  \
         *router-N.bird.conf  the settings of each router, also as .frr.conf\n  \
         freeradius-*.conf    the clients of each RADIUS server\n  \
         prometheus.yml       the scrape job",
        dir.display()
    )
}

fn install_commands(dir: &Path, plan: &NetworkPlan, first: usize) -> String {
    let command = |member: &network_plan::Member| {
        format!(
            "  ssh root@{} holdfast install - <{}\n",
            member.address,
            shell_word(&dir.join(format!("{}.tar", member.name)))
        )
    };
    plan.members[first..].iter().map(command).collect()
}

fn shell_word(path: &Path) -> String {
    match path.display().to_string() {
        plain if plain.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) => plain,
        other => format!("'{}'", other.replace('\'', r"'\''")),
    }
}
