//! The two routers, one towards the LACs and one towards the core: a namespace each, BIRD or FRR in it, and where it sends what.

use std::path::{Path, PathBuf};

use super::error::{Error, Result};
use super::speaker::{self, Speaker};
use crate::frr::Frr;
use crate::namespace::Namespace;

/// How the routers of a bed are.
#[derive(Clone, Copy, Debug, Default)]
pub struct Routers {
    pub program: Program,
    /// They are not joined: each knows its own side alone, and offers the nodes nothing else.
    pub apart: bool,
}

/// What runs on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Program {
    #[default]
    Bird,
    Frr,
}

/// What a router's configuration depends on.
#[derive(Clone, Copy, Debug)]
pub struct Side {
    /// 1: towards the LACs; 2: towards the core.
    pub number: u8,
    pub apart: bool,
    pub bfd_ms: u32,
    /// It speaks IPv6 with the nodes too.
    pub ipv6: bool,
}

/// One of them; dropped, it is gone.
#[derive(Debug)]
pub struct Router {
    process: Option<Process>,
    program: Program,
    side: Side,
    folder: PathBuf,
    pub namespace: Namespace,
}

#[derive(Debug)]
enum Process {
    Bird(Speaker),
    Frr(Frr),
}

impl Router {
    /// Starts it; its files are in `folder`.
    pub fn start(namespace: Namespace, program: Program, side: Side, folder: &Path) -> Result<Self> {
        let mut router = Self {
            process: None,
            program,
            side,
            folder: folder.to_owned(),
            namespace,
        };
        router.resume()?;
        Ok(router)
    }

    /// Its process dies without a word.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Starts the process, if it does not run.
    pub fn resume(&mut self) -> Result<()> {
        if self.process.is_some() {
            return Ok(());
        }
        let name = format!("r{}", self.side.number);
        self.process = Some(match self.program {
            Program::Bird => {
                let configuration = speaker::router(&self.side);
                let speaker = Speaker::start(&self.namespace, &self.folder, &name, &configuration)?;
                Process::Bird(speaker)
            }
            Program::Frr => {
                let configuration = speaker::router_of_frr(&self.side);
                let folder = self.folder.join(&name);
                Process::Frr(Frr::start(&self.namespace, &folder, &configuration)?)
            }
        });
        Ok(())
    }

    /// What it says of its neighbours, for people.
    pub fn neighbours(&mut self) -> String {
        match &mut self.process {
            None => "it does not run".into(),
            Some(Process::Bird(speaker)) => speaker
                .ask(&["show", "protocols"])
                .unwrap_or_else(|error| error.to_string()),
            Some(Process::Frr(frr)) => frr.log(),
        }
    }

    /// Takes its link to a node down, or up again.
    pub fn set_link(&self, node: u8, up: bool) -> Result<()> {
        let state = if up { "up" } else { "down" };
        self.namespace.ip(&format!("link set n{node} {state}"))?;
        Ok(())
    }

    /// The nodes to which it sends what is for `prefix`.
    pub fn nodes_for(&self, prefix: &str) -> Result<Vec<u8>> {
        let text = self.namespace.ip(&format!("-j route show {prefix}"))?;
        let routes: serde_json::Value =
            serde_json::from_str(&text).map_err(|error| Error::Unmet(format!("{error} in {text:?}")))?;
        let mut nodes = Vec::new();
        for route in routes.as_array().into_iter().flatten() {
            let hops = route["nexthops"].as_array();
            let hops = hops.map_or(std::slice::from_ref(route), Vec::as_slice);
            // 10.NUMBER.NODE.2
            let node =
                |hop: &serde_json::Value| hop["gateway"].as_str()?.split('.').nth(2)?.parse::<u8>().ok();
            nodes.extend(hops.iter().filter_map(node));
        }
        Ok(nodes)
    }
}
