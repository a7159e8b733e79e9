//! Emulates the cluster network: a TUN device in each node's namespace, and a user-space switch that can
//! drop, duplicate, delay or partition each direction separately, with seeded randomness.
//!
//! This process owns the devices, so a node's address survives the node's death. The test machines' kernel
//! has no netem.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use holdfast_io::{Tun, TunConfig};
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;

use super::error::{Error, Result};
use crate::load_generator::{ImpairedLink, Impairment};
use crate::namespace::Namespace;

/// The device's name in a node's namespace.
const DEVICE: &str = "mesh";
const MTU: u16 = 1500;
/// Where members listen for each other, TCP and UDP.
pub const PORT: u16 = 1710;
/// Maximum packets read from one device before moving to the next.
const BATCH: usize = 64;
/// How often an idle switch checks for configuration changes.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Offset of the protocol field in an IPv4 header.
const PROTOCOL_AT: usize = 9;
const UDP: u8 = 17;
/// Drops every packet.
const DROP_ALL: Impairment = Impairment { loss: 100.0, duplication: 0.0, reordering: 0.0, delay_ms: 0 };

/// A node's address on this network.
pub fn address(node: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, node)
}

/// The switch; it ends when it is dropped, and the devices with it.
#[derive(Debug)]
pub struct EmulatedClusterNetwork {
    shared: Arc<UserSpaceSwitch>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct UserSpaceSwitch {
    state: Mutex<SwitchState>,
    stop: AtomicBool,
}

#[derive(Debug)]
struct SwitchState {
    seed: u64,
    ports: BTreeMap<u8, Arc<File>>,
    /// Keyed by sending and receiving node.
    links: BTreeMap<(u8, u8), ImpairedLink<Vec<u8>>>,
    /// A node and an IP protocol. Such packets from or to the node are dropped, as by a firewall.
    blocked: Option<(u8, u8)>,
    /// One-way delay of every packet. `in_flight` holds the delayed packets with their arrival time and
    /// receiver.
    latency: Duration,
    in_flight: VecDeque<(Duration, u8, Vec<u8>)>,
}

impl EmulatedClusterNetwork {
    pub(crate) fn start(seed: u64) -> Result<Self> {
        let shared = Arc::new(UserSpaceSwitch {
            state: Mutex::new(SwitchState {
                seed,
                ports: BTreeMap::new(),
                links: BTreeMap::new(),
                blocked: None,
                latency: Duration::ZERO,
                in_flight: VecDeque::new(),
            }),
            stop: AtomicBool::new(false),
        });
        let of_thread = shared.clone();
        let thread = std::thread::Builder::new().name("mesh".into()).spawn(move || of_thread.run())?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Creates a node's TUN device and connects it to the switch.
    pub(crate) fn connect(&self, node: u8, namespace: &Namespace) -> Result<()> {
        let config = TunConfig {
            name: DEVICE.into(),
            address: address(node),
            mtu: MTU,
            routes: vec!["10.77.0.0/24".parse().expect("a prefix")],
            routes6: Vec::new(),
            anycast: Vec::new(),
            offload: false,
        };
        let tun =
            namespace.enter(|| Tun::open(&config, 1))?.map_err(|error| Error::Unmet(error.to_string()))?;
        let queue = tun.into_descriptors().into_iter().next().expect("one queue was requested");
        let mut state = self.shared.lock();
        let others: Vec<u8> = state.ports.keys().copied().collect();
        state.ports.insert(node, Arc::new(File::from(queue)));
        for other in others {
            for pair in [(node, other), (other, node)] {
                let seed = state.seed ^ u64::from(pair.0) << 8 ^ u64::from(pair.1);
                state.links.insert(pair, ImpairedLink::new(Impairment::default(), seed));
            }
        }
        Ok(())
    }

    /// Closes a node's device. An open device would keep the node's namespace alive.
    pub(crate) fn disconnect(&self, node: u8) {
        let mut state = self.shared.lock();
        state.ports.remove(&node);
        state.links.retain(|(from, to), _| *from != node && *to != node);
    }

    /// Impairs every link.
    pub fn impair_all(&self, impairment: Impairment) {
        let mut state = self.shared.lock();
        state.links.values_mut().for_each(|link| link.set(impairment));
    }

    /// Impairs the links that are not partitioned.
    pub fn impair_connected(&self, impairment: Impairment) {
        let mut state = self.shared.lock();
        let uncut = state.links.values_mut().filter(|link| !link.is_cut());
        uncut.for_each(|link| link.set(impairment));
    }

    /// Drops all packets from `node`.
    pub fn drop_from(&self, node: u8) {
        self.set_where(DROP_ALL, |from, _| from == node);
    }

    /// Drops all packets to `node`.
    pub fn drop_to(&self, node: u8) {
        self.set_where(DROP_ALL, |_, to| to == node);
    }

    /// No UDP passes between this node and the others, while TCP does.
    pub fn block_udp(&self, node: u8) {
        self.shared.lock().blocked = Some((node, UDP));
    }

    /// Sets the round-trip time between any two nodes.
    pub fn set_round_trip(&self, time: Duration) {
        self.shared.lock().latency = time / 2;
    }

    /// Removes all impairments and partitions.
    pub fn heal(&self) {
        self.set_round_trip(Duration::ZERO);
        self.shared.lock().blocked = None;
        self.impair_all(Impairment::default());
    }

    /// Returns a function that lists the partitioned (sender, receiver) pairs.
    pub fn watch_partitions(&self) -> impl Fn() -> BTreeSet<(u8, u8)> + use<> {
        let shared = self.shared.clone();
        move || {
            let state = shared.lock();
            let cut = state.links.iter().filter(|(_, link)| link.is_cut());
            cut.map(|(pair, _)| *pair).collect()
        }
    }

    fn set_where(&self, impairment: Impairment, chosen: impl Fn(u8, u8) -> bool) {
        for ((from, to), link) in &mut self.shared.lock().links {
            if chosen(*from, *to) {
                link.set(impairment);
            }
        }
    }
}

impl Drop for EmulatedClusterNetwork {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl UserSpaceSwitch {
    fn lock(&self) -> MutexGuard<'_, SwitchState> {
        self.state.lock().expect("no thread panics with the lock held")
    }

    fn run(&self) {
        let origin = Instant::now();
        let mut buffer = vec![0; usize::from(u16::MAX)];
        while !self.stop.load(Ordering::Relaxed) {
            let (ports, next) = {
                let mut state = self.lock();
                state.deliver_due(origin.elapsed());
                (state.ports.clone(), state.poll_timeout())
            };
            let wait =
                next.map_or(POLL_INTERVAL, |next| next.saturating_sub(origin.elapsed()).min(POLL_INTERVAL));
            let mut descriptors: Vec<_> =
                ports.values().map(|port| PollFd::new(port.as_fd(), PollFlags::POLLIN)).collect();
            // An interrupted poll just ends early.
            let _ = ppoll(&mut descriptors, Some(TimeSpec::from_duration(wait)), None);
            for ((from, port), descriptor) in ports.iter().zip(&descriptors) {
                if descriptor.any() == Some(true) {
                    self.lock().forward(origin.elapsed(), *from, port, &mut buffer);
                }
            }
        }
    }
}

impl SwitchState {
    /// Reads a batch of packets from one node and queues them for delivery.
    fn forward(&mut self, now: Duration, from: u8, mut port: &File, buffer: &mut [u8]) {
        for _ in 0..BATCH {
            // Nothing left, or the namespace is going away.
            let Ok(length) = port.read(buffer) else { return };
            let Some(to) = receiver(&buffer[..length]) else {
                continue;
            };
            let protocol = buffer[PROTOCOL_AT];
            if self.blocked.is_some_and(|(node, blocked)| (node == from || node == to) && blocked == protocol)
            {
                continue;
            }
            let (arrival, in_flight) = (now + self.latency, &mut self.in_flight);
            if let Some(link) = self.links.get_mut(&(from, to)) {
                link.offer(now, buffer[..length].to_vec(), |packet| {
                    in_flight.push_back((arrival, to, packet));
                });
            }
        }
    }

    fn deliver_due(&mut self, now: Duration) {
        for ((_, to), link) in &mut self.links {
            while let Some(packet) = link.take_due(now) {
                self.in_flight.push_back((now + self.latency, *to, packet));
            }
        }
        while let Some((_, to, packet)) = self.in_flight.pop_front_if(|(arrival, ..)| *arrival <= now) {
            deliver(&self.ports, to, &packet);
        }
    }

    fn poll_timeout(&self) -> Option<Duration> {
        let next = self.in_flight.front().map(|(arrival, ..)| *arrival);
        self.links.values().filter_map(ImpairedLink::poll_timeout).chain(next).min()
    }
}

/// Writes a packet to a node's device. It is lost if the kernel's queue is full, as on any network.
fn deliver(ports: &BTreeMap<u8, Arc<File>>, to: u8, packet: &[u8]) {
    if let Some(port) = ports.get(&to) {
        let _ = port.as_ref().write(packet);
    }
}

/// The node that an IPv4 packet is for.
fn receiver(packet: &[u8]) -> Option<u8> {
    let destination: [u8; 4] = packet.get(16..20)?.try_into().ok()?;
    let [.., node] = destination;
    (packet[0] >> 4 == 4 && Ipv4Addr::from(destination) == address(node)).then_some(node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receiver_is_derived_from_the_destination_address() {
        let mut packet = vec![0; 28];
        packet[0] = 0x45;
        packet[16..20].copy_from_slice(&[10, 77, 0, 3]);
        assert_eq!(receiver(&packet), Some(3));
        packet[17] = 78;
        assert_eq!(receiver(&packet), None);
        assert_eq!(receiver(&[0x60; 8]), None);
    }
}
