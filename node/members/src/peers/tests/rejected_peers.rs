//! Tests that non-members and misbehaving members are rejected and counted, without disturbing the other members.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_telemetry::metrics::Counter;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::fixture::{
    CLUSTER, RecordedPeerEvent, RunningMember, TestCluster, expired, hello, identity, runtime, valid,
    wait_until,
};
use crate::peers::certificate_authority::{CertificateAuthority, IssuedCertificate};
use crate::peers::datagram::{DatagramKeys, Encryptor};
use crate::peers::frame::encode_hello;
use crate::peers::limits::{HANDSHAKES_MAX, RAFT_FRAME_OCTETS_MAX};
use crate::peers::revocation::Revocation;
use crate::peers::stream::{read, read_hello, write_hello};
use crate::peers::tls::CertificateIdentity;
use crate::peers::{Frame, credentials};

/// Starts and connects members 1 and 2. Member 3 never runs, and the tests connect from its address.
#[track_caller]
fn start_first_two(world: &TestCluster) -> [RunningMember; 2] {
    let nodes = [world.start(1, 1), world.start(2, 1)];
    wait_until("connected", || nodes[0].connected() == [2] && nodes[1].connected() == [1]);
    nodes
}

/// Asserts that members 1 and 2 still exchange frames and were never disconnected.
#[track_caller]
fn assert_still_connected(nodes: &[RunningMember], mark: u8) {
    for (here, to) in [(0, 2), (1, 1)] {
        assert!(nodes[here].handle.send(NodeId::new(to), Frame::Message(vec![mark])));
    }
    for (remote, from) in [(1, 1), (0, 2)] {
        wait_until("the other member", || {
            nodes[remote].events.has(&RecordedPeerEvent::Frame(from, Frame::Message(vec![mark])))
        });
    }
    assert!(nodes.iter().all(|node| {
        !node.events.events().iter().any(|e| matches!(e, RecordedPeerEvent::Down(1 | 2, false)))
    }));
}

/// Connects with the certificate and a Hello from `node`. Asserts that the connection is rejected and counted
/// in `counter`.
#[track_caller]
fn assert_rejected(
    world: &TestCluster,
    first: &RunningMember,
    node: u64,
    issued: &IssuedCertificate,
    counter: Counter,
) {
    let before = first.count(counter);
    let answered = runtime().block_on(async {
        let Ok(mut tls) = world.dial(3, issued).await else {
            return false;
        };
        // The other end may have closed already.
        drop(write_hello(&mut tls, &hello(node, 1)).await);
        matches!(tls.read(&mut [0]).await, Ok(1..))
    });
    assert!(!answered, "a non-member got a reply");
    wait_until("counted", || first.count(counter) == before + 1);
}

#[test]
fn untrusted_expired_and_mismatched_certificates_are_rejected() {
    let world = TestCluster::new(3);
    let nodes = start_first_two(&world);
    let first = &nodes[0];
    // The right identity, signed by another CA.
    let impostor = CertificateAuthority::new(CLUSTER, valid()).expect("a CA");
    let forged = impostor.issue(NodeId::new(3), valid()).expect("a certificate");
    assert_rejected(&world, first, 3, &forged, Counter::PeersRefusedCertificate);
    let old = world.authority.issue(NodeId::new(3), expired()).expect("a certificate");
    assert_rejected(&world, first, 3, &old, Counter::PeersRefusedCertificate);
    // An unknown node, the acceptor's own ID, and a Hello that does not match the certificate.
    assert_rejected(&world, first, 9, &world.issue(9), Counter::PeersRefusedNode);
    assert_rejected(&world, first, 1, &world.issue(1), Counter::PeersRefusedNode);
    assert_rejected(&world, first, 2, &world.issue(3), Counter::PeersRefusedProtocol);
    assert_still_connected(&nodes, 1);
    assert_eq!(first.count(Counter::PeersAccepted), 1);
}

#[test]
fn certificate_of_another_cluster_with_the_same_ca_is_rejected() {
    let world = TestCluster::new(3);
    let nodes = start_first_two(&world);
    let foreign = CertificateIdentity { cluster_id: "c-2".to_owned(), node: NodeId::new(3) };
    let issued = world.authority.issue_to(&foreign, valid()).expect("a certificate");
    assert_rejected(&world, &nodes[0], 3, &issued, Counter::PeersRefusedCluster);
    assert_still_connected(&nodes, 1);
}

#[test]
fn malformed_input_before_and_inside_tls_is_rejected() {
    let world = TestCluster::new(3);
    let nodes = start_first_two(&world);
    let first = &nodes[0];
    let refusals = || first.count(Counter::PeersRefusedProtocol);
    let mut tcp = TcpStream::connect(world.address(1)).expect("connected");
    tcp.write_all(b"GET / HTTP/1.1\r\n\r\n").expect("written");
    tcp.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
    // The connection closes, with or without a TLS alert.
    drop(tcp.read_to_end(&mut Vec::new()));
    wait_until("counted", || refusals() == 1);
    let issued = world.issue(3);
    let too_long = u32::try_from(RAFT_FRAME_OCTETS_MAX + 1).expect("fits").to_be_bytes();
    let order_too_long = [&70_001_u32.to_be_bytes()[..], &[0x22]].concat();
    let twice = encode_hello(&hello(3, 1)).expect("short");
    let cases: [(&str, &[u8]); 4] = [
        ("no message", &[0, 0, 0, 3, 0xff, 0xff, 0xff]),
        ("a frame that is too long", &too_long),
        ("an order that is too long", &order_too_long),
        ("two Hellos", &twice),
    ];
    for (number, (what, octets)) in cases.into_iter().enumerate() {
        runtime().block_on(async {
            let mut tls = world.dial(3, &issued).await.expect("a handshake");
            write_hello(&mut tls, &hello(3, 1)).await.expect("written");
            read_hello(&mut tls, &identity(1)).await.expect("greeted");
            tls.write_all(octets).await.expect("written");
            tls.flush().await.expect("written");
            assert!(!matches!(tls.read(&mut [0]).await, Ok(1..)), "{what}");
        });
        wait_until(what, || refusals() == number as u64 + 2);
    }
    // A keepalive instead of the Hello.
    runtime().block_on(async {
        let mut tls = world.dial(3, &issued).await.expect("a handshake");
        tls.write_all(&[0; 4]).await.expect("written");
        tls.flush().await.expect("written");
        assert!(!matches!(tls.read(&mut [0]).await, Ok(1..)));
    });
    wait_until("counted", || refusals() == 6);
    assert_still_connected(&nodes, 2);
}

#[test]
fn idle_connections_from_unknown_hosts_do_not_block_members() {
    let world = TestCluster::new(2);
    let first = world.start(1, 1);
    let idle: Vec<_> =
        (0..HANDSHAKES_MAX + 5).map(|_| TcpStream::connect(world.address(1)).expect("connected")).collect();
    wait_until("counted", || first.count(Counter::PeersRefusedBusy) > 0);
    let second = world.start(2, 1);
    wait_until("connected", || second.connected() == [1] && first.connected() == [2]);
    drop(idle);
}

#[test]
fn forged_replayed_and_late_datagrams_are_dropped() {
    let world = TestCluster::new(3);
    let nodes = [world.start(1, 1), world.start(2, 1)];
    let first = &nodes[0];
    wait_until("connected", || first.connected() == [2]);
    let issued = world.issue(3);
    let socket = UdpSocket::bind(SocketAddr::new(world.address(3).ip(), 0)).expect("bound");
    let send = |octets: &[u8]| socket.send_to(octets, world.address(1)).expect("sent");
    let runtime = runtime();
    let (tls, sealer) = runtime.block_on(async {
        let mut tls = world.dial(3, &issued).await.expect("a handshake");
        let sealer = Encryptor::new(DatagramKeys::export(tls.get_ref().1).expect("a key"));
        write_hello(&mut tls, &hello(3, 1)).await.expect("written");
        read_hello(&mut tls, &identity(1)).await.expect("greeted");
        (tls, sealer)
    });
    let good = sealer.encrypt(b"probe").expect("short");
    let mut forged = sealer.encrypt(b"other").expect("short");
    *forged.last_mut().expect("not empty") ^= 1;
    send(b"");
    send(&[0xff; 2000]);
    send(&forged);
    send(&good);
    send(&good);
    wait_until("heard", || first.events.has(&RecordedPeerEvent::Datagram(3, b"probe".to_vec())));
    wait_until("counted", || {
        first.count(Counter::PeersDatagramsRefused) == 3 && first.count(Counter::PeersDatagramsReplayed) == 1
    });
    assert_eq!(first.count(Counter::PeersDatagramsReceived), 1);
    // The key is removed when the connection closes.
    let late = sealer.encrypt(b"late").expect("short");
    runtime.block_on(async { drop(tls) });
    wait_until("the inbound connection closes", || !first.handle.status()[1].heard);
    send(&late);
    wait_until("counted", || first.count(Counter::PeersDatagramsRefused) == 4);
    // No datagram got a reply.
    socket.set_read_timeout(Some(Duration::from_millis(100))).expect("set");
    assert!(socket.recv(&mut [0; 10]).is_err());
    assert_still_connected(&nodes, 3);
}

#[test]
fn invalid_credential_files_give_specific_errors() {
    let world = TestCluster::new(2);
    let (ca, other) = (world.authority.issued(), CertificateAuthority::new(CLUSTER, valid()).expect("a CA"));
    let old = world.authority.issue(NodeId::new(1), expired()).expect("a certificate");
    let good = world.issue(1);
    let examine = |ca: &IssuedCertificate, issued: &IssuedCertificate| {
        let findings = credentials::validate(&world.cluster_with(1, ca, issued), NodeId::new(1));
        let texts = findings.into_iter().map(|finding| format!("{}: {}", finding.key, finding.text));
        texts.collect::<Vec<_>>().join("\n")
    };
    assert_eq!(examine(&ca, &good), "");
    let foreign = IssuedCertificate { certificate: good.certificate.clone(), key: world.issue(1).key };
    let empty = IssuedCertificate { certificate: "nothing".to_owned(), key: String::new().into() };
    for (ca, issued, key, text) in [
        (&ca, &world.issue(2), "certificate", "is for node 2, not for node 1"),
        (&ca, &old, "certificate", "days ago"),
        (&other.issued(), &good, "certificate", "not signed by this node's [cluster] ca"),
        (&ca, &foreign, "key", "does not belong to the certificate"),
        (&ca, &empty, "certificate", "contains no PEM certificate"),
        (&ca, &empty, "key", "contains no PEM private key"),
        (&empty, &good, "ca", "contains no PEM certificate"),
    ] {
        let found = examine(ca, issued);
        assert!(
            found.lines().any(|line| line.starts_with(&format!("{key}: ")) && line.contains(text)),
            "{found:?} lacks {text:?}"
        );
    }
}

#[test]
fn revoked_certificate_is_rejected_by_all_members_until_replaced() {
    let world = TestCluster::new(3);
    let nodes = world.start_all();
    let stolen = nodes[2].handle.own_certificate();
    let revocation = Revocation { certificate: stolen, node: NodeId::new(3), since: 7 };
    nodes[0].handle.revoke(revocation).expect("written");
    for node in &nodes[..2] {
        wait_until("cut", || node.connected().len() == 1 && !node.handle.status()[1].heard);
    }
    wait_until("all nodes have the revocation", || {
        nodes.iter().all(|node| node.handle.revoked() == [revocation])
    });
    assert!(nodes[0].connected() == [2] && nodes[1].connected() == [1], "the other members stay connected");
    // Write a new certificate to the same files.
    assert_eq!(nodes[2].handle.renew(&world.cluster(3)), Ok(true));
    wait_until("taken again", || nodes.iter().all(|node| node.connected().len() == 2));
    // The revocation survives a restart.
    drop(nodes);
    let again = world.start(1, 2);
    assert_eq!(again.handle.revoked(), [revocation]);
}

#[test]
fn valid_certificate_from_the_wrong_address_is_rejected() {
    let world = TestCluster::new(3);
    let nodes = start_first_two(&world);
    let stolen = world.issue(3);
    // The compromised host of node 2 presents the certificate of node 3.
    let refused_before = nodes[0].count(Counter::PeersRefusedNode);
    runtime().block_on(async {
        let mut stream = world.dial(2, &stolen).await.expect("the certificate is good");
        write_hello(&mut stream, &hello(3, 9)).await.expect("sent");
        let received = read(&mut stream).await;
        assert!(received.is_err(), "{received:?}");
    });
    wait_until("counted", || nodes[0].count(Counter::PeersRefusedNode) == refused_before + 1);
    let message = nodes[0].handle.status()[1].doubled.clone().unwrap_or_default();
    assert!(message.contains("its key was stolen"), "{message}");
    assert_still_connected(&nodes, 1);
}

#[test]
fn new_ca_applies_to_established_connections() {
    let world = TestCluster::new(2);
    let nodes = world.start_all();
    let other = CertificateAuthority::new(CLUSTER, valid()).expect("a CA");
    let issued = other.issue(NodeId::new(1), valid()).expect("a certificate");
    let cluster = world.cluster_with(1, &other.issued(), &issued);
    assert_eq!(nodes[0].handle.renew(&cluster), Ok(true));
    wait_until("cut", || nodes[0].connected().is_empty() && !nodes[0].handle.status()[0].heard);
    assert_eq!(nodes[0].handle.renew(&world.cluster(1)), Ok(true));
    wait_until("together again", || nodes[0].connected() == [2] && nodes[1].connected() == [1]);
}
