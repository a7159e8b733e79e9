//! Test fixture that connects the load generator and the test LNS through a simulated network, in virtual
//! time.

use std::time::Duration;

use holdfast_lab::load_generator::{
    DatagramToSend, Event, ImpairedLink, LacFleet, LivenessResult, LoadGeneratorConfig, SimulatorReport,
};

use crate::lns::{Lns, Reply};

const STEP: Duration = Duration::from_millis(5);
/// One-way delay of a datagram.
const LATENCY: Duration = Duration::from_millis(1);

pub(crate) struct World {
    pub fleet: LacFleet,
    pub lns: Lns,
    pub now: Duration,
    up: ImpairedLink<DatagramToSend>,
    down: ImpairedLink<Reply>,
}

impl World {
    pub(crate) fn new(plan: LoadGeneratorConfig) -> Self {
        Self {
            up: ImpairedLink::new(plan.impairment, plan.seed),
            down: ImpairedLink::new(plan.impairment, plan.seed + 1000),
            lns: Lns::new(plan.seed),
            fleet: LacFleet::new(plan),
            now: Duration::from_secs(1000),
        }
    }

    pub(crate) fn dial(&mut self) {
        let sessions = self.fleet.plan().sessions;
        self.fleet.dial(self.now, sessions, None, Some(100));
    }

    pub(crate) fn report(&self) -> SimulatorReport {
        self.fleet.report(self.now)
    }

    pub(crate) fn check(&mut self) -> LivenessResult {
        while self.fleet.poll_event().is_some() {}
        self.fleet.start_check(self.now, Duration::from_secs(35));
        self.run(Duration::from_secs(36));
        while let Some(event) = self.fleet.poll_event() {
            if let Event::Checked(checked) = event {
                return checked;
            }
        }
        panic!("the liveness check timed out");
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let until = self.now + time;
        while self.now < until {
            self.now += STEP;
            self.fleet.handle_timeout(self.now);
            self.lns.handle_timeout(self.now);
            while let Some(transmit) = self.up.take_due(self.now) {
                self.lns.handle_datagram(self.now, transmit.lac, &transmit.octets);
            }
            while let Some(reply) = self.down.take_due(self.now) {
                self.deliver(reply);
            }
            while self.exchange() {
                self.now += LATENCY;
            }
        }
    }

    /// Delivers the pending datagrams of both sides once. Returns whether there were any.
    fn exchange(&mut self) -> bool {
        let mut busy = false;
        let mut arrived = Vec::new();
        while let Some(transmit) = self.fleet.poll_transmit() {
            self.up.offer(self.now, transmit, |transmit| arrived.push(transmit));
            busy = true;
        }
        for transmit in arrived {
            self.lns.handle_datagram(self.now, transmit.lac, &transmit.octets);
        }
        let mut arrived = Vec::new();
        for reply in self.lns.take_replies() {
            self.down.offer(self.now, reply, |reply| arrived.push(reply));
            busy = true;
        }
        for reply in arrived {
            self.deliver(reply);
        }
        busy
    }

    fn deliver(&mut self, reply: Reply) {
        let target = self.fleet.plan().target;
        self.fleet.handle_datagram(self.now, reply.lac, target, &reply.octets);
    }
}
