//! The load generator's event loop: runs a [`LacFleet`] with real sockets and a real clock, and reads
//! commands from a control port ([`CommandStreams`], such as standard input).
//!
//! One thread polls the control port and one UDP socket per LAC. After each datagram it sends the replies and
//! checks the triggers, which can kill a node at a chosen protocol event. The kill therefore follows its
//! event immediately.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{setsockopt, sockopt};
use nix::sys::time::TimeSpec;
use nix::unistd::Pid;

use super::fleet::{DatagramToSend, FastPingSettings, LacFleet};
use super::garbage;
use super::impairment::ImpairedLink;
use super::json_messages::{Command, CommandReply, Event, OutputLine, ProtocolMilestone, SimulatorReport};
use super::plan::LoadGeneratorConfig;

/// Requested socket buffer size. Without privileges, the kernel's limit applies.
const SOCKET_BUFFER_SIZE: usize = 16 << 20;
/// Maximum number of datagrams read from one socket in one turn of the loop. On a busy host, all sessions of a LAC
/// ping in each turn. If a turn read fewer replies than that, the LNS's acknowledgements would wait in an ever
/// longer queue, and the LAC would give up its tunnels.
const BATCH: usize = 4_096;
const MAX_DATAGRAM: usize = 65_535;
/// A longer line cannot be a real command, so it stops the simulator.
const MAX_LINE: usize = 1 << 20;

/// The streams on which the simulator reads commands and writes replies and events.
#[derive(Debug)]
pub struct CommandStreams {
    input: File,
    output: File,
    buffer: Vec<u8>,
}

impl CommandStreams {
    pub(crate) fn new(input: OwnedFd, output: OwnedFd) -> Self {
        Self { input: input.into(), output: output.into(), buffer: Vec::new() }
    }

    /// Blocks until a complete line has arrived and returns it.
    pub(crate) fn read_line(&mut self) -> io::Result<Option<String>> {
        loop {
            if let Some(line) = self.take_line() {
                return Ok(Some(line));
            }
            if !self.fill()? {
                return Ok(None);
            }
        }
    }

    /// Reads the available input into the buffer. Returns `false` at the end of the input.
    fn fill(&mut self) -> io::Result<bool> {
        let mut chunk = [0; 4096];
        let count = self.input.read(&mut chunk)?;
        self.buffer.extend_from_slice(&chunk[..count]);
        if self.buffer.len() > MAX_LINE {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "command without an end"));
        }
        Ok(count > 0)
    }

    fn take_line(&mut self) -> Option<String> {
        let end = self.buffer.iter().position(|&octet| octet == b'\n')?;
        let line: Vec<u8> = self.buffer.drain(..=end).collect();
        Some(String::from_utf8_lossy(&line[..end]).into_owned())
    }
}

/// Writes `value` as one line of JSON.
pub(super) fn write_line(output: &mut File, value: &impl serde::Serialize) -> io::Result<()> {
    let mut text = serde_json::to_vec(value).expect("serializable");
    text.push(b'\n');
    output.write_all(&text)
}

/// Fires after a protocol event has occurred a given number of times, and optionally kills a process.
#[derive(Debug)]
struct MilestoneTrigger {
    moment: ProtocolMilestone,
    /// Event count at which the delay starts.
    at: u64,
    delay: Duration,
    kill: Option<i32>,
    /// Time at which to fire. Set when the count is reached.
    due: Option<Duration>,
}

/// A datagram from the LNS: LAC index, source address and payload.
type InboundDatagram = (u16, SocketAddr, Vec<u8>);

/// Connects a [`LacFleet`] to its sockets and the clock.
#[derive(Debug)]
pub(crate) struct FleetIoDriver {
    fleet: LacFleet,
    sockets: Vec<UdpSocket>,
    inbound: ImpairedLink<InboundDatagram>,
    outbound: ImpairedLink<DatagramToSend>,
    origin: Instant,
    triggers: Vec<MilestoneTrigger>,
    port: CommandStreams,
    quit: bool,
}

impl FleetIoDriver {
    /// Binds the LACs' sockets and emits the `Ready` event.
    pub(super) fn new(plan: LoadGeneratorConfig, port: CommandStreams) -> io::Result<Self> {
        let sockets = (0..plan.lacs)
            .map(|lac| bind(plan.source(lac), plan.is_over_ip()))
            .collect::<io::Result<Vec<_>>>()?;
        Self::with_sockets(plan, port, sockets)
    }

    /// Like [`Self::new`], but takes one bound, non-blocking socket per LAC.
    pub(crate) fn with_sockets(
        plan: LoadGeneratorConfig,
        mut port: CommandStreams,
        sockets: Vec<UdpSocket>,
    ) -> io::Result<Self> {
        let sources = sockets.iter().map(UdpSocket::local_addr).collect::<io::Result<Vec<_>>>()?;
        write_line(&mut port.output, &OutputLine::Event(Event::Ready { sources }))?;
        let latency = Duration::from_millis(plan.round_trip_ms) / 2;
        Ok(Self {
            inbound: ImpairedLink::new(plan.impairment, plan.seed.wrapping_add(1)).with_latency(latency),
            outbound: ImpairedLink::new(plan.impairment, plan.seed.wrapping_add(2)).with_latency(latency),
            fleet: LacFleet::new(plan),
            sockets,
            origin: Instant::now(),
            triggers: Vec::new(),
            port,
            quit: false,
        })
    }

    /// Runs until a `Quit` command arrives or the control port is closed.
    pub(super) fn run(&mut self) -> io::Result<()> {
        let mut buffer = vec![0; MAX_DATAGRAM];
        while !self.quit {
            self.handle_timeouts();
            self.flush_outputs()?;
            let (commanded, readable) = self.wait()?;
            if commanded {
                self.handle_commands()?;
            }
            for lac in readable {
                self.receive(lac, &mut buffer)?;
            }
        }
        Ok(())
    }

    fn now(&self) -> Duration {
        self.origin.elapsed()
    }

    fn handle_timeouts(&mut self) {
        let now = self.now();
        while let Some((lac, from, octets)) = self.inbound.take_due(now) {
            self.fleet.handle_datagram(now, lac, from, &octets);
        }
        while let Some(transmit) = self.outbound.take_due(now) {
            send(&self.sockets, &transmit);
        }
        self.fleet.handle_timeout(now);
    }

    /// Sends pending datagrams, fires due triggers and writes pending events.
    fn flush_outputs(&mut self) -> io::Result<()> {
        let now = self.now();
        while let Some(transmit) = self.fleet.poll_transmit() {
            self.outbound.offer(now, transmit, |transmit| send(&self.sockets, &transmit));
        }
        self.fire_triggers()?;
        while let Some(event) = self.fleet.poll_event() {
            write_line(&mut self.port.output, &OutputLine::Event(event))?;
        }
        Ok(())
    }

    fn fire_triggers(&mut self) -> io::Result<()> {
        if self.triggers.is_empty() {
            return Ok(());
        }
        let now = self.now();
        for trigger in &mut self.triggers {
            if trigger.due.is_none() && self.fleet.milestone_count(trigger.moment) >= trigger.at {
                trigger.due = Some(now + trigger.delay);
            }
        }
        let is_due = |trigger: &mut MilestoneTrigger| trigger.due.is_some_and(|due| due <= now);
        let fired: Vec<MilestoneTrigger> = self.triggers.extract_if(.., is_due).collect();
        for trigger in fired {
            if let Some(pid) = trigger.kill {
                self.fleet.mark(now);
                // It does not matter if the process has already exited.
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
            let at_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
            write_line(
                &mut self.port.output,
                &OutputLine::Event(Event::Triggered { moment: trigger.moment, at_ms }),
            )?;
        }
        Ok(())
    }

    /// Waits for input. Returns whether the control port is readable, and the LACs whose sockets are
    /// readable.
    fn wait(&self) -> io::Result<(bool, Vec<u16>)> {
        let mut descriptors = vec![PollFd::new(self.port.input.as_fd(), PollFlags::POLLIN)];
        descriptors.extend(self.sockets.iter().map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)));
        // `poll` has only millisecond resolution. Pings may be 1 ms apart, and a trigger's delay may be
        // shorter.
        match ppoll(&mut descriptors, self.timeout(), None) {
            Ok(_) => {}
            Err(nix::errno::Errno::EINTR) => return Ok((false, Vec::new())),
            Err(error) => return Err(error.into()),
        }
        let is_ready = |descriptor: &PollFd<'_>| descriptor.any().unwrap_or(false);
        let sockets = descriptors[1..].iter().zip(0_u16..);
        let readable = sockets.filter(|(descriptor, _)| is_ready(descriptor)).map(|(_, lac)| lac).collect();
        Ok((is_ready(&descriptors[0]), readable))
    }

    fn timeout(&self) -> Option<TimeSpec> {
        let now = self.now();
        let triggers = self.triggers.iter().filter_map(|trigger| trigger.due).min();
        let links = [self.inbound.poll_timeout(), self.outbound.poll_timeout()];
        let next = [self.fleet.poll_timeout(), triggers].into_iter().chain(links).flatten().min();
        let left = next?.saturating_sub(now);
        // Busy-wait just before a trigger, because the scheduler's wake-ups are too imprecise.
        let soon = triggers.is_some() && left < Duration::from_millis(2);
        Some(TimeSpec::from_duration(if soon { Duration::ZERO } else { left }))
    }

    fn receive(&mut self, lac: u16, buffer: &mut [u8]) -> io::Result<()> {
        for _ in 0..BATCH {
            let (len, from) = match self.sockets[usize::from(lac)].recv_from(buffer) {
                Ok(received) => received,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                // ICMP Port Unreachable while the LNS is briefly down.
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => continue,
                Err(error) => return Err(error),
            };
            let now = self.now();
            // A raw socket delivers the IP header too.
            let start = if self.fleet.plan().is_over_ip() { usize::from(buffer[0] & 0x0f) * 4 } else { 0 };
            let arrival = (lac, from, buffer[start..len].to_vec());
            let fleet = &mut self.fleet;
            self.inbound
                .offer(now, arrival, |(lac, from, octets)| fleet.handle_datagram(now, lac, from, &octets));
            self.flush_outputs()?;
        }
        Ok(())
    }

    fn handle_commands(&mut self) -> io::Result<()> {
        if !self.port.fill()? {
            self.quit = true;
        }
        while let Some(line) = self.port.take_line() {
            let answer = match serde_json::from_str(&line) {
                Ok(command) => self.execute(command),
                Err(error) => CommandReply::Error { text: format!("{error} in {line}") },
            };
            self.flush_outputs()?;
            write_line(&mut self.port.output, &OutputLine::Answer(answer))?;
        }
        Ok(())
    }

    fn execute(&mut self, command: Command) -> CommandReply {
        let now = self.now();
        let fleet = &mut self.fleet;
        match command {
            Command::Dial { sessions, rate, concurrency } => fleet.dial(now, sessions, rate, concurrency),
            Command::DialFrom { from } => fleet.dial_from(now, from),
            Command::HangUp { from, sessions, by } => fleet.hang_up(now, from, sessions, by),
            Command::Close => fleet.close(now),
            Command::Vanish { tunnels } => fleet.drop_tunnels_silently(now, tunnels),
            Command::Ping { interval_ms, host, fast_sessions, fast_interval_us } => {
                let fast = FastPingSettings {
                    sessions: fast_sessions,
                    interval: Duration::from_micros(fast_interval_us),
                };
                fleet.set_ping(now, interval_ms, host, fast);
            }
            Command::Probe { interval_ms, repeat_ms } => {
                fleet.set_probe(now, millis(interval_ms), millis(repeat_ms))
            }
            Command::Mark => fleet.mark(now),
            Command::Impair { impairment } => {
                fleet.set_impairment(impairment);
                self.inbound.set(impairment);
                self.outbound.set(impairment);
            }
            Command::Hold { on } => fleet.set_hold(now, on),
            Command::Hello => fleet.hello(now),
            Command::Check { within_ms } => fleet.start_check(now, Duration::from_millis(within_ms)),
            Command::Trigger { moment, count, delay_us, kill } => {
                let (at, delay) = (fleet.milestone_count(moment) + count, Duration::from_micros(delay_us));
                self.triggers.push(MilestoneTrigger { moment, at, delay, kill, due: None });
            }
            Command::Watch { tunnels } => fleet.watch(tunnels.as_deref()),
            Command::Disarm => self.triggers.clear(),
            Command::Inject { lac, octets } => return self.inject(lac, &octets),
            Command::InjectGarbage { count, seed } => self.inject_garbage(count, seed),
            Command::ResetMeasurements => fleet.reset_measurements(),
            Command::Report => return CommandReply::Report(Box::new(self.report(now))),
            Command::Sessions => return CommandReply::Sessions { sessions: fleet.sessions(now) },
            Command::Quit => self.quit = true,
        }
        CommandReply::Done
    }

    fn report(&self, now: Duration) -> SimulatorReport {
        let dropped = self.inbound.dropped + self.outbound.dropped;
        SimulatorReport { datagrams_dropped: dropped, ..self.fleet.report(now) }
    }

    fn inject(&self, lac: u16, octets: &str) -> CommandReply {
        let Ok(octets) = hex::decode(octets.replace(char::is_whitespace, "")) else {
            return CommandReply::Error { text: "octets are not hexadecimal".into() };
        };
        if usize::from(lac) >= self.sockets.len() {
            return CommandReply::Error { text: format!("there is no LAC {lac}") };
        }
        send(&self.sockets, &DatagramToSend { lac, to: self.fleet.plan().target, octets });
        CommandReply::Done
    }

    fn inject_garbage(&self, count: u32, seed: u64) {
        let to = self.fleet.plan().target;
        for (number, octets) in garbage::datagrams(seed).take(count as usize).enumerate() {
            let lac = (number % self.sockets.len()) as u16;
            send(&self.sockets, &DatagramToSend { lac, to, octets });
        }
    }
}

/// Converts milliseconds to a duration. Zero becomes `None`.
fn millis(time: u64) -> Option<Duration> {
    (time > 0).then(|| Duration::from_millis(time))
}

/// Sends a datagram. A full socket buffer is treated as packet loss.
fn send(sockets: &[UdpSocket], transmit: &DatagramToSend) {
    let _ = sockets[usize::from(transmit.lac)].send_to(&transmit.octets, transmit.to);
}

fn bind(source: SocketAddr, is_over_ip: bool) -> io::Result<UdpSocket> {
    let raw = || {
        let socket = holdfast_io::socket::raw_socket(source)?;
        socket.bind(&source.into()).map(|()| socket.into())
    };
    let socket = if is_over_ip { raw() } else { UdpSocket::bind(source) }
        .map_err(|error| io::Error::new(error.kind(), format!("cannot bind {source}: {error}")))?;
    socket.set_nonblocking(true)?;
    if setsockopt(&socket, sockopt::RcvBufForce, &SOCKET_BUFFER_SIZE).is_err() {
        setsockopt(&socket, sockopt::RcvBuf, &SOCKET_BUFFER_SIZE)?;
    }
    setsockopt(&socket, sockopt::SndBuf, &SOCKET_BUFFER_SIZE)?;
    Ok(socket)
}
