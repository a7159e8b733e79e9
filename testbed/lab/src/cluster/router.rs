//! The lab's two routers, one facing the LACs and one facing the core. Each is a namespace that runs BIRD or
//! FRR.

use std::path::{Path, PathBuf};

use super::bgp_speaker::{self, BgpSpeaker};
use super::error::{Error, Result};
use crate::frr::Frr;
use crate::namespace::Namespace;

/// The router setup of a lab.
#[derive(Clone, Copy, Debug, Default)]
pub struct RouterSetup {
    pub program: RoutingDaemon,
    /// Whether the routers have no direct link. Each then announces only the network behind it (LACs or core)
    /// to the nodes.
    pub unlinked: bool,
}

/// The routing daemon on the routers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum RoutingDaemon {
    #[default]
    Bird,
    Frr,
}

/// Parameters of one router's configuration.
#[derive(Clone, Copy, Debug)]
pub struct RouterParams {
    /// 1: towards the LACs; 2: towards the core.
    pub number: u8,
    pub unlinked: bool,
    pub bfd_ms: u32,
    /// Whether the router also peers with the nodes over IPv6.
    pub ipv6: bool,
}

/// One router. Dropping it removes its process and namespace.
#[derive(Debug)]
pub struct Router {
    process: Option<RoutingProcess>,
    program: RoutingDaemon,
    params: RouterParams,
    dir: PathBuf,
    pub namespace: Namespace,
}

#[derive(Debug)]
enum RoutingProcess {
    Bird(BgpSpeaker),
    Frr(Frr),
}

impl Router {
    /// Starts the router, with its files in `dir`.
    pub fn start(
        namespace: Namespace,
        program: RoutingDaemon,
        params: RouterParams,
        dir: &Path,
    ) -> Result<Self> {
        let mut router = Self { process: None, program, params, dir: dir.to_owned(), namespace };
        router.resume()?;
        Ok(router)
    }

    /// Kills the routing daemon without a BGP shutdown.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Starts the process, if it does not run.
    pub fn resume(&mut self) -> Result<()> {
        if self.process.is_some() {
            return Ok(());
        }
        let name = format!("r{}", self.params.number);
        self.process = Some(match self.program {
            RoutingDaemon::Bird => {
                let configuration = bgp_speaker::bird_router_config(&self.params);
                let speaker = BgpSpeaker::start(&self.namespace, &self.dir, &name, &configuration)?;
                RoutingProcess::Bird(speaker)
            }
            RoutingDaemon::Frr => {
                let configuration = bgp_speaker::frr_router_config(&self.params);
                let dir = self.dir.join(&name);
                RoutingProcess::Frr(Frr::start(&self.namespace, &dir, &configuration)?)
            }
        });
        Ok(())
    }

    /// Returns the state of the BGP neighbours, for error messages.
    pub fn neighbours(&mut self) -> String {
        match &mut self.process {
            None => "it does not run".into(),
            Some(RoutingProcess::Bird(speaker)) => {
                speaker.birdc(&["show", "protocols"]).unwrap_or_else(|error| error.to_string())
            }
            Some(RoutingProcess::Frr(frr)) => frr.log(),
        }
    }

    /// Takes its link to a node down, or up again.
    pub fn set_link(&self, node: u8, up: bool) -> Result<()> {
        let state = if up { "up" } else { "down" };
        self.namespace.ip(&format!("link set n{node} {state}"))?;
        Ok(())
    }

    /// Returns the nodes that are next hops for `prefix`.
    pub fn nodes_for(&self, prefix: &str) -> Result<Vec<u8>> {
        let text = self.namespace.ip(&format!("-j route show {prefix}"))?;
        let routes: serde_json::Value =
            serde_json::from_str(&text).map_err(|error| Error::Unmet(format!("{error} in {text:?}")))?;
        let mut nodes = Vec::new();
        for route in routes.as_array().into_iter().flatten() {
            let hops = route["nexthops"].as_array();
            let hops = hops.map_or(std::slice::from_ref(route), Vec::as_slice);
            // The gateway address is 10.ROUTER.NODE.2.
            let node =
                |hop: &serde_json::Value| hop["gateway"].as_str()?.split('.').nth(2)?.parse::<u8>().ok();
            nodes.extend(hops.iter().filter_map(node));
        }
        Ok(nodes)
    }
}
