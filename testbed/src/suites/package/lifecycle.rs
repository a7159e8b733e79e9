//! Tests the package's lifecycle: installation, setup as in the manual, upgrade and reboot with an xl2tpd
//! client online, rollback, removal and purge.

use std::path::PathBuf;

use holdfast_cluster::limits::{COMMAND_VERSION, ROLLBACK_VERSION};
use holdfast_host::{Error, Result};
use holdfast_lab::Lab;
use holdfast_lab::debian::DebianDiskImage;
use holdfast_lab::dialup::{DialupSettings, Xl2tpdClient};
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;

use super::{
    FIRST, GUEST_COMMAND_TIMEOUT, NEXT, PREVIOUS, install, install_first, wait_for, wait_for_new_binary,
    with_log,
};

pub(crate) fn install_to_purge(packages: &[PathBuf]) -> Result<()> {
    let image = Image::prepare()?;
    let debian = DebianDiskImage::prepare(&image)?;
    let lab = Lab::build(&image)?;
    let disk = lab.directory().join("disk");
    let mut host = lab.boot_system(&debian.system(&disk))?;
    install_first(&host, packages)?;
    not_yet_configured(&host)?;
    let configuration = set_up(&host)?;
    let guest = lab.boot_guest()?;
    let (client, _) = Xl2tpdClient::connect(&guest, &subscriber(&host, &configuration)?)
        .map_err(|error| with_log(&host, &error))?;
    upgrade(&host, &client)?;
    let address = host.address;
    host.power_off(GUEST_COMMAND_TIMEOUT)?;
    drop(host);
    let mut host = lab.boot_system(&debian.system(&disk))?;
    host.take_address(address)?;
    stays_online(&host, &client, "a reboot")?;
    remove(&host)
}

/// Upgrades and rolls back as in docs/upgrade.md, with a client online. The first rollback attempt
/// deliberately leaves in a setting that the previous release rejects.
pub(crate) fn rollback(packages: &[PathBuf]) -> Result<()> {
    let image = Image::prepare()?;
    let lab = Lab::build(&image)?;
    let host = lab.boot_system(&DebianDiskImage::prepare(&image)?.system(&lab.directory().join("disk")))?;
    packages.iter().try_for_each(|package| host.put(package))?;
    install(&host, PREVIOUS)?;
    let configuration = set_up(&host)?;
    let guest = lab.boot_guest()?;
    let (client, _) = Xl2tpdClient::connect(&guest, &subscriber(&host, &configuration)?)?;
    let has_restarted = |what| wait_for_new_binary(&host).and_then(|()| stays_online(&host, &client, what));
    install(&host, FIRST)?;
    has_restarted("the upgrade")?;

    let downgrade = format!("dpkg --install /share/holdfast_{PREVIOUS}_*.deb");
    host.check("sed -i '/^.accounting.$/a of_a_later_release = true' /etc/holdfast/holdfast.toml")?;
    host.check("cp /usr/bin/holdfast /root/new")?;
    host.check(&format!("{downgrade} 2>&1 | grep 'rejects the configuration'"))?;
    if ROLLBACK_VERSION < COMMAND_VERSION {
        host.check("/root/new cluster finalize 2>&1 | grep 'was replaced'")?;
    }
    host.check(&format!("sed -i /^of_a_later_release/d /etc/holdfast/holdfast.toml && {downgrade}"))?;
    has_restarted("the rollback")?;

    install(&host, FIRST)?;
    has_restarted("the second upgrade")?;
    host.check("holdfast cluster finalize | grep -E 'is finalized|Nothing to finalize'")?;
    stays_online(&host, &client, "the finalization")
}

/// Checks that a start without a configuration fails with a hint to run `holdfast init`.
fn not_yet_configured(host: &Guest) -> Result<()> {
    let started = host.run("systemctl start holdfast")?;
    expect_that(started.status != 0, || "the service starts without a configuration".to_owned())?;
    let log = host.check("journalctl --no-pager -u holdfast")?;
    expect_that(log.contains("holdfast init"), || format!("the log does not say what to do:\n{log}"))
}

/// Sets the node up as the manual describes, and returns its configuration file.
fn set_up(host: &Guest) -> Result<String> {
    let script = "holdfast init /etc/holdfast/holdfast.toml && holdfast check && systemctl enable --now holdfast && systemctl reload holdfast && holdfast status";
    host.check(script).map_err(|error| with_log(host, &error))?;
    host.check("systemctl is-active holdfast-keeper && holdfast keeper --end")?;
    // The service also starts `holdfast-watch`, which withdraws the routes of a frozen daemon. Without
    // [anycast] it has nothing to do and must exit.
    let watch = "systemctl show holdfast-watch -p ActiveState -p ExecMainStatus | sort | xargs";
    let has_ended = format!("{watch} | grep -x 'ActiveState=inactive ExecMainStatus=[02]'");
    wait_for(host, "the watch process to end", &has_ended)?;
    wait_for(host, "its log", "journalctl --no-pager -u holdfast-watch | grep -F '[anycast]'")?;
    let warnings = host.check("holdfast status --json")?;
    expect_that(
        warnings.contains("\"warnings\":[]")
            || !(warnings.contains("TUN") || warnings.contains("/dev/net/tun")),
        || format!("unexpected warnings:\n{warnings}"),
    )?;
    host.check("cat /etc/holdfast/holdfast.toml")
}

/// Returns client settings with the credentials from the generated configuration.
fn subscriber(host: &Guest, configuration: &str) -> Result<DialupSettings> {
    let value = |key: &str| {
        let mut lines = configuration.lines();
        let found = lines.find_map(|line| line.strip_prefix(key)?.strip_prefix(" = \"")?.strip_suffix('"'));
        found.ok_or_else(|| Error::unmet(format!("init writes no {key}")))
    };
    let mut dialup = DialupSettings::new(host.address, "demo", value("password")?);
    dialup.secret = Some(value("secret")?.to_owned());
    dialup.ppp_options = vec!["lcp-echo-interval 2".into(), "lcp-echo-failure 30".into()];
    Ok(dialup)
}

fn upgrade(host: &Guest, client: &Xl2tpdClient<'_>) -> Result<()> {
    install(host, NEXT)?;
    // The service restarts automatically, some time after apt has exited.
    wait_for_new_binary(host)?;
    stays_online(host, client, "the upgrade")
}

fn stays_online(host: &Guest, client: &Xl2tpdClient<'_>, what: &str) -> Result<()> {
    wait_for(host, "the node to serve", "holdfast status")?;
    let answered = wait_for(client.guest, "an answer through the session", "ping -c 1 -W 2 100.64.0.1");
    answered
        .and_then(|()| client.expect_undisturbed())
        .map_err(|error| with_log(host, &format!("after {what}: {error}")))
}

fn remove(host: &Guest) -> Result<()> {
    host.check("apt-get remove -y holdfast; ! pidof holdfast lns-keeper && [ -s /etc/holdfast/holdfast.toml ] && ls /var/lib/holdfast/segment*")?;
    host.check("apt-get purge -y holdfast; ! ls -d /etc/holdfast /var/lib/holdfast /run/holdfast").map(drop)
}
