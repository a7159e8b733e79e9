//! xl2tpd and pppd on a real kernel, connected alongside the simulated LACs as an independent check that
//! faults go unnoticed.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use holdfast_host::Error;

use super::error::Result;
use super::topology::{ANYCAST, CORE};
use crate::dialup::{DialupSettings, PppInterface, Xl2tpdClient};
use crate::error::expect_that;
use crate::guest::Guest;
use crate::image::Image;
use crate::namespace::Namespace;

/// The guest's network, behind the LACs' namespace.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 10, 2, 2);
const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 10, 2, 1);
const TAP: &str = "guest0";

/// A guest with one session.
#[derive(Debug)]
pub struct RealClient {
    guest: Guest,
    interface: PppInterface,
    /// Configure-Requests in pppd's log once connected. A renegotiation would add more.
    configure_requests: usize,
}

impl RealClient {
    /// Boots the guest in the LAC namespace, with its files in `dir`, and dials as `user` with extra pppd
    /// `options`. The password equals the user name.
    pub fn connect(image: &Image, lac: &Namespace, dir: &Path, user: &str, options: &[&str]) -> Result<Self> {
        // Clean up after a previous client that was disturbed.
        let _ = lac.ip(&format!("link del {TAP}"));
        let _ = Self::set_upstream_enabled(lac, true);
        let _ = fs::remove_dir_all(dir.join("guest"));
        lac.ip(&format!("tuntap add {TAP} mode tap"))?;
        lac.bring_up(TAP, format!("{GATEWAY}/24"))?;
        let guest = Guest::boot(image, &image.client(), lac, TAP, &dir.join("guest"), ADDRESS)?;
        guest.check(&format!("ip addr add {ADDRESS}/24 dev eth0; ip route add {ANYCAST} via {GATEWAY}"))?;
        let mut dialup = DialupSettings::new(ANYCAST, user, user);
        dialup.ppp_options.extend(options.iter().map(|option| (*option).to_owned()));
        let (_, interface) = Xl2tpdClient::connect(&guest, &dialup)?;
        let mut client = Self { guest, interface, configure_requests: 0 };
        client.ping()?;
        client.configure_requests = client.count_configure_requests();
        Ok(client)
    }

    /// Fails if the interface went down or renegotiated, or if pings fail.
    pub fn expect_undisturbed(&self) -> Result<()> {
        let events = self.guest.journal_since(0);
        let ppp: Vec<_> = events.iter().filter(|line| line.starts_with("ppp ")).collect();
        expect_that(ppp.len() == 1, || format!("{} should have come up once: {ppp:?}", self.interface.name))?;
        let requests = self.count_configure_requests();
        expect_that(requests == self.configure_requests, || {
            format!("{} Configure-Requests after it was up", requests - self.configure_requests)
        })?;
        self.ping()
    }

    /// Returns the address that the LNS assigned.
    pub fn address(&self) -> Ipv4Addr {
        self.interface.local
    }

    pub fn guest(&self) -> &Guest {
        &self.guest
    }

    /// Returns the name of the PPP interface.
    pub fn interface(&self) -> &str {
        &self.interface.name
    }

    /// Blackholes all packets from the client (`enabled` is false), or lets them through again.
    pub fn set_upstream_enabled(lac: &Namespace, enabled: bool) -> Result<()> {
        let order = if enabled { "del" } else { "add" };
        lac.ip(&format!("rule {order} from {ADDRESS} blackhole"))?;
        Ok(())
    }

    /// Adds an address that represents a host on the client's LAN.
    pub fn add_lan_host(&self, host: Ipv4Addr) -> Result<()> {
        self.guest.check(&format!("ip addr add {host}/32 dev lo"))?;
        Ok(())
    }

    /// Pings the core from a host on the client's LAN.
    pub fn ping_from(&self, host: Ipv4Addr) -> Result<()> {
        self.guest
            .check(&format!(
                "ip route replace {CORE} dev {}; ping -c 3 -i 0.2 -W 2 -I {host} {CORE}",
                self.interface.name
            ))
            .map_err(|error| Error::unmet(format!("the ping from behind the real client: {error}")))?;
        Ok(())
    }

    /// Ends the call.
    pub fn hang_up(&self) -> Result<()> {
        self.guest.check("echo 'd holdfast' >/run/xl2tpd/control")?;
        Ok(())
    }

    fn ping(&self) -> Result<()> {
        let script = format!("ping -c 3 -i 0.2 -W 2 -I {} {CORE}", self.interface.name);
        self.guest
            .check(&script)
            .map_err(|error| Error::unmet(format!("the real client's ping: {error}")))?;
        Ok(())
    }

    fn count_configure_requests(&self) -> usize {
        self.guest.read("pppd.log").matches(" ConfReq ").count()
    }
}
