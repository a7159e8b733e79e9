//! A user-mode Linux guest on a TAP device, controlled over its serial line (see `realclient/init`).

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, Shutdown};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};

use super::ACCESS_MTU;
use super::image::{BootSettings, Image};
use super::namespace::Namespace;
use super::process::ProcessGroup;

/// The exit status and output of a command in the guest.
#[derive(Debug, Clone)]
pub struct Output {
    pub status: i32,
    pub stdout: String,
    pub stderr: String,
}

/// A command that runs in the guest.
#[derive(Debug, Clone, Copy)]
pub struct RunningCommand {
    number: u32,
}

/// A running guest; dropping it is a power cut.
#[derive(Debug)]
pub struct Guest {
    pub address: Ipv4Addr,
    share: PathBuf,
    machine: ProcessGroup,
    serial: UnixStream,
    journal: Arc<SerialConsoleLog>,
    jobs: AtomicU32,
    /// Timeout for booting and for each command; see [`BootSettings::timeout`].
    timeout: Duration,
}

impl Guest {
    /// Boots `system`. `dir` receives `console.log` and the directory `share`, which the guest mounts as
    /// `/share`.
    pub fn boot(
        image: &Image,
        system: &BootSettings,
        place: &Namespace,
        tap: &str,
        dir: &Path,
        address: Ipv4Addr,
    ) -> Result<Self> {
        let share = dir.join("share");
        fs::create_dir_all(share.join("run")).map_err(|source| Error::io(&share, source))?;
        let console_path = dir.join("console.log");
        let console = File::create(&console_path).map_err(|source| Error::io(&console_path, source))?;
        let (serial, far_end) = UnixStream::pair().map_err(|source| Error::io("serial line", source))?;

        let [.., host] = address.octets();
        let mut command = place.command("env");
        command.arg(format!("LD_PRELOAD={}", image.xstate().display()));
        command.arg(format!("TMPDIR={}", memory_dir(dir).display())).arg(image.kernel());
        command.arg(format!("mem={}", system.memory));
        command.args(["umid=guest", "noreboot", "panic=1"]).args(&system.arguments);
        command.arg(format!("uml_dir={}/", dir.display()));
        command.arg(format!(
            "vec0:transport=tap,ifname={tap},depth=128,gro=1,mtu={ACCESS_MTU},mac=02:00:0a:47:00:{host:02x}"
        ));
        // The console is standard output. The serial line is standard input, which is a socket and so works
        // in both directions.
        command.args(["con=null", "con0=null,fd:1", "ssl=null", "ssl0=fd:0"]);
        command.arg(format!("share={}", share.display()));
        command
            .stdin(OwnedFd::from(far_end))
            .stdout(console.try_clone().map_err(|e| Error::io("console", e))?);
        command.stderr(console).env_remove("LD_LIBRARY_PATH");
        let machine = ProcessGroup::spawn(&mut command)?;
        drop(command); // it holds the guest's end of the serial line

        let journal = Arc::new(SerialConsoleLog::default());
        let lines = BufReader::new(serial.try_clone().map_err(|source| Error::io("serial line", source))?);
        let reader = Arc::clone(&journal);
        thread::spawn(move || reader.fill_from(lines));
        let guest = Self {
            address,
            share,
            machine,
            serial,
            journal,
            jobs: AtomicU32::new(0),
            timeout: system.timeout,
        };
        guest
            .wait_for("a guest that takes commands", system.timeout, 0, |line| {
                (line == "ready").then_some(())
            })
            .map_err(|error| {
                let console = fs::read_to_string(&console_path).unwrap_or_default();
                Error::unmet(format!("{error}; its console:\n{console}"))
            })?;
        Ok(guest)
    }

    /// Reads a text file from the shared directory. Returns an empty string if it does not exist.
    pub fn read(&self, file: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.share.join(file)).unwrap_or_default()).into_owned()
    }

    /// Writes a text file into the shared directory.
    pub fn write(&self, file: &str, text: &str) -> Result<()> {
        let path = self.share.join(file);
        fs::write(&path, text).map_err(|source| Error::io(&path, source))
    }

    /// Copies a file into the shared directory.
    pub fn put(&self, file: &Path) -> Result<()> {
        let to = self.share.join(file.file_name().unwrap_or_default());
        fs::copy(file, &to).map(drop).map_err(|source| Error::io(file, source))
    }

    /// Starts a shell script.
    pub fn start(&self, script: &str) -> Result<RunningCommand> {
        let number = self.jobs.fetch_add(1, Ordering::Relaxed);
        self.write(&format!("run/{number}.sh"), script)?;
        writeln!(&self.serial, "{number}").map_err(|source| Error::io("serial line", source))?;
        Ok(RunningCommand { number })
    }

    /// Waits for a script's end.
    pub fn finish(&self, job: RunningCommand, limit: Duration) -> Result<Output> {
        let prefix = format!("done {} ", job.number);
        let what = || format!("end of `{}`", self.read(&format!("run/{}.sh", job.number)).trim_end());
        let status = self.wait_for(&what(), limit, 0, |line| line.strip_prefix(&prefix)?.parse().ok())?;
        let text = |kind| self.read(&format!("run/{}.{kind}", job.number));
        Ok(Output { status, stdout: text("out"), stderr: text("err") })
    }

    /// Runs a shell script to its end.
    pub fn run(&self, script: &str) -> Result<Output> {
        self.finish(self.start(script)?, self.timeout)
    }

    /// Runs a shell script that must succeed; returns its standard output.
    pub fn check(&self, script: &str) -> Result<String> {
        let output = self.run(script)?;
        match output.status {
            0 => Ok(output.stdout),
            status => {
                let Output { stdout, stderr, .. } = output;
                Err(Error::unmet(format!("`{script}` ended with {status} in the guest\n{stdout}{stderr}")))
            }
        }
    }

    /// How many lines the guest has sent so far.
    pub fn journal_length(&self) -> usize {
        self.journal.lines.lock().expect("no panic while the journal is locked").0.len()
    }

    /// Returns the lines of the guest's serial output from index `from` on.
    pub(crate) fn journal_since(&self, from: usize) -> Vec<String> {
        self.journal.lines.lock().expect("no panic while the journal is locked").0[from..].to_vec()
    }

    /// Waits for a line of serial output, from index `from` on, for which `pick` returns a value.
    pub fn wait_for<T>(
        &self,
        what: &str,
        limit: Duration,
        from: usize,
        pick: impl Fn(&str) -> Option<T>,
    ) -> Result<T> {
        self.journal.wait_for(what, limit, from, pick)
    }

    /// Takes over the address of another guest, which must have stopped.
    pub fn take_address(&mut self, address: Ipv4Addr) -> Result<()> {
        self.check(&format!("ip addr flush dev eth0; ip addr add {address}/24 dev eth0"))?;
        self.address = address;
        Ok(())
    }

    /// Shuts a systemd guest down cleanly and waits until it is off.
    pub fn power_off(&mut self, limit: Duration) -> Result<()> {
        self.start("systemctl poweroff")?;
        self.machine.wait(limit).map(drop)
    }

    /// Kills the guest without any shutdown.
    pub fn cut_power(&mut self) {
        self.machine.kill();
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.cut_power();
        let _ = self.serial.shutdown(Shutdown::Both); // ends the reading thread
    }
}

/// Returns the directory that backs the guest's memory: `/dev/shm` if it allows executable mappings, or else
/// `dir`.
fn memory_dir(dir: &Path) -> PathBuf {
    let mounts = fs::read_to_string("/proc/mounts").unwrap_or_default();
    let fields = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let usable = mounts.lines().map(fields).any(|field| {
        field.get(1).is_some_and(|place| place == "/dev/shm")
            && field.get(3).is_some_and(|options| !options.split(',').any(|option| option == "noexec"))
    });
    if usable { PathBuf::from("/dev/shm") } else { dir.to_path_buf() }
}

/// All lines from the guest's serial line, and whether it has ended.
#[derive(Debug, Default)]
struct SerialConsoleLog {
    lines: Mutex<(Vec<String>, bool)>,
    changed: Condvar,
}

impl SerialConsoleLog {
    fn fill_from(&self, lines: impl BufRead) {
        for line in lines.lines().map_while(std::io::Result::ok) {
            let mut journal = self.lines.lock().expect("no panic while the journal is locked");
            journal.0.push(line.trim_end().to_owned());
            self.changed.notify_all();
        }
        self.lines.lock().expect("no panic while the journal is locked").1 = true;
        self.changed.notify_all();
    }

    fn wait_for<T>(
        &self,
        what: &str,
        limit: Duration,
        from: usize,
        pick: impl Fn(&str) -> Option<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + limit;
        let mut seen = from;
        let mut journal = self.lines.lock().expect("no panic while the journal is locked");
        loop {
            if let Some(value) = journal.0[seen..].iter().find_map(|line| pick(line)) {
                return Ok(value);
            }
            seen = journal.0.len();
            if journal.1 {
                return Err(Error::unmet(format!("{what}: the guest ended before")));
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(Error::Timeout { what: what.to_owned(), after: limit });
            }
            journal =
                self.changed.wait_timeout(journal, left).expect("no panic while the journal is locked").0;
        }
    }
}
