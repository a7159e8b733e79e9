//! Reads an interface's receive counters from outside its namespace, without touching the packets.
//!
//! A GSO super-packet is counted as one packet, with one set of headers and the payload of all its datagrams.
//! The received UDP payload therefore follows exactly from the byte and packet counts.

use std::fs::File;
use std::io::{Read, Seek};
use std::sync::Mutex;

use holdfast_host::{Error, Result};
use holdfast_lab::namespace::Namespace;

/// Ethernet, IPv4 and UDP.
pub(crate) const OUTER_HEADERS: u64 = 14 + 20 + 8;

/// Reads an interface's counters through a `/proc/net/dev` file that was opened in its namespace.
#[derive(Debug)]
pub(crate) struct InterfaceCounterReader {
    file: Mutex<File>,
    interface: String,
}

/// Receive counters of an interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RxCounts {
    pub octets: u64,
    /// A super-packet counts as one packet.
    pub packets: u64,
    /// Packets that the interface dropped.
    pub dropped: u64,
}

impl RxCounts {
    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            octets: self.octets - before.octets,
            packets: self.packets - before.packets,
            dropped: self.dropped - before.dropped,
        }
    }

    /// Returns the bytes of UDP payload.
    pub(crate) fn payload(self) -> u64 {
        self.octets.saturating_sub(self.packets * OUTER_HEADERS)
    }
}

impl InterfaceCounterReader {
    pub(crate) fn open(namespace: &Namespace, interface: &str) -> Result<Self> {
        let path = "/proc/thread-self/net/dev";
        let file = namespace.enter(|| File::open(path))?;
        Ok(Self {
            file: Mutex::new(file.map_err(|source| Error::io(path, source))?),
            interface: interface.to_owned(),
        })
    }

    pub(crate) fn read(&self) -> Result<RxCounts> {
        let mut text = String::new();
        let mut file = self.file.lock().expect("no thread panics with the lock held");
        file.rewind()
            .and_then(|()| file.read_to_string(&mut text))
            .map_err(|source| Error::io("/proc/net/dev", source))?;
        parse(&text, &self.interface)
            .ok_or_else(|| Error::unmet(format!("no interface {} in /proc/net/dev", self.interface)))
    }
}

/// Parses an interface's receive counters from `/proc/net/dev`.
fn parse(text: &str, interface: &str) -> Option<RxCounts> {
    let lines = text.lines().filter_map(|line| line.split_once(':'));
    let (_, counts) = lines.into_iter().find(|(name, _)| name.trim() == interface)?;
    let mut counts = counts.split_whitespace().map(|count| count.parse().ok());
    let (octets, packets) = (counts.next()??, counts.next()??);
    let dropped = counts.nth(1)??;
    Some(RxCounts { octets, packets, dropped })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "Inter-|   Receive                                                |  Transmit\n \
        face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop\n    \
        lo:       0       0    0    0    0     0          0         0        0       0    0    0\n  \
        eth0: 10084     2    0    5    0     0          0         0     9999      88    0    7\n";

    #[test]
    fn receive_counters_are_parsed() {
        let arrived = parse(TEXT, "eth0").unwrap();
        assert_eq!(arrived, RxCounts { octets: 10084, packets: 2, dropped: 5 });
        assert_eq!(parse(TEXT, "eth1"), None);
    }

    #[test]
    fn headers_of_a_gso_packet_are_subtracted_only_once() {
        // One super-packet of 99 datagrams and one single datagram, each datagram with 100 bytes.
        assert_eq!(parse(TEXT, "eth0").unwrap().payload(), 100 * 100);
    }
}
