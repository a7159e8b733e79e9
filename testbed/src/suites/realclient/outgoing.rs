//! Outgoing calls, with xl2tpd as the peer that requests one and tshark as an independent decoder.

use holdfast_host::Result;
use holdfast_host::command::{current_executable, run};
use holdfast_lab::capture::{Capture, retry};
use holdfast_lab::dialup::{DialupSettings, Xl2tpdClient};
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{FreeRadius, SECRET};
use holdfast_lab::image::Image;
use holdfast_lab::server::{Server, Settings};
use holdfast_lab::{LNS_ADDRESS, Lab};

use super::{ping_host_behind, with_daemon_log};

const NUMBER: &str = "0800123";
const PASSWORD: &str = "only-for-this-number";
const CONTROL_MESSAGES: &str = "udp port 1701 and udp[8] & 0x80 != 0";

pub(crate) fn from_xl2tpd(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let users = format!("zoe Called-Station-Id == \"{NUMBER}\", Cleartext-Password := \"{PASSWORD}\"\n");
    let _radius = FreeRadius::start_in(&lab.lns, &users)?;
    let sections = format!("[[radius]]\naddress = \"127.0.0.1\"\nsecret = \"{SECRET}\"\n");
    let mut server = Server::start(&lab, &Settings { sections, ..Settings::default() })?;
    let capture = Capture::start(&lab.lns, "any", CONTROL_MESSAGES, lab.directory())?;
    let guest = lab.boot_guest()?;
    let mut client = Xl2tpdClient::start(&guest, &DialupSettings::new(LNS_ADDRESS, "zoe", PASSWORD))?;
    client.call(NUMBER)?;
    with_daemon_log(&server, client.wait_up())?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    server.kill();
    server.resume()?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    with_daemon_log(&server, client.expect_undisturbed())?;

    let mut ours = lab.lns.command(current_executable().with_file_name("holdfast"));
    ours.args(["call", &LNS_ADDRESS.to_string(), "--user", "zoe", "--outgoing", NUMBER]);
    with_daemon_log(&server, run(ours.env("HOLDFAST_CALL_PASSWORD", PASSWORD)))?;
    retry(|| expect_two_calls(&capture))
}

/// Checks that both calls have their OCRQ, OCRP and OCCN, and that tshark has no expert info on any message.
fn expect_two_calls(capture: &Capture) -> Result<()> {
    let decoded = capture.fields(&["l2tp.avp.message_type", "_ws.expert.message"])?;
    let messages: Vec<_> = decoded.lines().filter_map(|line| line.split_once('\t')).collect();
    let has_two = |wanted| messages.iter().filter(|(kind, _)| *kind == wanted).count() >= 2;
    let is_clean = messages.iter().all(|(_, remark)| remark.is_empty());
    expect_that(is_clean && ["7", "8", "9"].into_iter().all(has_two), || {
        format!("message types and remarks of tshark:\n{decoded}")
    })
}
