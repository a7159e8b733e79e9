//! A packet capture with dumpcap, decoded by tshark.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use holdfast_host::apt::install_missing;
use holdfast_host::command::run;
use holdfast_host::{Error, Result};

use super::error::expect_that;
use super::namespace::Namespace;
use super::process::ProcessGroup;

const RETRY_TIMEOUT: Duration = Duration::from_secs(40);

/// A running capture.
#[derive(Debug)]
pub struct Capture {
    file: PathBuf,
    _process: ProcessGroup,
}

impl Capture {
    /// Captures the packets on an interface that match a pcap `filter`, into a file in `dir`.
    pub fn start(namespace: &Namespace, interface: &str, filter: &str, dir: &Path) -> Result<Self> {
        install_missing(&[("tshark", "tshark")])?;
        // tshark remarks "Possible traceroute" on every packet of a socket that happens to get one of these ports.
        namespace.sysctl("ipv4/ip_local_reserved_ports", "33434-33534")?;
        let [file, log] = ["pcapng", "log"].map(|kind| dir.join(format!("capture-{interface}.{kind}")));
        let create = |path| File::create(path).map_err(|source| Error::io(path, source));
        let mut dumpcap = namespace.command("dumpcap");
        dumpcap.args(["-q", "-i", interface, "-f", filter, "-w", "-"]);
        dumpcap.stdin(Stdio::null()).stdout(create(&file)?).stderr(create(&log)?);
        let _process = ProcessGroup::spawn(&mut dumpcap)?;
        let read_log = || fs::read_to_string(&log).unwrap_or_default();
        retry(|| {
            expect_that(read_log().contains("File:"), || format!("dumpcap does not start: {}", read_log()))
        })?;
        Ok(Self { file, _process })
    }

    /// These fields of each packet so far, one line per packet and separated by tabs. dumpcap writes with a delay.
    pub fn fields(&self, fields: &[&str]) -> Result<String> {
        self.fields_with("ip.defragment:false", fields)
    }

    /// Like [`Self::fields`], with a different tshark preference.
    pub fn fields_with(&self, preference: &str, fields: &[&str]) -> Result<String> {
        let mut tshark = Command::new("tshark");
        tshark.arg("-r").arg(&self.file).args(["-o", preference, "-T", "fields"]);
        run(tshark.args(fields.iter().flat_map(|field| ["-e", field])))
    }
}

/// Repeats a check until it succeeds, and returns its last error if it never does.
pub fn retry<T>(mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        match check() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(200)),
            result => return result,
        }
    }
}
