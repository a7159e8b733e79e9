//! A lab of network namespaces on the local machine, with real L2TP clients.
//!
//! A [`Lab`] has one access network, one LNS and one core host behind the LNS:
//!
//! ```text
//!   guest        guest                namespace "lns"                   namespace "behind"
//!   xl2tpd+pppd  xl2tpd+pppd
//!      |            |           bridge 10.71.0.1    veth 203.0.113.1 ---- 203.0.113.2
//!      +-- tap -----+-- tap --------+   Holdfast, its TUN
//! ```
//!
//! All interfaces are created inside the namespaces, so the host's own network is untouched. Namespaces and
//! processes are removed on drop, or on SIGINT, SIGTERM or SIGHUP ([`cleanup`]). The next run removes the
//! leftovers of a killed run.

pub mod apt;
pub mod caller;
pub mod capture;
pub mod cleanup;
pub mod cluster;
pub mod daemon;
pub mod debian;
pub mod dhcp6;
pub mod dialup;
pub mod error;
pub mod ethernet;
pub mod freeradius;
pub mod frr;
pub mod guest;
pub mod helm;
pub mod http;
pub mod image;
pub mod l2tpns;
pub mod load_generator;
pub mod mariadb;
pub mod namespace;
pub mod next_lns;
pub mod node_api;
pub mod node_config;
pub mod node_handle;
pub mod node_program;
pub mod process;
pub mod qemu_machine;
pub mod radclient;
pub mod server;
pub mod stats;
pub mod tcp_transfer;
pub mod topology;
pub mod vendor_profiles;

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};

use holdfast_host::{Error, Result};

use crate::topology::Veth;
use guest::Guest;
use image::{BootSettings, Image};
use namespace::Namespace;

/// The LNS's address on the access network.
pub const LNS_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 71, 0, 1);
/// The LNS's address on the core network.
pub const LNS_CORE_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
/// The address of the host behind the LNS.
pub const CORE_HOST_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 2);
/// The IPv6 address of the host behind the LNS.
pub const CORE_HOST_ADDRESS6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xff, 0, 0, 0, 0, 2);
/// Large enough for a subscriber's full-size packet plus the L2TP headers, without outer fragmentation.
pub const ACCESS_MTU: u16 = 1600;
/// Last octet of the address of the first guest (a user-mode Linux virtual machine).
const FIRST_GUEST: u8 = 2;

/// One access network with an LNS and a host behind it.
#[derive(Debug)]
pub struct Lab {
    pub lns: Namespace,
    pub behind: Namespace,
    directory: PathBuf,
    image: Image,
    guests: AtomicU8,
}

impl Lab {
    /// Builds the namespaces and the links; no guest runs yet.
    pub fn build(image: &Image) -> Result<Self> {
        let lns = Namespace::create("lns")?;
        let behind = Namespace::create("behind")?;
        lns.ip("link add access type bridge")?;
        lns.bring_up("access", format!("{LNS_ADDRESS}/24"))?;
        Veth::create([(&lns, "core"), (&behind, "eth0")], "")?
            .up([format!("{LNS_CORE_ADDRESS}/24"), format!("{CORE_HOST_ADDRESS}/24")])?;
        behind.ip(&format!("route add default via {LNS_CORE_ADDRESS}"))?;
        lns.ip("-6 addr add 2001:db8:ff::1/64 dev core nodad")?;
        behind.ip(&format!("-6 addr add {CORE_HOST_ADDRESS6}/64 dev eth0 nodad"))?;
        behind.ip("-6 route add default via 2001:db8:ff::1")?;
        lns.sysctl("ipv4/ip_forward", 1)?;
        lns.sysctl("ipv6/conf/all/forwarding", 1)?;

        let directory = std::env::temp_dir().join(lns.name());
        fs::create_dir_all(&directory).map_err(|source| Error::io(&directory, source))?;
        Ok(Self { lns, behind, directory, image: image.clone(), guests: AtomicU8::new(0) })
    }

    /// Returns the directory for configurations, logs and the guests' shared files. It is removed on drop.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Boots a guest on a tap of its own and gives it the next free address.
    pub fn boot_guest(&self) -> Result<Guest> {
        self.boot_system(&self.image.client())
    }

    /// Like [`Self::boot_guest`], for a system other than the client image.
    pub fn boot_system(&self, system: &BootSettings) -> Result<Guest> {
        let number = self.guests.fetch_add(1, Ordering::Relaxed);
        self.lns.ip(&format!("tuntap add tap{number} mode tap"))?;
        self.lns.ip(&format!("link set tap{number} mtu {ACCESS_MTU} master access up"))?;
        self.boot(system, number)
    }

    fn boot(&self, system: &BootSettings, number: u8) -> Result<Guest> {
        let address = Ipv4Addr::new(10, 71, 0, FIRST_GUEST + number);
        let dir = self.directory.join(format!("guest{number}"));
        let tap = format!("tap{number}");
        let guest = Guest::boot(&self.image, system, &self.lns, &tap, &dir, address)?;
        guest.check(&format!("ip link set eth0 mtu {ACCESS_MTU}; ip addr add {address}/24 dev eth0"))?;
        Ok(guest)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        // The next run removes any leftovers.
        let _ = fs::remove_dir_all(&self.directory);
    }
}
