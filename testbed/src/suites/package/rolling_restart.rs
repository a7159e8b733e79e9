//! Tests that after a package upgrade, a cluster member postpones its restart while another member is down.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use holdfast_host::Result;
use holdfast_lab::Lab;
use holdfast_lab::debian::DebianDiskImage;
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;

use super::{NEXT, install, install_first, wait_for, wait_for_new_binary, with_log};

/// Sets up three members on one host: node 1 as the systemd service, and the others as plain processes.
/// systemd's stop timeout is 15 s unless the daemon extends it.
const CLUSTER: &str = r#"set -e
cd /root
holdfast cluster init c --member 1=127.0.0.1:1710 --member 2=127.0.0.2:1710 --member 3=127.0.0.3:1710 >/dev/null
cp c/ca.pem c/node-* /etc/holdfast/
for id in 1 2 3; do
    holdfast init $id.toml >/dev/null
    sed -i "s/^id = 1/id = $id/; s/^listen = .*/listen = [\"127.0.0.$id:1701\"]/; s/^# enabled = .*/enabled = \"never\"/
        s/^secret = .*/secret = \"s\"/; s/^password = .*/password = \"p\"/" $id.toml
    cat c/node-$id.toml >>$id.toml
done
for id in 2 3; do
    sed -i "s/^data_dir = .*/data_dir = \"\/root\/data$id\"/; s/^# socket = .*/socket = \"\/root\/$id.sock\"/" $id.toml
done
cp 1.toml /etc/holdfast/holdfast.toml
chown -R holdfast: /etc/holdfast
mkdir /etc/systemd/system/holdfast.service.d
printf '[Service]\nTimeoutStopSec=15\n' >/etc/systemd/system/holdfast.service.d/test.conf
systemctl daemon-reload
"#;
const LONGER_THAN_STOP_TIMEOUT: Duration = Duration::from_secs(18);
const WAITS: &str = "systemctl show -P StatusText holdfast | grep 'waits for its turn to stop: .*node 3 '";
pub(super) const HAS_SHARE: &str = "holdfast cluster status | awk '$1 == 1 && match($0, / [0-9]+ +[0-9]+ /) \
                         { found = substr($0, RSTART) + 0 > 0 } END { exit !found }'";

/// Upgrades node 1 while node 3 is down.
pub(crate) fn restart_waits_for_missing_member(packages: &[PathBuf]) -> Result<()> {
    let image = Image::prepare()?;
    let debian = DebianDiskImage::prepare(&image)?;
    let lab = Lab::build(&image)?;
    let host = lab.boot_system(&debian.system(&lab.directory().join("disk")))?;
    install_first(&host, packages)?;
    let result = form_cluster(&host).and_then(|()| upgrade(&host));
    result.map_err(|error| with_log(&host, &error))
}

fn form_cluster(host: &Guest) -> Result<()> {
    host.check(CLUSTER)?;
    // The first node's start must not block until the others run, because operators start hosts one after
    // another.
    host.check("systemctl start holdfast")?;
    start(host, 2)?;
    start(host, 3)?;
    // Query each member, because a member appears alive to its peers before it accepts commands.
    let all_ready =
        "holdfast status && holdfast status --socket /root/2.sock && holdfast status --socket /root/3.sock";
    wait_for(host, "the cluster", all_ready)?;
    // Give node 1 some tunnel groups. The members that were ready first may own them all, and a node that
    // stops without any is considered drained and gets none back.
    let shared_out = format!("holdfast cluster rebalance && {HAS_SHARE}");
    wait_for(host, "its first share of the tunnels", &shared_out)
}

fn upgrade(host: &Guest) -> Result<()> {
    host.check("holdfast shutdown --socket /root/3.sock")?;
    let process = || host.check("systemctl show -P MainPID holdfast");
    let old = process()?;
    install(host, NEXT)?;
    wait_for(host, "the node to report why it keeps running", WAITS)?;
    sleep(LONGER_THAN_STOP_TIMEOUT);
    wait_for(host, "the node to still report that reason", WAITS)?;
    let status = host.check("holdfast cluster status")?;
    expect_that(process()? == old && status.contains("seen by node 1"), || {
        format!("the node does not keep running:\n{status}")
    })?;
    start(host, 3)?;
    wait_for_new_binary(host)?;
    wait_for(host, "its share of the tunnels", HAS_SHARE)
}

fn start(host: &Guest, member: u8) -> Result<()> {
    let script = format!(
        "HOLDFAST_SUPERVISED=1 setsid holdfast run --config /root/{member}.toml >>/root/{member}.log 2>&1 </dev/null &"
    );
    host.check(&script).map(drop)
}
