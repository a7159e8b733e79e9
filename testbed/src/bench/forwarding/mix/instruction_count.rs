//! Counts the instructions that an emulated machine executes between two marks.
//!
//! The guest sets a mark through QEMU's pvpanic device, which pauses the machine until the host has read the count.
//! QMP's `query-replay` returns executed instructions only, whereas the guest's clock also runs while it is idle.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use holdfast_host::process::poll;
use holdfast_lab::process::ProcessGroup;
use serde_json::Value;

use super::Result;

const PVPANIC_PORT: u64 = 0x505;
/// The longest time without a mark.
const TIMEOUT: Duration = Duration::from_secs(900);

/// Sets a mark. Must be called only inside the machine.
pub(super) fn mark() -> Result<()> {
    Ok(File::options().write(true).open("/dev/port")?.write_all_at(&[1], PVPANIC_PORT)?)
}

/// Runs a machine with virtual time until it ends. Returns its output, and the instructions between each pair of marks.
pub(super) fn run(mut qemu: Command, dir: &Path) -> Result<(String, Vec<u64>)> {
    let (socket, output) = (dir.join("qmp"), dir.join("output"));
    qemu.args([
        "-device",
        "pvpanic",
        "-action",
        "panic=pause",
        "-qmp",
        &format!("unix:{},server=on", socket.display()),
    ]);
    let file = File::create(&output)?;
    let _machine = ProcessGroup::spawn(qemu.stdin(Stdio::null()).stderr(file.try_clone()?).stdout(file))?;
    let Some(stream) = poll(Duration::from_secs(60), || UnixStream::connect(&socket).ok()) else {
        return Err(format!("QEMU has not started: {}", fs::read_to_string(&output)?).into());
    };
    stream.set_read_timeout(Some(TIMEOUT))?;
    let execute = |name: &str| writeln!(&stream, r#"{{"execute": "{name}"}}"#);
    execute("qmp_capabilities")?;
    let mut marks = Vec::new();
    for line in BufReader::new(&stream).lines() {
        let message: Value = serde_json::from_str(&line?)?;
        if message["event"] == "STOP" {
            execute("query-replay")?;
        } else if let Some(count) = message["return"]["icount"].as_u64() {
            marks.push(count);
            execute("cont")?;
        }
    }
    Ok((fs::read_to_string(&output)?, marks.as_chunks().0.iter().map(|[start, end]| end - start).collect()))
}
