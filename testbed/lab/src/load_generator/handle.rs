//! Client of the load generator: starts a simulator as a process or thread, and sends it commands.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use super::driver::{CommandStreams, FleetIoDriver, write_line};
use super::json_messages::{
    Command, CommandReply, Event, LivenessResult, OutputLine, ProtocolMilestone, SessionReport,
    SimulatorReport,
};
use super::plan::LoadGeneratorConfig;

/// Timeout for the reply to a command. Even a busy simulator replies within one iteration of its event loop.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// Minimum interval between two reports while waiting for a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The pause after a report is at least this multiple of the time that the report took. A report on 100,000
/// sessions is slow, and the simulator does not respond to the LNS meanwhile.
const PAUSE_FACTOR: u32 = 50;

/// Why a simulator could not be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("simulator: {0}")]
    Io(#[from] io::Error),
    #[error("simulator ended")]
    Ended,
    #[error("simulator did not answer within {} s", ANSWER_TIMEOUT.as_secs())]
    Silent,
    #[error("simulator: {0}")]
    Refused(String),
    #[error("{what} did not happen within {within:?}: {report:?}")]
    Timeout { what: String, within: Duration, report: Box<SimulatorReport> },
}

/// A running simulator.
#[derive(Debug)]
pub struct Simulator {
    child: Option<Child>,
    commands: File,
    lines: Receiver<OutputLine>,
    events: VecDeque<Event>,
}

impl Simulator {
    /// Starts a simulator in a child process. `program` is the `holdfast-testbed` binary.
    pub fn spawn(program: &Path, plan: &LoadGeneratorConfig) -> Result<Self, Error> {
        Self::spawn_by(std::process::Command::new(program), plan)
    }

    /// Like [`Self::spawn`], but takes a command that runs `holdfast-testbed`, for example in a namespace.
    pub fn spawn_by(mut command: std::process::Command, plan: &LoadGeneratorConfig) -> Result<Self, Error> {
        let mut child = command
            .args(["simulate", "--commands"])
            // Ctrl-C at the terminal must reach only the parent process.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let input = OwnedFd::from(child.stdin.take().expect("piped"));
        let output = OwnedFd::from(child.stdout.take().expect("piped"));
        Self::connect(Some(child), input.into(), output.into(), plan)
    }

    /// Starts a simulator on a thread, for tests that do not have the testbed binary.
    pub fn start_thread(plan: &LoadGeneratorConfig) -> Result<Self, Error> {
        Self::start_thread_as(plan, serve)
    }

    /// Like [`Self::start_thread`], but takes one bound, non-blocking socket per LAC.
    pub fn start_thread_on(plan: &LoadGeneratorConfig, sockets: Vec<UdpSocket>) -> Result<Self, Error> {
        Self::start_thread_as(plan, |port| serve_on(port, sockets))
    }

    fn start_thread_as(
        plan: &LoadGeneratorConfig,
        serve: impl FnOnce(CommandStreams) -> io::Result<()> + Send + 'static,
    ) -> Result<Self, Error> {
        let (ours, theirs) = UnixStream::pair()?;
        let port = CommandStreams::new(theirs.try_clone()?.into(), theirs.into());
        std::thread::Builder::new().name("simulator".into()).spawn(move || serve(port))?;
        Self::connect(None, OwnedFd::from(ours.try_clone()?).into(), OwnedFd::from(ours).into(), plan)
    }

    fn connect(
        child: Option<Child>,
        commands: File,
        output: File,
        plan: &LoadGeneratorConfig,
    ) -> Result<Self, Error> {
        let (sender, lines) = channel();
        std::thread::Builder::new().name("simulator lines".into()).spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                let Ok(line) = serde_json::from_str(&line) else {
                    continue;
                };
                if sender.send(line).is_err() {
                    return;
                }
            }
        })?;
        let mut simulator = Self { child, commands, lines, events: VecDeque::new() };
        write_line(&mut simulator.commands, plan)?;
        simulator.wait_event(ANSWER_TIMEOUT, |event| matches!(event, Event::Ready { .. }))?;
        Ok(simulator)
    }

    /// Sends a command and waits for its reply.
    pub fn request(&mut self, command: &Command) -> Result<CommandReply, Error> {
        write_line(&mut self.commands, command)?;
        loop {
            match self.lines.recv_timeout(ANSWER_TIMEOUT) {
                Ok(OutputLine::Answer(CommandReply::Error { text })) => return Err(Error::Refused(text)),
                Ok(OutputLine::Answer(answer)) => return Ok(answer),
                Ok(OutputLine::Event(event)) => self.events.push_back(event),
                Err(RecvTimeoutError::Timeout) => return Err(Error::Silent),
                Err(RecvTimeoutError::Disconnected) => return Err(Error::Ended),
            }
        }
    }

    /// Dials `sessions` subscribers as fast as they come up, at most `concurrency` at once.
    pub fn dial(&mut self, sessions: u32, concurrency: Option<u32>) -> Result<(), Error> {
        self.request(&Command::Dial { sessions, rate: None, concurrency }).map(drop)
    }

    /// Dials `sessions` subscribers at `rate` a second.
    pub fn dial_paced(&mut self, sessions: u32, rate: f64) -> Result<(), Error> {
        self.request(&Command::Dial { sessions, rate: Some(rate), concurrency: None }).map(drop)
    }

    /// Makes every session ping at the same interval. An interval of 0 stops the pings. See [`Command::Ping`].
    pub fn ping_every(&mut self, interval_ms: u64, host: Option<Ipv4Addr>) -> Result<(), Error> {
        self.request(&Command::Ping { interval_ms, host, fast_sessions: 0, fast_interval_us: 0 }).map(drop)
    }

    /// Sets a trigger that fires `delay` after `moment` has occurred `count` more times, and then kills the
    /// process `kill`, if given. See [`Command::Trigger`].
    pub fn arm(
        &mut self,
        moment: ProtocolMilestone,
        count: u64,
        delay: Duration,
        kill: Option<u32>,
    ) -> Result<(), Error> {
        let delay_us = u64::try_from(delay.as_micros()).unwrap_or(u64::MAX);
        let kill = kill.map(|pid| i32::try_from(pid).expect("a process id fits"));
        self.request(&Command::Trigger { moment, count, delay_us, kill }).map(drop)
    }

    pub fn report(&mut self) -> Result<SimulatorReport, Error> {
        match self.request(&Command::Report)? {
            CommandReply::Report(report) => Ok(*report),
            other => Err(Error::Refused(format!("{other:?} for a report"))),
        }
    }

    pub fn sessions(&mut self) -> Result<Vec<SessionReport>, Error> {
        match self.request(&Command::Sessions)? {
            CommandReply::Sessions { sessions } => Ok(sessions),
            other => Err(Error::Refused(format!("{other:?} for sessions"))),
        }
    }

    /// Runs a liveness check of all established tunnels and sessions, with the timeout `within`.
    pub fn check(&mut self, within: Duration) -> Result<LivenessResult, Error> {
        let within_ms = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
        self.request(&Command::Check { within_ms })?;
        match self.wait_event(within + ANSWER_TIMEOUT, |event| matches!(event, Event::Checked(_)))? {
            Event::Checked(checked) => Ok(checked),
            other => unreachable!("unexpected event: {other:?}"),
        }
    }

    /// Waits for an event; others are kept for later.
    pub(crate) fn wait_event(
        &mut self,
        within: Duration,
        wanted: impl Fn(&Event) -> bool,
    ) -> Result<Event, Error> {
        if let Some(index) = self.events.iter().position(&wanted) {
            return Ok(self.events.remove(index).expect("just found"));
        }
        let deadline = Instant::now() + within;
        loop {
            match self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(OutputLine::Event(event)) if wanted(&event) => return Ok(event),
                Ok(OutputLine::Event(event)) => self.events.push_back(event),
                Ok(OutputLine::Answer(CommandReply::Error { text })) => return Err(Error::Refused(text)),
                Ok(OutputLine::Answer(_)) => {}
                Err(RecvTimeoutError::Timeout) => return Err(Error::Silent),
                Err(RecvTimeoutError::Disconnected) => return Err(Error::Ended),
            }
        }
    }

    /// Waits until the report satisfies `done`.
    pub fn wait_until(
        &mut self,
        what: &str,
        within: Duration,
        done: impl Fn(&SimulatorReport) -> bool,
    ) -> Result<SimulatorReport, Error> {
        let deadline = Instant::now() + within;
        loop {
            let polled_at = Instant::now();
            let report = self.report()?;
            let answered_in = polled_at.elapsed();
            if done(&report) {
                return Ok(report);
            }
            if Instant::now() >= deadline {
                return Err(Error::Timeout { what: what.into(), within, report: Box::new(report) });
            }
            std::thread::sleep(POLL_INTERVAL.max(answered_in * PAUSE_FACTOR));
        }
    }

    /// Removes and returns all queued events.
    pub fn take_events(&mut self) -> Vec<Event> {
        while let Ok(line) = self.lines.try_recv() {
            if let OutputLine::Event(event) = line {
                self.events.push_back(event);
            }
        }
        self.events.drain(..).collect()
    }

    /// Returns the PID, or `None` if the simulator is a thread.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }
}

impl Drop for Simulator {
    fn drop(&mut self) {
        let _ = self.commands.write_all(b"{\"command\":\"quit\"}\n");
        if let Some(mut child) = self.child.take() {
            let _ = child.wait();
        }
    }
}

/// Runs a simulator on these streams until it quits. The first input line is a [`LoadGeneratorConfig`] in
/// JSON, and the following lines are commands.
pub fn serve(mut port: CommandStreams) -> io::Result<()> {
    match read_plan(&mut port)? {
        Some(plan) => FleetIoDriver::new(plan, port)?.run(),
        None => Ok(()),
    }
}

/// Like [`serve`], but takes bound sockets.
fn serve_on(mut port: CommandStreams, sockets: Vec<UdpSocket>) -> io::Result<()> {
    match read_plan(&mut port)? {
        Some(plan) => FleetIoDriver::with_sockets(plan, port, sockets)?.run(),
        None => Ok(()),
    }
}

fn read_plan(port: &mut CommandStreams) -> io::Result<Option<LoadGeneratorConfig>> {
    let Some(line) = port.read_line()? else {
        return Ok(None);
    };
    Ok(Some(serde_json::from_str(&line)?))
}
