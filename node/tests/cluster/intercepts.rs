//! Lawful intercept in a cluster. The suite `intercepts` has the fast path and FreeRADIUS.

use std::collections::BTreeSet;
use std::net::UdpSocket;

use holdfast_api::{InterceptEvent, InterceptLogEntry, InterceptOrder};
use holdfast_host::process::Process;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, TestCluster};
use crate::subscriber_traffic::{PingingLac, l2tp_address};
use crate::switching::{forward_section, start_next_lns};

/// A mediation device with Juniper's header, for the intercept ID 77.
struct Device(UdpSocket);

impl Device {
    fn add_to(cluster: &TestCluster, more: &str) -> Self {
        let socket = UdpSocket::bind((cluster.address(0), 0)).unwrap();
        socket.set_nonblocking(true).unwrap();
        let section = format!(
            "{more}[[mediation]]\nname = 'md'\naddress = '{}'\nheader = 'juniper'\n",
            socket.local_addr().unwrap()
        );
        cluster.configure_three(&section);
        Self(socket)
    }

    /// The session ID and the IP packet of each copy that has arrived.
    fn copies(&self) -> Vec<([u8; 4], Vec<u8>)> {
        let mut buffer = [0; 2048];
        Vec::from_iter(std::iter::from_fn(|| {
            let length = self.0.recv(&mut buffer).ok()?;
            assert_eq!(buffer[..4], 77_u32.to_be_bytes());
            Some((buffer[4..8].try_into().unwrap(), buffer[8..length].to_vec()))
        }))
    }

    /// Pings through each node until the device has a request and its reply from it. Returns the session IDs.
    fn until_copied(&self, cluster: &TestCluster, line: &mut PingingLac, nodes: &[u8]) -> BTreeSet<[u8; 4]> {
        let mut sessions = BTreeSet::new();
        for node in nodes {
            let (first, mut seen) = (line.ping_once(cluster, &[])[0] as u16 + 1, BTreeSet::new());
            cluster.until("a ping and its reply are copied", || {
                line.ping_once(cluster, &[*node]);
                for (session, packet) in self.copies().into_iter().filter(|(_, packet)| packet[0] == 0x45) {
                    let (kind, number) = (packet[20], u16::from_be_bytes([packet[26], packet[27]]));
                    assert!(packet.ends_with(b"ping") && seen.insert((number, kind)), "{packet:?}");
                    sessions.insert(session);
                }
                seen.iter()
                    .any(|(number, kind)| *number >= first && *kind == 0 && seen.contains(&(*number, 8)))
            });
        }
        sessions
    }
}

fn intercept(cluster: &TestCluster, node: u8, words: &str) -> Vec<InterceptOrder> {
    let words = format!("intercept {words}");
    cluster.node(node).json(&Vec::from_iter(words.split(' '))).unwrap()
}

#[test]
fn order_by_address_follows_its_holder_through_all_nodes_a_failover_and_a_redial() {
    let cluster = TestCluster::new();
    let device = Device::add_to(&cluster, "");
    let mut daemons: Vec<Process> = cluster.start_three().into();
    let mut line = PingingLac::dial(&cluster, 1, true);
    let address = cluster.node(1).sessions().unwrap()[0].address.clone().unwrap();
    let order = intercept(&cluster, 2, &format!("add 77 --device md --address {address}")).remove(0);
    assert_eq!((&order.user[..], order.sessions, &order.problems[..]), ("257", 1, &[][..]));
    let sessions = device.until_copied(&cluster, &mut line, &[1, 2, 3]);
    assert_eq!(sessions.len(), 1, "all nodes use one session ID");

    daemons.remove(0).stop(Signal::SIGKILL);
    cluster.until_all_groups_owned(2, &[2, 3]);
    line.node = l2tp_address(&cluster, 2);
    assert_eq!(device.until_copied(&cluster, &mut line, &[2, 3]), sessions);
    assert!(intercept(&cluster, 3, "list")[0].problems[0].contains("node 1 is missing"));
    line.hang_up();
    line.until_acknowledged();
    let mut line = PingingLac::dial(&cluster, 3, false);
    assert!(device.until_copied(&cluster, &mut line, &[2, 3]).is_disjoint(&sessions));

    daemons.push(cluster.start(1));
    let log = || cluster.node(3).json::<Vec<InterceptLogEntry>>(&["intercept", "log", "77"]).unwrap();
    cluster.until("the restarted node reports its gap", || {
        log().iter().any(|it| it.node == 1 && it.text.contains("did not run"))
    });
    intercept(&cluster, 3, "end 77");
    let log = Vec::from_iter(log().into_iter().filter(|it| it.event != InterceptEvent::Gap));
    let events = Vec::from_iter(log.iter().map(|it| (it.event, it.by.starts_with("Unix user "))));
    assert_eq!(events, [(InterceptEvent::Given, true), (InterceptEvent::Ended, true)]);
    for node in 1..=3 {
        cluster.until("the order has ended", || intercept(&cluster, node, "list").is_empty());
        assert!(!cluster.log(node).to_lowercase().contains("intercept"), "{}", cluster.log(node));
    }
    let last = line.ping_once(&cluster, &[])[0] as u16;
    cluster.until("pings are answered", || line.ping_once(&cluster, &[2, 3])[1] > u64::from(last) + 10);
    assert!(
        device
            .copies()
            .iter()
            .all(|(_, packet)| packet[0] != 0x45 || packet[26..28] <= last.to_be_bytes()[..])
    );
}

#[test]
fn switched_session_is_copied_as_ip_packets_by_its_line() {
    let cluster = TestCluster::new();
    let device = Device::add_to(&cluster, &forward_section(&cluster, "lacs = ['any']"));
    let _next = start_next_lns(&cluster, POOL);
    let _daemons = cluster.start_three();
    intercept(&cluster, 1, "add 77 --device md --line 0301");
    let mut line = PingingLac::dial(&cluster, 1, false);
    assert_eq!(device.until_copied(&cluster, &mut line, &[1, 2, 3]).len(), 1);
    assert_eq!(intercept(&cluster, 2, "list")[0].lost, 0, "PPP's own frames are no loss");
}
