//! Runs BIRD 2 in the namespace of a router or node, and generates the routers' BIRD and FRR configuration.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use holdfast_host::command::run;
use nix::sys::signal::Signal;

use super::error::{Error, Result};
use super::router::RouterParams;
use crate::frr::FrrConfig;
use crate::namespace::Namespace;
use crate::process::{POLL, ProcessGroup};

/// The nodes' autonomous system, and that of the two routers.
pub(crate) const NODES_AS: u32 = 65001;
pub(crate) const ROUTERS_AS: u32 = 65000;
/// The links between router 2 and the nodes.
const NODES6: &str = "fd00:2::/32";
/// BGP hold time in seconds. BFD detects failures much sooner.
const HOLD_TIME: u32 = 9;
/// How long BIRD may take until it answers.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Missed BFD packets after which a neighbour counts as gone.
const MULTIPLIER: u32 = 3;

/// A running BIRD. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct BgpSpeaker {
    process: ProcessGroup,
    control: PathBuf,
}

impl BgpSpeaker {
    /// Starts BIRD with `configuration`; its files in `dir` begin with `name`.
    pub(crate) fn start(namespace: &Namespace, dir: &Path, name: &str, configuration: &str) -> Result<Self> {
        let file = dir.join(format!("{name}.conf"));
        fs::write(&file, configuration)?;
        let control = dir.join(format!("{name}.ctl"));
        let log = File::options().create(true).append(true).open(dir.join(format!("{name}.log")))?;
        let mut command = namespace.command("bird");
        command
            .arg("-f")
            .arg("-c")
            .arg(&file)
            .arg("-s")
            .arg(&control)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let mut speaker = Self { process: ProcessGroup::spawn(&mut command)?, control };
        let deadline = Instant::now() + START_TIMEOUT;
        while let Err(error) = speaker.birdc(&["show", "status"]) {
            if speaker.process.status().is_some() || Instant::now() > deadline {
                let log = fs::read_to_string(dir.join(format!("{name}.log")))?;
                return Err(Error::Unmet(format!("BIRD of {name}: {error}\n{log}")));
            }
            std::thread::sleep(POLL);
        }
        Ok(speaker)
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(self.process.signal(signal)?)
    }

    /// Runs `birdc` and returns its output.
    pub(crate) fn birdc(&self, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("birdc");
        command.arg("-s").arg(&self.control).args(arguments);
        Ok(run(&mut command)?)
    }
}

/// The networks of the LACs and of the core.
const SIDES: [&str; 2] = ["10.10.0.0/16", "0.0.0.0/0"];

/// Returns the prefix behind this router, then the one behind the other router. Router 1 leads to the LACs,
/// and router 2 to the core.
fn near_and_far(side: &RouterParams) -> [&'static str; 2] {
    let [lacs, core] = SIDES;
    if side.number == 1 { [lacs, core] } else { [core, lacs] }
}

/// Returns a router's BIRD configuration. If the routers are linked, each also announces the other's side
/// with a longer AS path while that link is up.
pub(crate) fn bird_router_config(side: &RouterParams) -> String {
    let RouterParams { number, bfd_ms, .. } = *side;
    let [near, far] = near_and_far(side);
    let by_the_other = match side.unlinked {
        true => String::new(),
        false => format!("route {far} via 10.30.0.{};", 3 - number),
    };
    let ipv6 = match side.ipv6 {
        true => bird_ipv6_config(number),
        false => String::new(),
    };
    format!(
        r#"router id 10.{number}.0.254;
protocol device {{ scan time 10; }}
protocol bfd {{ interface "n*" {{ interval {bfd_ms} ms; multiplier {MULTIPLIER}; }}; }}
protocol static {{ check link yes; ipv4; route {near} unreachable; {by_the_other} }}
filter sides {{
  if source != RTS_STATIC then reject;
  if net = {far} then {{ bgp_path.prepend({ROUTERS_AS}); bgp_path.prepend({ROUTERS_AS}); }}
  accept;
}}
protocol kernel {{ merge paths on limit 16; ipv4 {{ import none; export where source = RTS_BGP; }}; }}
protocol bgp lns {{
  local as {ROUTERS_AS}; neighbor range 10.{number}.0.0/16 as {NODES_AS}; dynamic name "lns"; passive on;
  hold time {HOLD_TIME}; keepalive time 3; graceful restart off; error wait time 1, 2; bfd on;
  ipv4 {{ import all; export filter sides; next hop self; }};
}}
{ipv6}"#
    )
}

/// Returns a router's FRR configuration. The route to the other side is redistributed from the kernel.
pub(crate) fn frr_router_config(side: &RouterParams) -> FrrConfig {
    let RouterParams { number, bfd_ms, .. } = *side;
    let [near, far] = near_and_far(side);
    let by_the_other = match side.unlinked {
        true => "",
        false => "  redistribute kernel route-map far\n",
    };
    let group = |name: &str, range: &str| {
        format!(
            " neighbor {name} peer-group\n neighbor {name} remote-as {NODES_AS}\n neighbor {name} timers 3 {HOLD_TIME}\n \
             neighbor {name} bfd profile lns\n bgp listen range {range} peer-group {name}\n"
        )
    };
    let (group6, family6) = match side.ipv6 {
        true => (
            group("LNS6", NODES6),
            " address-family ipv6 unicast\n  neighbor LNS6 activate\n  network ::/0\n  maximum-paths 16\n exit-address-family\n",
        ),
        false => (String::new(), ""),
    };
    let group4 = group("LNS", &format!("10.{number}.0.0/16"));
    FrrConfig {
        bfd: format!(
            "bfd\n profile lns\n  receive-interval {bfd_ms}\n  transmit-interval {bfd_ms}\n  detect-multiplier {MULTIPLIER}\n"
        ),
        bgp: format!(
            r#"ip prefix-list far permit {far}
ip prefix-list sides permit {near}
ip prefix-list sides permit {far}
route-map far permit 10
 match ip address prefix-list far
 set as-path prepend {ROUTERS_AS} {ROUTERS_AS}
router bgp {ROUTERS_AS}
 bgp router-id 10.{number}.0.254
 no bgp ebgp-requires-policy
 no bgp network import-check
{group4}{group6} address-family ipv4 unicast
  network {near}
{by_the_other}  neighbor LNS prefix-list sides out
  maximum-paths 16
 exit-address-family
{family6}"#
        ),
    }
}

/// Returns router 2's IPv6 configuration: it imports the nodes' prefixes and announces a default route.
fn bird_ipv6_config(number: u8) -> String {
    format!(
        r#"protocol static {{ ipv6; route ::/0 unreachable; }}
protocol kernel {{ merge paths on limit 16; ipv6 {{ import none; export where source = RTS_BGP; }}; }}
protocol bgp lns6 {{
  local as {ROUTERS_AS}; neighbor range {NODES6} as {NODES_AS}; dynamic name "six{number}n"; passive on;
  hold time {HOLD_TIME}; keepalive time 3; graceful restart off; error wait time 1, 2; bfd on;
  ipv6 {{ import all; export where source = RTS_STATIC; next hop self; }};
}}
"#
    )
}
