//! Tests the XDP fast path with a real client that has a filter and a high rate limit.

use std::time::Duration;

use holdfast_host::Result;
use holdfast_host::wait;
use holdfast_lab::capture::retry;
use holdfast_lab::dialup::DialupSettings;
use holdfast_lab::error::expect_that;
use holdfast_lab::image::Image;
use holdfast_lab::server::{PASSWORD, Server, Settings};
use holdfast_lab::{LNS_ADDRESS, Lab};

use super::traffic::{TRANSFER_BYTES, expect_transfers};
use super::{connect, ping_host_behind, with_daemon_log};

const USER: &str = "gina";
const POLICY_CONFIG: &str = r#"
[[filter]]
name = "no-mail"
rules = ["deny both tcp from any to any 25"]

[[policy]]
name = "line"
rate_up = "1G"
rate_down = "1G"
filters = ["no-mail"]
"#;

/// The LNS's default gateway.
const ROUTER: &str = "203.0.113.3";
/// Timeout for the daemon to find and test its NICs.
const NIC_TIMEOUT: Duration = Duration::from_secs(60);
/// The fast path must forward more packets than this. The kernel may merge segments into packets of several
/// times the MTU.
const MIN_FAST_PATH_PACKETS: u64 = TRANSFER_BYTES as u64 / 5_000;

pub(crate) fn forwards_traffic(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let guest = lab.boot_guest()?;
    // The XDP program cannot attach to a bridge, so connect the client's TAP directly to the LNS.
    lab.lns.ip(&format!("addr del {LNS_ADDRESS}/24 dev access"))?;
    lab.lns.ip("link set tap0 nomaster")?;
    lab.lns.ip(&format!("addr add {LNS_ADDRESS}/24 dev tap0"))?;
    // Subscribers may not reach router addresses, so the core host uses a separate address as the gateway.
    lab.behind.ip(&format!("addr add {ROUTER}/24 dev eth0"))?;
    lab.lns.ip(&format!("route add default via {ROUTER}"))?;
    // GRO makes the veth peer use NAPI polling, as a real NIC does. The peer leaves checksums incomplete,
    // which the client would notice.
    lab.behind.offload("eth0", "gro on")?;
    let user = format!("\n[[user]]\nname = {USER:?}\npassword = {PASSWORD:?}\npolicy = \"line\"\n");
    let settings =
        Settings { fast_path: true, sections: POLICY_CONFIG.to_owned() + &user, ..Settings::default() };
    let server = Server::start(&lab, &settings)?;
    let (client, _) = connect(&guest, &server, &DialupSettings::new(LNS_ADDRESS, USER, PASSWORD))?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    wait_for_nics(&server)?;
    expect_transfers(&lab, &server, &guest, TRANSFER_BYTES)?;
    let status = server.json::<serde_json::Value>(&["status", "--counters"])?;
    let fast = &status["fast_path"];
    let packets = fast["packets"].as_u64().unwrap_or_default();
    expect_that(fast["on"] == true && packets > MIN_FAST_PATH_PACKETS, || {
        format!("{fast}\n{}\n{}", status["counters"], server.log())
    })?;
    follow_ipsec_policies(&lab, &server)?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    client.expect_undisturbed()
}

/// Checks that an XFRM policy for marked packets, as `ipsec = "required"` uses, leaves the fast path on, and
/// that any other XFRM policy turns it off.
fn follow_ipsec_policies(lab: &Lab, server: &Server) -> Result<()> {
    let policy = "src 198.18.0.0/24 dst 198.19.0.0/24";
    lab.lns.ip(&format!("xfrm policy add {policy} dir out mark 7 action block"))?;
    for direction in ["in", "out"] {
        lab.lns.ip(&format!("xfrm policy add {policy} dir {direction} action block"))?;
        retry(|| {
            let fast = server.json::<serde_json::Value>(&["status"])?["fast_path"].to_string();
            expect_that(fast.contains("IPsec policies"), || fast.clone())
        })?;
        lab.lns.ip(&format!("xfrm policy delete {policy} dir {direction}"))?;
        wait_for_nics(server)?;
    }
    Ok(())
}

/// Waits until the daemon has discovered both NICs, which are not configured explicitly.
fn wait_for_nics(server: &Server) -> Result<()> {
    let fast_path = || Ok(server.json::<serde_json::Value>(&["status"])?["fast_path"].take());
    wait::wait_for("the fast path has both NICs", NIC_TIMEOUT, fast_path, |it| {
        it["interfaces"].as_array().is_some_and(|nics| nics.len() == 2)
    })
    .map(drop)
}
