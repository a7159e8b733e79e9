//! Pings through the test call's session: one target after another, with three echo requests each.

use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::time::Duration;

use super::icmp::{echo_request, parse_echo_reply};
use super::{ECHOES_PER_TARGET, StepOutcome};

/// The payload size of an echo request in bytes, as in ping(8).
const PAYLOAD: usize = 56;
/// How long to wait for a reply before the next echo request is sent.
const INTERVAL: Duration = Duration::from_secs(1);
/// The delay from address assignment to the first echo request. The other nodes of a cluster learn of the
/// session slightly later, and no real subscriber sends sooner.
const START_DELAY: Duration = Duration::from_millis(200);
/// How long to wait for the reply to the last echo request.
const LAST_REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// The next action that the call must carry out for the pings.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PingAction {
    /// Send this IPv4 packet to the LNS.
    Send(Vec<u8>),
    /// Report the result for one target.
    Done(StepOutcome),
}

/// Pings all targets of one call in sequence.
#[derive(Debug)]
pub(super) struct Pinger {
    own: Ipv4Addr,
    /// The ICMP identifier of our echo requests.
    id: u16,
    /// The remaining targets. The first one is being pinged.
    targets: VecDeque<Ipv4Addr>,
    /// The sequence number of the first echo request to the current target.
    first_sequence: u16,
    /// The send time and round-trip time of each echo request to the current target.
    echoes: Vec<(Duration, Option<Duration>)>,
    /// When the next echo request is due, or when the current target times out.
    due: Duration,
}

impl Pinger {
    pub(super) fn new(
        now: Duration,
        own: Ipv4Addr,
        id: u16,
        targets: impl IntoIterator<Item = Ipv4Addr>,
    ) -> Self {
        Self {
            own,
            id,
            targets: targets.into_iter().collect(),
            first_sequence: 1,
            echoes: Vec::new(),
            due: now + START_DELAY,
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.targets.is_empty()
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        (!self.is_finished()).then_some(self.due)
    }

    /// Handles an IPv4 packet received through the session.
    pub(super) fn handle_packet(&mut self, now: Duration, packet: &[u8]) {
        let ours = |reply: &super::EchoReply| {
            reply.id == self.id
                && reply.destination == self.own
                && Some(&reply.source) == self.targets.front()
        };
        let Some(reply) = parse_echo_reply(packet).filter(ours) else {
            return;
        };
        let index = reply.sequence.wrapping_sub(self.first_sequence);
        if let Some((sent, answer @ None)) = self.echoes.get_mut(usize::from(index)) {
            *answer = Some(now.saturating_sub(*sent));
            if self.echoes.iter().all(|(_, answer)| answer.is_some()) {
                self.due = now;
            }
        }
    }

    /// Returns the next action. Call it after every input until it returns `None`.
    pub(super) fn poll(&mut self, now: Duration) -> Option<PingAction> {
        let target = *self.targets.front().filter(|_| self.due <= now)?;
        let sent = self.echoes.len() as u16;
        if sent == ECHOES_PER_TARGET {
            return Some(PingAction::Done(self.finish(now, target)));
        }
        self.echoes.push((now, None));
        self.due = now + if sent + 1 == ECHOES_PER_TARGET { LAST_REPLY_TIMEOUT } else { INTERVAL };
        let sequence = self.first_sequence.wrapping_add(sent);
        Some(PingAction::Send(echo_request(self.own, target, self.id, sequence, PAYLOAD)))
    }

    fn finish(&mut self, now: Duration, target: Ipv4Addr) -> StepOutcome {
        let answers: Vec<Duration> = self.echoes.drain(..).filter_map(|(_, answer)| answer).collect();
        self.targets.pop_front();
        self.first_sequence = self.first_sequence.wrapping_add(ECHOES_PER_TARGET);
        self.due = now;
        let answered = answers.len() as u16;
        let sum: Duration = answers.into_iter().sum();
        StepOutcome::Ping { target, answered, round_trip: sum.checked_div(answered.into()) }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    const OWN: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 9);
    const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);
    const UNRESPONSIVE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

    /// Runs the pings to completion. `GATEWAY` replies after 5 ms, and other targets do not reply.
    fn run_pings(targets: &[Ipv4Addr]) -> (Vec<StepOutcome>, Duration) {
        let mut now = Duration::ZERO;
        let mut pings = Pinger::new(now, OWN, 7, targets.iter().copied());
        let mut done = Vec::new();
        while let Some(due) = pings.poll_timeout() {
            now = now.max(due);
            match pings.poll(now).expect("it was due") {
                PingAction::Send(packet) if packet[16..20] == GATEWAY.octets() => {
                    now += Duration::from_millis(5);
                    pings.handle_packet(now, &reply_to_echo(packet));
                }
                PingAction::Send(_) => {}
                PingAction::Done(outcome) => done.push(outcome),
            }
        }
        (done, now)
    }

    /// Turns an echo request into its reply. The ICMP type changes from 8 to 0, so the checksum's high byte
    /// increases by 8.
    pub(in crate::call) fn reply_to_echo(mut packet: Vec<u8>) -> Vec<u8> {
        let (source, target) = (packet[12..16].to_vec(), packet[16..20].to_vec());
        packet[12..16].copy_from_slice(&target);
        packet[16..20].copy_from_slice(&source);
        packet[20] = 0;
        let sum = u32::from(u16::from_be_bytes([packet[22], packet[23]])) + 0x0800;
        let sum = (sum & 0xffff) + (sum >> 16);
        packet[22..24].copy_from_slice(&(sum as u16).to_be_bytes());
        packet
    }

    #[test]
    fn reply_triggers_next_ping_and_unresponsive_target_times_out() {
        let (done, elapsed) = run_pings(&[GATEWAY, UNRESPONSIVE]);
        let answered =
            StepOutcome::Ping { target: GATEWAY, answered: 3, round_trip: Some(Duration::from_millis(5)) };
        let silent = StepOutcome::Ping { target: UNRESPONSIVE, answered: 0, round_trip: None };
        assert_eq!(done, [answered, silent]);
        assert_eq!(elapsed, START_DELAY + Duration::from_millis(15) + INTERVAL * 2 + LAST_REPLY_TIMEOUT);
    }

    #[test]
    fn reply_to_another_echo_request_is_ignored() {
        let mut pings = Pinger::new(Duration::ZERO, OWN, 7, [GATEWAY]);
        let Some(PingAction::Send(packet)) = pings.poll(START_DELAY) else {
            panic!("nothing is sent");
        };
        for (own, target, id, sequence) in [
            (OWN, GATEWAY, 8, 1),
            (OWN, GATEWAY, 7, 2),
            (OWN, UNRESPONSIVE, 7, 1),
            (UNRESPONSIVE, GATEWAY, 7, 1),
        ] {
            pings.handle_packet(START_DELAY, &reply_to_echo(echo_request(own, target, id, sequence, 0)));
            assert_eq!(pings.echoes[0].1, None, "{own} {target} {id} {sequence}");
        }
        pings.handle_packet(START_DELAY, &reply_to_echo(packet));
        assert_eq!(pings.echoes[0].1, Some(Duration::ZERO));
    }
}
