//! Simulates a link, a client, the line between them and a session table in virtual time.
//!
//! Every step checks that the link's output waits for commits: an NCP Configure-Ack is sent only while the
//! table holds exactly that request, and the client comes up only while the table has the link's row (its
//! stored state).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ppp::frame::Frame;
use holdfast_ppp::packet::{Packet, parse_options};
use holdfast_ppp::{Cause, Link, LinkConfig, Ncp, OpenLink, Output, Secret, Transition, Verdict};
use holdfast_ppp_client::Client;

use crate::fixture::{ACK, IPCP, IPV6CP, LCP, REJECT, REQUEST, ipcp_config, ipv6cp_config, reject, seconds};

const LINE_DELAY: Duration = Duration::from_millis(10);
const RADIUS_DELAY: Duration = Duration::from_millis(50);

/// Decides whether a frame is lost.
pub(crate) type FrameLossFn = Box<dyn FnMut(&[u8]) -> bool>;

/// Loses one frame in `one_in`, as chosen by a xorshift generator.
pub(crate) fn lose_randomly(seed: u64, one_in: u64) -> FrameLossFn {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Box::new(move |_| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.is_multiple_of(one_in)
    })
}

enum ScheduledEvent {
    ToServer(Vec<u8>),
    ToClient(Vec<u8>),
    Verdict(u32, Verdict),
    Accepted(u32, Option<Box<OpenLink>>),
}

pub(crate) struct Simulation {
    pub link: Link,
    pub client: Client,
    pub now: Duration,
    /// How long a commit takes. With `None`, commits never complete.
    pub commit_delay: Option<Duration>,
    pub lose: FrameLossFn,
    /// The committed row in the simulated session table.
    pub row: Option<Box<OpenLink>>,
    pub authentications: u32,
    /// Whether the link may open IPV6CP too.
    pub grants_ipv6: bool,
    pub finished: Option<Cause>,
    pub up: bool,
    pub up6: bool,
    /// The number of times that the client had come up at the last check.
    up_count: u32,
    config: Arc<LinkConfig>,
    seeds: u64,
    events: BTreeMap<(Duration, u64), ScheduledEvent>,
    serial: u64,
}

impl Simulation {
    pub(crate) fn new(config: LinkConfig) -> Self {
        let config = Arc::new(config);
        Self {
            link: Link::start(Duration::ZERO, config.clone(), None, 1),
            client: Client::full("User", "clientPass", 0xc11e_0001),
            now: Duration::ZERO,
            commit_delay: Some(Duration::ZERO),
            lose: Box::new(|_| false),
            row: None,
            authentications: 0,
            grants_ipv6: false,
            finished: None,
            up: false,
            up6: false,
            up_count: 0,
            config,
            seeds: 1,
            events: BTreeMap::new(),
            serial: 0,
        }
    }

    fn schedule(&mut self, delay: Duration, event: ScheduledEvent) {
        self.serial += 1;
        self.events.insert((self.now + delay, self.serial), event);
    }

    /// Simulates a process restart or a failover. Pending commits and authentication results are lost.
    pub(crate) fn restart_link(&mut self) {
        self.seeds += 1;
        self.events
            .retain(|_, event| matches!(event, ScheduledEvent::ToServer(_) | ScheduledEvent::ToClient(_)));
        self.link = match &self.row {
            Some(row) => Link::resume(self.now, self.config.clone(), row, self.seeds),
            None => Link::start(self.now, self.config.clone(), None, self.seeds),
        };
        let open = |ncp| self.row.as_ref().is_some_and(|row| row.ncps.iter().any(|open| open.ncp() == ncp));
        (self.up, self.up6) = (open(Ncp::Ipcp), open(Ncp::Ipv6cp));
        self.exchange();
    }

    pub(crate) fn run_for(&mut self, time: Duration) {
        let until = self.now + time;
        self.exchange();
        loop {
            let next = [
                self.events.keys().next().map(|(at, _)| *at),
                self.link.poll_timeout(),
                self.client.poll_timeout(),
            ];
            let Some(next) = next.into_iter().flatten().min().filter(|next| *next <= until) else {
                self.now = until;
                return;
            };
            self.now = self.now.max(next);
            self.step();
        }
    }

    fn step(&mut self) {
        while let Some(first) = self.events.first_entry().filter(|first| first.key().0 <= self.now) {
            match first.remove() {
                ScheduledEvent::ToServer(octets) => self.link.handle_input(self.now, &octets),
                ScheduledEvent::ToClient(octets) => self.client.handle_input(self.now, &octets),
                ScheduledEvent::Verdict(serial, verdict) => self.link.verdict(self.now, serial, verdict),
                ScheduledEvent::Accepted(serial, row) => {
                    self.row = row;
                    self.link.commit_accepted(self.now, serial);
                }
            }
            self.exchange();
        }
        self.link.handle_timeout(self.now);
        if self.client.poll_timeout().is_some_and(|due| due <= self.now) {
            self.client.handle_timeout(self.now);
        }
        self.exchange();
    }

    /// Handles the outputs of both sides, and checks that no protocol has opened before its commit.
    fn exchange(&mut self) {
        while let Some(output) = self.link.poll_output() {
            self.handle_output(output);
        }
        for octets in std::mem::take(&mut self.client.out) {
            if !(self.lose)(&octets) {
                self.schedule(LINE_DELAY, ScheduledEvent::ToServer(octets));
            }
        }
        if self.client.ups > self.up_count {
            self.up_count = self.client.ups;
            assert!(self.row.is_some(), "the client is up without a committed row");
        }
    }

    fn handle_output(&mut self, output: Output) {
        match output {
            Output::Frame(octets) => {
                self.check_frame(&octets);
                if !(self.lose)(&octets) {
                    self.schedule(LINE_DELAY, ScheduledEvent::ToClient(octets));
                }
            }
            Output::Authenticate { serial, request } => {
                self.authentications += 1;
                let accepted = request.verify(&Secret::new(*b"clientPass"));
                let verdict = match (accepted, request.credential.method()) {
                    (None, Some(_)) => reject(b""),
                    (accepted, _) => Verdict::Accept {
                        ipcp: Some(ipcp_config()),
                        ipv6cp: self.grants_ipv6.then(ipv6cp_config),
                        message: Vec::new(),
                        ms_chap_success: accepted.and_then(|accepted| accepted.ms_chap_success),
                    },
                };
                self.schedule(RADIUS_DELAY, ScheduledEvent::Verdict(serial, verdict));
            }
            Output::Commit { serial, transition } => {
                let row = match transition {
                    Transition::Open(row) => Some(row),
                    Transition::Leave { .. } => None,
                };
                if let Some(delay) = self.commit_delay {
                    self.schedule(delay, ScheduledEvent::Accepted(serial, row));
                }
            }
            Output::Up(Ncp::Ipcp) => self.up = true,
            Output::Down(Ncp::Ipcp) => self.up = false,
            Output::Up(Ncp::Ipv6cp) => self.up6 = true,
            Output::Down(Ncp::Ipv6cp) => self.up6 = false,
            Output::Finished(cause) => self.finished = Some(cause),
            Output::Count(_) | Output::Refused(_) => {}
        }
    }

    fn check_frame(&self, octets: &[u8]) {
        let frame = Frame::parse(octets).unwrap();
        let packet = Packet::parse(frame.information).unwrap();
        if matches!((frame.protocol, packet.code), (LCP | IPCP, REQUEST..=REJECT)) {
            parse_options(packet.data).unwrap();
        }
        if matches!((frame.protocol, packet.code), (IPCP | IPV6CP, ACK)) {
            let row = self.row.as_ref().expect("a Configure-Ack was sent without a committed row");
            let ncp = row.ncps.iter().find(|open| open.ncp().protocol() == frame.protocol);
            assert_eq!(
                ncp.map(|open| open.request_id),
                Some(packet.id),
                "a Configure-Ack was sent for another request"
            );
        }
    }

    /// Dials and waits until the client is up.
    pub(crate) fn dial_in(&mut self) {
        self.client.dial(self.now);
        for _ in 0..30 {
            self.run_for(seconds(1));
            if self.client.is_up() && self.up {
                return;
            }
        }
        panic!("not up after 30 s");
    }
}
