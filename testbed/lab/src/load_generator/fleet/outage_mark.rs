//! Measures outages relative to a mark: a point in time that is set just before a fault is injected into the
//! LNS.

use std::time::Duration;

use super::super::json_messages::OutageReport;
use super::LacFleet;
use super::calls::millis;

/// The start of an outage measurement, and each tunnel's progress since then.
#[derive(Debug)]
pub(crate) struct OutageMeasurement {
    at: Duration,
    sessions: u64,
    /// Indexed like the fleet's tunnels.
    tunnels: Vec<TunnelRecoveryTimes>,
}

/// A tunnel's first HELLO acknowledgement and first new call after the mark.
#[derive(Clone, Copy, Debug, Default)]
struct TunnelRecoveryTimes {
    measures_gap: bool,
    hello_sent: bool,
    answered: Option<Duration>,
    called: bool,
    opened: Option<Duration>,
}

impl OutageMeasurement {
    pub(crate) fn note_hello_sent(&mut self, tunnel: u32, now: Duration) {
        self.tunnels[tunnel as usize].hello_sent |= now >= self.at;
    }

    /// Records a HELLO acknowledgement, but only if a HELLO was sent after the mark. Other acknowledgements
    /// may have been in flight before the fault.
    pub(crate) fn note_hello_answered(&mut self, tunnel: u32, now: Duration) {
        let mark = &mut self.tunnels[tunnel as usize];
        if mark.hello_sent {
            mark.answered.get_or_insert(now);
        }
    }

    pub(crate) fn note_call_placed(&mut self, tunnel: u32) {
        self.tunnels[tunnel as usize].called = true;
    }

    /// Records that a call requested at `requested` has come up.
    pub(crate) fn note_call_opened(&mut self, tunnel: u32, requested: Duration, now: Duration) {
        if requested >= self.at {
            self.tunnels[tunnel as usize].opened.get_or_insert(now);
        }
    }

    fn since(&self, time: Option<Duration>) -> Option<f64> {
        time.map(|time| time.saturating_sub(self.at).as_secs_f64() * 1000.0)
    }
}

impl LacFleet {
    /// Starts a new outage measurement. The sessions that are established now must survive the fault.
    pub fn mark(&mut self, now: Duration) {
        let mut sessions = 0;
        for subscriber in &mut self.subscribers {
            subscriber.past.mark();
            if let Some(call) = &mut subscriber.call {
                call.ping.mark();
                call.marked = call.established;
                sessions += u64::from(call.established);
            }
        }
        let tunnels = (0..self.tunnels.len() as u32).map(|index| TunnelRecoveryTimes {
            measures_gap: self.is_tunnel_up(index) && self.measuring_tunnels().contains(&index),
            ..TunnelRecoveryTimes::default()
        });
        self.mark = Some(OutageMeasurement { at: now, sessions, tunnels: tunnels.collect() });
    }

    pub(super) fn since_mark(&self, now: Duration) -> Option<OutageReport> {
        let mark = self.mark.as_ref()?;
        let gaps = |fast: bool| {
            let sessions = self.subscribers.iter().zip(0..);
            sessions
                .filter(|(subscriber, index)| {
                    let marked = subscriber.call.as_ref().is_some_and(|call| call.marked);
                    marked && self.is_fast(*index) == fast
                })
                .map(|(subscriber, _)| subscriber.pings(now).2.as_secs_f64() * 1000.0)
                .collect()
        };
        let tunnels = mark.tunnels.iter();
        Some(OutageReport {
            at_ms: millis(mark.at),
            sessions_before: mark.sessions,
            control_gaps_ms: tunnels
                .clone()
                .filter(|tunnel| tunnel.measures_gap)
                .map(|tunnel| mark.since(tunnel.answered))
                .collect(),
            new_calls_ms: tunnels
                .filter(|tunnel| tunnel.called)
                .map(|tunnel| mark.since(tunnel.opened))
                .collect(),
            fast_gaps_ms: gaps(true),
            slow_gaps_ms: gaps(false),
        })
    }
}
