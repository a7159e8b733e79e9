//! Emulates the ISP network around the Kubernetes nodes: a BGP router, with the carrier's LACs and the core
//! behind it.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::process::ProcessGroup;
use nix::sys::signal::Signal;

/// The address that LACs dial.
pub(crate) const ANYCAST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
/// The first LAC, and a host in the core.
pub(super) const LAC: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);
pub(crate) const CORE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);
/// Number of LACs. They have consecutive addresses.
pub(super) const LACS: u16 = 4;

/// The router's BIRD and the LAC and core namespaces.
#[derive(Debug)]
pub(crate) struct IspNetwork {
    bird: ProcessGroup,
    pub lac: Namespace,
    _core: Namespace,
    _dir: tempfile::TempDir,
    /// The router's address in the nodes' network.
    pub router: Ipv4Addr,
}

impl IspNetwork {
    /// Sets up the network. For `router`, see [`super::KubernetesAccessOptions`]. `nodes` are the members'
    /// BGP addresses.
    pub(crate) fn build(router: &str, nodes: &[Ipv4Addr]) -> Result<Self> {
        let own = own_address(router, nodes)?;
        let lac = Namespace::create("lac")?;
        let core = Namespace::create("core")?;
        for (host, namespace, address) in [("hflac", &lac, LAC), ("hfcore", &core, CORE)] {
            let gateway = Ipv4Addr::from(u32::from(address) & !0xff | 1);
            // Remove the link that a killed run may have left.
            let _ = run_on_router(router, &format!("ip link del {host}"));
            let peer = format!("ip link add {host} type veth peer name eth0 netns {}", namespace.name());
            run_on_router(router, &peer)?;
            run_on_router(router, &format!("ip address add {gateway}/24 dev {host}"))?;
            run_on_router(router, &format!("ip link set {host} up"))?;
            namespace.bring_up("eth0", format!("{address}/24"))?;
            namespace.ip(&format!("route add default via {gateway}"))?;
        }
        for next in 1..u32::from(LACS) {
            let address = Ipv4Addr::from(u32::from(LAC) + next);
            lac.ip(&format!("address add {address}/24 dev eth0"))?;
        }
        let dir = holdfast_lab::cleanup::temporary_dir("holdfast-router-")
            .map_err(|source| Error::io("temporary directory", source))?;
        let file = dir.path().join("bird.conf");
        fs::write(&file, bird_config(own, nodes)).map_err(|source| Error::io(&file, source))?;
        let bird = format!("bird -f -c {} -s {}", file.display(), dir.path().join("bird.ctl").display());
        Ok(Self {
            bird: ProcessGroup::spawn(&mut command(router, &bird))?,
            lac,
            _core: core,
            _dir: dir,
            router: own,
        })
    }
}

impl Drop for IspNetwork {
    fn drop(&mut self) {
        // Stop BIRD gracefully, so that it removes its routes.
        let _ = self.bird.signal(Signal::SIGTERM);
        let _ = self.bird.wait(Duration::from_secs(5));
    }
}

/// The router's own address in the network of the nodes.
fn own_address(router: &str, nodes: &[Ipv4Addr]) -> Result<Ipv4Addr> {
    let node = nodes.first().ok_or_else(|| Error::unmet("there are no nodes"))?;
    let route = run_on_router(router, &format!("ip route get {node}"))?;
    let mut words = route.split_whitespace().skip_while(|word| *word != "src");
    words
        .nth(1)
        .and_then(|address| address.parse().ok())
        .ok_or_else(|| Error::unmet(format!("the router has no route to the node {node}: {route}")))
}

/// Returns the BIRD configuration of the router, which serves both the LACs and the core with ECMP over all
/// announcing members.
fn bird_config(own: Ipv4Addr, nodes: &[Ipv4Addr]) -> String {
    let mut text = format!(
        "log stderr all;\nrouter id {own};\nprotocol device {{ scan time 2; }}\n\
         protocol bfd {{ interface \"*\" {{ interval 100 ms; multiplier 3; }}; }}\n\
         protocol kernel {{ merge paths on limit 16; ipv4 {{ import none; export where source = RTS_BGP; }}; }}\n\
         protocol direct {{ ipv4; interface \"hf*\"; }}\n\
         template bgp lns {{\n  local as 65000; hold time 9; bfd on; connect delay time 1; connect retry time 1;\n\
         \x20 error wait time 1, 2; graceful restart off;\n\
         \x20 ipv4 {{ import all; export where source = RTS_DEVICE; next hop self; }};\n}}\n"
    );
    for (index, node) in nodes.iter().enumerate() {
        text += &format!("protocol bgp node{index} from lns {{ neighbor {node} as 65001; }}\n");
    }
    text
}

/// Builds a command that runs on the router. `words` are separated by spaces.
pub(super) fn command(router: &str, words: &str) -> Command {
    let mut words = router.split_whitespace().chain(words.split_whitespace());
    let mut command = Command::new(Path::new(words.next().unwrap_or("true")));
    command.args(words);
    command
}

fn run_on_router(router: &str, words: &str) -> Result<String> {
    run(&mut command(router, words))
}
