//! Builds networks from namespaces: veth pairs, forwarding and offload settings.

use std::fmt::Display;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};

use crate::namespace::Namespace;

/// A veth pair: the namespace and the interface name of each end. It exists until one of the namespaces is removed.
#[derive(Clone, Copy, Debug)]
pub struct Veth<'a>([(&'a Namespace, &'a str); 2]);

impl<'a> Veth<'a> {
    /// Creates the pair with both ends down. `options` are those of `ip link add`, and apply to both ends.
    pub fn create(ends: [(&'a Namespace, &'a str); 2], options: &str) -> Result<Self> {
        let [(near, name), (far, peer)] = ends;
        let far = far.name();
        near.ip(&format!("link add {name} {options} type veth peer name {peer} {options} netns {far}"))?;
        Ok(Self(ends))
    }

    /// Gives each end its address, and brings it up.
    pub fn up(self, addresses: [impl Display; 2]) -> Result<Self> {
        for ((namespace, name), address) in self.0.into_iter().zip(addresses) {
            namespace.bring_up(name, address)?;
        }
        Ok(self)
    }

    /// Adds the first end to a bridge, gives the second end an address, and brings both up.
    pub fn up_on_bridge(self, bridge: &str, address: impl Display) -> Result<()> {
        let [(near, name), (far, peer)] = self.0;
        near.ip(&format!("link set {name} master {bridge} up"))?;
        far.bring_up(peer, address)
    }

    /// Runs `ip link set` on both ends.
    pub fn set(self, options: &str) -> Result<Self> {
        for (namespace, name) in self.0 {
            namespace.ip(&format!("link set {name} {options}"))?;
        }
        Ok(self)
    }

    /// Runs `ethtool -K` on both ends.
    pub fn offload(self, features: &str) -> Result<()> {
        self.0.iter().try_for_each(|(end, name)| end.offload(name, features))
    }
}

impl Namespace {
    /// Creates a namespace that forwards IPv4, without reverse path filtering.
    pub fn create_router(role: &str) -> Result<Self> {
        let namespace = Self::create(role)?;
        namespace.sysctl("ipv4/ip_forward", 1)?;
        namespace.sysctl("ipv4/conf/all/rp_filter", 0)?;
        namespace.sysctl("ipv4/conf/default/rp_filter", 0)?;
        Ok(namespace)
    }

    /// Writes a setting below `/proc/sys/net`.
    pub fn sysctl(&self, name: &str, value: impl ToString + Sync) -> Result<()> {
        let path = format!("/proc/sys/net/{name}");
        self.enter(|| std::fs::write(&path, value.to_string()))?.map_err(|source| Error::io(&path, source))
    }

    /// Gives an interface an address, and brings it up.
    pub fn bring_up(&self, interface: &str, address: impl Display) -> Result<()> {
        self.ip(&format!("addr add dev {interface} {address}"))?;
        self.ip(&format!("link set {interface} up")).map(drop)
    }

    /// Runs `ethtool -K` on an interface.
    pub fn offload(&self, interface: &str, features: &str) -> Result<()> {
        let mut ethtool = self.command("ethtool");
        run(ethtool.args(["-K", interface]).args(features.split_whitespace())).map(drop)
    }
}
