//! `holdfast check`: reports every error in a configuration file, or prints a summary of a valid one.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use holdfast_api::frontend::human;
use holdfast_api::listener::group_id;
use holdfast_api::{Client, ClientError, ConfigOperation, MemberReload, Reply, Request};
use holdfast_cluster::limits::ROLLBACK_VERSION;
use holdfast_config::{
    Config, LoadError, Location, PoolConfig, ValidationError, environment, is_host, stray_variables,
};
use holdfast_daemon::cluster::finalization::is_upgrade_pending;
use holdfast_members::peers::credentials;
use holdfast_radius_client::tls;
use nix::unistd::{getegid, geteuid};
use serde_json::json;

use super::{file_ownership, lost_netmask_routes, mtu_check};
use crate::cli::{CliError, output};

const ROLLBACK_LIMIT: &str = "A rollback is possible only to Holdfast 0.4.0, and only until the upgrade is finalized. \
                              Earlier releases cannot read the data once this release has started.";

/// Checks `file` together with the environment variables. Also checks the requirements on this host, unless
/// `other_host` is set.
pub(crate) fn check(file: &Path, other_host: bool, for_rollback: bool, json: bool) -> Result<(), CliError> {
    let result = match other_host {
        true => Config::load_to_check(file, None, |_| Vec::new()),
        false => Config::load_to_check(file, Some(credentials::validate), host_errors)
            .or_else(|error| draining(file).ok_or(error)),
    };
    let live = result
        .as_ref()
        .ok()
        .filter(|_| !other_host)
        .map(|config| live_warnings(file, config))
        .unwrap_or_default();
    let new_keys = match result {
        Ok(_) => Config::rollback_obstacles(file, ROLLBACK_VERSION)?,
        Err(_) => Vec::new(),
    };
    if json {
        let errors = match &result {
            Ok(_) => Vec::new(),
            Err(LoadError::Mistakes(errors)) => errors.iter().map(config_error_json).collect(),
            Err(error) => vec![json!({ "file": file, "text": error.to_string() })],
        };
        let mut report = json!({ "mistakes": errors });
        if !new_keys.is_empty() {
            report["remove_before_rollback"] = new_keys.iter().map(config_error_json).collect();
        }
        if !live.is_empty() {
            report["running_node"] = json!(live);
        }
        output::print_json(&report)?;
    }
    let config = result?;
    if other_host {
        config.warnings().iter().for_each(print_warning);
    } else {
        print_warnings(file, &config);
        mtu_check::small_mtu_warning(&config).iter().for_each(print_warning);
    }
    live.iter().for_each(print_warning);
    config.no_dns().iter().for_each(print_warning);
    if json {
        return Ok(());
    }
    output::print(summary(file, &config))?;
    if for_rollback || (!other_host && is_upgrade_pending(&config.node.data_dir)) {
        output::print(ROLLBACK_LIMIT)?;
        new_keys.iter().try_for_each(output::print)?;
    }
    Ok(())
}

/// Asks the node that listens on the file's control socket what a reload of the file would do.
fn ask_node(file: &Path, config: &Config) -> Result<Option<MemberReload>, ClientError> {
    let path = std::path::absolute(file).ok().filter(|path| path.to_str().is_some()).unwrap_or_default();
    let (request, mut plan) = (Request::Configuration { operation: ConfigOperation::CheckFile(path) }, None);
    let Ok(mut client) = Client::connect(&config.api.socket) else { return Ok(None) };
    client.request::<ClientError>(request, |reply| {
        if let Reply::FileChecked(checked) = reply {
            plan = Some(checked);
        }
        Ok(())
    })?;
    Ok(plan)
}

/// These are no errors, because the package does not upgrade a node whose file fails the check.
fn live_warnings(file: &Path, config: &Config) -> Vec<String> {
    match ask_node(file, config) {
        Ok(Some(MemberReload { errors, changes, .. })) => {
            let refusal =
                |error| format!("a reload would refuse this file, so do not restart with it either: {error}");
            let lost = lost_netmask_routes::warnings(config).unwrap_or_else(|error| {
                vec![format!("the netmasks of the running node were not checked: {error}")]
            });
            errors.iter().map(refusal).chain(changes.effects).chain(lost).collect()
        }
        Ok(None) => Vec::new(),
        Err(error) => vec![format!("the file was not tested against the running node: {error}")],
    }
}

/// Loads a file that allows no LAC, if the running node would accept it. See [`Config::service_errors`].
fn draining(file: &Path) -> Option<Config> {
    let config = crate::cli::load_config(file).ok()?;
    let is_valid = config.service_errors(true).is_empty() && host_errors(&config).is_empty();
    (is_valid && ask_node(file, &config).ok()??.errors.is_empty()).then_some(config)
}

/// Prints warnings about settings that are valid but probably unintended.
pub(crate) fn print_warnings(file: &Path, config: &Config) {
    warn_about_permissions(file);
    let mut warnings = config.warnings();
    warnings.extend(stray_variables(environment()));
    // Only a warning: the TLS files are read again for each connection, so they can be fixed while the daemon
    // runs.
    warnings.extend(tls::file_errors(config).map(|(_, text)| text));
    if let Some(cluster) = &config.cluster {
        warn_about_permissions(&cluster.key);
        warnings.extend(credentials::expiry_warning(cluster, config.node.id));
    }
    warnings.iter().for_each(print_warning);
}

fn print_warning(warning: &String) {
    output::print_stderr(format_args!("holdfast: {warning}"));
}

/// Returns the setting's name and an error message for each configured file, Unix group or directory that is
/// unusable on this host.
fn host_errors(config: &Config) -> Vec<(String, String)> {
    let group = config.api.group.as_deref().and_then(|group| group_id(group).err());
    let mut missing: Vec<_> = tls::file_errors(config).collect();
    missing.extend(group.map(|error| ("api.group".to_owned(), error.to_string())));
    let vrfs = holdfast_io::vrf::host_faults(config)
        .unwrap_or_else(|error| vec![vec![format!("cannot read this host's interfaces: {error}")]]);
    let faulty = vrfs.iter().enumerate().filter(|(_, faults)| !faults.is_empty());
    missing.extend(faulty.map(|(index, faults)| (format!("vrf[{index}]"), faults.join("\n  "))));
    let data = &config.node.data_dir;
    if data.exists() && !data.is_dir() {
        let text = format!("{} is a file, not a directory", data.display());
        missing.push(("node.data_dir".to_owned(), text));
    }
    missing
}

/// Warns if users other than the owner can read the secrets in `file`, or if the service user cannot read
/// them.
fn warn_about_permissions(file: &Path) {
    let Ok(found) = fs::metadata(file) else { return };
    // Container platforms mount secrets with a different owner and make them readable for our group.
    let is_lent = found.uid() != geteuid().as_raw() && found.gid() == getegid().as_raw();
    let others = if is_lent { 0o007 } else { 0o077 };
    if found.permissions().mode() & others != 0 {
        output::print_stderr(format_args!(
            "holdfast: {0} contains secrets and is readable by other users; run: chmod 0600 {0}",
            file.display()
        ));
    }
    if let Some(remedy) = file_ownership::unreadable_warning(file) {
        output::print_stderr(format_args!("holdfast: {remedy}"));
    }
}

fn summary(file: &Path, config: &Config) -> String {
    let count = |number: usize, noun| human::count(number as u64, noun);
    let ours = |pool: &PoolConfig| {
        let mut prefixes = pool.prefixes.iter();
        u64::from(!pool.skips(pool.gateway) && prefixes.any(|prefix| is_host(*prefix, pool.gateway)))
    };
    let addresses: u64 = config.pools.iter().map(|pool| pool.hosts() - ours(pool)).sum();
    let members = match config.members.len() {
        0 => String::new(),
        number => format!(", {}", count(number, "member")),
    };
    format!(
        "{}: no errors. {}, {} with {addresses} addresses, {}, {}{members}.",
        file.display(),
        count(config.node.listen.len(), "listener"),
        count(config.pools.len(), "pool"),
        count(config.lacs.len(), "LAC profile"),
        count(config.users.len(), "local user"),
    )
}

fn config_error_json(error: &ValidationError) -> serde_json::Value {
    let ValidationError { place, key, text } = error;
    match place {
        Location::File { path, line } => json!({ "file": path, "line": line, "key": key, "text": text }),
        Location::Environment(variable) => json!({ "variable": variable, "key": key, "text": text }),
    }
}
