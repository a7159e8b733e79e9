//! The TUN interface, with one queue per shard, the gateway address, and the routes of the address pools.
//!
//! The interface is not persistent. When the process dies, the kernel removes it with its addresses and routes, unless
//! the keeper (`holdfast_keeper`) holds one of its queues. It is configured with ioctl(2), which
//! returns at once; only additional addresses need netlink.
//!
//! The interface also carries the anycast addresses, so these vanish with a dead process too.

mod offload;
mod queue;
mod queue_selection;
mod uring_writes;

use std::ffi::c_char;
use std::fs::{File, OpenOptions};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_config::Config;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use libc::{c_int, ifreq};
use socket2::{Domain, Socket, Type};

use super::icmp_source::AcceptedSources;
use super::netlink::{Netlink, Route};
use super::process::crash_signal::CrashSignal;

#[cfg(test)]
pub(crate) use offload::EnabledOffloads;
pub(crate) use queue::TunQueue;
pub(crate) use uring_writes::{MIN_RING_WRITES, UringWriter, WriteCounts};

const CLONE_DEVICE: &str = "/dev/net/tun";

/// The most queues that a TUN device can have (`MAX_TAP_QUEUES` in Linux), and so the most shards.
pub const QUEUES_MAX: usize = 256;

/// Valid MTUs of the device in bytes, from the minimum in RFC 791 §3.2 to the limit of a packet buffer.
pub(crate) const MTU_RANGE: std::ops::RangeInclusive<u16> = 68..=9000;

/// Metric of the IPv6 routes to the device. It must be below 32, the metric of the fallback routes that BIRD
/// keeps in the same table for when the device is gone. The kernel would treat 0 as 1024.
const IPV6_METRIC: u32 = 1;

/// Settings of the TUN device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TunConfig {
    /// Interface name, at most 15 bytes.
    pub name: String,
    /// The node's own address in all sessions.
    pub address: Ipv4Addr,
    /// MTU in bytes. It must be within [`MTU_RANGE`], and at least the MTU of every session.
    pub mtu: u16,
    /// IPv4 subscriber prefixes to route to the device.
    pub routes: Vec<Ipv4Net>,
    /// IPv6 subscriber prefixes to route to the device.
    pub routes6: Vec<Ipv6Net>,
    /// The anycast addresses that LACs connect to. Each is added to the device as a /32 or /128.
    pub anycast: Vec<IpAddr>,
    /// Whether to request segmentation offloads. Without them, every packet is read and written individually.
    pub offload: bool,
}

impl TunConfig {
    /// The settings of a node with this configuration.
    pub fn of(config: &Config) -> Self {
        Self {
            name: config.tun.name.clone(),
            address: config.gateway(),
            mtu: config.tun.mtu,
            routes: config.ipv4_pools().flat_map(|pool| pool.prefixes.clone()).collect(),
            routes6: config.prefix_units().map(|(prefix, _)| prefix).collect(),
            anycast: config.anycast.as_ref().map_or_else(Vec::new, |anycast| anycast.addresses.clone()),
            offload: config.tun.offload,
        }
    }
}

/// Why the TUN device could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TunError {
    /// The kernel or the container has no TUN driver.
    #[error(
        "no TUN device: {CLONE_DEVICE} is missing; load the tun kernel module, or pass the device to the \
         container"
    )]
    NoDevice,
    /// The process may not open /dev/net/tun.
    #[error(
        "no TUN device: cannot open {CLONE_DEVICE}: {0}; check its permissions (usually mode 0666), or pass \
         the device to the container"
    )]
    NoAccess(io::Error),
    /// The process may not create a TUN device.
    #[error("cannot create TUN device {name}: CAP_NET_ADMIN is needed")]
    NotPermitted {
        /// Device name.
        name: String,
    },
    /// The name is taken.
    #[error("TUN device {name} is in use by another process (is another holdfast running?)")]
    Busy {
        /// Device name.
        name: String,
    },
    /// The settings are invalid.
    #[error("TUN device {name}: {what}")]
    Config {
        /// Device name.
        name: String,
        /// Description of the problem.
        what: &'static str,
    },
    /// The kernel rejected a subscriber route.
    #[error("TUN device {name}: route {route}: {source}")]
    Route {
        /// Device name.
        name: String,
        /// Destination of the route.
        route: IpNet,
        /// The kernel's error.
        source: io::Error,
    },
    /// Any other I/O error.
    #[error("TUN device {name}: {step}: {source}")]
    Io {
        /// Device name.
        name: String,
        /// The operation that failed.
        step: &'static str,
        /// The kernel's error.
        source: io::Error,
    },
}

/// An open TUN device with its queues.
#[derive(Debug)]
pub struct Tun {
    queues: Vec<TunQueue>,
    link: TunInterfaceHandle,
    accepted: AcceptedSources,
}

/// A TUN device inherited from the previous process, with the same name, addresses and offload setting.
#[derive(Debug)]
pub struct InheritedTun {
    /// The device's [`Tun::descriptor`].
    pub queue: File,
    /// The routes that the previous process added.
    pub routes: Vec<IpNet>,
}

/// Handle for configuring the TUN device's network interface. It does not keep the device alive.
#[derive(Clone, Debug)]
pub struct TunInterfaceHandle {
    config: TunConfig,
    index: u32,
    is_adopted: bool,
    /// Without it, the routes of a crashed daemon stay until the kernel has removed the device.
    crash_signal: Option<Arc<CrashSignal>>,
    link_resets: Arc<AtomicU64>,
    route_losses: Arc<AtomicU64>,
}

impl Tun {
    /// Creates the device with `queues` queues, sets its address, MTU and routes, and sets the link up.
    ///
    /// # Errors
    /// Returns the first error, and removes the device again.
    pub fn open(config: &TunConfig, queues: usize) -> Result<Self, TunError> {
        Self::create_or_attach(config, queues, None)
    }

    /// Like [`Self::open`], but reuses an inherited device. Routes that are still configured stay installed
    /// throughout.
    ///
    /// # Errors
    /// Returns the first error.
    pub fn adopt(config: &TunConfig, queues: usize, left: InheritedTun) -> Result<Self, TunError> {
        let tun = Self::create_or_attach(config, queues, Some(left.queue.into()))?;
        let is_configured = |to: &IpNet| match to {
            IpNet::V4(to) => config.routes.contains(to),
            IpNet::V6(to) => config.routes6.contains(to),
        };
        for to in left.routes.into_iter().filter(|to| !is_configured(to)) {
            tun.link.change_route(to, Netlink::remove_route)?;
        }
        Ok(tun)
    }

    fn create_or_attach(config: &TunConfig, queues: usize, first: Option<OwnedFd>) -> Result<Self, TunError> {
        let exists = first.is_some();
        let name = || config.name.clone();
        if config.name.is_empty()
            || config.name.len() >= libc::IFNAMSIZ
            || config.name.contains(['\0', '/', '%'])
        {
            return Err(TunError::Config {
                name: name(),
                what: "the name must be 1 to 15 bytes long and must not contain / or %",
            });
        }
        if !MTU_RANGE.contains(&config.mtu) {
            return Err(TunError::Config { name: name(), what: "the MTU must be between 68 and 9000" });
        }
        let queues = open_queues(config, queues, first)?;
        let index = nix::net::if_::if_nametoindex(config.name.as_str()).map_err(|error| TunError::Io {
            name: name(),
            step: "looking up the interface index",
            source: error.into(),
        })?;
        let link = TunInterfaceHandle {
            config: config.clone(),
            index,
            is_adopted: exists,
            crash_signal: CrashSignal::new().ok().map(Arc::new),
            link_resets: Arc::default(),
            route_losses: Arc::default(),
        };
        link.set_kept(exists);
        link.configure(exists)?;
        Ok(Self { queues, link, accepted: AcceptedSources::by_device(&config.name) })
    }

    /// Makes the kernel select a packet's queue by its subscriber instead of its flow. `pools` are the IPv6
    /// pools, each with the prefix length that a session gets from it.
    ///
    /// # Errors
    /// The process may not load an eBPF program.
    pub fn spread_by_subscriber(&self, pools: &[(Ipv6Net, u8)]) -> io::Result<()> {
        match self.queues.len() {
            1 => Ok(()),
            queues => queue_selection::attach(self.descriptor(), queues, pools),
        }
    }

    /// Returns the local source addresses that the kernel accepts from the device.
    pub(crate) fn accepted(&self) -> AcceptedSources {
        self.accepted
    }

    /// Returns the handle for configuring the interface.
    pub fn link(&self) -> &TunInterfaceHandle {
        &self.link
    }

    /// Returns the first queue. The device exists as long as any process holds this descriptor.
    pub fn descriptor(&self) -> BorrowedFd<'_> {
        self.queues[0].as_fd()
    }

    /// Returns the raw queue descriptors of a device without offloads. Each read or write transfers one
    /// packet.
    pub fn into_descriptors(self) -> Vec<OwnedFd> {
        self.queues.into_iter().map(TunQueue::into_descriptor).collect()
    }

    /// Returns the queues, one per shard.
    pub(crate) fn into_queues(self) -> Vec<TunQueue> {
        self.queues
    }
}

impl TunInterfaceHandle {
    /// Returns the interface index, which is constant for the lifetime of the device.
    pub fn index(&self) -> u32 {
        self.index
    }

    /// Records whether the keeper holds the device. If it does, the link stays up when the daemon crashes.
    pub fn set_kept(&self, is_kept: bool) {
        if let Some(signal) = &self.crash_signal {
            signal.set_tun_kept(is_kept);
        }
    }

    pub(crate) fn crash_signal(&self) -> Option<&Arc<CrashSignal>> {
        self.crash_signal.as_ref()
    }

    /// Returns the routes through the device that the previous process left in `table`, with their metrics.
    /// The query makes the kernel scan all routes, possibly a full BGP table, so it is skipped for a new
    /// device.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn left_routes(&self, table: u32) -> io::Result<Vec<(IpNet, u32)>> {
        match self.is_adopted {
            true => Netlink::open()?.our_routes(self.index, table),
            false => Ok(Vec::new()),
        }
    }

    /// Reconfigures the interface after it was set down, which removes its routes and IPv6 addresses.
    ///
    /// # Errors
    /// Returns the first error. The caller should retry.
    pub fn restore(&self) -> Result<(), TunError> {
        self.configure(true)?;
        // In this order, so that nothing is announced again before the node has confirmed its state.
        self.link_resets.fetch_add(1, Ordering::Release);
        self.route_losses.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Like [`Self::restore`], for an interface that has stayed up. Its remaining announcements are left in place.
    pub(crate) fn repair(&self) -> Result<(), TunError> {
        self.configure(true).map(|()| _ = self.route_losses.fetch_add(1, Ordering::Release))
    }

    /// Counts how often the link was set up again.
    pub(crate) fn link_resets(&self) -> &Arc<AtomicU64> {
        &self.link_resets
    }

    /// Counts how often routes through the interface may have been lost. Their owners then add them again.
    pub(crate) fn route_losses(&self) -> &Arc<AtomicU64> {
        &self.route_losses
    }

    pub(crate) fn config(&self) -> &TunConfig {
        &self.config
    }

    /// Sets the interface's addresses, MTU and routes, and sets it up. With `again`, an existing route is
    /// assumed to be Holdfast's and is not an error.
    fn configure(&self, again: bool) -> Result<(), TunError> {
        let config = &self.config;
        let fail = |step| move |source| TunError::Io { name: config.name.clone(), step, source };
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, None).map_err(fail("socket"))?;
        let control = IoctlSocket { socket, name: &config.name };
        control.set_address(config.address).map_err(fail("setting the address"))?;
        control.set_mtu(config.mtu).map_err(fail("setting the MTU"))?;
        control.set_up().map_err(fail("setting the link up"))?;
        self.add_anycast().map_err(fail("adding an anycast address"))?;
        for route in &config.routes {
            match control.add_route(*route) {
                Err(error) if again && error.raw_os_error() == Some(libc::EEXIST) => {}
                outcome => outcome.map_err(|source| TunError::Route {
                    name: config.name.clone(),
                    route: IpNet::V4(*route),
                    source,
                })?,
            }
        }
        self.add_routes6()
    }

    /// Adds the IPv6 routes. An existing route is not an error.
    fn add_routes6(&self) -> Result<(), TunError> {
        let mut routes = self.config.routes6.iter();
        routes.try_for_each(|to| self.change_route((*to).into(), Netlink::add_route))
    }

    fn change_route(
        &self,
        to: IpNet,
        change: fn(&mut Netlink, &Route) -> io::Result<()>,
    ) -> Result<(), TunError> {
        let route = Route {
            to,
            interface: self.index,
            table: u32::from(libc::RT_TABLE_MAIN),
            protocol: libc::RTPROT_BOOT,
            metric: if to.addr().is_ipv6() { IPV6_METRIC } else { 0 },
        };
        let changed = Netlink::open().and_then(|mut netlink| change(&mut netlink, &route));
        changed.map_err(|source| TunError::Route { name: self.config.name.clone(), route: to, source })
    }

    fn add_anycast(&self) -> io::Result<()> {
        if self.config.anycast.is_empty() {
            return Ok(());
        }
        let mut netlink = Netlink::open()?;
        self.config.anycast.iter().try_for_each(|address| netlink.add_address(self.index, *address))
    }
}

/// Whether a queue still belongs to a device of this name.
pub fn is_queue_of(queue: &File, name: &str) -> bool {
    let mut found = new_ifreq("");
    // SAFETY: TUNGETIFF writes one ifreq, which `found` is.
    let result = unsafe { ioctl(queue.as_raw_fd(), libc::TUNGETIFF, &mut found) };
    result.is_ok() && found.ifr_name == new_ifreq(name).ifr_name
}

/// Opens all queues. Unless `first` is given, the first queue creates the device, and fails if it exists. A
/// second daemon would otherwise silently attach to the first daemon's device.
fn open_queues(config: &TunConfig, queues: usize, first: Option<OwnedFd>) -> Result<Vec<TunQueue>, TunError> {
    let mut header = config.offload;
    let mut first = first.map_or_else(|| attach(config, header, true), Ok);
    if header
        && matches!(&first, Err(TunError::Io { source, .. }) if source.raw_os_error() == Some(libc::EINVAL))
    {
        header = false;
        first = attach(config, header, true);
    }
    let mut descriptors = vec![first?];
    for _ in 1..queues {
        descriptors.push(attach(config, header, false)?);
    }
    let device = descriptors[0].as_raw_fd();
    let offload = offload::negotiate(config.offload, header, |features| {
        set_number(device, libc::TUNSETOFFLOAD, features)
    });
    let queue = |descriptor| TunQueue::new(descriptor, offload);
    Ok(descriptors.into_iter().map(queue).collect())
}

/// Opens a queue. With `header`, each packet is preceded by a virtio-net header.
fn attach(config: &TunConfig, header: bool, first: bool) -> Result<OwnedFd, TunError> {
    let exclusive = if first { libc::IFF_TUN_EXCL } else { 0 };
    let header = if header { libc::IFF_VNET_HDR } else { 0 };
    open_queue(config.name.clone(), libc::IFF_TUN | header | exclusive)
}

/// Opens a queue of a TAP device that stays when the process exits.
pub(crate) fn open_persistent_tap(name: &str) -> io::Result<OwnedFd> {
    let queue = open_queue(name.to_owned(), libc::IFF_TAP).map_err(io::Error::other)?;
    set_number(queue.as_raw_fd(), libc::TUNSETPERSIST, 1)?;
    Ok(queue)
}

/// `request` must be one of the TUN driver's requests that take a number.
fn set_number(queue: RawFd, request: libc::Ioctl, value: u32) -> io::Result<()> {
    // SAFETY: Such a request takes its argument by value.
    let result = unsafe { libc::ioctl(queue, request, libc::c_ulong::from(value)) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn open_queue(name: String, flags: c_int) -> Result<OwnedFd, TunError> {
    let device: File = OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK | libc::O_CLOEXEC)
        .open(CLONE_DEVICE)
        .map_err(|source| match source.raw_os_error() {
            Some(libc::ENOENT | libc::ENODEV | libc::ENXIO) => TunError::NoDevice,
            Some(libc::EPERM | libc::EACCES) => TunError::NoAccess(source),
            _ => TunError::Io { name: name.clone(), step: "opening /dev/net/tun", source },
        })?;
    let mut request = new_ifreq(&name);
    let flags = flags | libc::IFF_NO_PI | libc::IFF_MULTI_QUEUE;
    request.ifr_ifru.ifru_flags = flags as libc::c_short;
    // SAFETY: TUNSETIFF reads and writes one ifreq, which `request` is.
    let result = unsafe { ioctl(device.as_raw_fd(), libc::TUNSETIFF, &mut request) };
    // Every local user could attach another queue to a device without an owner, and read subscribers' packets.
    let result = result
        .and_then(|()| set_number(device.as_raw_fd(), libc::TUNSETOWNER, nix::unistd::geteuid().as_raw()));
    result.map_err(|source| match source.raw_os_error() {
        Some(libc::EPERM | libc::EACCES) => TunError::NotPermitted { name },
        Some(libc::EBUSY) => TunError::Busy { name },
        _ => TunError::Io { name, step: "TUNSETIFF", source },
    })?;
    Ok(device.into())
}

/// A socket for the ioctl(2) calls that configure an interface.
struct IoctlSocket<'a> {
    socket: Socket,
    name: &'a str,
}

impl IoctlSocket<'_> {
    /// Sets the address, which becomes a /32 on a point-to-point device.
    fn set_address(&self, address: Ipv4Addr) -> io::Result<()> {
        let mut request = new_ifreq(self.name);
        request.ifr_ifru.ifru_addr = socket_address(address);
        self.ioctl(libc::SIOCSIFADDR, &mut request)
    }

    fn set_mtu(&self, mtu: u16) -> io::Result<()> {
        let mut request = new_ifreq(self.name);
        request.ifr_ifru.ifru_mtu = c_int::from(mtu);
        self.ioctl(libc::SIOCSIFMTU, &mut request)
    }

    fn set_up(&self) -> io::Result<()> {
        let mut request = new_ifreq(self.name);
        self.ioctl(libc::SIOCGIFFLAGS, &mut request)?;
        // SAFETY: SIOCGIFFLAGS has just filled this field.
        let flags = unsafe { request.ifr_ifru.ifru_flags };
        request.ifr_ifru.ifru_flags = flags | (libc::IFF_UP | libc::IFF_RUNNING) as libc::c_short;
        self.ioctl(libc::SIOCSIFFLAGS, &mut request)
    }

    fn add_route(&self, route: Ipv4Net) -> io::Result<()> {
        let mut name: [c_char; libc::IFNAMSIZ] = new_ifreq(self.name).ifr_name;
        // SAFETY: rtentry is a plain C struct for which all zeros is valid.
        let mut entry: libc::rtentry = unsafe { std::mem::zeroed() };
        entry.rt_dst = socket_address(route.network());
        entry.rt_genmask = socket_address(route.netmask());
        entry.rt_flags = libc::RTF_UP | if route.prefix_len() == 32 { libc::RTF_HOST } else { 0 };
        entry.rt_dev = name.as_mut_ptr();
        self.ioctl(libc::SIOCADDRT, &mut entry)
    }

    fn ioctl<T>(&self, number: libc::c_ulong, argument: &mut T) -> io::Result<()> {
        // SAFETY: every caller pairs the request with the structure that the kernel reads and writes for it (ifreq for
        // SIOC*IF*, rtentry for SIOCADDRT), and what that points to lives through the call.
        unsafe { ioctl(self.socket.as_raw_fd(), number, argument) }
    }
}

/// # Safety
/// `T` must be the structure that `number` reads and writes, and its pointers valid.
pub(super) unsafe fn ioctl<T>(fd: RawFd, number: libc::c_ulong, argument: &mut T) -> io::Result<()> {
    // SAFETY: the caller promises that `argument` is what `number` takes.
    let result = unsafe { libc::ioctl(fd, number as _, &raw mut *argument) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Builds an `ifreq` for the interface `name`, whose length must have been checked (see [`Tun::open`]).
pub(super) fn new_ifreq(name: &str) -> ifreq {
    // SAFETY: ifreq is a plain C struct for which all zeros is valid.
    let mut request: ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *to = from as c_char;
    }
    request
}

fn socket_address(address: Ipv4Addr) -> libc::sockaddr {
    let internet = libc::sockaddr_in {
        sin_family: libc::AF_INET as libc::sa_family_t,
        sin_port: 0,
        sin_addr: libc::in_addr { s_addr: u32::from_ne_bytes(address.octets()) },
        sin_zero: [0; 8],
    };
    // SAFETY: both types represent the same 16 bytes of an AF_INET socket address.
    unsafe { std::mem::transmute::<libc::sockaddr_in, libc::sockaddr>(internet) }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn invalid_name_or_mtu_is_rejected_before_opening_the_device() {
        let good = TunConfig {
            name: "hf0".into(),
            address: [10, 0, 0, 1].into(),
            mtu: 1500,
            routes: Vec::new(),
            routes6: Vec::new(),
            anycast: Vec::new(),
            offload: true,
        };
        let bad_names = ["", "a-name-of-16-oct", "a/b", "hf%d"];
        for name in bad_names {
            let error =
                Tun::open(&TunConfig { name: name.into(), ..good.clone() }, 1).expect_err("a bad name");
            assert_matches!(error, TunError::Config { .. }, "{error}");
        }
        for mtu in [67, 9001] {
            let error = Tun::open(&TunConfig { mtu, ..good.clone() }, 1).expect_err("a bad MTU");
            assert_matches!(error, TunError::Config { .. }, "{error}");
        }
    }
}
