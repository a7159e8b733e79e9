//! Tests L2TPv3 interoperability with tshark and SoftEther.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::apt::{DebianRelease, library_path};
use holdfast_lab::capture::{Capture, retry};
use holdfast_lab::error::expect_that;
use holdfast_lab::node_config::Settings;
use holdfast_lab::process::ProcessGroup;

use super::topology::{LAC, NamespacePair, SECRET, printed};

/// The message types of a whole call: SCCRQ, SCCRP, SCCCN, StopCCN, ICRQ, ICRP, ICCN, CDN and ACK.
const TYPES: [&str; 9] = ["1", "2", "3", "4", "10", "11", "12", "14", "20"];

/// SoftEther's configuration, with everything disabled that would contact other hosts. `|` stands for a line
/// break.
const SOFTETHER: &str = "declare root|{|declare DDnsClient|{|bool Disabled true|}|\
    declare IPsec|{|bool EtherIP_IPsec true|string IPsec_Secret vpn|string L2TP_DefaultHub DEFAULT|bool L2TP_IPsec false|bool L2TP_Raw true|}|\
    declare ServerConfiguration|{|bool DisableNatTraversal true|bool UseKeepConnect false|}|\
    declare VirtualHUB|{|declare DEFAULT|{|bool Online true|}|}|}|";

/// Runs the server `$0` with the configuration `$1`, with its fixed directories in a mount namespace.
const START: &str = "exec 3<\"$1\"; for d in /var/lib /var/log /run; do mount -t tmpfs none $d && mkdir $d/softether || exit; done; \
    cat <&3 >/var/lib/softether/vpn_server.config; exec \"$0\" execsvc";

pub(crate) fn tshark(program: &Path) -> Result<()> {
    let bed = NamespacePair::build(program, false)?;
    let node = bed.start(1, Settings { lac: LAC, ..Settings::default() })?;
    retry(|| run(&mut bed.call(SECRET, "--versions 2")))?;
    for arguments in ["--digest md5 --transport ip --cookie 4", "--digest sha1 --cookie 8 --sequencing"] {
        let capture = Capture::start(&bed.far, "eth0", "udp port 1701 or ip proto 115", node.directory())?;
        run(&mut bed.call(SECRET, &format!("--versions 3 {arguments}")))?;
        retry(|| expect_remarks(&capture, SECRET, ""))?;
        expect_remarks(&capture, "another", "Incorrect Digest")?;
    }
    Ok(())
}

fn expect_remarks(capture: &Capture, secret: &str, remark: &str) -> Result<()> {
    let fields = ["l2tp.avp.message_type", "_ws.expert.message"];
    let decoded = capture.fields_with(&format!("l2tp.shared_secret:{secret}"), &fields)?;
    let messages: Vec<_> = decoded
        .lines()
        .filter_map(|line| line.split_once('\t'))
        .filter(|(kind, _)| !kind.is_empty())
        .collect();
    let has_all = TYPES.iter().all(|wanted| messages.iter().any(|(kind, _)| kind == wanted));
    expect_that(has_all && messages.iter().all(|(_, text)| *text == remark), || {
        format!("with the secret \"{secret}\":\n{decoded}")
    })
}

/// SoftEther offers only Ethernet, so Holdfast must not request a PPP session.
pub(crate) fn softether(program: &Path) -> Result<()> {
    // Debian 13 has no SoftEther.
    let root = DebianRelease::DEBIAN_12.unpacked(&["softether-vpnserver", "softether-common"])?;
    let (bed, file) =
        (NamespacePair::build(program, false)?, tempfile::NamedTempFile::new().map_err(Error::unmet)?);
    fs::write(&file, SOFTETHER.replace('|', "\n")).map_err(Error::unmet)?;
    let mut server = bed.far.command("unshare");
    server
        .env("LD_LIBRARY_PATH", library_path(&root, &[]))
        .args(["--mount", "sh", "-c", START])
        .arg(root.join("usr/libexec/softether/vpnserver/vpnserver"))
        .arg(file.path());
    let _server = ProcessGroup::spawn(server.stdin(Stdio::null()).stdout(Stdio::null()))?;
    retry(|| {
        let text = printed(bed.call("", "--versions 3 --timeout 5s"))?;
        expect_that(text.contains("in L2TPv3") && text.contains("pseudowire types [5, 4]"), || text)
    })
}
