//! Tests mass redials at three nodes that share their RADIUS servers. The servers have unlimited queues, and treat
//! each retransmission as a new request. A quiet LAC places two calls per second meanwhile.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use holdfast_lns::entropy::SeededRng;

use super::*;

const NODES: u64 = 3;
/// The lines of the quiet LAC have the numbers from here on.
const QUIET: u64 = 1 << 20;
const SILENT_REALM: &str = "@silent.example";

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

#[derive(Clone)]
struct Redial {
    lines: u64,
    /// The redialling LACs at each node.
    lacs: u64,
    /// The user name of the redialling lines.
    name: String,
    /// The threads of each server. All servers have the same priority.
    threads: Vec<usize>,
    /// A thread's seconds per request, from the time and a random fraction.
    service: fn(f64, f64) -> f64,
    stall: Range<f64>,
    /// The share of the requests that are lost.
    loss: f64,
    /// A CPE hangs up after this many seconds.
    timeout: f64,
    duration: f64,
}

impl Default for Redial {
    fn default() -> Self {
        Self {
            lines: 3_000,
            lacs: 1,
            name: "bob".into(),
            threads: vec![1],
            service: |_, _| 1.0 / 40.0,
            stall: 0.0..0.0,
            loss: 0.0,
            timeout: 30.0,
            duration: 60.0,
        }
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Dial(u64),
    HangUp { line: u64, dialled: Duration },
    Reply { node: usize, endpoint: EndpointId, socket: u16, octets: Vec<u8> },
}

struct Run {
    redial: Redial,
    now: Duration,
    rng: SeededRng,
    nodes: Vec<Client>,
    /// When each thread of each server is free again.
    threads: Vec<BinaryHeap<Reverse<Duration>>>,
    events: BinaryHeap<Reverse<(Duration, Event)>>,
    calls: BTreeMap<u64, (Duration, Arc<()>)>,
    online_at: BTreeMap<u64, f64>,
    unanswered: usize,
}

impl Redial {
    fn run(self) -> Run {
        let node = |_| {
            let (mut client, hosts) = (Client::default(), 1..=self.threads.len() as u8);
            let endpoints = hosts.map(|host| server(host, 1)).collect();
            client.configure(Duration::ZERO, Settings { endpoints, ..Settings::default() });
            client
        };
        let storm = (0..self.lines).map(|line| (line as f64 / self.lines as f64, line));
        let dials =
            storm.chain(self.quiet_calls()).map(|(at, line)| Reverse((seconds(at), Event::Dial(line))));
        let mut run = Run {
            now: Duration::ZERO,
            rng: SeededRng::new(1_u64),
            nodes: (0..NODES).map(node).collect(),
            threads: self.threads.iter().map(|count| vec![Reverse(Duration::ZERO); *count].into()).collect(),
            events: dials.collect(),
            calls: BTreeMap::new(),
            online_at: BTreeMap::new(),
            unanswered: 0,
            redial: self.clone(),
        };
        while run.step().is_some() && run.now < seconds(self.duration) {}
        run
    }

    fn quiet_calls(&self) -> impl Iterator<Item = (f64, u64)> {
        (1..2 * (self.duration as u64 - 5)).map(|number| (number as f64 / 2.0, QUIET + number))
    }
}

impl Run {
    #[track_caller]
    fn assert_rate(&self, period: Range<f64>, least: f64) {
        let logins = self.online_at.values().filter(|at| period.contains(at)).count();
        let rate = logins as f64 / (period.end - period.start);
        assert!(rate >= least, "{rate:.1} logins per second during {period:?}");
    }

    /// Asserts that 95 % of the quiet LAC's calls from this time on are online within 5 s.
    #[track_caller]
    fn assert_quiet_lac_is_served(&self, from: f64) {
        let calls = Vec::from_iter(self.redial.quiet_calls().filter(|(at, _)| *at >= from));
        let is_late = |(at, line): &&(f64, u64)| self.online_at.get(line).is_none_or(|up| up - at > 5.0);
        let late =
            Vec::from_iter(calls.iter().filter(is_late).map(|(at, line)| (at, self.online_at.get(line))));
        assert!(
            20 * late.len() <= calls.len(),
            "{:?} threads, {} LACs: {late:.1?}",
            self.redial.threads,
            self.redial.lacs
        );
    }

    fn step(&mut self) -> Option<()> {
        let event_at = self.events.peek().map(|Reverse((at, _))| *at);
        let next = self.nodes.iter().filter_map(Client::poll_timeout).chain(event_at).min()?;
        self.now = self.now.max(next);
        if event_at == Some(next) {
            match self.events.pop()?.0.1 {
                Event::Dial(line) => self.dial(line),
                Event::HangUp { line, dialled }
                    if self.calls.get(&line).is_some_and(|it| it.0 == dialled) =>
                {
                    self.redial_later(line)
                }
                Event::HangUp { .. } => {}
                Event::Reply { node, endpoint, socket, octets } => {
                    self.nodes[node].handle_reply(self.now, endpoint, socket, &octets)
                }
            }
        }
        for node in 0..self.nodes.len() {
            self.nodes[node].handle_timeout(self.now, &mut || self.rng.next_block());
            while let Some(output) = self.nodes[node].poll_output() {
                self.handle_output(node, output);
            }
        }
        Some(())
    }

    fn dial(&mut self, line: u64) {
        let (lac, name) = match line < QUIET {
            true => (1 + line / NODES % self.redial.lacs, &self.redial.name[..]),
            false => (0, "ada"),
        };
        let wanted = Arc::new(());
        let request = RadiusRequest {
            lac: Some([192, 0, 2, lac as u8].into()),
            wanted: Some(Arc::downgrade(&wanted)),
            ..login_request(token(line, self.now), name)
        };
        self.calls.insert(line, (self.now, wanted));
        self.schedule(self.redial.timeout, Event::HangUp { line, dialled: self.now });
        self.nodes[(line % NODES) as usize]
            .ask(self.now, &mut || self.rng.next_block(), request)
            .expect("taken");
    }

    fn handle_output(&mut self, node: usize, output: Output) {
        self.unanswered += usize::from(matches!(output, Output::Unanswered { .. }));
        let line_of = |sent: u64| {
            Some(sent >> 32).filter(|line| self.calls.get(line).is_some_and(|it| token(*line, it.0) == sent))
        };
        match output {
            Output::Send { endpoint, socket, octets } => {
                self.serve(node, SentPacket { endpoint, socket, octets })
            }
            Output::Answered { token, .. } => line_of(token).into_iter().for_each(|line| {
                self.calls.remove(&line);
                self.online_at.insert(line, self.now.as_secs_f64());
            }),
            Output::Unanswered { token, .. } | Output::Shed { token } => {
                line_of(token).into_iter().for_each(|line| self.redial_later(line))
            }
            Output::Dropped { why, .. } => panic!("a correct reply is reported as invalid: {why}"),
            _ => {}
        }
    }

    fn serve(&mut self, node: usize, request: SentPacket) {
        if request.octets.windows(SILENT_REALM.len()).any(|bytes| bytes == SILENT_REALM.as_bytes()) {
            return;
        }
        let (fraction, SentPacket { endpoint, socket, .. }) = (self.fraction(), request.clone());
        if fraction < self.redial.loss {
            return;
        }
        let mut thread = self.threads[endpoint.0 as usize].peek_mut().expect("a thread");
        let start = self.now.max(thread.0).as_secs_f64();
        let start = if self.redial.stall.contains(&start) { self.redial.stall.end } else { start };
        thread.0 = seconds(start + (self.redial.service)(start, fraction));
        let octets = reply(&request, Code::ACCESS_ACCEPT, SECRET, signed);
        self.events.push(Reverse((thread.0, Event::Reply { node, endpoint, socket, octets })));
    }

    fn redial_later(&mut self, line: u64) {
        self.calls.remove(&line);
        let pause = 2.0 + 4.0 * self.fraction();
        self.schedule(pause, Event::Dial(line));
    }

    fn schedule(&mut self, after: f64, event: Event) {
        self.events.push(Reverse((self.now + seconds(after), event)));
    }

    fn fraction(&mut self) -> f64 {
        self.rng.next_u64() as f64 / u64::MAX as f64
    }
}

fn token(line: u64, dialled: Duration) -> u64 {
    line << 32 | dialled.as_millis() as u64
}

#[test]
fn slow_server_works_at_its_capacity_and_serves_the_quiet_lac() {
    for (capacity, redial) in [
        (40.0, Redial::default()),
        (40.0, Redial { lacs: 67, ..Redial::default() }),
        (40.0, Redial { threads: vec![32], service: |_, random| 0.7 + 0.2 * random, ..Redial::default() }),
        (10.0, Redial { service: |_, _| 0.1, lines: 1_500, duration: 120.0, ..Redial::default() }),
    ] {
        let run = redial.run();
        run.assert_rate(0.0..run.redial.duration, 0.9 * capacity);
        run.assert_quiet_lac_is_served(0.0);
    }
}

#[test]
fn impatient_subscribers_do_not_waste_the_capacity() {
    Redial { timeout: 8.0, ..Redial::default() }.run().assert_rate(20.0..60.0, 36.0);
}

#[test]
fn full_rate_returns_within_15_s_after_a_stall() {
    for stall in [0.0..8.0, 0.0..20.0, 5.0..25.0, 5.0..95.0] {
        let (end, service) = (stall.end, |_, _| 0.01);
        let run = Redial { lines: 4_000, service, stall, duration: end + 25.0, ..Redial::default() }.run();
        run.assert_rate(end + 15.0..end + 25.0, 95.0);
        // The server first works off the requests that have tested it during the stall.
        run.assert_quiet_lac_is_served(1.1 * end);
    }
}

#[test]
fn window_shrinks_when_the_server_slows_down() {
    let service = |at, _| if at < 3.0 { 0.002 } else { 0.025 };
    let run = Redial { lines: 5_000, service, ..Redial::default() }.run();
    run.assert_rate(3.0..60.0, 36.0);
    run.assert_quiet_lac_is_served(20.0);
}

#[test]
fn slow_parallel_server_gets_at_least_256_requests_from_each_node() {
    let parallel = Redial { lines: 12_000, threads: vec![9_000], ..Redial::default() };
    for (latency, from, redial) in [
        (1.0, 0.0, Redial { service: |_, _| 1.0, duration: 10.0, ..parallel.clone() }),
        (3.0, 6.5, Redial { service: |_, _| 3.0, duration: 15.5, ..parallel.clone() }),
        (1.25, 5.0, Redial { service: |_, random| 0.5 + 1.5 * random, duration: 10.0, ..parallel.clone() }),
        (
            1.5,
            0.0,
            Redial {
                service: |_, random| if random < 0.02 { 0.005 } else { 1.5 },
                duration: 15.0,
                ..parallel.clone()
            },
        ),
        (
            1.5,
            15.0,
            Redial { service: |at, _| if at < 0.1 { 0.05 } else { 1.5 }, duration: 24.0, ..parallel },
        ),
    ] {
        let run = redial.run();
        // The mean of the random latencies varies a little.
        run.assert_rate(from..run.redial.duration, 0.98 * (256 * NODES) as f64 / latency);
    }
}

#[test]
fn quiet_lac_does_not_wait_for_the_next_burst_of_replies() {
    Redial { lines: 12_000, threads: vec![9_000], service: |_, _| 3.0, duration: 30.0, ..Redial::default() }
        .run()
        .assert_quiet_lac_is_served(10.0);
}

#[test]
fn login_that_is_lost_after_a_long_wait_is_not_blamed_on_the_server() {
    let run =
        Redial { lines: 12_000, threads: vec![9_000], service: |_, _| 2.0, loss: 0.02, ..Redial::default() }
            .run();
    assert_eq!((run.unanswered, run.online_at.range(..QUIET).count()), (0, 12_000));
}

#[test]
fn servers_of_one_priority_add_up_their_capacity() {
    Redial { threads: vec![1, 4], duration: 13.0, ..Redial::default() }.run().assert_rate(0.0..13.0, 190.0);
}

#[test]
fn realm_that_a_proxy_never_answers_does_not_hold_up_the_others() {
    for lacs in [1, 67] {
        let redial = Redial { name: format!("bob{SILENT_REALM}"), lacs, ..Redial::default() };
        redial.run().assert_quiet_lac_is_served(0.0);
    }
}
