//! Measures one-way latency through the server with probes at a fixed rate, with or without background load.
//!
//! One busy-polling thread sends and receives, so that its wake-up time does not affect the result.

use std::net::{SocketAddrV4, UdpSocket};
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use nix::sys::socket::{setsockopt, sockopt};

use super::cases::Direction;
use super::cores;
use super::packet::{data_message, udp};
use super::sessions::{EstablishedSessions, Subscriber};
use super::steering::PROBE_TOS;
use super::topology::{BenchTopology, CORE, PROBE_TARGET, SERVER};

const PROBES_PER_SECOND: u64 = 1000;
/// Initial probes that are excluded from the result.
const WARM_UP: usize = 100;
/// UDP port of the probes. The load does not use it.
const PORT: u16 = 4701;
/// Size of a probe's inner packet.
const PROBE_BYTES: usize = 64;
/// How long to wait for outstanding probes before they count as lost.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// Result of a latency measurement.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct LatencyResult {
    /// Microseconds.
    pub p50: f64,
    pub p99: f64,
    /// Fraction of the probes that were lost.
    pub lost: f64,
    /// Number of probes sent, including the warm-up.
    pub sent: usize,
}

/// The sockets that send and receive the probes.
struct ProbeSockets {
    from: UdpSocket,
    to: SocketAddrV4,
    at: UdpSocket,
    /// Builds the probe with the given sequence number.
    datagram: Box<dyn Fn(u64) -> Vec<u8> + Send>,
}

/// Sends probes for `time` from a thread pinned to `core`.
pub(crate) fn measure(
    bed: &BenchTopology,
    sessions: &EstablishedSessions,
    direction: Direction,
    core: usize,
    time: Duration,
) -> Result<LatencyResult> {
    let sockets = open_probe_path(bed, sessions, direction)?;
    let count = usize::try_from(time.as_millis()).unwrap_or(usize::MAX) * PROBES_PER_SECOND as usize / 1000;
    std::thread::scope(|scope| {
        let thread = scope.spawn(move || {
            cores::pin(&[core])?;
            probe(&sockets, WARM_UP + count)
        });
        let delays = thread.join().expect("a probe does not panic")?;
        Ok(LatencyResult { sent: delays.len(), ..evaluate(&delays[WARM_UP..]) })
    })
}

fn open_probe_path(
    bed: &BenchTopology,
    sessions: &EstablishedSessions,
    direction: Direction,
) -> Result<ProbeSockets> {
    let io = |source| Error::io("the probes' sockets", source);
    let subscriber = *sessions.subscribers.first().ok_or_else(|| Error::unmet("no session is up"))?;
    let lac = &sessions.sockets[usize::from(subscriber.ids.lac)];
    let host = match direction {
        Direction::Up => PROBE_TARGET,
        Direction::Down => CORE,
    };
    let core = bed.core.enter(|| UdpSocket::bind((host, PORT)))?.map_err(io)?;
    setsockopt(&core, sockopt::Ipv4Tos, &i32::from(PROBE_TOS)).map_err(|error| io(error.into()))?;
    core.set_nonblocking(true).map_err(io)?;
    let probe = lac.probe.try_clone().map_err(io)?;
    Ok(match direction {
        Direction::Up => ProbeSockets {
            from: probe,
            to: SERVER,
            at: core,
            datagram: Box::new(move |number| upstream_probe(&subscriber, number)),
        },
        Direction::Down => ProbeSockets {
            from: core,
            to: SocketAddrV4::new(subscriber.address, PORT),
            at: probe,
            // The sequence number comes last, so it also ends the L2TP data message.
            datagram: Box::new(|number| [vec![0; PROBE_BYTES - 36], number.to_be_bytes().to_vec()].concat()),
        },
    })
}

fn upstream_probe(subscriber: &Subscriber, number: u64) -> Vec<u8> {
    let (source, destination) =
        (SocketAddrV4::new(subscriber.address, PORT), SocketAddrV4::new(PROBE_TARGET, PORT));
    let payload = [vec![0; PROBE_BYTES - 36], number.to_be_bytes().to_vec()].concat();
    data_message(&subscriber.ids, &udp(source, destination, PROBE_TOS, PROBE_BYTES, &payload))
}

/// Sends `count` probes and returns the delay of each, or `None` for a lost probe.
fn probe(sockets: &ProbeSockets, count: usize) -> Result<Vec<Option<Duration>>> {
    let io = |source| Error::io("a probe", source);
    let mut sent: Vec<Instant> = Vec::with_capacity(count);
    let mut delays = vec![None; count];
    let mut buffer = [0; 2048];
    let start = Instant::now();
    let end = Duration::from_micros(1_000_000 / PROBES_PER_SECOND) * count as u32 + PROBE_TIMEOUT;
    let mut datagram = (sockets.datagram)(0);
    while start.elapsed() < end {
        let due = start + Duration::from_micros(1_000_000 / PROBES_PER_SECOND) * sent.len() as u32;
        if sent.len() < count && Instant::now() >= due {
            sent.push(Instant::now());
            match sockets.from.send_to(&datagram, sockets.to) {
                Ok(_) => {}
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(io(error)),
            }
            datagram = (sockets.datagram)(sent.len() as u64);
        }
        let length = match sockets.at.recv(&mut buffer) {
            Ok(length) => length,
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
            Err(error) => return Err(io(error)),
        };
        let now = Instant::now();
        let number = buffer[..length].last_chunk().map(|octets| u64::from_be_bytes(*octets));
        let number = number.and_then(|number| usize::try_from(number).ok());
        if let Some((number, sent)) = number.and_then(|number| Some((number, sent.get(number)?))) {
            delays[number].get_or_insert(now - *sent);
        }
    }
    Ok(delays)
}

/// Computes nearest-rank percentiles. A lost probe counts as a delay of `PROBE_TIMEOUT`.
fn evaluate(delays: &[Option<Duration>]) -> LatencyResult {
    let lost = delays.iter().filter(|delay| delay.is_none()).count();
    let mut micros: Vec<f64> =
        delays.iter().map(|delay| delay.unwrap_or(PROBE_TIMEOUT).as_secs_f64() * 1e6).collect();
    micros.sort_by(f64::total_cmp);
    let percentile = |part: f64| {
        let rank = (part * micros.len() as f64).ceil() as usize;
        micros.get(rank.saturating_sub(1)).copied().unwrap_or(0.0)
    };
    LatencyResult {
        p50: percentile(0.5),
        p99: percentile(0.99),
        lost: lost as f64 / delays.len().max(1) as f64,
        sent: delays.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_include_lost_probes() {
        let micros = |micros| Some(Duration::from_micros(micros));
        let mut delays: Vec<_> = (1..=98).map(micros).collect();
        delays.extend([None, None]);
        let latency = evaluate(&delays);
        assert_eq!(latency.p50, 50.0);
        assert_eq!(latency.p99, PROBE_TIMEOUT.as_secs_f64() * 1e6);
        assert_eq!(latency.lost, 0.02);
    }

    #[test]
    fn probe_ends_with_its_sequence_number() {
        let subscriber = Subscriber { ids: super::super::packet::ANY_CALL, address: [100, 64, 0, 2].into() };
        let message = upstream_probe(&subscriber, 0x0102);
        assert_eq!(message.len(), 10 + PROBE_BYTES);
        assert!(message.ends_with(&[0, 0, 0, 0, 0, 0, 1, 2]));
    }
}
