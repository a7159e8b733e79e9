//! Tests a login storm: all subscribers reconnect after an outage, and the server answers a few hundred requests per
//! second.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use super::*;

const LINES: u64 = 40_000;
/// The server's time per request, which gives 300 replies per second.
const SERVICE_TIME: Duration = Duration::from_micros(3_333);
/// Capacity of the server's queue (FreeRADIUS's `max_requests`). The excess is dropped.
const SERVER_QUEUE: usize = 16_384;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Dials(u64),
    Serves,
}

/// The state of the simulated subscribers and server.
struct LoginStorm {
    bench: ClientFixture,
    events: BinaryHeap<Reverse<(Duration, Event)>>,
    queue: VecDeque<SentPacket>,
    /// Number of replies that the server has sent.
    answered: u64,
    online: BTreeSet<u64>,
    redials: u64,
    deaths: u64,
}

impl LoginStorm {
    fn next(&mut self) {
        let timer = self.bench.client.poll_timeout();
        let event = self.events.peek().map(|Reverse((at, _))| *at);
        match (timer, event) {
            (Some(timer), event) if event.is_none_or(|event| timer <= event) => {
                self.bench.now = self.bench.now.max(timer);
                let (now, drawn) = (self.bench.now, &mut self.bench.drawn);
                self.bench.client.handle_timeout(now, &mut || pseudo_random(drawn));
                self.bench.drain();
            }
            _ => {
                let Reverse((at, event)) = self.events.pop().expect("events remain while a line is offline");
                self.bench.now = self.bench.now.max(at);
                match event {
                    Event::Dials(line) => self.bench.submit(login_request(line, "bob")).expect("taken"),
                    Event::Serves => self.serve(),
                }
            }
        }
        for output in std::mem::take(&mut self.bench.outputs) {
            self.handle_output(output);
        }
    }

    fn serve(&mut self) {
        let at = self.bench.now + SERVICE_TIME;
        self.events.push(Reverse((at, Event::Serves)));
        if let Some(request) = self.queue.pop_front() {
            self.answered += 1;
            self.bench.reply(&request, Code::ACCESS_ACCEPT, signed);
        }
    }

    fn handle_output(&mut self, output: Output) {
        match output {
            Output::Send { endpoint, socket, octets } => {
                let sent = SentPacket { endpoint, socket, octets };
                // The server ignores retransmissions of a queued request.
                if self.queue.len() < SERVER_QUEUE && !self.queue.contains(&sent) {
                    self.queue.push_back(sent);
                }
            }
            Output::Answered { token, .. } => assert!(self.online.insert(token)),
            Output::Unanswered { token, .. } | Output::Shed { token } => {
                self.redials += 1;
                // The CPE reconnects after 1 to 10 seconds.
                let after = Duration::from_millis(1_000 + token * 7_919 % 9_000);
                self.events.push(Reverse((self.bench.now + after, Event::Dials(token))));
            }
            Output::Changed { to, .. } => self.deaths += u64::from(to != Health::Alive),
            _ => {}
        }
    }
}

/// A pseudo-random generator that covers all byte values, so that jitter takes effect.
fn pseudo_random(drawn: &mut u8) -> [u8; 16] {
    *drawn = drawn.wrapping_mul(5).wrapping_add(113);
    [*drawn; 16]
}

#[test]
fn storm_of_40000_logins_completes_in_200_s_without_wasted_requests() {
    let bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    let began = bench.now;
    let dials = (0..LINES).map(|line| {
        // All lines connect within five seconds, as fast as sessions can be set up.
        let at = began + Duration::from_secs(5).mul_f64(line as f64 / LINES as f64);
        Reverse((at, Event::Dials(line)))
    });
    let mut storm = LoginStorm {
        events: dials.chain([Reverse((began, Event::Serves))]).collect(),
        bench,
        queue: VecDeque::new(),
        answered: 0,
        online: BTreeSet::new(),
        redials: 0,
        deaths: 0,
    };
    while storm.online.len() < usize::try_from(LINES).expect("small") {
        storm.next();
        assert!(storm.bench.now - began < Duration::from_secs(200), "{} are online", storm.online.len());
    }
    assert_eq!(storm.answered, LINES, "no request was wasted");
    assert_eq!(storm.deaths, 0, "the server has always answered");
    let second = &storm.bench.client.servers()[1];
    assert_eq!(second.counts.sent, 0, "the backup server is unused");
}
