//! Detects a dead peer on an open link with LCP echoes (RFC 1661 §5.8).
//!
//! An Echo-Request is sent when nothing has been received for one interval. The first one is sent at a random
//! time within the first interval, so that 100,000 links restored in one failover do not send their echoes
//! simultaneously.

use std::time::Duration;

use crate::link::LinkConfig;
use crate::random::Random;

/// The action to take when the keepalive timer expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeepaliveAction {
    Nothing,
    SendEcho,
    /// Too many echoes went unanswered.
    Dead,
}

#[derive(Debug, Default)]
pub(crate) struct Keepalive {
    due: Option<Duration>,
    unanswered: u32,
    /// A running liveness check that was requested outside the regular schedule.
    probe: Option<LivenessProbe>,
    /// The time of the last frame from the peer.
    last_rx: Option<Duration>,
    /// Whether the peer has sent a Code-Reject for Echo-Request.
    refused: bool,
}

#[derive(Clone, Copy, Debug)]
struct LivenessProbe {
    /// The peer is declared dead if nothing arrives by this time.
    until: Duration,
    /// The time of the next Echo-Request. Several are sent, because one may be lost.
    again: Duration,
    pause: Duration,
}

/// Number of Echo-Requests per liveness probe.
const PROBE_ECHOES: u32 = 3;

impl Keepalive {
    /// Schedules the first echo when the link opens.
    pub(crate) fn start(&mut self, now: Duration, config: &LinkConfig, random: &mut Random) {
        if self.due.is_some() || self.refused || config.echo_interval.is_zero() {
            return;
        }
        let phase = f64::from(random.word()) / f64::from(u32::MAX);
        self.due = Some(now + config.echo_interval.mul_f64(phase));
    }

    /// Stops the echoes when the link is no longer open.
    pub(crate) fn stop(&mut self) {
        *self = Self { refused: self.refused, ..Self::default() };
    }

    /// Cancels the next regular echo, but not a liveness check.
    pub(crate) fn unschedule(&mut self) {
        self.due = None;
    }

    /// Disables the echoes, because the peer rejects Echo-Request.
    pub(crate) fn disable(&mut self) {
        self.refused = true;
        self.stop();
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        let probe = self.probe.map(|probe| probe.until.min(probe.again));
        self.due.into_iter().chain(probe).min()
    }

    /// Starts an immediate liveness check with the given timeout. The caller sends the first Echo-Request.
    pub(crate) fn probe(&mut self, now: Duration, timeout: Duration) {
        let pause = timeout / PROBE_ECHOES;
        self.probe.get_or_insert(LivenessProbe { until: now + timeout, again: now + pause, pause });
    }

    /// Records a received frame. Any frame shows that the peer is alive.
    pub(crate) fn note_received(&mut self, now: Duration) {
        self.last_rx = Some(now);
        self.unanswered = 0;
        self.probe = None;
    }

    pub(crate) fn handle_timeout(&mut self, now: Duration, config: &LinkConfig) -> KeepaliveAction {
        if let Some(probe) = &mut self.probe {
            if now >= probe.until {
                self.stop();
                return KeepaliveAction::Dead;
            }
            if now >= probe.again {
                probe.again += probe.pause;
                return KeepaliveAction::SendEcho;
            }
        }
        match self.due {
            Some(due) if now >= due => {}
            Some(_) | None => return KeepaliveAction::Nothing,
        }
        // Postpone the echo if a frame arrived within the last interval.
        if let Some(last_rx) = self.last_rx.take().filter(|last_rx| now < *last_rx + config.echo_interval) {
            self.due = Some(last_rx + config.echo_interval);
            return KeepaliveAction::Nothing;
        }
        self.due = Some(now + config.echo_interval);
        if self.unanswered >= config.echo_failures {
            self.due = None;
            return KeepaliveAction::Dead;
        }
        self.unanswered += 1;
        KeepaliveAction::SendEcho
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    fn config() -> LinkConfig {
        LinkConfig { echo_interval: seconds(20), echo_failures: 3, ..LinkConfig::default() }
    }

    #[test]
    fn first_echo_is_jittered_within_the_interval() {
        let mut quarters = [0; 4];
        for seed in 0..400 {
            let mut keepalive = Keepalive::default();
            keepalive.start(seconds(100), &config(), &mut Random::new(seed));
            let after = keepalive.deadline().unwrap() - seconds(100);
            assert!(after <= seconds(20));
            quarters[(after.as_millis() as usize / 5000).min(3)] += 1;
        }
        assert!(quarters.iter().all(|count| *count > 60), "{quarters:?}");
    }

    #[test]
    fn peer_is_dead_after_too_many_unanswered_echoes() {
        let config = config();
        let mut keepalive = Keepalive::default();
        keepalive.start(seconds(0), &config, &mut Random::new(1));
        for want in [
            KeepaliveAction::SendEcho,
            KeepaliveAction::SendEcho,
            KeepaliveAction::SendEcho,
            KeepaliveAction::Dead,
        ] {
            let now = keepalive.deadline().unwrap();
            assert_eq!(keepalive.handle_timeout(now, &config), want);
        }
        assert_eq!(keepalive.deadline(), None);
    }

    #[test]
    fn any_received_frame_postpones_the_next_echo() {
        let config = config();
        let mut keepalive = Keepalive::default();
        keepalive.start(seconds(0), &config, &mut Random::new(1));
        for _ in 0..3 {
            let now = keepalive.deadline().unwrap();
            assert_eq!(keepalive.handle_timeout(now, &config), KeepaliveAction::SendEcho);
        }
        let due = keepalive.deadline().unwrap();
        keepalive.note_received(due - seconds(15));
        assert_eq!(keepalive.handle_timeout(due, &config), KeepaliveAction::Nothing);
        assert_eq!(keepalive.deadline(), Some(due + seconds(5)));
        assert_eq!(keepalive.handle_timeout(due + seconds(5), &config), KeepaliveAction::SendEcho);
    }

    #[test]
    fn an_interval_of_zero_sends_no_echoes() {
        let mut keepalive = Keepalive::default();
        keepalive.start(
            seconds(0),
            &LinkConfig { echo_interval: Duration::ZERO, ..config() },
            &mut Random::new(1),
        );
        assert_eq!(keepalive.deadline(), None);
    }

    #[test]
    fn probe_declares_the_peer_dead_unless_any_frame_arrives() {
        let config = config();
        let mut keepalive = Keepalive::default();
        keepalive.start(seconds(0), &config, &mut Random::new(1));
        let due = keepalive.deadline().unwrap();
        keepalive.probe(seconds(0), Duration::from_millis(3));
        for again in [1, 2] {
            let at = Duration::from_millis(again);
            assert_eq!(keepalive.deadline(), Some(at));
            assert_eq!(
                keepalive.handle_timeout(at, &config),
                KeepaliveAction::SendEcho,
                "the first may be lost"
            );
        }
        assert_eq!(keepalive.deadline(), Some(Duration::from_millis(3)));
        keepalive.note_received(seconds(0));
        assert_eq!(keepalive.deadline(), Some(due), "the deadline is unchanged");
        keepalive.probe(seconds(0), seconds(0));
        assert_eq!(keepalive.handle_timeout(seconds(0), &config), KeepaliveAction::Dead);
        assert_eq!(keepalive.deadline(), None);
    }
}
