//! The trunks, which are the local interfaces that Ethernet pseudowires attach to. A packet thread has a packet
//! socket (packet(7)) on a trunk only if it receives one of the VLANs in use, because the kernel runs every
//! socket's filter on each frame.
//!
//! Holdfast reads and writes the VLAN tags itself, so the kernel needs no interface for a VLAN. All frames of
//! one pseudowire reach the same thread, which keeps their order.

mod batch;

use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_dataplane::ethernet::{TrunkAttachment, Vlan};
use socket2::{Domain, SockAddr, SockAddrStorage, Socket, Type};

use super::socket::{enlarge_buffers, set_filter, set_option};
use super::steering;
pub(crate) use batch::{FRAMES, FrameBatchReader, FrameBatchWriter};

/// linux/if_packet.h, since Linux 4.20.
const PACKET_IGNORE_OUTGOING: libc::c_int = 23;
const PACKET_VNET_HDR: libc::c_int = 15;

/// Trunk state shared by the packet threads and the trunk monitor.
#[derive(Debug)]
pub struct SharedTrunkState {
    usable: ArcSwap<Vec<Trunk>>,
    /// End of the ownership lease (the leader's short permission for this node to act as the owner of its
    /// pseudowires), in milliseconds since boot.
    lease_until_ms: AtomicU64,
    /// How often a pseudowire has been detached. It is counted before the packet threads get the update.
    detaches: AtomicU64,
    /// Frames sent in IP fragments because they exceeded the path MTU to the peer.
    pub fragmented: AtomicU64,
    /// Frames whose source address was not learned, because of `max_addresses`.
    pub unlearned: AtomicU64,
    /// Frames sent to announce a host's MAC address to the switch.
    pub announced: AtomicU64,
}

/// A trunk that this node can use.
#[derive(Clone, Debug)]
pub struct Trunk {
    /// The name of the interface.
    pub name: Arc<str>,
    /// The trunk's packet sockets.
    pub sockets: Arc<TrunkSockets>,
    /// The VLANs that the host uses itself, sorted. Pseudowires cannot use them.
    pub refused: Vec<Vlan>,
}

/// The sockets of one trunk, by shard. Closing them takes some milliseconds each, so no packet thread should
/// hold the last reference.
#[derive(Debug)]
pub struct TrunkSockets {
    /// The index of the interface.
    pub interface: u32,
    /// Whether the sockets receive all frames of the port rather than only VLAN-tagged frames.
    pub is_whole: bool,
    by_shard: Vec<Option<Arc<Socket>>>,
    /// The same sockets, of which there is at least one.
    all: Vec<Arc<Socket>>,
}

impl Default for SharedTrunkState {
    fn default() -> Self {
        Self {
            usable: ArcSwap::default(),
            lease_until_ms: AtomicU64::new(u64::MAX),
            detaches: AtomicU64::new(0),
            fragmented: AtomicU64::new(0),
            unlearned: AtomicU64::new(0),
            announced: AtomicU64::new(0),
        }
    }
}

impl SharedTrunkState {
    /// Replaces the usable trunks. The packet threads apply the change in their next loop iteration.
    pub(crate) fn set(&self, usable: Vec<Trunk>) {
        self.usable.store(Arc::new(usable));
    }

    /// Sets the end of the ownership lease as time since boot. No frame is read or written after it. A thread
    /// that sees the new value also sees all earlier table updates.
    pub fn set_lease(&self, until: Duration) {
        self.lease_until_ms.store(u64::try_from(until.as_millis()).unwrap_or(u64::MAX), Release);
    }

    pub(crate) fn lease(&self) -> Duration {
        Duration::from_millis(self.lease_until_ms.load(Acquire))
    }

    pub(crate) fn note_detach(&self) {
        self.detaches.fetch_add(1, Release);
    }

    pub(crate) fn detaches(&self) -> u64 {
        self.detaches.load(Acquire)
    }

    /// Returns the current trunks if they differ from `known`.
    pub(crate) fn changed(&self, known: &Arc<Vec<Trunk>>) -> Option<Arc<Vec<Trunk>>> {
        let current = self.usable.load();
        (!Arc::ptr_eq(&current, known)).then(|| Arc::clone(&current))
    }
}

impl Trunk {
    pub(crate) fn serves(&self, attachment: &TrunkAttachment) -> bool {
        let is_free = |vlan| !self.sockets.is_whole && self.refused.binary_search(&vlan).is_err();
        self.name == attachment.trunk && attachment.vlan.map_or(self.sockets.is_whole, is_free)
    }

    pub(crate) fn receiving_socket(&self, shard: usize) -> Option<BorrowedFd<'_>> {
        self.sockets.by_shard[shard].as_ref().map(AsFd::as_fd)
    }

    /// Several shards may send through the same socket.
    pub(crate) fn sending_socket(&self, shard: usize) -> BorrowedFd<'_> {
        self.sockets.all[shard % self.sockets.all.len()].as_fd()
    }

    /// Returns whether `shard` gets the same frames from both, through the same socket.
    pub(crate) fn is_same_for(&self, other: &Self, shard: usize) -> bool {
        let socket = |trunk: &Self| trunk.sockets.by_shard[shard].as_ref().map(Arc::as_ptr);
        self.name == other.name && self.refused == other.refused && socket(self) == socket(other)
    }
}

impl TrunkSockets {
    /// Opens the sockets, and puts the interface into promiscuous mode for as long as they exist.
    ///
    /// # Errors
    /// EPERM without `CAP_NET_RAW`, and EAFNOSUPPORT if systemd does not allow `AF_PACKET`.
    pub fn open(interface: u32, is_whole: bool, shards: usize) -> io::Result<Self> {
        let vlans = (1..).map_while(Vlan::new).filter(|_| !is_whole);
        Self::for_vlans(interface, &vlans.collect(), shards, None)
    }

    /// Like [`Self::open`], but only for the shards that receive `vlans`. No VLAN means the whole port. The
    /// sockets of `known` stay in use, so that their pseudowires lose no frame.
    ///
    /// # Errors
    /// See [`Self::open`].
    pub fn for_vlans(
        interface: u32,
        vlans: &BTreeSet<Vlan>,
        shards: usize,
        known: Option<&Self>,
    ) -> io::Result<Self> {
        let is_whole = vlans.is_empty();
        let mut by_shard = known.map_or_else(|| vec![None; shards], |known| known.by_shard.clone());
        let keys = vlans.iter().map(|vlan| usize::from(vlan.get()));
        for shard in keys.chain(is_whole.then_some(interface as usize)).map(|key| key % shards) {
            if by_shard[shard].is_none() {
                let filter = match is_whole {
                    true => steering::accept_all(),
                    false => steering::by_vlan(shard as u32, shards as u32),
                };
                by_shard[shard] = Some(Arc::new(open(interface, filter)?));
            }
        }
        Ok(Self { interface, is_whole, all: by_shard.iter().flatten().cloned().collect(), by_shard })
    }

    /// Returns whether the shard of this VLAN has a socket.
    pub fn receives(&self, vlan: Vlan) -> bool {
        self.by_shard[usize::from(vlan.get()) % self.by_shard.len()].is_some()
    }
}

fn open(interface: u32, filter: Vec<libc::sock_filter>) -> io::Result<Socket> {
    // Without a protocol, the socket receives nothing until it is bound.
    let socket = super::process::host::with_raw_sockets(|| {
        Socket::new(Domain::PACKET, Type::RAW.nonblocking(), None)
    })?;
    set_filter(&socket, filter)?;
    for option in [libc::PACKET_AUXDATA, PACKET_VNET_HDR, PACKET_IGNORE_OUTGOING] {
        set_option(&socket, libc::SOL_PACKET, option, 1)?;
    }
    set_option(&socket, libc::SOL_SOCKET, libc::SO_RXQ_OVFL, 1)?;
    enlarge_buffers(&socket)?;
    let promiscuous = libc::packet_mreq {
        mr_ifindex: interface.cast_signed(),
        mr_type: libc::PACKET_MR_PROMISC as u16,
        mr_alen: 0,
        mr_address: [0; 8],
    };
    set_option(&socket, libc::SOL_PACKET, libc::PACKET_ADD_MEMBERSHIP, promiscuous)?;
    socket.bind(&link_address(interface))?;
    Ok(socket)
}

/// Returns the address that binds a packet socket to all frames of an interface.
pub fn link_address(interface: u32) -> SockAddr {
    let mut storage = SockAddrStorage::zeroed();
    // SAFETY: the storage is large enough for any socket address, a zeroed `sockaddr_ll` is valid, and the
    // length matches the family.
    unsafe {
        let address = storage.view_as::<libc::sockaddr_ll>();
        address.sll_family = libc::AF_PACKET as u16;
        address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
        address.sll_ifindex = interface.cast_signed();
        SockAddr::new(storage, size_of::<libc::sockaddr_ll>() as libc::socklen_t)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs root: run by the test command"]
    fn only_shards_with_a_vlan_get_a_socket_and_keep_it() {
        crate::test_namespace::enter_namespace();
        let trunk = |vlans: &[u16], known: Option<&Trunk>| {
            let vlans = vlans.iter().copied().filter_map(Vlan::new).collect();
            let sockets = TrunkSockets::for_vlans(1, &vlans, 64, known.map(|known| &*known.sockets));
            Trunk {
                name: "lo".into(),
                sockets: Arc::new(sockets.expect("root may open packet sockets")),
                refused: Vec::new(),
            }
        };
        let receivers =
            |trunk: &Trunk| Vec::from_iter((0..64).filter(|shard| trunk.receiving_socket(*shard).is_some()));
        assert_eq!(receivers(&trunk(&[], None)), [1]);
        let before = trunk(&[5, 69], None);
        let after = trunk(&[5, 69, 118], Some(&before));
        assert_eq!((receivers(&before), receivers(&after)), (vec![5], vec![5, 54]));
        assert!(after.is_same_for(&before, 5) && !after.is_same_for(&before, 54));
    }
}
