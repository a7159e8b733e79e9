//! Measures the accuracy and CPU cost of rate limits by offering more traffic than the limit.

use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};

use super::cpu::CpuTime;
use super::udp::LoadWithRxCounter;

/// The load starts this long before the measurement, so that the burst allowance is used up and the queue is
/// full.
const WARM_UP: Duration = Duration::from_secs(1);
const MEASUREMENT_TIME: Duration = Duration::from_secs(10);
/// Offered load as a multiple of the limit: a moderate overload.
const OVERLOAD_FACTOR: f64 = 1.3;
const BITS_PER_BYTE: f64 = 8.0;

/// The measured throughput and CPU use.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct MeasuredThroughput {
    /// Throughput of all sessions at the IP layer.
    pub bits_per_second: f64,
    /// CPU use of the server's process, in percent of one core.
    pub server_busy: f64,
}

/// Overloads sessions whose rate limits add up to `allowed` bit/s, with packets of `octets` bytes.
pub(crate) fn measure(
    path: &LoadWithRxCounter<'_>,
    octets: usize,
    allowed: f64,
    server: u32,
) -> Result<MeasuredThroughput> {
    let offered = allowed * OVERLOAD_FACTOR / (octets as f64 * BITS_PER_BYTE);
    path.step(1000.0, Duration::from_millis(100))?;
    std::thread::scope(|scope| {
        let load = scope.spawn(|| path.load.run(path.cpus, offered, WARM_UP + MEASUREMENT_TIME + WARM_UP));
        std::thread::sleep(WARM_UP);
        let (before, used, start) = (path.arrivals.read()?, CpuTime::now(server)?, Instant::now());
        std::thread::sleep(MEASUREMENT_TIME);
        let arrived = path.arrivals.read()?.since(before);
        let seconds = start.elapsed().as_secs_f64();
        let used = CpuTime::now(server)?.since(used);
        let sent = load.join().expect("a generator does not panic")?;
        if (sent.datagrams as f64 / sent.seconds) < offered * 0.97 {
            return Err(Error::unmet(format!("the generator reaches less than {offered:.0} packets/s")));
        }
        let payload = sent.payload as f64 / sent.datagrams as f64 + path.growth as f64;
        let packets = arrived.payload() as f64 / payload;
        Ok(MeasuredThroughput {
            bits_per_second: packets * octets as f64 * BITS_PER_BYTE / seconds,
            server_busy: (used.user + used.system) / seconds * 100.0,
        })
    })
}
