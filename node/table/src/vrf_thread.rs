//! The thread that sets up the VRFs in the kernel, asks BIRD for their sessions, and reports them to the other members.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender};
use holdfast_cluster::records::Prefix;
use holdfast_config::{Config, VrfConfig};
use holdfast_io::anycast::bird_client::BirdClient;
use holdfast_io::clock;
use holdfast_io::tasks::Task;
use holdfast_io::vrf::{HostVrf, VrfHost};

use crate::RuntimeHandles;
use crate::vrfs::forwarding::Observations;
use crate::vrfs::reports::{self, Inbox, REPORT_INTERVAL, VrfReport};
use holdfast_members::Members;
use holdfast_members::reports::state_of;
use holdfast_members::topics::Topic;

/// The longest time until a change of the configuration, a BGP session or another member is noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The host is also checked this often, because a change of a sysctl sends no notification.
const HOST_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a notification. It collects further changes, and limits the CPU time on a host that keeps changing.
const SETTLE_TIME: Duration = Duration::from_millis(50);

/// The thread ends soon after this is dropped.
#[derive(Debug)]
pub struct VrfThread(#[expect(dead_code, reason = "the thread watches the channel")] Sender<()>);

struct Poller {
    common: RuntimeHandles,
    config: Arc<Config>,
    has_tun: bool,
    host: Option<VrfHost>,
    host_due: Duration,
    bird: Option<BirdClient>,
    inbox: Arc<Inbox>,
    reported: Vec<VrfReport>,
    report_due: Duration,
}

impl VrfThread {
    /// Blocks until the VRFs are set up, because the XDP program needs them before it replaces its predecessor.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(common: RuntimeHandles, has_tun: bool) -> io::Result<Self> {
        let (config, inbox) = (common.config.load_full(), Arc::<Inbox>::default());
        common.vrfs.configure(config.clone(), &common.dataplane);
        if let Some(members) = &common.members {
            members.topics().listen(Topic::Vrfs, inbox.clone());
        }
        let bird =
            config.anycast.as_ref().and_then(|anycast| Some(BirdClient::new(anycast.speaker()?.to_owned())));
        let mut poller = Poller {
            common,
            config,
            has_tun,
            host: None,
            host_due: Duration::ZERO,
            bird,
            inbox,
            reported: Vec::new(),
            report_due: Duration::ZERO,
        };
        poller.poll();
        let (running, stop) = crossbeam_channel::bounded(0);
        Task::essential("vrfs").spawn_thread(move || {
            while stop.recv_timeout(poller.wait()) == Err(RecvTimeoutError::Timeout) {
                poller.poll();
            }
        })?;
        Ok(Self(running))
    }
}

impl Poller {
    fn poll(&mut self) {
        let before = std::mem::replace(&mut self.config, self.common.config.load_full());
        if !Arc::ptr_eq(&before, &self.config) || clock::since_boot() >= self.host_due {
            self.sync_host();
            self.host_due = clock::since_boot() + HOST_INTERVAL;
        }
        let has_bgp = self.config.vrfs.iter().any(|vrf| !vrf.neighbours.is_empty());
        let members = self.common.members.as_deref();
        let reports_of = |members: &Members| self.inbox.current(|node| state_of(members, node));
        let seen = Observations {
            host: self.common.vrfs.host.load_full().unwrap_or_default(),
            connected: self
                .bird
                .as_mut()
                .filter(|_| has_bgp)
                .and_then(|bird| bird.connected_vrfs().ok())
                .unwrap_or_default(),
            members: members.map(reports_of).unwrap_or_default(),
        };
        self.report(&seen);
        self.common.vrfs.observe(seen, &self.common.dataplane);
    }

    /// Waits for a change of the host, and returns how much longer to wait.
    fn wait(&mut self) -> Duration {
        match self.host.as_ref().map(VrfHost::wait_for_change) {
            None => POLL_INTERVAL,
            Some(false) => Duration::ZERO,
            Some(true) => {
                self.host_due = Duration::ZERO;
                SETTLE_TIME
            }
        }
    }

    fn sync_host(&mut self) {
        let (config, host) = (&self.config, &mut self.host);
        if !VrfHost::is_needed(config) {
            return *host = None;
        }
        let mut sync = || {
            let host = match host {
                Some(host) => host,
                None => host.insert(VrfHost::open(config, POLL_INTERVAL)?),
            };
            if self.has_tun {
                return host.sync(config, &self.common.dataplane);
            }
            host.isolate(config)?;
            Err(io::Error::other("this node has no TUN interface"))
        };
        // An operator's concurrent change can make one attempt fail, which must not interrupt all VRFs.
        let state = sync().or_else(|_| sync()).unwrap_or_else(|error| {
            let failed = |vrf: &VrfConfig| HostVrf {
                name: vrf.name.clone(),
                interface: Err(vec![format!("cannot set up the VRFs: {error}")]),
                lacks_carrier: false,
                addresses: BTreeSet::new(),
                vlans: BTreeMap::new(),
            };
            config.vrfs.iter().map(|vrf| (vrf.vrf_id(), failed(vrf))).collect()
        });
        self.common.vrfs.host.store(Some(Arc::new(state)));
    }

    fn report(&mut self, seen: &Observations) {
        let Some(members) = &self.common.members else {
            return;
        };
        let report = |vrf: &VrfConfig| {
            let own = seen.on_host(vrf).into_iter().flat_map(|host| &host.addresses);
            VrfReport {
                id: vrf.id.into(),
                name: vrf.name.clone(),
                is_up: seen.faults(vrf).is_empty() && self.common.dataplane.is_forwarding(),
                hosts: own.chain(&vrf.neighbours).copied().map(Prefix::host).collect(),
            }
        };
        let current = Vec::from_iter(self.config.vrfs.iter().map(report));
        if current != self.reported || clock::since_boot() >= self.report_due {
            reports::encode(&current).for_each(|message| members.peers().broadcast(&message));
            (self.reported, self.report_due) = (current, clock::since_boot() + REPORT_INTERVAL);
        }
    }
}
