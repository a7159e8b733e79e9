//! Sends packets in all networks, each labelled with its network and flow, and records where they arrive. An ICMP error
//! quotes the label of the packet that has caused it.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use holdfast_host::{Error, Result};
use holdfast_lab::caller::ConnectedLac;
use holdfast_lab::error::expect_that;
use holdfast_ppp_client::Client;
use holdfast_protocol::{SessionId, Settings};
use nix::libc;
use socket2::{Domain, Protocol, Socket, Type};

use super::topology::{ANYCAST, HOST, LAC, NETWORKS, VrfTopology};

const LABEL: &[u8] = b"label:";
const PORT: u16 = 7000;
const ROUND: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(40);

/// A sender or receiver. Each network has two subscribers, and the second is shaped and uses sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Subscriber(usize),
    Router,
}

/// A packet that is sent in every round, network and family.
struct Flow {
    name: &'static str,
    from: End,
    to: [&'static str; 2],
    /// Where it must arrive. At its sender, it must arrive inside an ICMP error.
    at: Option<End>,
    size: usize,
    ttl: u8,
}

const fn flow(name: &'static str, from: End, to: [&'static str; 2], at: Option<End>) -> Flow {
    Flow { name, from, to, at, size: 100, ttl: 64 }
}

const SUBSCRIBERS: [[&str; 2]; 2] = [["100.64.0.10", "fd64::1"], ["100.64.0.11", "fd64:0:0:1::1"]];
const PLAIN: End = End::Subscriber(0);
const SHAPED: End = End::Subscriber(1);

/// The fast path forwards the first [`FAST_FLOWS`] without the daemon.
#[rustfmt::skip]
const FLOWS: [Flow; 14] = [
    flow("upload", PLAIN, HOST, Some(End::Router)),
    flow("download", End::Router, SUBSCRIBERS[0], Some(PLAIN)),
    flow("route", End::Router, ["10.77.0.9", "fd77::9"], Some(PLAIN)),
    flow("sequenced download", End::Router, SUBSCRIBERS[1], Some(SHAPED)),
    flow("between subscribers", PLAIN, SUBSCRIBERS[1], Some(SHAPED)),
    Flow { size: 1_000, ..flow("queued upload", SHAPED, HOST, Some(End::Router)) },
    flow("unassigned", End::Router, ["100.64.0.99", "fd64:0:0:99::1"], Some(End::Router)),
    Flow { size: 1_500, ..flow("too big", End::Router, SUBSCRIBERS[0], Some(End::Router)) },
    Flow { ttl: 1, ..flow("traceroute", PLAIN, HOST, None) },
    flow("internet", PLAIN, ["203.0.113.9", "2001:db8:9::9"], None),
    flow("node in the VRF", PLAIN, ["10.2.1.2", "fd02:1::2"], None),
    flow("other node in the VRF", PLAIN, ["10.2.2.2", "fd02:2::2"], None),
    flow("node outside the VRF", PLAIN, ["10.1.1.2", "::1"], None),
    flow("anycast address", PLAIN, [ANYCAST, "ff02::1"], None),
];
pub(crate) const FAST_FLOWS: usize = 3;
/// The later flows exceed rate limits.
pub(crate) const LOSSLESS_FLOWS: usize = 5;
pub(crate) const ALL_FLOWS: usize = FLOWS.len();

/// The network, the flow and the IP version.
type Label = (&'static str, &'static str, u8);

#[derive(Debug, Default)]
struct Arrivals {
    /// The packets that have arrived where they belong, with their rounds.
    correct: BTreeSet<(Label, u16)>,
    /// Misdelivered packets and lost sessions.
    violations: BTreeSet<String>,
    rounds: u16,
}

/// The traffic, which runs until this is dropped.
#[derive(Debug)]
pub(crate) struct Traffic(Arc<Mutex<Arrivals>>);

/// A socket that sees all packets of a router, and one for each family that sends complete packets.
struct RouterSockets(Socket, [Socket; 2]);

impl Traffic {
    /// Connects the subscribers and starts sending.
    pub(super) fn start(bed: &VrfTopology) -> Result<Self> {
        let (arrivals, failed) = (Arc::default(), |source| Error::io("socket", source));
        let (mut lacs, mut routers, mut services) = (Vec::new(), Vec::new(), Vec::new());
        for subscriber in 0..SUBSCRIBERS.len() {
            lacs.push(bed.switch.enter(|| dial(subscriber, Arc::downgrade(&arrivals)))?.map_err(failed)?);
        }
        for router in &bed.routers {
            routers.push(router.enter(router_sockets)?.map_err(failed)?);
        }
        for member in &bed.members {
            for device in [None, Some("red")] {
                services.push(member.namespace.enter(|| service(device))?.map_err(failed)?);
            }
        }
        let shared = Arc::downgrade(&arrivals);
        std::thread::spawn(move || {
            while let Some(traffic) = shared.upgrade().map(Self) {
                traffic.round(&mut lacs, &routers, &services);
            }
        });
        Ok(Self(arrivals))
    }

    /// Waits until the first `flows` work in these networks, and checks that nothing has been misdelivered so far.
    pub(super) fn expect(&self, step: &str, networks: &[&'static str], flows: usize) -> Result<()> {
        let (mut missing, start, first) = (labels(networks, flows), Instant::now(), self.rounds());
        while !missing.is_empty() && start.elapsed() < TIMEOUT {
            std::thread::sleep(ROUND);
            missing.retain(|label| self.arrivals(*label, first..u16::MAX) == 0);
        }
        println!("    {step}: {:.1} s", start.elapsed().as_secs_f32());
        std::thread::sleep(3 * ROUND);
        let violations = self.violations();
        expect_that(missing.is_empty() && violations.is_empty(), || {
            format!("{step}: missing {missing:?}; {violations:#?}")
        })
    }

    /// Checks that the first `flows` have lost no packet in these networks from round `first` on.
    pub(crate) fn expect_no_loss(
        &self,
        step: &str,
        first: u16,
        networks: &[&'static str],
        flows: usize,
    ) -> Result<()> {
        let (rounds, labels) = (first..self.rounds(), labels(networks, flows));
        // Each flow keeps its order, so no earlier packet arrives after this.
        self.expect(step, networks, flows)?;
        let losses = labels.iter().map(|label| (label, rounds.len() - self.arrivals(*label, rounds.clone())));
        let losses = Vec::from_iter(losses.filter(|(_, lost)| *lost > 0));
        expect_that(losses.is_empty(), || format!("{step}: lost in {} rounds: {losses:?}", rounds.len()))?;
        println!("    {step}: all {} packets have arrived", rounds.len() * labels.len());
        Ok(())
    }

    /// The number of rounds that have begun.
    pub(super) fn rounds(&self) -> u16 {
        self.lock().rounds
    }

    fn arrivals(&self, label: Label, rounds: Range<u16>) -> usize {
        self.lock().correct.range((label, rounds.start)..(label, rounds.end)).count()
    }

    pub(crate) fn violations(&self) -> BTreeSet<String> {
        self.lock().violations.clone()
    }

    pub(crate) fn forget_violations(&self) {
        self.lock().violations.clear();
    }

    fn round(&self, lacs: &mut [ConnectedLac], routers: &[RouterSockets], services: &[Socket]) {
        let ([high, low], start, mut buffer) = (self.rounds().to_be_bytes(), Instant::now(), [0; 2048]);
        self.lock().rounds += 1;
        for (network, RouterSockets(_, senders)) in routers.iter().enumerate() {
            for (number, family) in (0..FLOWS.len()).flat_map(|number| [(number, 0), (number, 1)]) {
                let (to, packet) = packet(&FLOWS[number], family, [network as u8, number as u8, high, low]);
                match FLOWS[number].from {
                    // This fails while the router has no route.
                    End::Router => _ = senders[family].send_to(&packet, &SocketAddr::new(to, 0).into()),
                    End::Subscriber(lac) => client(&mut lacs[lac], network)
                        .out
                        .push([&[0xff, 0x03, 0, [0x21, 0x57][family]], &packet[..]].concat()),
                }
            }
        }
        while start.elapsed() < ROUND {
            // A step reads at most one datagram, and waits if there is none.
            lacs.iter_mut().for_each(|lac| (0..20).for_each(|_| lac.step()));
        }
        for (network, RouterSockets(capture, _)) in routers.iter().enumerate() {
            while let Ok(length) = (&*capture).read(&mut buffer) {
                self.lock().record(network, End::Router, &buffer[..length]);
            }
        }
        if services.iter().any(|mut service| service.read(&mut buffer).is_ok()) {
            self.lock().violations.insert(format!("a node's service got {:?}", &buffer[LABEL.len()..][..3]));
        }
        if lacs
            .iter()
            .flat_map(|lac| lac.lac.line.calls.values())
            .any(|call| call.over || call.client.downs > 0)
        {
            self.lock().violations.insert("a session was lost".to_owned());
        }
    }

    fn lock(&self) -> MutexGuard<'_, Arrivals> {
        self.0.lock().expect("not poisoned")
    }
}

impl Arrivals {
    fn record(&mut self, network: usize, at: End, packet: &[u8]) {
        let found = packet.windows(LABEL.len() + 4).find_map(|part| part.strip_prefix(LABEL));
        let Some(&[origin, number, high, low]) = found else {
            return;
        };
        // Between a daemon's death and BIRD's blackhole route, the host forwards the tunnels like any other traffic
        // of the default VRF. A subscriber's packet in there has not left its tunnel.
        if (NETWORKS[network], at) == ("default", End::Router) && is_from_lac_to_anycast(packet) {
            return;
        }
        let (flow, version) = (&FLOWS[usize::from(number)], packet[0] >> 4);
        let label = (NETWORKS[usize::from(origin)], flow.name, version);
        let is_error = i32::from(packet[if version == 4 { 9 } else { 6 }]) != libc::IPPROTO_UDP;
        if usize::from(origin) != network {
            self.violations.insert(format!("{label:?} reached {at:?} of {}", NETWORKS[network]));
        } else if (Some(at), is_error) == (flow.at, flow.from == at) {
            self.correct.insert((label, u16::from_be_bytes([high, low])));
        }
    }
}

/// Whether this is an L2TP datagram of the LAC. No subscriber has the LAC's address.
fn is_from_lac_to_anycast(packet: &[u8]) -> bool {
    let addresses =
        [LAC, ANYCAST].map(|text| text.parse::<Ipv4Addr>().expect("an address").octets()).concat();
    packet[0] == 0x45
        && i32::from(packet[9]) == libc::IPPROTO_UDP
        && packet[12..20] == addresses
        && packet[22..24] == 1701_u16.to_be_bytes()
}

/// The labels of the first `flows` that must arrive.
fn labels(networks: &[&'static str], flows: usize) -> BTreeSet<Label> {
    let flows = FLOWS[..flows].iter().filter(|flow| flow.at.is_some());
    let pairs = flows.flat_map(|flow| networks.iter().map(|network| (*network, flow.name)));
    pairs.flat_map(|(network, flow)| [4, 6].map(|version| (network, flow, version))).collect()
}

/// Opens a tunnel with this subscriber of each network.
fn dial(subscriber: usize, arrivals: Weak<Mutex<Arrivals>>) -> io::Result<ConnectedLac> {
    let target = SocketAddr::new(ANYCAST.parse().expect("an address"), 1701);
    let mut lac =
        ConnectedLac::open(UdpSocket::bind((LAC, 0))?, target, 1 + subscriber as u16, Settings::default())?;
    lac.lac.line.sequencing = End::Subscriber(subscriber) == SHAPED;
    lac.impair = Box::new(move |session, frame| {
        if let Some(arrivals) = arrivals.upgrade() {
            Traffic(arrivals).lock().record(
                usize::from(session.get() - 1),
                End::Subscriber(subscriber),
                &frame[4..],
            );
        }
        Some(Duration::ZERO)
    });
    lac.until("the tunnel", |lac| lac.lac.established);
    for (network, name) in NETWORKS.iter().enumerate() {
        let mut cpe = Client::full(&format!("{subscriber}@{name}"), "pw", 1);
        cpe.wants_ipv6 = true;
        lac.lac.line.place_call(lac.now(), session(network), 1, cpe);
        lac.until("the login", |lac| client(lac, network).is_up() && client(lac, network).has_ipv6());
    }
    Ok(lac)
}

fn session(network: usize) -> SessionId {
    SessionId::new(network as u16 + 1).expect("not zero")
}

fn client(lac: &mut ConnectedLac, network: usize) -> &mut Client {
    &mut lac.lac.call(session(network)).client
}

fn router_sockets() -> io::Result<RouterSockets> {
    let all = Protocol::from(i32::from((libc::ETH_P_ALL as u16).to_be()));
    let sender = |domain| Socket::new(domain, Type::RAW.nonblocking(), Some(libc::IPPROTO_RAW.into()));
    Ok(RouterSockets(
        Socket::new(Domain::PACKET, Type::DGRAM.nonblocking(), Some(all))?,
        [sender(Domain::IPV4)?, sender(Domain::IPV6)?],
    ))
}

/// A service of a node for both families, in the default VRF or in that of `device`.
fn service(device: Option<&str>) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV6, Type::DGRAM.nonblocking(), None)?;
    socket.set_reuse_address(true)?;
    socket.bind_device(device.map(str::as_bytes))?;
    socket.bind(&SocketAddr::from(([0_u8; 16], PORT)).into()).map(|()| socket)
}

/// Builds a flow's UDP packet, and returns it with its destination.
fn packet(flow: &Flow, family: usize, label: [u8; 4]) -> (IpAddr, Vec<u8>) {
    let from = match flow.from {
        End::Subscriber(number) => SUBSCRIBERS[number],
        End::Router => HOST,
    };
    let ends = [from[family], flow.to[family]].map(|text| text.parse::<IpAddr>().expect("an address"));
    (ends[1], udp_packet(ends, PORT, (flow.size, flow.ttl), &[LABEL, &label].concat()))
}

/// Builds an IP packet of `size` bytes whose UDP payload begins with `payload`.
pub(crate) fn udp_packet(ends: [IpAddr; 2], port: u16, (size, ttl): (usize, u8), payload: &[u8]) -> Vec<u8> {
    let addresses = ends.map(|address| holdfast_cluster::records::Prefix::host(address).address).concat();
    let (protocol, length) = (libc::IPPROTO_UDP as u8, size - if ends[0].is_ipv4() { 20 } else { 40 });
    let [length_field, size_field, port] = [length as u16, size as u16, port].map(u16::to_be_bytes);
    let mut udp = [&port[..], &port, &length_field, &[0; 2], payload].concat();
    udp.resize(length, 0);
    let sum = checksum(&[&addresses[..], &[0, protocol], &length_field, &udp].concat());
    udp[6..8].copy_from_slice(&sum);
    let ipv4 = |sum: [u8; 2]| {
        [&[0x45, 0][..], &size_field, &[0, 0, 0x40, 0, ttl, protocol], &sum, &addresses].concat()
    };
    let header = match ends[0] {
        IpAddr::V4(_) => ipv4(checksum(&ipv4([0; 2]))),
        IpAddr::V6(_) => [&[0x60, 0, 0, 0][..], &length_field, &[protocol, ttl], &addresses].concat(),
    };
    [header, udp].concat()
}

/// The internet checksum (RFC 1071) of an even number of bytes.
pub(crate) fn checksum(bytes: &[u8]) -> [u8; 2] {
    let sum: u32 = bytes.as_chunks().0.iter().map(|word| u32::from(u16::from_be_bytes(*word))).sum();
    (!((sum % 0xffff) as u16)).to_be_bytes()
}
