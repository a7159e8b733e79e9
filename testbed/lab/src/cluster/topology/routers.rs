//! Reads the routers' routes, and fails and restores routers and their links.

use std::time::Instant;

use super::{ANYCAST, CONVERGENCE_TIMEOUT, ChaosLab, POLL_INTERVAL, POOL};
use crate::cluster::error::{Error, Result};
use crate::cluster::node::Node;
use crate::cluster::router::Router;

impl ChaosLab {
    /// The router towards the LACs (1) or towards the core (2).
    pub fn router(&self, number: u8) -> &Router {
        &self.routers[usize::from(number - 1)]
    }

    /// Returns the nodes that are the core router's next hops for `prefix`.
    pub fn nodes_for(&self, prefix: &str) -> Result<Vec<u8>> {
        self.router(2).nodes_for(prefix)
    }

    /// Waits until both routers send to every node that runs.
    pub fn wait_routes(&mut self) -> Result<()> {
        let wanted = self.announcing();
        let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
        loop {
            let seen = [self.router(1).nodes_for(&ANYCAST.to_string())?, self.router(2).nodes_for(POOL)?];
            if seen.iter().all(|nodes| nodes.len() == wanted) {
                return Ok(());
            }
            if Instant::now() > deadline {
                let neighbours = self.routers.each_mut().map(Router::neighbours).concat();
                return Err(Error::Unmet(format!(
                    "the routers send to the nodes {seen:?}, not to {wanted}\n{neighbours}"
                )));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the number of running nodes that should announce routes.
    fn announcing(&self) -> usize {
        let runs = |node: &&Node| node.pid().is_some() && !node.witness;
        self.nodes.values().filter(runs).count()
    }

    /// Adds or deletes (`verb`) a static route that sends the traffic of all LACs to this node.
    pub fn route_lacs_to(&self, verb: &str, node: u8) -> Result<()> {
        self.faults.set_pinned((verb == "add").then_some(node));
        let route = format!("route {verb} {ANYCAST}/32 via 10.1.{node}.2 metric 1");
        Ok(self.routers[0].namespace.ip(&route).map(drop)?)
    }

    /// Simulates a router's power loss: its links to the nodes go down, and it loses its routing state.
    pub fn kill_router(&mut self, number: u8) -> Result<()> {
        let router = &mut self.routers[usize::from(number - 1)];
        self.nodes.keys().try_for_each(|node| router.set_link(*node, false))?;
        router.kill();
        Ok(())
    }

    /// Restarts a killed router and brings its links up.
    pub fn resume_router(&mut self, number: u8) -> Result<()> {
        let router = &mut self.routers[usize::from(number - 1)];
        router.resume()?;
        self.nodes.keys().try_for_each(|node| router.set_link(*node, true))
    }

    /// Sets the link between the two routers up or down, if it exists.
    pub fn set_inter_router_link(&self, up: bool) -> Result<()> {
        let [r1, r2] = self.routers.each_ref().map(|router| &router.namespace);
        match (self.unlinked, up) {
            (true, _) => {}
            (false, true) => {
                r1.ip("link set r2 up")?;
                r1.ip("route replace default via 10.30.0.2")?;
                r2.ip("route replace 10.10.0.0/16 via 10.30.0.1")?;
            }
            (false, false) => {
                r1.ip("link set r2 down")?;
            }
        }
        Ok(())
    }

    /// Takes the link between a router (1 or 2) and a node down, or up again.
    pub fn set_router_link(&self, router: u8, node: u8, up: bool) -> Result<()> {
        self.router(router).set_link(node, up)
    }
}
