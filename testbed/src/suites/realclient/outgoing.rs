//! Outgoing calls, with xl2tpd as the peer that requests one and tshark as an independent decoder.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::{explain, ping_host_behind};
use crate::lab::dialup::{Client, Dialup};
use crate::lab::error::{LabError, Result, expect_that};
use crate::lab::freeradius::{FreeRadius, SECRET};
use crate::lab::image::Image;
use crate::lab::process::{ProcessGroup, own_program, run};
use crate::lab::server::{Server, Settings};
use crate::lab::{LNS_ADDRESS, Lab, apt};

const NUMBER: &str = "0800123";
const PASSWORD: &str = "only-for-this-number";
const CAPTURE_LIMIT: Duration = Duration::from_secs(30);

pub fn from_xl2tpd(image: &Image) -> Result<()> {
    apt::install_missing(&[("tshark", "tshark")])?;
    let lab = Lab::build(image)?;
    let users = format!("zoe Called-Station-Id == \"{NUMBER}\", Cleartext-Password := \"{PASSWORD}\"\n");
    let _radius = FreeRadius::start_in(&lab.lns, &users)?;
    let sections = format!("[[radius]]\naddress = \"127.0.0.1\"\nsecret = \"{SECRET}\"\n");
    let mut server = Server::start(
        &lab,
        &Settings {
            sections,
            ..Settings::default()
        },
    )?;
    let capture = Capture::start(&lab)?;
    let guest = lab.boot_guest()?;
    let mut client = Client::start(&guest, &Dialup::new(LNS_ADDRESS, "zoe", PASSWORD))?;
    client.call(NUMBER)?;
    explain(&server, client.wait_up())?;
    explain(&server, ping_host_behind(&guest))?;
    server.kill();
    server.resume()?;
    explain(&server, ping_host_behind(&guest))?;
    explain(&server, client.expect_undisturbed())?;

    let mut ours = lab.lns.command(own_program().with_file_name("holdfast"));
    ours.args([
        "call",
        &LNS_ADDRESS.to_string(),
        "--user",
        "zoe",
        "--outgoing",
        NUMBER,
    ]);
    explain(&server, run(ours.env("HOLDFAST_CALL_PASSWORD", PASSWORD)))?;
    capture.expect_two_calls()
}

/// The L2TP control messages on all interfaces of the LNS.
struct Capture {
    file: PathBuf,
    _process: ProcessGroup,
}

impl Capture {
    fn start(lab: &Lab) -> Result<Self> {
        let [file, log] = ["l2tp.pcapng", "dumpcap.log"].map(|name| lab.directory().join(name));
        let create = |path| File::create(path).map_err(|source| LabError::io(path, source));
        let mut dumpcap = lab.lns.command("dumpcap");
        dumpcap.args([
            "-q",
            "-i",
            "any",
            "-f",
            "udp port 1701 and udp[8] & 0x80 != 0",
            "-w",
            "-",
        ]);
        dumpcap
            .stdin(Stdio::null())
            .stdout(create(&file)?)
            .stderr(create(&log)?);
        let _process = ProcessGroup::spawn(&mut dumpcap)?;
        let said = || fs::read_to_string(&log).unwrap_or_default();
        retry(|| {
            expect_that(said().contains("File:"), || {
                format!("dumpcap does not start: {}", said())
            })
        })?;
        Ok(Self { file, _process })
    }

    /// Both calls have their OCRQ, OCRP and OCCN, and tshark has no remark on any message.
    fn expect_two_calls(&self) -> Result<()> {
        retry(|| {
            let fields = [
                "-T",
                "fields",
                "-e",
                "l2tp.avp.message_type",
                "-e",
                "_ws.expert.message",
            ];
            let decoded = run(Command::new("tshark").arg("-r").arg(&self.file).args(fields))?;
            let messages: Vec<_> = decoded.lines().filter_map(|line| line.split_once('\t')).collect();
            let has_two = |wanted| messages.iter().filter(|(kind, _)| *kind == wanted).count() >= 2;
            let is_clean = messages.iter().all(|(_, remark)| remark.is_empty());
            expect_that(is_clean && ["7", "8", "9"].into_iter().all(has_two), || {
                format!("message types and remarks of tshark:\n{decoded}")
            })
        })
    }
}

/// dumpcap writes its output with a delay.
fn retry(check: impl Fn() -> Result<()>) -> Result<()> {
    let deadline = Instant::now() + CAPTURE_LIMIT;
    loop {
        match check() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(300)),
            result => return result,
        }
    }
}
