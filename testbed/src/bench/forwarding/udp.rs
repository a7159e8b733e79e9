//! Measures the highest UDP packet rate with tolerable loss, and the CPU time per packet.

use std::time::{Duration, Instant};

use holdfast_host::Result;

use super::counter::{InterfaceCounterReader, RxCounts};
use super::cpu::CpuTime;
use super::load::{SendStats, UdpLoad};
use super::rate_search::{RateSearch, SearchResult, SearchStepResult};

/// Packets that arrive later than this after the last send count as lost, so that a large buffer does not
/// look like a fast server.
const GRACE: Duration = Duration::from_millis(10);
/// How often the receive counter is read while the queues drain.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(15);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Durations of the measurement phases.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PhaseDurations {
    pub step: Duration,
    /// Duration of the final run at the rate found, which measures the CPU time per packet.
    pub steady: Duration,
}

/// A load in one direction, and the counter at its destination.
#[derive(Debug)]
pub(crate) struct LoadWithRxCounter<'a> {
    pub load: UdpLoad,
    pub arrivals: &'a InterfaceCounterReader,
    /// Bytes by which a datagram's UDP payload grows in transit. Negative for decapsulation.
    pub growth: i64,
    /// The generator's cores.
    pub cpus: &'a [usize],
}

/// Result of a UDP case.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct UdpResult {
    pub found: SearchResult,
    /// The server's user CPU time per packet at the rate found. `system_ns` is its kernel time, and
    /// `machine_ns` covers the whole machine except the generator's busy-waiting.
    pub user_ns: f64,
    pub system_ns: f64,
    pub machine_ns: f64,
}

impl LoadWithRxCounter<'_> {
    /// Sends the load at one rate. Returns the send totals and the loss.
    pub(super) fn step(&self, rate: f64, time: Duration) -> Result<(SendStats, SearchStepResult)> {
        let before = self.arrivals.read()?;
        let sent = self.load.run(self.cpus, rate, time)?;
        std::thread::sleep(GRACE);
        let arrived = self.arrivals.read()?.since(before);
        let expected = sent.payload as i64 + self.growth * sent.datagrams as i64;
        let loss = 1.0 - arrived.payload() as f64 / expected.max(1) as f64;
        self.wait_until_drained()?;
        let offered = sent.datagrams as f64 / sent.seconds;
        Ok((sent, SearchStepResult { offered, loss: loss.max(0.0) }))
    }

    /// Waits until packets stop arriving.
    fn wait_until_drained(&self) -> Result<RxCounts> {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        let mut last = self.arrivals.read()?;
        loop {
            std::thread::sleep(DRAIN_POLL_INTERVAL);
            let now = self.arrivals.read()?;
            // Ignore occasional control messages.
            if now.packets - last.packets <= 2 || Instant::now() > deadline {
                return Ok(now);
            }
            last = now;
        }
    }

    /// Searches for the highest rate with tolerable loss.
    pub(crate) fn search(&self, times: PhaseDurations) -> Result<SearchResult> {
        // The first step resolves neighbours and warms caches. The throughput under overload gives the search
        // its starting point.
        self.step(1000.0, times.step / 4)?;
        let (_, overload) = self.step(f64::INFINITY, times.step)?;
        let mut search = RateSearch::new(overload.offered * (1.0 - overload.loss) * 0.8);
        while let Some(rate) = search.poll_rate() {
            let (_, step) = self.step(rate, times.step)?;
            search.handle_step(step);
        }
        Ok(search.found())
    }

    /// Searches for the highest rate, then measures the CPU time per packet at that rate.
    pub(crate) fn measure(&self, server: u32, times: PhaseDurations) -> Result<UdpResult> {
        let found = self.search(times)?;
        let before = CpuTime::now(server)?;
        let (sent, _) = self.step(found.rate.max(1000.0), times.steady)?;
        let used = CpuTime::now(server)?.since(before);
        let a_packet = |seconds: f64| seconds * 1e9 / sent.datagrams.max(1) as f64;
        Ok(UdpResult {
            found,
            user_ns: a_packet(used.user),
            system_ns: a_packet(used.system),
            machine_ns: a_packet((used.machine - sent.user_seconds).max(0.0)),
        })
    }
}
