//! Static Ethernet pseudowires with QEMU as the peer. It bridges each to a TAP interface in the namespace
//! `near`.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::capture::retry;
use holdfast_lab::error::expect_that;
use holdfast_lab::ethernet::{cable, start_qemu};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::Settings;

use super::topology::NamespacePair;

/// Holdfast's settings, and QEMU's options for the same pseudowire.
type PseudowireConfigPair = (&'static str, &'static str);

const UDP: PseudowireConfigPair = (
    "signalling = 'static'\npeer_port = 1702\nsend_session_id = 7\nreceive_session_id = 1",
    "udp=on,srcport=1702,dstport=1701,txsession=1,rxsession=7",
);
const IP: PseudowireConfigPair = (
    "signalling = 'static'\ntransport = 'ip'\nsend_session_id = 8\nreceive_session_id = 70000\nsublayer = true\n\
     send_cookie = '11223344'\nreceive_cookie = '0xaabbccdd'",
    "txsession=70000,rxsession=8,txcookie=0xaabbccdd,rxcookie=0x11223344,counter=on",
);
/// A keyed IPv6 tunnel. QEMU sends the cookie that is configured as the previous one, and an arbitrary
/// Session ID. Holdfast must accept both (V-47).
const KEYED: PseudowireConfigPair = (
    "signalling = 'keyed'\nsource = '2001:db8::2'\nsend_cookie = '1112131415161718'\nreceive_cookie = 'ffffffffffffffff'\n\
     previous_receive_cookie = '0102030405060708'",
    "txsession=0x12345678,rxsession=0xffffffff,cookie64=on,txcookie=0x0102030405060708,rxcookie=0x1112131415161718",
);

const TRANSFER: usize = 3_000_000;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Tests ping and TCP through each pseudowire. Each ends on a whole port instead of a VLAN, with a host in
/// the namespace `lan` behind it.
pub(crate) fn pings_and_tcp(program: &Path, is_ipv6: bool) -> Result<()> {
    let (bed, lan) = (NamespacePair::build(program, is_ipv6)?, Namespace::create("lan")?);
    let (mut sections, mut peers) = (String::new(), Vec::new());
    for (number, (keys, options)) in [UDP, if is_ipv6 { KEYED } else { IP }].into_iter().enumerate() {
        let port = format!("port{number}");
        cable(&bed.far, &lan, &port, &port)?;
        lan.ip(&format!("link set {port} mtu 1500"))?;
        lan.ip(&format!("addr add 10.9.{number}.2/24 dev {port}"))?;
        sections += &format!(
            "[[pseudowire]]\nname = 'w{number}'\ntrunk = '{port}'\npeer = '{}'\n{keys}\n\n",
            bed.ends[0]
        );
        peers.push(start_qemu(&bed.near, bed.ends, number, options)?);
        bed.near.ip(&format!("addr add 10.9.{number}.1/24 dev tap{number}"))?;
    }
    let mut node = bed.start(1, Settings { sections, ..Settings::default() })?;
    let result = (0..peers.len() as u8).try_for_each(|number| {
        let [near, far] = [1, 2].map(|host| Ipv4Addr::new(10, 9, number, host));
        retry(|| run(bed.near.command("ping").args(format!("-c 1 -W 1 -M do -s 1472 {far}").split(' '))))?;
        transfer((&bed.near, &lan), far)?;
        transfer((&lan, &bed.near), near)
    });
    result.map_err(|error| Error::unmet(format!("{error}\n{}", node.daemon.tail())))?;
    node.daemon.kill()?;
    expect_host_hidden(&bed, &lan)
}

/// Sends data over TCP and compares it. From `lan`, the kernel sends oversized frames with offloaded
/// checksums, which Holdfast must segment.
fn transfer((from, to): (&Namespace, &Namespace), address: Ipv4Addr) -> Result<()> {
    let sent: Vec<u8> = (0..TRANSFER).map(|at| (at % 251) as u8).collect();
    let listener = to.enter(|| TcpListener::bind((address, 0)))?.map_err(Error::unmet)?;
    let address: SocketAddr = listener.local_addr().map_err(Error::unmet)?;
    let mut sender = from.enter(|| TcpStream::connect_timeout(&address, TIMEOUT))?.map_err(Error::unmet)?;
    let mut received = vec![0; TRANSFER];
    let moved = std::thread::scope(|scope| {
        let (mut receiver, _) = listener.accept()?;
        receiver.set_read_timeout(Some(TIMEOUT))?;
        sender.set_write_timeout(Some(TIMEOUT))?;
        scope.spawn(|| sender.write_all(&sent));
        receiver.read_exact(&mut received)
    });
    moved.map_err(|error| Error::unmet(format!("TCP to {address}: {error}")))?;
    expect_that(received == sent, || format!("TCP to {address} has changed the data"))
}

/// Linux answers ARP for any of its addresses on any interface. It must not on a pseudowire's port, even
/// without the daemon.
fn expect_host_hidden(bed: &NamespacePair, lan: &Namespace) -> Result<()> {
    bed.far.ip("addr add 10.9.0.99/32 dev lo")?;
    bed.far.ip("route add 10.9.0.0/24 dev port0")?;
    let pinged = run(lan.command("ping").args("-c 1 -W 0.5 10.9.0.99".split(' ')));
    let neighbour = lan.ip("neigh show 10.9.0.99")?;
    expect_that(pinged.is_err() && !neighbour.contains("lladdr"), || {
        format!("the node's host answers on the port: {neighbour}")
    })
}
