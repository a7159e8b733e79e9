//! Controls one node of the chaos lab: its namespace, its daemon, its BIRD, and CLI queries.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use holdfast_api::types::SessionInfo;
use holdfast_host::command::run;
use holdfast_host::wait;
use holdfast_planted_bugs::table_panic;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Deserialize;

use super::bgp_speaker::{BgpSpeaker, NODES_AS, ROUTERS_AS};
use super::error::{Error, Result};
use super::features::{ipsec, l2tpv3, mppe};
use super::process_faults::{self, ProcessFault};
use super::standing_checks::FaultRegistry;
use super::topology::{ANYCAST, POOL, router6};
use crate::daemon::Daemon;
use crate::http::get;
use crate::namespace::Namespace;
use crate::node_config::{self, Settings};
use crate::node_handle::NodeHandle;
use crate::process::ProcessGroup;
use crate::server::{DELEGATED_POOL, LINK_POOL};

/// How long a node may take until it answers on its control socket.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// `state` of a member that answers.
const ALIVE: &str = "alive";
/// Maximum lag in log entries for a member to count as caught up. HELLOs create new entries all the time.
const MAX_BEHIND: u64 = 500;
/// How long a killed daemon and its parent process may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A subscriber with a fixed address and a network behind it. Both are routed and announced only while its
/// session is up.
const SITE_USER: &str = r#"[[user]]
name = "site"
password = "site"
address = "203.0.113.7"
routes = ["198.51.100.0/28 5"]

"#;

/// Continues the `[[user]]` of the simulated subscribers. No scenario's traffic reaches these rates.
const RATE_LIMITS: &str =
    "policy = 'limited'\n\n[[policy]]\nname = 'limited'\nrate_up = '1G'\nrate_down = '2G'\n\n";

/// Enables the health endpoints on the default port.
const HTTP: &str = "[http]\n";

/// Settings that apply to all nodes of a lab.
#[derive(Clone, Debug)]
pub struct NodeTemplate {
    /// The `holdfast` program.
    pub program: PathBuf,
    /// The lab's directory.
    pub dir: PathBuf,
    pub bfd_ms: u32,
    /// The LD_PRELOAD library; see [`process_faults`].
    pub fault_library: PathBuf,
    /// Whether the pool has IPv6 prefixes, which are announced to the core router.
    pub ipv6: bool,
    /// See [`ipsec`].
    pub ipsec: bool,
    /// See [`mppe`].
    pub mppe: bool,
    /// See [`l2tpv3`].
    pub l2tpv3: Option<crate::caller::v3::Transport>,
    /// See [`super::ChaosLabSettings::rate_limits`].
    pub rate_limits: bool,
    /// See [`super::ChaosLabSettings::sessions`].
    pub sessions: u32,
    /// Further sections of every node's configuration.
    pub sections: String,
    pub faults: FaultRegistry,
}

impl NodeTemplate {
    /// `[anycast]` of a node.
    fn anycast_section(&self, id: u8) -> String {
        let (bfd_ms, socket) = (self.bfd_ms, self.dir.join(format!("n{id}.ctl")));
        let neighbour6 = match self.ipv6 {
            true => format!(", \"{}\"", router6(id)),
            false => String::new(),
        };
        let for_ipsec = match self.ipsec {
            true => format!(", \"{}\"", ipsec::ADDRESS),
            false => String::new(),
        };
        format!(
            r#"[anycast]
addresses = ["{ANYCAST}"{for_ipsec}]
local_as = {NODES_AS}
neighbour_as = {ROUTERS_AS}
neighbours = ["10.1.{id}.1", "10.2.{id}.1"{neighbour6}]
bfd_interval = "{bfd_ms}ms"
router_id = "10.0.0.{id}"
bird_socket = "{socket}"

"#,
            socket = socket.display()
        )
    }
}

/// One node. Dropping it kills the daemon.
#[derive(Debug)]
pub struct Node {
    pub id: u8,
    /// Whether the node is a witness, which votes in Raft but serves no tunnels.
    pub witness: bool,
    daemon: Daemon,
    speaker: Option<BgpSpeaker>,
    /// `holdfast anycast watch`, which starts and stops with BIRD, not with the daemon.
    watch: Option<ProcessGroup>,
    template: NodeTemplate,
    handle: NodeHandle,
    /// The directory whose files activate this node's [`process_faults`].
    fault_dir: PathBuf,
    pub namespace: Namespace,
}

/// The relevant fields of `holdfast cluster status --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ParsedClusterStatus {
    /// 0 if no leader is known.
    pub leader: u8,
    pub term: u64,
    pub groups_without_owner: u32,
    /// Number of tunnel groups (the 256 sets in which nodes own tunnels) that a command is about to move.
    pub groups_moved: u32,
    /// The storage format version that the replicated session table uses.
    pub table_version: u32,
    /// Records in this node's session table that have a field of the next format version. The older binary
    /// does not report this.
    pub rows_of_next_version: Option<u64>,
    pub failure_timeout_ms: u64,
    pub nodes: Vec<MemberStatus>,
    pub warnings: Vec<String>,
}

/// One member in the cluster status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct MemberStatus {
    pub id: u8,
    pub state: String,
    pub witness: bool,
    /// Whether the member reports that it cannot reach the LACs.
    pub no_way_to_lacs: bool,
    /// Whether the member reports that it cannot reach the core.
    pub no_way_to_core: bool,
    /// Groups that it owns.
    pub groups: u32,
    /// Log entries by which the member lags the most advanced node. `None` if it has never responded.
    pub behind: Option<u64>,
    pub health: String,
    pub round_trip_us: Option<u64>,
}

/// The relevant fields of an entry of `holdfast tunnels --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct TunnelInfo {
    /// The local tunnel ID.
    pub tunnel_id: u16,
    /// Address and port of the LAC.
    pub peer: String,
    pub peer_tunnel_id: u32,
    /// The owning node. 0 means the node that was queried.
    pub owner: u64,
}

impl ParsedClusterStatus {
    /// Whether every node other than a witness has its share of the 256 groups.
    pub fn is_balanced(&self) -> bool {
        let serving = || self.nodes.iter().filter(|member| !member.witness);
        let count = serving().count();
        serving().all(|member| (256 / count..=256_usize.div_ceil(count)).contains(&(member.groups as usize)))
    }

    /// Whether there is a leader, all members are alive and caught up, and every group has a stable owner.
    pub fn is_settled(&self) -> bool {
        let near = |member: &MemberStatus| member.behind.is_some_and(|behind| behind <= MAX_BEHIND);
        let healthy = |member: &MemberStatus| member.state == ALIVE && near(member);
        self.leader != 0
            && self.groups_without_owner + self.groups_moved == 0
            && self.nodes.iter().all(healthy)
    }
}

impl std::ops::Deref for Node {
    type Target = NodeHandle;

    fn deref(&self) -> &NodeHandle {
        &self.handle
    }
}

impl Node {
    /// Writes the configuration, with the cluster's `sections`, but starts nothing.
    ///
    /// A witness is unreachable for LACs and runs no BIRD.
    pub fn new(
        id: u8,
        namespace: Namespace,
        common: &NodeTemplate,
        sections: &str,
        witness: bool,
    ) -> Result<Self> {
        let dir = common.dir.join(format!("node{id}"));
        fs::create_dir_all(&dir)?;
        let own = match (witness, common.ipsec) {
            (true, _) => Ipv4Addr::LOCALHOST,
            (false, true) => Ipv4Addr::UNSPECIFIED,
            (false, false) => ANYCAST,
        };
        let address = (own, 1701).into();
        let config = dir.join("holdfast.toml");
        let mut daemon = Daemon::with_config(namespace.launcher(), &common.program, &config, address);
        let fault_dir = dir.join("ailments");
        daemon.set_environment("HOLDFAST_FAULT_INJECTION", "1");
        daemon.set_environment("LD_PRELOAD", &common.fault_library.display().to_string());
        daemon.set_environment(process_faults::VARIABLE, &fault_dir.display().to_string());
        let node = Self {
            id,
            witness,
            daemon,
            speaker: None,
            watch: None,
            template: common.clone(),
            handle: NodeHandle::new(&common.program, &config, &dir.join("log")),
            fault_dir,
            namespace,
        };
        node.configure(sections)?;
        Ok(node)
    }

    /// Sets the binary for the next start.
    pub fn set_program(&mut self, program: &Path) {
        self.handle.program = program.to_owned();
        self.daemon.set_program(program);
    }

    /// Injects a panic into the node's session table from the next start on; see [`table_panic`]. An empty
    /// `fault` injects none.
    pub fn set_table_panic(&mut self, fault: &str) {
        self.daemon.set_environment(table_panic::VARIABLE, fault);
    }

    /// Waits for the daemon to exit with an error, and returns its log from `offset`.
    pub fn wait_failed_exit(&mut self, offset: usize) -> Result<String> {
        let status = self.daemon.wait_end(START_TIMEOUT);
        let (printed, _) = self.log_since(offset);
        match status {
            Some(status) if !status.success() => Ok(printed),
            other => Err(Error::Unmet(format!(
                "node {} should have exited but did not: {other:?}\n{printed}",
                self.id
            ))),
        }
    }

    /// Writes the configuration with these cluster sections. It takes effect at the next start.
    pub fn configure(&self, sections: &str) -> Result<()> {
        let anycast = if self.witness { String::new() } else { self.template.anycast_section(self.id) };
        let limits = if self.template.rate_limits { RATE_LIMITS } else { "" };
        let settings = Settings {
            id: u64::from(self.id),
            shards: 1,
            tun: "always",
            lac: if self.template.ipsec {
                ipsec::LAC
            } else {
                lac_keys(self.template.mppe, self.template.l2tpv3.is_some())
            },
            max_sessions: self.template.sessions.max(Settings::default().max_sessions),
            pool: POOL,
            pool_lines: match self.template.ipv6 {
                true => {
                    format!("link_prefixes = [{LINK_POOL:?}]\ndelegated_prefixes = [{DELEGATED_POOL:?}]\n")
                }
                false => String::new(),
            },
            sections: [limits, &anycast, HTTP, SITE_USER, &self.template.sections, sections].concat(),
            ..Settings::default()
        };
        let dir = self.template.dir.join(format!("node{}", self.id));
        let text = node_config::config(&dir, &dir.join("data"), self.daemon.address(), &settings);
        Ok(node_config::write(&self.config_file(), &text)?)
    }

    /// Changes the text of the configuration, and reloads it.
    pub fn reconfigure(&self, change: impl FnOnce(String) -> String) -> Result<()> {
        Ok(self.reload(change)?)
    }

    /// Starts the process and waits until it answers; BIRD too, if it does not run.
    pub fn start(&mut self) -> Result<()> {
        self.spawn()?;
        self.wait_ready()
    }

    /// Starts the process without waiting for anything.
    pub fn spawn(&mut self) -> Result<()> {
        self.daemon.spawn()?;
        self.register(self.daemon.pid());
        self.start_speaker()
    }

    fn register(&self, pid: Option<u32>) {
        self.template.faults.set_process(self.id, pid, self.fault_dir.clone());
    }

    /// Waits until the daemon answers on its control socket.
    pub fn wait_ready(&mut self) -> Result<()> {
        self.daemon.wait_listening()?;
        wait::wait_until("the node answers", START_TIMEOUT, || Ok(self.run_cli(&["status"]).is_ok()))
    }

    pub fn start_speaker(&mut self) -> Result<()> {
        if self.speaker.is_none() && !self.witness {
            let configuration = self.speaker_configuration()?;
            let name = format!("n{}", self.id);
            let speaker = BgpSpeaker::start(&self.namespace, &self.template.dir, &name, &configuration)?;
            self.speaker = Some(speaker);
            self.watch = Some(self.start_watch()?);
        }
        Ok(())
    }

    fn start_watch(&self) -> Result<ProcessGroup> {
        let log = self.template.dir.join(format!("n{}.watch.log", self.id));
        let log = File::options().create(true).append(true).open(log)?;
        let mut command = self.namespace.command(&self.program);
        command
            .args(["anycast", "watch", "--config"])
            .arg(self.config_file())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        Ok(ProcessGroup::spawn(&mut command)?)
    }

    fn speaker_configuration(&self) -> Result<String> {
        Ok(run(&mut self.command(&["anycast", "bird-config"]))?)
    }

    /// Kills BIRD and the watch process without a BGP shutdown.
    pub fn kill_speaker(&mut self) {
        self.speaker = None;
        self.watch = None;
    }

    /// Sends SIGKILL to the daemon, and waits until its parent process has exited too.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(status) = self.daemon.wait_end(Duration::ZERO) {
            let (id, tail) = (self.id, self.daemon.tail());
            return Err(Error::Unmet(format!("node {id} had ended with {status}\n{tail}")));
        }
        self.signal(Signal::SIGKILL)?;
        self.reap()
    }

    /// Injects a fault, which lasts until [`Self::clear_faults`].
    pub fn inject_fault(&self, fault: ProcessFault) -> Result<()> {
        process_faults::inject(&self.fault_dir, fault)
    }

    pub fn clear_faults(&self) -> Result<()> {
        process_faults::clear(&self.fault_dir)
    }

    /// Starts or kills `holdfast anycast watch`, which withdraws the routes if the daemon and its parent
    /// process both stop running.
    pub fn set_watch(&mut self, runs: bool) -> Result<()> {
        self.watch = None;
        self.watch = runs.then(|| self.start_watch()).transpose()?;
        Ok(())
    }

    /// Waits for the daemon to exit and returns its exit code, or `None` if it keeps running.
    pub fn wait_exit_code(&mut self) -> Option<i32> {
        self.daemon.wait_end(START_TIMEOUT)?.code()
    }

    /// Deletes the data directory, to simulate a lost disk.
    pub fn lose_data(&self) -> Result<()> {
        Ok(fs::remove_dir_all(self.config_file().with_file_name("data"))?)
    }

    /// Waits for a process that was killed.
    pub fn reap(&mut self) -> Result<()> {
        if !self.daemon.wait_gone(EXIT_TIMEOUT) {
            self.daemon.kill()?;
        }
        Ok(())
    }

    /// Sends SIGTERM and waits for a successful exit.
    pub fn terminate(&mut self) -> Result<()> {
        self.register(None);
        let status = self.daemon.terminate()?;
        if status.success() {
            Ok(())
        } else {
            Err(Error::Unmet(format!("node {} ended with {status} on SIGTERM", self.id)))
        }
    }

    /// Sends a signal to the daemon, but not to its parent process.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self.pid().ok_or_else(|| Error::Unmet(format!("node {} does not run", self.id)))?;
        kill(Pid::from_raw(pid.cast_signed()), signal).map_err(std::io::Error::from)?;
        Ok(())
    }

    /// Stops the daemon and its parent process together, as in a paused container. BIRD keeps running.
    pub fn freeze(&self) -> Result<()> {
        // The parent is stopped first, so that it cannot detect its child hanging.
        self.signal_both(Signal::SIGSTOP)
    }

    /// Resumes the daemon and its parent process, if they exist.
    pub fn thaw(&self) -> Result<()> {
        match self.pid() {
            Some(_) => self.signal_both(Signal::SIGCONT),
            None => Ok(()),
        }
    }

    fn signal_both(&self, signal: Signal) -> Result<()> {
        if let Some(parent) = self.daemon.pid() {
            kill(Pid::from_raw(parent.cast_signed()), signal).map_err(std::io::Error::from)?;
        }
        self.signal(signal)
    }

    /// Sends a signal to BIRD and the watch process.
    pub fn signal_speaker(&self, signal: Signal) -> Result<()> {
        if let Some(watch) = &self.watch {
            watch.signal(signal)?;
        }
        self.speaker.as_ref().map_or(Ok(()), |speaker| speaker.signal(signal))
    }

    /// Returns the daemon's PID. Under a supervising parent process, that is the child's PID.
    pub fn pid(&self) -> Option<u32> {
        let first = self.daemon.pid()?;
        let children = fs::read_to_string(format!("/proc/{first}/task/{first}/children")).unwrap_or_default();
        let child = children.split_whitespace().find_map(|child| child.parse().ok());
        Some(child.unwrap_or(first))
    }

    /// Returns the node's log from `offset`, and the new end offset.
    pub fn log_since(&self, offset: usize) -> (String, usize) {
        let mut printed = self.daemon.printed().unwrap_or_default();
        let end = printed.len();
        (printed.split_off(offset.min(end)), end)
    }

    /// Waits for a process that was killed externally. Returns whether it exited in time.
    pub fn wait_gone(&mut self, within: Duration) -> bool {
        self.daemon.wait_gone(within)
    }

    /// Runs a `holdfast` command with `--json` and returns the parsed output.
    pub fn run_cli(&self, arguments: &[&str]) -> Result<serde_json::Value> {
        Ok(self.json(arguments)?)
    }

    /// Waits for this node's turn in a rolling restart.
    pub fn wait_for_turn(&self) -> Result<()> {
        Ok(run(&mut self.command(&["cluster", "turn"])).map(drop)?)
    }

    /// The tunnels that this node owns.
    pub fn tunnels(&self) -> Result<Vec<TunnelInfo>> {
        let tunnels: Vec<TunnelInfo> = self.json(&["tunnels"])?;
        let own = |tunnel: &TunnelInfo| tunnel.owner == 0 || tunnel.owner == u64::from(self.id);
        Ok(tunnels.into_iter().filter(own).collect())
    }

    /// Returns all sessions in this node's table, regardless of owner.
    pub fn sessions(&self) -> Result<Vec<SessionInfo>> {
        Ok(self.json(&["sessions"])?)
    }

    /// The node's own routes for `prefix` in the kernel, as `ip` prints them.
    pub fn kernel_routes(&self, prefix: &str) -> Result<String> {
        Ok(self.namespace.ip(&format!("route show {prefix}"))?)
    }

    /// Returns the reason why `/ready` fails, or an empty string if the node is ready.
    pub fn unready_reason(&self) -> Result<String> {
        let result = self.namespace.enter(|| get(([127, 0, 0, 1], 9701).into(), "/ready"))?;
        match result? {
            (200, _) => Ok(String::new()),
            (_, why) => Ok(why),
        }
    }

    /// Returns this node's cluster status.
    pub fn cluster_view(&self) -> Result<ParsedClusterStatus> {
        Ok(self.json(&["cluster", "status"])?)
    }
}

/// Returns the `[[lac]]` settings for the nodes and for the remote LNS of their site-to-site tunnels.
pub(crate) fn lac_keys(has_mppe: bool, is_v3: bool) -> &'static str {
    match (has_mppe, is_v3) {
        (true, _) => mppe::LAC,
        (false, true) => l2tpv3::LAC,
        (false, false) => Settings::default().lac,
    }
}
