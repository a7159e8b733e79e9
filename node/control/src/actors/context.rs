//! What the actors of one Arbiter share (`ShardContext`) and what the whole node shares (`Shared`).

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::net::IpAddr;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use actix::prelude::*;
use arc_swap::ArcSwap;
use dashmap::DashMap;
use holdfast_cluster::Life;
use holdfast_ppp::{LinkConfig, Seed};
use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};

use super::accept;
use super::relay;
use super::session::SessionActor;
use super::sites::Sites;
use super::stale::StalePackets;
use super::tunnel::TunnelActor;
use crate::aaa::{AttributeCounts, LocalUsers, Policies, Pools, Prefixes, UnknownNames};
use crate::config::Config;
use crate::io::radius::Radius;
use crate::lns::Now;
use crate::lns::admission::{Admission, AdmissionLimits};
use crate::lns::early_frames::EarlyFrames;
use crate::lns::endpoints::Endpoints;
use crate::lns::entropy::Entropy;
use crate::lns::ipv6::dhcp6::Duid;
use crate::lns::redials::Redials;
use crate::lns::timers::TimerTable;
use crate::lns::tunnel::CallRefusal;
use crate::lns::waiting::WAITING_MAX;
use crate::members::handover::Departures;
use crate::messages::ShardSender;
use crate::metrics::Limit;
use crate::table::Common;

/// What the actors of all shards share. What others may use as well is [`Common`], and is read as if it stood here.
#[derive(Debug)]
pub struct Shared {
    /// See there.
    pub common: Common,
    /// Who may dial in, and with what.
    pub subscribers: Subscribers,
    /// Whether a tunnel or a call may come in now.
    pub gate: Arc<Gate>,
    /// The LNSs to which sessions are passed on.
    pub endpoints: Mutex<Endpoints>,
    /// The shards, by number.
    pub shards: Vec<ShardSender>,
    /// Low half of the next life of a reborn tunnel.
    pub next_life: AtomicU32,
    /// Names this process in accounting ids.
    pub incarnation: u64,
}

/// Who may dial in, and with what.
#[derive(Debug)]
pub struct Subscribers {
    /// The users of the configuration.
    pub users: ArcSwap<LocalUsers>,
    /// The way to the RADIUS servers.
    pub radius: Arc<Radius>,
    /// What products are held to.
    pub policies: ArcSwap<Policies>,
    /// Names of products that servers use and nobody here knows.
    pub unknown_names: Mutex<UnknownNames>,
    /// RADIUS attributes that had no effect or caused a rejection.
    pub attribute_counts: Mutex<AttributeCounts>,
    /// Addresses: who has which, what is free.
    pub pools: Arc<Mutex<Pools>>,
    /// IPv6 prefixes: who has which, what is free.
    pub prefixes: Arc<Mutex<Prefixes>>,
    /// Who we are to DHCPv6 clients.
    pub duid: Duid,
    /// Link settings by LAC profile, made once; a reload clears them.
    pub link_configs: DashMap<String, Arc<LinkConfig>>,
}

impl Subscribers {
    /// See the field.
    pub fn unknown_names(&self) -> MutexGuard<'_, UnknownNames> {
        self.unknown_names
            .lock()
            .expect("nothing panics with the names locked")
    }

    /// The counts of RADIUS attributes, locked.
    pub fn attribute_counts(&self) -> MutexGuard<'_, AttributeCounts> {
        self.attribute_counts
            .lock()
            .expect("nothing panics with the counts locked")
    }
}

/// Whether a tunnel or a call may come in now.
#[derive(Debug)]
pub struct Gate {
    /// For unknown peers. Locked for an SCCRQ only.
    pub admission: Arc<Mutex<Admission>>,
    /// New calls and tunnels are refused: the node is being shut down.
    pub closing: AtomicBool,
    /// Lines that dial without end. Locked once a call.
    pub redials: Mutex<Redials>,
    /// Groups that are about to go to another node.
    pub departures: Arc<Departures>,
    /// Whether subscribers could send and receive anything, or nobody minds if they cannot.
    pub carries: bool,
}

/// The caps of the gate for unknown peers.
pub fn admission_limits(config: &Config) -> AdmissionLimits {
    let cap = |value: usize| u32::try_from(value).unwrap_or(u32::MAX);
    AdmissionLimits {
        per_source_rate: config.l2tp.sccrq_rate,
        total_rate: config.l2tp.sccrq_rate.saturating_mul(100),
        half_open_per_source: cap(config.l2tp.half_open_per_source),
        half_open_total: cap(config.l2tp.half_open),
    }
}

impl Deref for Shared {
    type Target = Common;

    fn deref(&self) -> &Common {
        &self.common
    }
}

impl Shared {
    /// Whether the node is being shut down.
    pub fn is_closing(&self) -> bool {
        self.gate.closing.load(Relaxed)
    }

    /// The link settings of a LAC profile.
    pub fn link_config(&self, profile: &str) -> Arc<LinkConfig> {
        if let Some(known) = self.subscribers.link_configs.get(profile) {
            return known.clone();
        }
        let made = accept::link_config(&self.config.load(), profile);
        self.subscribers
            .link_configs
            .insert(profile.to_owned(), made.clone());
        made
    }

    /// Shows the configured bounds among the metrics.
    pub fn publish_limits(&self) {
        let config = self.config.load();
        let l2tp = &config.l2tp;
        let bounds = [
            (Limit::HalfOpen, l2tp.half_open),
            (Limit::HalfOpenPerSource, l2tp.half_open_per_source),
            (Limit::SccrqRate, l2tp.sccrq_rate as usize),
            (Limit::SccrqWaiting, WAITING_MAX),
            (Limit::TableWaiting, accept::TABLE_WAITING_MAX),
            (Limit::ControlWaiting, accept::CONTROL_WAITING_MAX),
            (Limit::Tunnels, l2tp.max_tunnels),
            (Limit::Sessions, l2tp.max_sessions),
            (Limit::SessionsPerTunnel, l2tp.max_sessions_per_tunnel),
        ];
        for (limit, bound) in bounds {
            self.metrics.set_limit(limit, bound as u64);
        }
    }

    /// The LAC at the other end of a tunnel.
    pub fn lac(&self, tunnel: TunnelId) -> Option<IpAddr> {
        self.directory.tunnel(tunnel).map(|tunnel| tunnel.peer.ip())
    }

    /// The shard of a tunnel.
    pub fn shard_of(&self, tunnel: TunnelId) -> &ShardSender {
        &self.shards[tunnel.shard(self.shards.len())]
    }

    /// A life above every earlier one of this epoch.
    /// `None` if another node owns the tunnel.
    pub fn new_life(&self, tunnel: TunnelId) -> Option<Life> {
        let epoch = self.table.published().own_epoch(tunnel.group())?;
        Some(Life::within(epoch, self.next_life.fetch_add(1, Relaxed)))
    }

    /// Why a tunnel of `profile` may take no further call now, if it may not.
    pub fn calls_refused(&self, tunnel: TunnelId, profile: &str) -> Option<CallRefusal> {
        let config = self.config.load();
        // A tunnel keeps the profile that it was born with. One further up may have come since, to send its LAC elsewhere.
        let facts = self.directory.tunnel(tunnel);
        let now = facts.and_then(|facts| config.lac(&facts.host_name, facts.peer.ip()));
        if now.is_some_and(|lac| !lac.allowed) {
            return Some(CallRefusal::NotAllowed);
        }
        let lac = config.lacs.iter().find(|lac| lac.name == profile);
        let profile_limit = lac.and_then(|lac| lac.max_sessions);
        // A switched session needs no TUN device. A call that turns out to be local is cleared after authentication.
        let applies = |why: &CallRefusal| *why != CallRefusal::NoTun || !config.may_switch(profile);
        self.all_calls_refused().find(applies).or_else(|| {
            profile_limit
                .is_some_and(|limit| self.directory.sessions_of_profile(profile) >= limit)
                .then_some(CallRefusal::ProfileSessions)
        })
    }

    /// Why no call may come in now, whichever LAC it is from: all reasons.
    pub fn all_calls_refused(&self) -> impl Iterator<Item = CallRefusal> {
        let max_sessions = self.config.load().l2tp.max_sessions;
        let reasons = [
            (self.is_closing(), CallRefusal::ShuttingDown),
            (!self.gate.carries, CallRefusal::NoTun),
            (self.table.published().reserve_in_use(), CallRefusal::DiskFull),
            (
                self.directory.sessions() >= max_sessions,
                CallRefusal::NodeSessions,
            ),
        ];
        reasons
            .into_iter()
            .filter(|(is_so, _)| *is_so)
            .map(|(_, why)| why)
    }
}

/// Whom a deadline wakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TimerKey {
    /// A tunnel's actor.
    Tunnel(TunnelId),
    /// A session's actor.
    Session(TunnelId, SessionId),
}

/// One per Arbiter, shared by its actors, which run on one thread.
#[derive(Debug)]
pub struct ShardContext {
    /// The node.
    pub shared: Arc<Shared>,
    /// Number of this shard.
    pub index: usize,
    /// Deadlines of all actors of this shard.
    pub timers: RefCell<TimerTable<TimerKey>>,
    /// The tunnels of this shard.
    pub tunnels: RefCell<HashMap<TunnelId, Addr<TunnelActor>>>,
    /// The sessions of this shard's tunnels.
    pub sessions: RefCell<BTreeMap<SessionIds, Addr<SessionActor>>>,
    /// Tunnels of which every subscriber is told that his link is over. What he answers changes nothing.
    pub closing: RefCell<BTreeSet<TunnelId>>,
    /// Tunnels that were born half-open, the oldest first, with the time since boot.
    pub half_open: RefCell<VecDeque<(Duration, TunnelId)>>,
    /// What subscribers say before their sessions are born.
    pub early: RefCell<EarlyFrames>,
    /// When this node became the owner of a group while it ran: since boot, and in table time.
    pub taken: RefCell<HashMap<Group, Now>>,
    /// What waits for an owner.
    pub held: relay::Held,
    /// How long the table last took to accept a change of a tunnel of this shard.
    pub table_took: Cell<Duration>,
    /// About this many packets of admitted tunnels wait for this shard.
    pub backlog: Cell<usize>,
    /// Which of those have waited through a stall.
    pub stale: RefCell<StalePackets>,
    /// Seeds for the cores; itself seeded by the operating system.
    pub entropy: RefCell<Entropy>,
    /// Lines of our own.
    pub sites: RefCell<Sites>,
    /// Messages given to the packet thread since it was last woken.
    pub unsent: Cell<usize>,
}

/// Messages that are given to the packet thread before it is woken in any case, so that it need not wait for all of a long turn.
const UNSENT_MAX: usize = 64;

impl ShardContext {
    /// Nothing is born yet.
    pub fn new(shared: Arc<Shared>, index: usize, seed: Seed) -> Self {
        Self {
            shared,
            index,
            timers: RefCell::default(),
            tunnels: RefCell::default(),
            sessions: RefCell::default(),
            closing: RefCell::default(),
            half_open: RefCell::default(),
            early: RefCell::default(),
            taken: RefCell::default(),
            held: RefCell::default(),
            table_took: Cell::default(),
            backlog: Cell::default(),
            stale: RefCell::default(),
            entropy: RefCell::new(Entropy::new(seed)),
            sites: RefCell::default(),
            unsent: Cell::new(0),
        }
    }

    /// The sessions of a tunnel that have actors.
    pub fn sessions_of(&self, tunnel: TunnelId) -> Vec<SessionIds> {
        let first = (tunnel, SessionId::new(1).expect("1 is not zero"));
        let last = (tunnel, SessionId::new(u16::MAX).expect("0xffff is not zero"));
        let sessions = self.sessions.borrow();
        sessions.range(first..=last).map(|(ids, _)| *ids).collect()
    }

    /// A message was given to the packet thread. It is woken once the actors that have something to do now have done it: on a core
    /// that both threads share, waking it for each message would send them one by one, with two changes of threads for each.
    pub fn wake_soon(self: &Rc<Self>) {
        match self.unsent.replace(self.unsent.get() + 1) {
            0 => {
                let context = self.clone();
                // Runs after all actors that have been told something by now.
                actix::spawn(async move { context.wake() });
            }
            UNSENT_MAX.. => self.shared.dataplane.wake(self.index),
            _ => {}
        }
    }

    fn wake(&self) {
        self.unsent.set(0);
        self.shared.dataplane.wake(self.index);
    }

    /// The clocks now.
    pub fn now(&self) -> Now {
        self.shared.now()
    }

    /// A seed for a core.
    pub fn seed(&self) -> Seed {
        self.entropy.borrow_mut().seed()
    }
}
