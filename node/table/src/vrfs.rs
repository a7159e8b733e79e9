//! Follows the VRFs on this host and on the other members, and tells the packet threads how to forward in each.

pub(crate) mod forwarding;
pub(crate) mod reports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use holdfast_api::VrfStatus;
use holdfast_config::Config;
use holdfast_dataplane::TableUpdate;
use holdfast_dataplane::vrf::VrfId;
use holdfast_io::Dataplane;
use holdfast_io::vrf::HostVrfs;
use parking_lot::Mutex;

use forwarding::{Observations, VrfForwarding};

/// The state of the VRFs, which the thread `vrfs` keeps current.
#[derive(Debug, Default)]
pub struct VrfMonitor {
    /// `None` until the host has been set up, and on a node that has never had a VRF.
    pub(crate) host: ArcSwapOption<HostVrfs>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    config: Option<Arc<Config>>,
    seen: Observations,
    /// What the packet threads have.
    sent: BTreeMap<VrfId, VrfForwarding>,
}

impl VrfMonitor {
    /// Must be called before logins use `config`, so that none gets the interface of an earlier VRF with the same ID.
    pub fn configure(&self, config: Arc<Config>, dataplane: &Dataplane) {
        let mut state = self.state.lock();
        state.config = Some(config);
        state.publish(dataplane);
    }

    /// Describes the configured VRFs, and any other in which the cluster has sessions.
    pub fn status(&self, mut in_use: BTreeMap<(VrfId, String), u64>) -> Vec<VrfStatus> {
        let state = self.state.lock();
        let configured = state.sent.iter().filter(|(_, vrf)| vrf.is_configured);
        let mut all = Vec::from_iter(configured.map(|(id, vrf)| VrfStatus {
            name: vrf.name.clone(),
            id: id.0,
            sessions: in_use.remove(&(*id, vrf.name.clone())).unwrap_or(0),
            faults: vrf.faults.clone(),
            relay: vrf.relay.map(|node| node.get()),
        }));
        all.extend(in_use.into_iter().map(|((id, name), sessions)| VrfStatus {
            relay: state.sent.get(&id).filter(|vrf| vrf.name == name).and_then(|vrf| Some(vrf.relay?.get())),
            faults: vec![format!(
                "this node has no [[vrf]] with this name and id = {id}; copy it from another member"
            )],
            name,
            id: id.0,
            sessions,
        }));
        all
    }

    pub(crate) fn observe(&self, seen: Observations, dataplane: &Dataplane) {
        let mut state = self.state.lock();
        if state.seen != seen {
            state.seen = seen;
            state.publish(dataplane);
        }
    }
}

impl State {
    fn publish(&mut self, dataplane: &Dataplane) {
        let Some(config) = &self.config else { return };
        let wanted = forwarding::decide(config, &self.seen);
        for id in BTreeSet::from_iter(wanted.keys().chain(self.sent.keys())) {
            let (old, new) = (self.sent.get(id), wanted.get(id));
            if old != new {
                // This fails only if the packet threads have stopped.
                let _ =
                    dataplane.update(TableUpdate::Vrf(*id, new.and_then(VrfForwarding::entry).map(Arc::new)));
                old.zip(new).into_iter().for_each(log_change);
            }
        }
        self.sent = wanted;
    }
}

fn log_change((old, new): (&VrfForwarding, &VrfForwarding)) {
    let vrf = &new.name;
    for fault in new.faults.iter().filter(|fault| !old.faults.contains(fault)) {
        tracing::warn!(vrf, "{fault}");
    }
    if new.is_configured && new.faults.is_empty() && !old.faults.is_empty() {
        tracing::info!(vrf, "the VRF is up");
    }
}
