//! Builds the UDP messages that the generator sends, for subscriber sessions or for plain kernel routing.
//!
//! *Plain* load consists of single datagrams on the wire. If all datagrams of a socket have the same size and
//! destination, the sender passes them to its kernel in batches ("trains"), which the kernel segments before
//! the veth. They then reach the server as they would from a NIC with interrupt coalescing. Otherwise the
//! veth would poll once per packet, and GRO, which works within one poll, could never merge two. *GSO* load
//! crosses the veth unsegmented.

use std::net::{SocketAddr, SocketAddrV4, UdpSocket};

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::namespace::Namespace;

use super::cases::{Direction, PacketSize, SendMode};
use super::load::{Message, SocketWithMessages, UdpLoad};
use super::packet::{ANY_CALL, ENCAPSULATION, HEADERS, data_message, udp};
use super::sessions::{EstablishedSessions, Subscriber};
use super::steering::LacSockets;
use super::topology::{BenchTopology, SERVER, SINK};
use super::udp::LoadWithRxCounter;

/// UDP port of the load on the subscriber side.
pub(crate) const SUBSCRIBER_PORT: u16 = 4000;
/// Source port of the downstream load.
pub(crate) const CORE_PORT: u16 = 4000;
/// Maximum datagrams per GSO burst, which is the limit of older kernels.
const MAX_BURST_DATAGRAMS: usize = 64;
const MAX_BURST_BYTES: usize = 65_000;
/// Minimum datagrams prepared per socket, so that batches are full.
const MIN_PREPARED_DATAGRAMS: usize = 64;

/// Direction, send mode and packet size of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoadProfile {
    pub direction: Direction,
    pub sending: SendMode,
    pub size: PacketSize,
    /// Datagrams per batch of plain load.
    pub train: usize,
}

impl LoadProfile {
    /// Returns the number of datagrams per message to the kernel.
    fn datagrams(self, subscribers: usize, octets: usize) -> usize {
        let one_destination = self.direction == Direction::Up || subscribers == 1;
        match (self.sending, self.size) {
            (SendMode::Gso, _) => burst(octets),
            (SendMode::Plain, PacketSize::Octets(_)) if one_destination => self.train.clamp(1, burst(octets)),
            (SendMode::Plain, _) => 1,
        }
    }

    /// Returns the UDP payload size of a datagram as the generator sends it.
    fn octets(self) -> usize {
        let inner = self.size.sequence()[0];
        match self.direction {
            Direction::Up => ENCAPSULATION + inner,
            Direction::Down => inner - HEADERS,
        }
    }
}

fn load(lanes: Vec<SocketWithMessages>, octets: usize, datagrams: usize) -> UdpLoad {
    UdpLoad {
        lanes,
        segment: (datagrams > 1).then(|| u16::try_from(octets).expect("a datagram of the load is short")),
        datagrams: datagrams as u32,
    }
}

/// Builds the load for `subscribers`. `overhead` is the server's downstream encapsulation in bytes.
pub(crate) fn through_server<'a>(
    bed: &'a BenchTopology,
    sessions: &EstablishedSessions,
    subscribers: &[Subscriber],
    shape: LoadProfile,
    overhead: usize,
    cpus: &'a [usize],
) -> Result<LoadWithRxCounter<'a>> {
    expect_that(!subscribers.is_empty(), || "no sessions for the load".into())?;
    let lanes = match shape.direction {
        Direction::Up => upstream_loads(&sessions.sockets, subscribers, shape)?,
        Direction::Down => vec![downstream_load(bed, subscribers, shape)?],
    };
    let (arrivals, growth) = match shape.direction {
        Direction::Up => (&bed.at_core, -((ENCAPSULATION + HEADERS) as i64)),
        Direction::Down => (&bed.at_lac, (HEADERS + overhead) as i64),
    };
    bed.set_sender_segmentation(shape.sending == SendMode::Gso)?;
    // Upstream, each LAC's socket serves some of the subscribers. Downstream, one socket serves all of them.
    let datagrams = shape.datagrams(subscribers.len(), shape.octets());
    let load = load(lanes, shape.octets(), datagrams);
    Ok(LoadWithRxCounter { load, arrivals, growth, cpus })
}

/// Builds a load for plain kernel routing without a server, to find the limit of the generator, the veths and
/// the counter.
pub(crate) fn through_kernel<'a>(
    bed: &'a BenchTopology,
    lacs: &[LacSockets],
    shape: LoadProfile,
    cpus: &'a [usize],
) -> Result<LoadWithRxCounter<'a>> {
    // The datagrams must be L2TP data messages, or the LAC's steering program would not classify them as
    // load.
    let datagram = data_message(&ANY_CALL, &udp(SINK, SINK, 0, shape.size.sequence()[0], &[]));
    let octets = datagram.len();
    let (namespace, to, arrivals) = match shape.direction {
        Direction::Up => (&bed.lac, SINK, &bed.at_core),
        Direction::Down => {
            let address = lacs[0].load.local_addr().map_err(|error| Error::io("a LAC", error))?;
            let SocketAddr::V4(to) = address else {
                return Err(Error::unmet("the LACs have IPv4 addresses"));
            };
            (&bed.core, to, &bed.at_lac)
        }
    };
    bed.set_sender_segmentation(shape.sending == SendMode::Gso)?;
    let datagrams = shape.datagrams(1, octets);
    let message = Message { octets: datagram.repeat(datagrams), to };
    let lane = SocketWithMessages {
        socket: sender(namespace, None)?,
        messages: vec![message; MIN_PREPARED_DATAGRAMS],
    };
    Ok(LoadWithRxCounter { load: load(vec![lane], octets, datagrams), arrivals, growth: 0, cpus })
}

/// Returns how many datagrams of this size fit in a GSO burst.
fn burst(octets: usize) -> usize {
    (MAX_BURST_BYTES / octets).clamp(1, MAX_BURST_DATAGRAMS)
}

/// Builds the upstream load of each LAC that has one of `subscribers`.
fn upstream_loads(
    lacs: &[LacSockets],
    subscribers: &[Subscriber],
    shape: LoadProfile,
) -> Result<Vec<SocketWithMessages>> {
    let mut lanes = Vec::new();
    for (number, lac) in lacs.iter().enumerate() {
        let own = subscribers.iter().filter(|subscriber| usize::from(subscriber.ids.lac) == number);
        let own: Vec<&Subscriber> = own.collect();
        if own.is_empty() {
            continue;
        }
        let datagram = |subscriber: &Subscriber, octets| {
            let source = SocketAddrV4::new(subscriber.address, SUBSCRIBER_PORT);
            data_message(&subscriber.ids, &udp(source, SINK, 0, octets, &[]))
        };
        let socket = lac.load.try_clone().map_err(|source| Error::io("a LAC's socket", source))?;
        lanes.push(SocketWithMessages {
            socket,
            messages: messages(&own, shape, |subscriber, octets| Message {
                octets: datagram(subscriber, octets),
                to: SERVER,
            }),
        });
    }
    Ok(lanes)
}

fn downstream_load(
    bed: &BenchTopology,
    subscribers: &[Subscriber],
    shape: LoadProfile,
) -> Result<SocketWithMessages> {
    let all: Vec<&Subscriber> = subscribers.iter().collect();
    Ok(SocketWithMessages {
        socket: sender(&bed.core, Some(CORE_PORT))?,
        messages: messages(&all, shape, |subscriber, octets| Message {
            octets: vec![0; octets - HEADERS],
            to: SocketAddrV4::new(subscriber.address, SUBSCRIBER_PORT),
        }),
    })
}

/// Builds datagrams round-robin over the subscribers and the packet sizes, and groups them into messages as
/// `shape` requires. A GSO burst belongs to one subscriber.
fn messages(
    subscribers: &[&Subscriber],
    shape: LoadProfile,
    datagram: impl Fn(&Subscriber, usize) -> Message,
) -> Vec<Message> {
    let sizes = shape.size.sequence();
    let together = shape.datagrams(subscribers.len(), shape.octets());
    let single = |number: usize| {
        let round = number / subscribers.len();
        // Every subscriber gets every size.
        let size = sizes[(number + round) % sizes.len()];
        datagram(subscribers[number % subscribers.len()], size)
    };
    let cycle = subscribers.len() * sizes.len();
    if shape.sending == SendMode::Gso {
        let burst = |number| {
            let Message { octets, to } = single(number);
            Message { octets: octets.repeat(together), to }
        };
        return (0..cycle * (MIN_PREPARED_DATAGRAMS / together).max(1)).map(burst).collect();
    }
    // The count must be a multiple of both the cycle length and the batch size.
    let cycles = (1..)
        .find(|cycles| cycle * cycles >= MIN_PREPARED_DATAGRAMS && (cycle * cycles).is_multiple_of(together));
    let count = cycle * cycles.expect("the cycles fill a whole number of batches");
    let train = |first: usize| {
        let parts = (first..first + together).map(single);
        parts.reduce(|mut train, part| {
            train.octets.extend(part.octets);
            train
        })
    };
    (0..count).step_by(together).filter_map(train).collect()
}

/// Binds a sending socket in the core, or in the LAC namespace outside any tunnel.
fn sender(namespace: &Namespace, port: Option<u16>) -> Result<UdpSocket> {
    let bound = namespace.enter(|| UdpSocket::bind(("0.0.0.0", port.unwrap_or(0))))?;
    bound.map_err(|source| Error::io("a socket in the core", source))
}

#[cfg(test)]
mod tests {
    use holdfast_lab::load_generator::CallIds;

    use super::*;

    fn subscriber(lac: u16, session: u16) -> Subscriber {
        Subscriber {
            ids: CallIds { lac, session, peer_tunnel: 2, peer_session: session, ..ANY_CALL },
            address: [100, 64, 0, session as u8].into(),
        }
    }

    fn shape(direction: Direction, sending: SendMode, size: PacketSize) -> LoadProfile {
        LoadProfile { direction, sending, size, train: 16 }
    }

    fn message(subscriber: &Subscriber, octets: usize) -> Message {
        Message { octets: vec![subscriber.ids.session as u8; octets], to: SINK }
    }

    #[test]
    fn non_gso_traffic_is_sent_round_robin_over_sessions() {
        let all = [subscriber(0, 1), subscriber(0, 2), subscriber(0, 3)];
        let all: Vec<&Subscriber> = all.iter().collect();
        let messages =
            messages(&all, shape(Direction::Down, SendMode::Plain, PacketSize::Octets(64)), message);
        assert!(messages.len() >= MIN_PREPARED_DATAGRAMS && messages.len().is_multiple_of(3));
        let firsts: Vec<u8> = messages.iter().take(4).map(|message| message.octets[0]).collect();
        assert_eq!(firsts, [1, 2, 3, 1]);
        assert!(messages.iter().all(|message| message.octets.len() == 64));
    }

    #[test]
    fn gso_burst_of_one_session_fits_in_a_datagram() {
        let all = [subscriber(0, 1)];
        let all: Vec<&Subscriber> = all.iter().collect();
        for (octets, datagrams) in [(64, 64), (1400, 47)] {
            let shape = shape(Direction::Down, SendMode::Gso, PacketSize::Octets(octets));
            let payload = usize::from(octets) - HEADERS;
            let messages = messages(&all, shape, |subscriber, octets| message(subscriber, octets - HEADERS));
            assert_eq!(messages[0].octets.len(), payload * datagrams);
            assert!(payload * datagrams <= MAX_BURST_BYTES);
        }
    }

    #[test]
    fn non_gso_traffic_to_one_destination_is_batched() {
        let all = [subscriber(0, 1), subscriber(0, 2), subscriber(0, 3)];
        let all: Vec<&Subscriber> = all.iter().collect();
        let up = shape(Direction::Up, SendMode::Plain, PacketSize::Octets(64));
        let trains = messages(&all, up, message);
        assert!(trains.len() >= MIN_PREPARED_DATAGRAMS / 16);
        assert!(trains.iter().all(|train| train.octets.len() == 16 * 64));
        let sessions: Vec<u8> =
            trains.iter().flat_map(|train| train.octets.chunks(64)).map(|one| one[0]).collect();
        assert!(sessions.iter().zip([1, 2, 3].iter().cycle()).all(|(got, expected)| got == expected));
        assert!(sessions.len().is_multiple_of(3));
        let single = LoadProfile { train: 1, ..up };
        assert!(messages(&all, single, message).iter().all(|message| message.octets.len() == 64));
    }

    #[test]
    fn every_subscriber_gets_every_packet_size() {
        let all: Vec<Subscriber> = (1..=24).map(|session| subscriber(0, session)).collect();
        let all: Vec<&Subscriber> = all.iter().collect();
        let messages = messages(&all, shape(Direction::Down, SendMode::Plain, PacketSize::Mix), message);
        let of_first = messages.iter().filter(|message| message.octets[0] == 1);
        let sizes: Vec<usize> = of_first.map(|message| message.octets.len()).collect();
        let count = |octets| sizes.iter().filter(|size| **size == octets).count();
        assert_eq!([count(64), count(576), count(1400)], [7, 4, 1]);
    }
}
