//! Creates the namespaces and the links between them.

use super::{CORE, CORE6, ChaosLab, router6};
use crate::cluster::error::{Error, Result};
use crate::cluster::mesh;
use crate::cluster::node::Node;
use crate::namespace::Namespace;
use crate::topology::Veth;

impl ChaosLab {
    /// Creates the namespace, links and configuration of a node, without starting it.
    pub(super) fn add_node(&mut self, id: u8, sections: &str, witness: bool) -> Result<()> {
        let namespace = host(&format!("n{id}"))?;
        for (router, number) in self.routers.iter().zip(1..) {
            let far = format!("10.{number}.{id}.1/24");
            let near = format!("10.{number}.{id}.2/24");
            link(
                [(&router.namespace, &format!("n{id}")), (&namespace, &format!("r{number}"))],
                [&far, &near],
            )?;
            if let Some(recorder) = &self.recorder {
                recorder.capture(&router.namespace, id)?;
            }
        }
        if self.template.ipv6 {
            namespace.sysctl("ipv6/conf/all/forwarding", 1)?;
            let (far, near) = (router6(id), format!("fd00:2:{id}::2"));
            let router = &self.router(2).namespace;
            router.ip(&format!("-6 addr add {far}/64 dev n{id} nodad"))?;
            namespace.ip(&format!("-6 addr add {near}/64 dev r2 nodad"))?;
        }
        self.mesh.connect(id, &namespace)?;
        let node = Node::new(id, namespace, &self.template, sections, witness)?;
        self.nodes.insert(id, node);
        Ok(())
    }

    /// Connects the nodes with direct veth pairs. The [`mesh::EmulatedClusterNetwork`] copies each packet in
    /// user space, which would distort a benchmark.
    pub fn bypass_mesh(&self) -> Result<()> {
        for (a, left) in &self.nodes {
            for (b, right) in self.nodes.range(a + 1..) {
                let [near, far] =
                    [a, b].map(|id| format!("{} peer {}", mesh::address(*id), mesh::address(a + b - id)));
                link(
                    [(&left.namespace, &format!("m{b}")), (&right.namespace, &format!("m{a}"))],
                    [&near, &far],
                )?;
            }
        }
        Ok(())
    }

    /// Removes a node, running or not, and its links.
    pub fn remove_node(&mut self, id: u8) -> Result<()> {
        for router in &self.routers {
            router.namespace.ip(&format!("link del n{id}"))?;
        }
        self.mesh.disconnect(id);
        self.faults.remove(id);
        let node = self.nodes.remove(&id);
        node.map(drop).ok_or_else(|| Error::Unmet(format!("there is no node {id}")))
    }
}

/// Connects the LAC and core namespaces to their routers.
pub(super) fn connect(lac: &Namespace, r1: &Namespace, r2: &Namespace, core: &Namespace) -> Result<()> {
    link([(lac, "r1"), (r1, "lac")], ["10.10.0.2/24", "10.10.0.1/24"])?;
    link([(core, "r2"), (r2, "core")], [&format!("{CORE}/24"), "10.20.0.1/24"])?;
    lac.ip("route add local 10.10.1.0/24 dev lo")?;
    lac.ip("route add default via 10.10.0.1")?;
    r1.ip("route add 10.10.0.0/16 via 10.10.0.2")?;
    core.ip("route add default via 10.20.0.1")?;
    // ECMP hashing: LAC flows by port, downstream flows by address.
    r1.sysctl("ipv4/fib_multipath_hash_policy", 1)?;
    Ok(r2.sysctl("ipv4/fib_multipath_hash_policy", 0)?)
}

/// Links the two routers and gives each a route to the other side.
pub(super) fn link_routers(r1: &Namespace, r2: &Namespace) -> Result<()> {
    link([(r1, "r2"), (r2, "r1")], ["10.30.0.1/24", "10.30.0.2/24"])?;
    r1.ip("route add default via 10.30.0.2")?;
    r2.ip("route add 10.10.0.0/16 via 10.30.0.1")?;
    Ok(())
}

/// Configures IPv6 between the core and its router. The nodes' links are configured when the nodes are added.
pub(super) fn prepare_ipv6(router: &Namespace, core: &Namespace) -> Result<()> {
    router.sysctl("ipv6/conf/all/forwarding", 1)?;
    router.ip("-6 addr add fd00:20::1/64 dev core nodad")?;
    core.ip(&format!("-6 addr add {CORE6}/64 dev r2 nodad"))?;
    core.ip("-6 route add default via fd00:20::1")?;
    Ok(())
}

/// Creates a namespace with IP forwarding on.
pub(super) fn host(role: &str) -> Result<Namespace> {
    let namespace = Namespace::create_router(role)?;
    for scope in ["all", "default"] {
        namespace.sysctl(&format!("ipv4/conf/{scope}/ignore_routes_with_linkdown"), 1)?;
    }
    Ok(namespace)
}

/// A cable between two namespaces.
fn link(ends: [(&Namespace, &str); 2], addresses: [&str; 2]) -> Result<()> {
    // With GRO on, a veth accepts XDP-redirected frames like a NIC, so the nodes can use the fast path.
    Ok(Veth::create(ends, "")?.up(addresses)?.offload("gro on")?)
}
