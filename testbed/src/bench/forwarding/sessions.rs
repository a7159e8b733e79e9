//! Sets up the sessions that carry the benchmark load. Simulated LACs dial them, and the load uses the IP
//! addresses and UDP ports of those LACs.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::load_generator::{CallIds, LoadGeneratorConfig, Simulator};
use holdfast_lab::node_config::USER;

use super::steering::LacSockets;
use super::topology::{BenchTopology, CORE, SERVER, lac_address};

/// How long the sessions may take to come up.
const DIAL_TIMEOUT: Duration = Duration::from_secs(120);
/// Added to the timeout for each call, so that 100,000 calls also fit on a busy host.
const TIMEOUT_PER_CALL: Duration = Duration::from_millis(3);
/// Maximum dial attempts per session.
const ATTEMPTS: u32 = 5;
/// Calls in progress at the same time.
const CONCURRENCY: u32 = 200;
/// At most this many ping replies are required to confirm forwarding.
const REQUIRED_PING_REPLIES: usize = 1000;
/// How long the pings may take to be answered.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// The number and type of LACs, tunnels and sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionLayout {
    pub lacs: u16,
    pub tunnels: u32,
    pub sessions: u32,
    /// Whether the sessions also negotiate IPv6.
    pub ipv6: bool,
    /// Whether the tunnels use L2TPv3 over UDP.
    pub is_v3: bool,
}

/// One session that is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Subscriber {
    pub ids: CallIds,
    pub address: Ipv4Addr,
}

/// The established sessions and the simulator that keeps them alive.
#[derive(Debug)]
pub(crate) struct EstablishedSessions {
    pub simulator: Simulator,
    /// One entry per LAC.
    pub sockets: Vec<LacSockets>,
    /// Sorted by subscriber number.
    pub subscribers: Vec<Subscriber>,
    tunnels: u32,
}

impl EstablishedSessions {
    /// Starts a simulator in the LAC namespace, without dialling.
    pub(crate) fn prepare(bed: &BenchTopology, layout: SessionLayout) -> Result<Self> {
        Self::prepare_as(bed, layout, USER)
    }

    /// Like [`Self::prepare`], with a user name in which `%` is replaced by the subscriber's number.
    pub(crate) fn prepare_as(bed: &BenchTopology, layout: SessionLayout, user: &str) -> Result<Self> {
        let bound = bed.lac.enter(|| {
            (0..layout.lacs)
                .map(|lac| LacSockets::bind(lac_address(lac).into()))
                .collect::<std::io::Result<Vec<_>>>()
        })?;
        let sockets = bound.map_err(|source| Error::io("the LACs' sockets", source))?;
        let theirs = sockets
            .iter()
            .map(|lac| lac.simulator.try_clone())
            .collect::<std::io::Result<Vec<UdpSocket>>>()
            .map_err(|source| Error::io("the LACs' sockets", source))?;
        let plan = LoadGeneratorConfig {
            target: SERVER.into(),
            lacs: layout.lacs,
            tunnels: layout.tunnels,
            sessions: layout.sessions,
            ipv6: layout.ipv6,
            l2tpv3: layout.is_v3.then_some(holdfast_lab::caller::v3::Transport::Udp),
            user: user.into(),
            password: USER.into(),
            ..LoadGeneratorConfig::default()
        };
        Ok(Self {
            simulator: Simulator::start_thread_on(&plan, theirs)?,
            sockets,
            subscribers: Vec::new(),
            tunnels: layout.tunnels.min(layout.sessions),
        })
    }

    /// Opens the tunnels one at a time. While a tunnel is being set up, l2tpns treats another SCCRQ from the
    /// same address and port as a retransmission.
    pub(crate) fn open_tunnels(&mut self) -> Result<()> {
        self.call(self.tunnels, 1)
    }

    /// Dials until `sessions` sessions are up, and fetches their IDs and addresses.
    pub(crate) fn dial(&mut self, sessions: u32) -> Result<()> {
        self.call(sessions, CONCURRENCY)?;
        self.fetch_subscribers()
    }

    /// Dials until `sessions` sessions are up, redialling failed calls.
    fn call(&mut self, sessions: u32, concurrency: u32) -> Result<()> {
        let all = u64::from(sessions);
        let mut report = self.simulator.report()?;
        for attempt in 0..ATTEMPTS {
            let missing = all.saturating_sub(report.sessions_open);
            if missing == 0 {
                return Ok(());
            }
            if attempt > 0 {
                eprintln!("    redialling {missing} calls; failures so far: {:?}", report.failures);
            }
            let requested = report.sessions_asked + missing;
            let missing = u32::try_from(missing).expect("the count fits in u32");
            self.simulator.dial(missing, Some(concurrency))?;
            let timeout = DIAL_TIMEOUT + TIMEOUT_PER_CALL * missing;
            report = self.simulator.wait_until("call setup to finish", timeout, |report| {
                report.sessions_asked == requested && report.sessions_pending == 0
            })?;
        }
        expect_that(report.sessions_open == all, || {
            format!("{} of {sessions} sessions came up: {:?}", report.sessions_open, report.failures)
        })
    }

    /// Fetches the established sessions from the simulator.
    fn fetch_subscribers(&mut self) -> Result<()> {
        let lines = self.simulator.sessions()?;
        self.subscribers = lines
            .iter()
            .filter_map(|line| Some(Subscriber { ids: line.ids?, address: line.address? }))
            .collect();
        Ok(())
    }

    /// Checks that the server forwards in both directions, by pinging the core host from the sessions.
    pub(crate) fn expect_forwarding(&mut self) -> Result<()> {
        let before = self.simulator.report()?.pings_answered;
        self.simulator.ping_every(1000, Some(CORE))?;
        // Some pings are lost when very many sessions ping at once.
        let all = self.subscribers.len().min(REQUIRED_PING_REPLIES) as u64;
        let answered = self.simulator.wait_until("answers from the core", PING_TIMEOUT, |report| {
            report.pings_answered >= before + all
        });
        self.simulator.ping_every(0, Some(CORE))?;
        answered.map(drop).map_err(Error::unmet)
    }

    /// Sessions that were lost under the load.
    pub(crate) fn lost(&mut self) -> Result<u64> {
        let report = self.simulator.report()?;
        Ok(report.sessions_lost)
    }

    /// The first `count` subscribers whose call goes through one of the first `lacs` LACs.
    pub(crate) fn first_subscribers(&self, lacs: u16, count: usize) -> Vec<Subscriber> {
        let subscribers = self.subscribers.iter();
        let of_lacs = subscribers.filter(|subscriber| subscriber.ids.lac < lacs);
        of_lacs.take(count).copied().collect()
    }
}
