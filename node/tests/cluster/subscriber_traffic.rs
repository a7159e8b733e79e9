//! Tests that send a subscriber's data and LCP echoes to every node, as an ECMP router does regardless of
//! ownership.
//!
//! The nodes have no TUN interfaces, so they answer pings to the gateway address themselves. Each reply is a
//! downstream packet that enters the cluster at the node that got the ping.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use etherparse::PacketBuilder;
use holdfast_host::process::Process;
use holdfast_host::wait;
use holdfast_lab::caller::ScriptedLac;
use holdfast_protocol::{Secret, SessionId, Settings};
use nix::sys::signal::Signal;

use crate::fixture::{TestCluster, member};

/// The first address of the pool.
const GATEWAY: [u8; 4] = [100, 64, 0, 1];
/// The serial number of the LAC's only call. It is also the subscriber's user name and magic number.
const SUBSCRIBER: u32 = 1 << 8 | 1;
/// The number of ping replies that each node must deliver.
const PINGS: usize = 50;

const IPV4: [u8; 4] = [0xff, 3, 0, 0x21];
const LCP: [u8; 4] = [0xff, 3, 0xc0, 0x21];

/// A LAC with one call, whose subscriber sends pings.
pub(crate) struct PingingLac {
    socket: UdpSocket,
    lac: ScriptedLac,
    started: Instant,
    /// The node that receives the LAC's control messages and the subscriber's PPP.
    pub node: SocketAddr,
    /// If set, the node that receives the subscriber's PPP instead, because routers may split a tunnel's
    /// packets.
    ppp_node: Option<SocketAddr>,
    /// Disables the subscriber's retransmissions.
    no_retransmit: bool,
    /// Drops the subscriber's PPP control frames in both directions.
    pub drops_ppp: bool,
    /// The next Ns for upstream data messages, if the LAC requires sequencing.
    next_ns: u16,
    /// How often each Ns was received in downstream data messages.
    ns_counts: BTreeMap<u16, u32>,
    /// ICMP sequence numbers of pings that were answered.
    answered: BTreeSet<u16>,
    next_ping: u16,
    /// Identifiers of LCP Echo-Replies.
    echoes: BTreeSet<u8>,
}

impl PingingLac {
    /// Places a call at a node, and waits until the subscriber is online.
    pub(crate) fn dial(cluster: &TestCluster, node: u8, sequencing: bool) -> Self {
        let mut line = Self::new(cluster, node, sequencing);
        line.until("the subscriber is online", Self::is_online);
        line
    }

    fn new(cluster: &TestCluster, node: u8, sequencing: bool) -> Self {
        let socket = UdpSocket::bind((cluster.address(0), 0)).expect("a loopback address");
        socket.set_read_timeout(Some(Duration::from_millis(5))).expect("a timeout");
        let settings = Settings { secret: Some(Secret::new(b"hunter2")), ..Settings::default() };
        let own = socket.local_addr().expect("it is bound");
        let mut lac = ScriptedLac::new(Duration::ZERO, own, 1, 1, settings);
        lac.line.sequencing = sequencing;
        Self {
            socket,
            lac,
            started: Instant::now(),
            node: l2tp_address(cluster, node),
            ppp_node: None,
            no_retransmit: false,
            drops_ppp: false,
            next_ns: 0,
            ns_counts: BTreeMap::new(),
            answered: BTreeSet::new(),
            next_ping: 0,
            echoes: BTreeSet::new(),
        }
    }

    /// Keeps the LAC running until `done` returns true.
    #[track_caller]
    pub(crate) fn until(&mut self, what: &str, mut done: impl FnMut(&Self) -> bool) {
        wait::until(what, || {
            self.poll();
            done(self)
        });
    }

    fn is_online(&self) -> bool {
        self.lac.line.calls.values().any(|call| call.client.is_up())
    }

    /// Whether the subscriber's restart timer has expired.
    fn is_overdue(&self) -> bool {
        let mut timers = self.lac.line.calls.values().filter_map(|call| call.client.poll_timeout());
        timers.any(|at| at <= self.started.elapsed())
    }

    pub(crate) fn poll(&mut self) {
        let mut buffer = [0; 2048];
        // An error is a timeout, or an ICMP error from a killed node.
        if let Ok((length, _)) = self.socket.recv_from(&mut buffer) {
            self.receive(&buffer[..length]);
        }
        let now = self.started.elapsed();
        self.lac.line.connection.handle_timeout(now);
        self.lac.process_events(now);
        while let Some(datagram) = self.lac.line.connection.poll_transmit(now) {
            self.send(self.node, &datagram);
        }
        let mut frames = Vec::new();
        for call in self.lac.line.calls.values_mut().filter(|_| !self.drops_ppp) {
            if !self.no_retransmit {
                call.client.handle_timeout(now);
            }
            frames.append(&mut call.client.out);
        }
        for frame in frames {
            self.send_frame(self.ppp_node.unwrap_or(self.node), &frame);
        }
    }

    fn receive(&mut self, datagram: &[u8]) {
        let now = self.started.elapsed();
        if datagram[0] & 0x80 != 0 {
            return self.lac.handle_input(now, datagram);
        }
        assert_eq!(datagram[0] & 0x08 != 0, self.lac.line.sequencing, "{datagram:02x?}");
        let session = u16::from_be_bytes([datagram[4], datagram[5]]);
        let frame = if self.lac.line.sequencing {
            let ns = u16::from_be_bytes([datagram[6], datagram[7]]);
            *self.ns_counts.entry(ns).or_default() += 1;
            &datagram[10..]
        } else {
            &datagram[6..]
        };
        match frame.split_at_checked(4) {
            Some((header, packet)) if header == IPV4 => {
                self.answered.insert(u16::from_be_bytes([packet[26], packet[27]]));
            }
            Some((header, packet)) if header == LCP && packet[0] == 10 => {
                self.echoes.insert(packet[1]);
            }
            _ if self.drops_ppp => {}
            _ => {
                let session = SessionId::new(session).expect("a session of ours");
                self.lac.call(session).client.handle_input(now, frame);
            }
        }
    }

    /// Sends a datagram and ignores errors, because the node may have been killed.
    fn send(&self, node: SocketAddr, datagram: &[u8]) {
        let _ = self.socket.send_to(datagram, node);
    }

    fn send_frame(&mut self, node: SocketAddr, frame: &[u8]) {
        let peer = self.lac.first().peer.expect("the call was answered");
        let tunnel = self.lac.line.connection.peer().tunnel;
        let tunnel = tunnel.expect("the tunnel is up").get().to_be_bytes();
        let mut datagram = vec![0, 2, tunnel[0], tunnel[1]];
        datagram.extend(peer.get().to_be_bytes());
        if self.lac.line.sequencing {
            datagram[0] = 0x08;
            datagram.extend(self.next_ns.to_be_bytes());
            datagram.extend([0, 0]);
            self.next_ns = self.next_ns.wrapping_add(1);
        }
        datagram.extend(frame);
        self.send(node, &datagram);
    }

    /// Sends a ping to the gateway through `node`, and returns its sequence number.
    fn ping(&mut self, node: SocketAddr) -> u16 {
        let address = self.lac.first().client.address().octets();
        self.next_ping += 1;
        let mut frame = IPV4.to_vec();
        PacketBuilder::ipv4(address, GATEWAY, 64)
            .icmpv4_echo_request(1, self.next_ping)
            .write(&mut frame, b"ping")
            .expect("writing to a Vec");
        self.send_frame(node, &frame);
        self.next_ping
    }

    /// Sends one ping through each of these nodes. Returns how many pings were sent and answered so far.
    pub(crate) fn ping_once(&mut self, cluster: &TestCluster, nodes: &[u8]) -> [u64; 2] {
        for node in nodes {
            if self.is_online() {
                self.ping(l2tp_address(cluster, *node));
            }
            self.poll();
        }
        self.poll();
        [self.next_ping.into(), self.answered.len() as u64]
    }

    /// Whether the LNS has cleared the call.
    pub(crate) fn is_cleared(&self) -> bool {
        self.lac.first().over
    }

    pub(crate) fn hang_up(&mut self) {
        let session = *self.lac.line.calls.keys().next().expect("a call");
        let now = self.started.elapsed();
        self.lac.hang_up(now, session);
    }

    /// Waits until the LNS has acknowledged all control messages of the LAC.
    pub(crate) fn until_acknowledged(&mut self) {
        self.until("the LNS has acknowledged everything", |line| {
            let progress = line.lac.line.connection.progress();
            progress.queued == progress.acknowledged
        });
    }

    /// Pings through all these nodes, and waits until every ping is answered. Returns the total number of
    /// pings so far.
    pub(crate) fn ping_evenly(&mut self, cluster: &TestCluster, nodes: &[u8]) -> u32 {
        // A member drops the pings until it has applied the login, which may be after the owner's reply.
        self.until("all nodes have the session", |_| {
            nodes.iter().all(|node| {
                let sessions = cluster.json(*node, &["sessions"]);
                matches!(sessions[0]["state"].as_str(), Some("open" | "forwarded"))
            })
        });
        self.ping_all(cluster, nodes);
        self.until("all pings are answered", |line| line.answered.len() == usize::from(line.next_ping));
        u32::from(self.next_ping)
    }

    /// Pings through these nodes in turn until each has delivered [`PINGS`] more replies.
    fn ping_all(&mut self, cluster: &TestCluster, nodes: &[u8]) {
        let mut sent: BTreeMap<u8, BTreeSet<u16>> =
            nodes.iter().map(|node| (*node, BTreeSet::new())).collect();
        cluster.until("pings by all nodes are answered", || {
            for (node, pings) in &mut sent {
                for _ in 0..5 {
                    pings.insert(self.ping(l2tp_address(cluster, *node)));
                }
            }
            for _ in 0..5 * nodes.len() {
                self.poll();
            }
            let answered = |pings: &BTreeSet<u16>| pings.intersection(&self.answered).count();
            sent.values().all(|pings| answered(pings) >= PINGS)
        });
    }

    /// Asserts that at least `at_least` data messages have arrived, each with a different Ns.
    pub(crate) fn assert_unique_ns(&self, at_least: usize) {
        let twice: Vec<_> = self.ns_counts.iter().filter(|(_, count)| **count > 1).collect();
        assert!(twice.is_empty(), "duplicate Ns values: {twice:?}");
        assert!(self.ns_counts.len() >= at_least, "{}", self.ns_counts.len());
    }
}

pub(crate) fn l2tp_address(cluster: &TestCluster, node: u8) -> SocketAddr {
    format!("{}:1701", cluster.address(node)).parse().expect("an address")
}

#[test]
fn data_sequence_numbers_stay_unique_across_nodes_and_failovers() {
    let cluster = TestCluster::new();
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let mut line = PingingLac::dial(&cluster, 1, true);
    line.ping_all(&cluster, &[1, 2, 3]);
    line.assert_unique_ns(3 * PINGS);
    assert!(line.ns_counts.keys().all(|ns| *ns < 4096), "the first owner's block");
    for (dead, alive) in [(1, [2, 3]), (2, [1, 3]), (3, [1, 2])] {
        let before = line.ns_counts.len();
        daemons.remove(dead - 1).stop(Signal::SIGKILL);
        alive.iter().for_each(|node| cluster.until_all_groups_owned(*node, &alive));
        line.node = l2tp_address(&cluster, alive[0]);
        line.ping_all(&cluster, &alive);
        line.assert_unique_ns(before + 2 * PINGS);
        daemons.insert(dead - 1, cluster.start(dead as u8));
        alive.iter().for_each(|node| {
            cluster.until("it is back", || member(&cluster.status(*node), dead as u8, "state") == "alive")
        });
        line.ping_all(&cluster, &[1, 2, 3]);
        line.assert_unique_ns(before + 5 * PINGS);
    }
    assert!(line.ns_counts.keys().any(|ns| *ns >= 4096), "a later owner's block");
}

/// Two of the three nodes are suspended, so there is no failover, and the third node must answer on its own.
#[test]
fn isolated_non_owner_answers_lcp_echoes() {
    let cluster = TestCluster::new();
    let daemons: Vec<Process> = cluster.start_three().into();
    let mut line = PingingLac::dial(&cluster, 1, false);
    line.ping_all(&cluster, &[2]);
    for stopped in [1, 3] {
        daemons[stopped - 1].signal(Signal::SIGSTOP).unwrap();
    }
    let (mut id, node) = (0_u8, l2tp_address(&cluster, 2));
    // Wait for more replies than could have been in flight when the owner stopped.
    cluster.until("echoes are answered", || {
        id = id.wrapping_add(1);
        let echo = [&LCP[..], &[9, id, 0, 8], &SUBSCRIBER.to_be_bytes()].concat();
        line.send_frame(node, &echo);
        line.poll();
        line.echoes.len() > 10
    });
}

/// The first PPP frames directly follow the ICCN. They may reach a node that does not know the call yet,
/// because the ICCN must first be committed through Raft.
#[test]
fn s_91_ppp_completes_without_retransmissions_through_any_node() {
    let cluster = TestCluster::new();
    let _daemons = cluster.start_three();
    let stalls = || (1..=3).map(|node| cluster.stalls(node)).sum::<u64>();
    for node in [1, 2, 3] {
        let before = stalls();
        let mut line = PingingLac::new(&cluster, 1, false);
        (line.no_retransmit, line.ppp_node) = (true, Some(l2tp_address(&cluster, node)));
        cluster.until("the subscriber is online", || {
            line.poll();
            // Allow retransmissions only if a node has stalled, which is the only acceptable cause of a lost
            // frame.
            if line.no_retransmit && line.is_overdue() {
                line.no_retransmit = stalls() == before;
            }
            line.is_online()
        });
        line.hang_up();
        line.until_acknowledged();
    }
}
