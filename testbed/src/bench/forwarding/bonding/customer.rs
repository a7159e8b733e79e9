//! The hosts of a customer with two lines, and their traffic.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use holdfast_lab::namespace::Namespace;
use socket2::SockRef;
use tun_rs::DeviceBuilder;

use super::super::anchored::topology::{CORE, ClusterTopology};
use super::super::tun_forwarder::MTU;
use super::lines::Lines;
use super::{Case, Result, TIMEOUT};

/// Shorter than the delay differences, so that a change of line would reorder the packets.
const VOICE_INTERVAL: Duration = Duration::from_millis(4);
pub(crate) const VOICE_BYTES: usize = 32;

/// The core reaches host N through member N. Host 2 has the lines' own address, and the others are in their route.
pub(crate) struct Customer<'a> {
    pub bed: &'a ClusterTopology,
    pub number: u8,
    pub lines: Arc<Lines>,
    namespace: Namespace,
}

/// The payload bytes that the hosts have read. The downloads end when this is dropped.
pub(crate) struct Downloads(Arc<AtomicU64>);

pub(super) fn address(customer: u8, host: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, if host == 2 { 18 } else { 19 }, customer, host)
}

impl<'a> Customer<'a> {
    pub(crate) fn connect(bed: &'a ClusterTopology, number: u8, case: &Case) -> Result<Self> {
        let namespace = Namespace::create(&format!("cpe{number}"))?;
        let device = namespace.enter(|| DeviceBuilder::new().name("ppp").mtu(MTU).build_sync())??;
        for host in 1..=3 {
            let address = address(number, host);
            namespace.ip(&format!("addr add {address} dev ppp"))?;
            bed.outside.ip(&format!("route add {address} via 10.72.{host}.1 src {CORE}"))?;
        }
        namespace.ip("route add default dev ppp")?;
        Ok(Self { bed, number, lines: Lines::dial(bed, number, case, device)?, namespace })
    }

    pub(super) fn download(&self, hosts: &[u8], congestion_control: &str) -> Result<Downloads> {
        let read = Arc::<AtomicU64>::default();
        for host in hosts {
            let address = address(self.number, *host);
            let listener = self.namespace.enter(|| TcpListener::bind((address, 0)))??;
            let to = listener.local_addr()?;
            let mut sender = self.bed.outside.enter(|| TcpStream::connect_timeout(&to, TIMEOUT))??;
            SockRef::from(&sender).set_tcp_congestion(congestion_control.as_bytes())?;
            SockRef::from(&sender).set_linger(Some(Duration::ZERO))?;
            let (mut receiver, read) = (listener.accept()?.0, Arc::downgrade(&read));
            sender.set_write_timeout(Some(TIMEOUT))?;
            receiver.set_read_timeout(Some(TIMEOUT))?;
            thread::spawn(move || while sender.write_all(&[0; 65_536]).is_ok() {});
            thread::spawn(move || {
                let mut buffer = [0; 65_536];
                while let (Ok(length @ 1..), Some(read)) = (receiver.read(&mut buffer), read.upgrade()) {
                    read.fetch_add(length as u64, Relaxed);
                }
            });
        }
        Ok(Downloads(read))
    }

    /// Sends voice packets to the customer for this long. Returns the numbers of those that arrived, in their order.
    pub(super) fn call(&self, duration: Duration) -> Result<Vec<u32>> {
        let (sender, receiver) = (self.bed.bind(CORE)?, self.bind(2)?);
        receiver.set_nonblocking(true)?;
        let (start, mut arrived, mut buffer) = (Instant::now(), Vec::new(), [0; 4]);
        for number in (0_u32..).take_while(|_| start.elapsed() < duration) {
            sender.send_to(&number.to_be_bytes().repeat(VOICE_BYTES / 4), receiver.local_addr()?)?;
            thread::sleep(VOICE_INTERVAL);
            while receiver.recv(&mut buffer).is_ok() {
                arrived.push(u32::from_be_bytes(buffer));
            }
        }
        Ok(arrived)
    }

    /// Requires that each line accepts uploads from the shared address and from the shared route.
    pub(crate) fn check_uploads(&self) -> Result<()> {
        let receiver = self.bed.bind(CORE)?;
        receiver.set_read_timeout(Some(TIMEOUT))?;
        for (line, host) in [(1, 1), (1, 2), (0, 1), (0, 2)] {
            self.lines.uplink.store(line, Relaxed);
            self.bind(host)?.send_to(&[0; 1_000], receiver.local_addr()?)?;
            receiver
                .recv(&mut [0])
                .map_err(|error| format!("no upload from host {host} on line {line}: {error}"))?;
        }
        Ok(())
    }

    fn bind(&self, host: u8) -> Result<UdpSocket> {
        let address = address(self.number, host);
        Ok(self.namespace.enter(|| UdpSocket::bind((address, 0)))??)
    }
}

impl Downloads {
    /// Returns the TCP payload in Mbit/s while `wait` runs, and its result.
    pub(crate) fn goodput_during<T>(&self, wait: impl FnOnce() -> T) -> (f64, T) {
        let (start, before) = (Instant::now(), self.0.load(Relaxed));
        let result = wait();
        ((self.0.load(Relaxed) - before) as f64 * 8e-6 / start.elapsed().as_secs_f64(), result)
    }
}
