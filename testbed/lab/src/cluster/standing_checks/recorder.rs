//! The thread that captures the nodes' traffic on the routers and samples the lab's faults. It never queries
//! a daemon.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::meter::TrafficMeter;
use super::timeline::{LabSnapshot, ProcessStatus, Timeline};
use crate::cluster::error::Result;
use crate::cluster::mesh::EmulatedClusterNetwork;
use crate::cluster::radius_relay::RadiusRelay;
use crate::ethernet::VlanPort;
use crate::namespace::Namespace;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// Holds many seconds of traffic, so that a busy machine loses no packet of the capture.
const CAPTURE_BYTES: usize = 64 << 20;
const ETHER_TYPE_AT: usize = 12;
const IPV4: [u8; 2] = [0x08, 0x00];

/// The state of the nodes and the RADIUS server, which the lab updates and the recorder samples.
#[derive(Clone, Debug, Default)]
pub struct FaultRegistry(Arc<Mutex<FaultRegistryState>>);

#[derive(Debug, Default)]
struct FaultRegistryState {
    /// For each member, the parent process's PID (`None` after a clean stop) and the fault directory.
    members: BTreeMap<u8, (Option<u32>, PathBuf)>,
    is_radius_down: bool,
    pinned: Option<u8>,
}

impl FaultRegistry {
    /// Records a RADIUS outage for all nodes. Not needed for outages caused by the relay's `hold`.
    pub fn set_radius_down(&self, is_down: bool) {
        lock(&self.0).is_radius_down = is_down;
    }

    pub(crate) fn set_pinned(&self, node: Option<u8>) {
        lock(&self.0).pinned = node;
    }

    pub(crate) fn set_process(&self, node: u8, pid: Option<u32>, fault_dir: PathBuf) {
        lock(&self.0).members.insert(node, (pid, fault_dir));
    }

    pub(crate) fn remove(&self, node: u8) {
        lock(&self.0).members.remove(&node);
    }

    pub fn sample(&self, partitions: BTreeSet<(u8, u8)>, is_radius_held: bool) -> LabSnapshot {
        let registry = lock(&self.0);
        let mut state = LabSnapshot {
            partitions,
            pinned: registry.pinned,
            is_radius_down: registry.is_radius_down || is_radius_held,
            ..LabSnapshot::default()
        };
        for (node, (pid, fault_dir)) in &registry.members {
            let process =
                pid.map_or(ProcessStatus::Stopped, |pid| daemon_state(pid).unwrap_or(ProcessStatus::Crashed));
            state.members.insert(*node, process);
            state.faulty.extend(fault_dir.exists().then_some(node));
        }
        state
    }
}

/// Returns the state of the daemon, which is the child of the supervising process `parent`.
fn daemon_state(parent: u32) -> Option<ProcessStatus> {
    let children = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).ok()?;
    let pid = children.split_whitespace().next()?.parse().ok()?;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    match stat.rsplit_once(") ")?.1.chars().next()? {
        'Z' | 'X' => None,
        'T' => Some(ProcessStatus::Frozen),
        _ => Some(ProcessStatus::Running(pid)),
    }
}

#[derive(Debug, Default)]
pub(crate) struct LabRecording {
    pub meter: TrafficMeter,
    pub timeline: Timeline,
    ports: Vec<(u8, VlanPort)>,
}

impl LabRecording {
    fn read_ports(&mut self, now: Duration) {
        for (node, port) in &self.ports {
            while let Some(frame) = port.receive() {
                if let Some(packet) = frame.get(ETHER_TYPE_AT..).and_then(|rest| rest.strip_prefix(&IPV4)) {
                    self.meter.count(now, *node, packet);
                }
            }
        }
    }
}

/// Records until it is dropped.
#[derive(Debug)]
pub struct LabRecorder {
    /// All recorded times count from here.
    pub origin: Instant,
    recording: Arc<Mutex<LabRecording>>,
    thread: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl LabRecorder {
    pub(crate) fn start(
        faults: FaultRegistry,
        mesh: &EmulatedClusterNetwork,
        relay: &RadiusRelay,
    ) -> Result<Self> {
        let (origin, recording) = (Instant::now(), Arc::<Mutex<LabRecording>>::default());
        let (cuts, is_held) = (mesh.watch_partitions(), relay.watch_logins_held());
        let (shared, (stop, stopped)) = (recording.clone(), mpsc::channel());
        let thread = std::thread::Builder::new().name("recorder".into()).spawn(move || {
            while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let (mut recording, now) = (lock(&shared), origin.elapsed());
                recording.timeline.record(now, faults.sample(cuts(), is_held()));
                recording.read_ports(now);
            }
        })?;
        Ok(Self { origin, recording, thread: Some((stop, thread)) })
    }

    /// Captures on a router's link to a node.
    pub(crate) fn capture(&self, router: &Namespace, node: u8) -> Result<()> {
        let port = VlanPort::open(router, &format!("n{node}"), None)?;
        port.reserve(CAPTURE_BYTES)?;
        lock(&self.recording).ports.push((node, port));
        Ok(())
    }

    /// Returns the up-to-date recording. Recording pauses while the guard is held.
    pub(crate) fn recording(&self) -> MutexGuard<'_, LabRecording> {
        let mut recording = lock(&self.recording);
        recording.read_ports(self.origin.elapsed());
        recording
    }
}

impl Drop for LabRecorder {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            // A panic has been reported already.
            let _ = thread.join();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics with the lock held")
}
