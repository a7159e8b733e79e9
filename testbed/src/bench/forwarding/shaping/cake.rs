//! The reference: CAKE in a user-mode Linux guest, through which the LNS's host routes all of the subscriber's traffic.
//!
//! ```text
//!   TUN interface -- tap0 -- eth0  guest  eth1 -- tap1 -- core
//! ```

use std::path::Path;

use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;

use super::super::topology::{BenchTopology, POOL};
use super::Result;

/// Shapes both directions to `rate` Mbit/s until the guest is dropped. The topology cannot be reused
/// afterwards.
pub(super) fn start(bed: &BenchTopology, rate: u32, dir: &Path) -> Result<Guest> {
    for tap in 0..2 {
        bed.server.ip(&format!("tuntap add tap{tap} mode tap"))?;
        bed.server.ip(&format!("addr add 10.73.{tap}.1/24 dev tap{tap}"))?;
        bed.server.ip(&format!("link set tap{tap} up"))?;
        bed.server.ip(&format!("route add default via 10.73.{tap}.2 table 10{tap}"))?;
        bed.server.ip(&format!("rule add priority 10 iif tap{tap} lookup main"))?;
    }
    // This image has tc.
    let image = Image::prepare_for_ipsec()?;
    let mut system = image.client();
    system.arguments.push("vec1:transport=tap,ifname=tap1,depth=128,gro=1".into());
    let guest = Guest::boot(&image, &system, &bed.server, "tap0", dir, [10, 73, 0, 2].into())?;
    // With "overhead 0", CAKE counts the bytes of IP packets, as Holdfast does.
    guest.check(&format!(
        "set -e; modprobe sch_cake; ip link set vec1 name eth1; echo 1 >/proc/sys/net/ipv4/ip_forward
         for n in 0 1; do
             ip addr add 10.73.$n.2/24 dev eth$n; ip link set eth$n up
             tc qdisc add dev eth$n root cake bandwidth {rate}mbit overhead 0
         done
         ip route add {POOL} via 10.73.0.1; ip route add default via 10.73.1.1"
    ))?;
    bed.server.ip(&format!("rule add priority 20 from {POOL} lookup 100"))?;
    bed.server.ip(&format!("rule add priority 20 iif core to {POOL} lookup 101"))?;
    Ok(guest)
}
