//! Real TCP downloads from the core to two subscribers. A thread connects a TUN device in the subscribers' namespace to
//! their L2TP sessions, and records the packets that arrive.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::ops::Range;
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

use holdfast_lab::namespace::Namespace;
use holdfast_ppp_client::packet::{PROTOCOL_IPV4, split};
use holdfast_protocol::header::{self, Packet};
use socket2::SockRef;
use tun_rs::{DeviceBuilder, SyncDevice};

use super::super::anchored::lac::Lac;
use super::super::anchored::topology::{CORE, ClusterTopology, LNS};
use super::super::packet::PPP_IPV6;
use super::super::tun_forwarder::MTU;
use super::Result;

const ROUND_TRIP: Duration = Duration::from_millis(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The last byte of the addresses of a subscriber's host. The core reaches host N through member N.
pub(crate) type Host = u8;
/// The hosts of the measured subscriber.
pub(crate) const HOSTS: [Host; 3] = [1, 2, 3];
/// The host of the second subscriber, which the core reaches through member 1.
pub(crate) const NEIGHBOUR: Host = 9;
/// The `[[user]]` keys that route the hosts to the two subscribers.
pub(crate) const NETWORKS: [&str; 2] =
    ["routes = ['198.18.0.0/29']\nlink_prefix = '2001:db8:100::/64'\n", "routes = ['198.18.0.8/29']\n"];

/// The time, destination and size of each IP packet.
type Arrivals = Mutex<Vec<(Instant, Host, usize)>>;

/// The hosts of both subscribers. Dropping this ends their thread.
pub(crate) struct Subscribers {
    arrivals: Arc<Arrivals>,
    listener: TcpListener,
    _namespace: Namespace,
}

/// A download, which runs until it is dropped.
pub(crate) struct Download([Arc<TcpStream>; 2]);

impl Subscribers {
    pub(crate) fn connect(bed: &ClusterTopology) -> Result<Self> {
        let (mut lac, namespace) = (Lac::dial_with_ipv6(bed)?, Namespace::create("cpe")?);
        let device = namespace.enter(|| DeviceBuilder::new().name("ppp").mtu(MTU).build_sync())??;
        bed.outside.ip("addr add 2001:db8:c::2/128 dev lo")?;
        for (host, member) in HOSTS.into_iter().zip(1..).chain([(NEIGHBOUR, 1)]) {
            let [v4, v6] = addresses(host);
            namespace.ip(&format!("addr add {v4} dev ppp"))?;
            namespace.ip(&format!("addr add {v6} dev ppp nodad"))?;
            bed.outside.ip(&format!("route add {v4} via 10.72.{member}.1 src {CORE}"))?;
            bed.outside.ip(&format!("route add {v6} via 2001:db8:{member}::1 src 2001:db8:c::2"))?;
        }
        namespace.ip("route add default dev ppp")?;
        namespace.ip("-6 route add default dev ppp")?;
        let (socket, headers) = (lac.socket().try_clone()?, lac.data_messages(2, |_| Vec::new()));
        socket.set_nonblocking(true)?;
        device.set_nonblocking(true)?;
        SockRef::from(&socket).set_recv_buffer_size(8 << 20)?;
        let arrivals = Arc::<Arrivals>::default();
        let recorded = Arc::downgrade(&arrivals);
        thread::spawn(move || relay(&device, &socket, &headers, &recorded));
        Ok(Self {
            arrivals,
            listener: namespace.enter(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0)))??,
            _namespace: namespace,
        })
    }

    /// Starts a download to each of `hosts` at the same time, alternately with IPv4 and IPv6.
    pub(super) fn download(&self, bed: &ClusterTopology, hosts: &[Host]) -> Result<Vec<Download>> {
        let mut downloads = Vec::new();
        for (at, host) in hosts.iter().enumerate() {
            let to = SocketAddr::new(addresses(*host)[at % 2], self.listener.local_addr()?.port());
            let sender = bed.outside.enter(|| TcpStream::connect_timeout(&to, CONNECT_TIMEOUT))?;
            let sender = sender.map_err(|error| format!("cannot connect to {to}: {error}"))?;
            SockRef::from(&sender).set_tcp_congestion(b"cubic")?;
            // Closing the socket then discards the unsent data.
            SockRef::from(&sender).set_linger(Some(Duration::ZERO))?;
            downloads.push(Download([sender, self.listener.accept()?.0].map(Arc::new)));
        }
        for Download(ends) in &downloads {
            let [sender, receiver] = ends.clone();
            thread::spawn(move || io::copy(&mut io::repeat(0), &mut &*sender));
            thread::spawn(move || io::copy(&mut &*receiver, &mut io::sink()));
        }
        Ok(downloads)
    }

    /// The rate of the IP packets to these hosts, in Mbit/s. Waits for the end of the period.
    pub(crate) fn rate(&self, hosts: &[Host], period: Range<Instant>) -> f64 {
        thread::sleep(period.end.saturating_duration_since(Instant::now()));
        let arrivals = self.arrivals.lock().expect("the lock is not poisoned");
        let [first, end] =
            [period.start, period.end].map(|time| arrivals.partition_point(|(at, ..)| *at < time));
        let wanted = arrivals[first..end].iter().filter(|(_, host, _)| hosts.contains(host));
        wanted.map(|(.., bytes)| bytes).sum::<usize>() as f64 * 8e-6
            / (period.end - period.start).as_secs_f64()
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.0.iter().for_each(|end| _ = end.shutdown(Shutdown::Both));
    }
}

fn addresses(host: Host) -> [IpAddr; 2] {
    [
        Ipv4Addr::new(198, 18, 0, host).into(),
        Ipv6Addr::new(0x2001, 0xdb8, 0x100, 0, 0, 0, 0, host.into()).into(),
    ]
}

/// `headers` are the L2TP and PPP headers of the two sessions, for IPv4. A packet that the kernel refuses is lost.
fn relay(device: &SyncDevice, socket: &UdpSocket, headers: &[Vec<u8>], arrivals: &Weak<Arrivals>) {
    let (mut buffer, mut delayed) = ([0; 2_048], VecDeque::new());
    while let Some(arrivals) = arrivals.upgrade() {
        while let Ok(length) = socket.recv(&mut buffer) {
            if let Some((packet, host)) = inner_packet(&buffer[..length]) {
                arrivals.lock().expect("the lock is not poisoned").push((Instant::now(), host, packet.len()));
                _ = device.send(packet);
            }
        }
        while let Ok(length) = device.recv(&mut buffer) {
            let is_ipv6 = buffer[0] >> 4 == 6;
            let header = &headers[usize::from(!is_ipv6 && buffer[15] == NEIGHBOUR)];
            let mut message = [header, &buffer[..length]].concat();
            if is_ipv6 {
                message[header.len() - 1] = PPP_IPV6[1];
            }
            delayed.push_back((Instant::now() + ROUND_TRIP, message));
        }
        while let Some((_, message)) = delayed.pop_front_if(|(due, _)| *due <= Instant::now()) {
            _ = socket.send_to(&message, LNS);
        }
        thread::sleep(Duration::from_millis(1));
    }
}

/// The IP packet in a data message, and its destination.
fn inner_packet(message: &[u8]) -> Option<(&[u8], Host)> {
    let Ok(Packet::Data(data)) = header::decode(message) else {
        return None;
    };
    let frame = split(data.payload)?;
    let last_byte = match frame.protocol {
        PROTOCOL_IPV4 => 19,
        other if other.to_be_bytes() == PPP_IPV6 => 39,
        _ => return None,
    };
    Some((frame.information, *frame.information.get(last_byte)?))
}
