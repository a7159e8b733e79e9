//! The test fixture: a temporary directory with the configuration of up to four nodes, and helpers that start
//! and query them.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};

use holdfast_api::InjectedFault;
use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_host::process::Process;
use holdfast_host::wait;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_handle::NodeHandle;
use holdfast_lab::topology::Veth;
use nix::sys::signal::Signal;
use serde_json::Value;

pub(crate) const POOL: &str = "100.64.0.0/24";

/// A host beyond the nodes of [`TestCluster::with_forwarding`].
pub(crate) const CORE_HOST: &str = "198.51.100.2";

/// The tunnel secret.
pub(crate) const SECRET: &str = "hunter2";

/// How many calls have a configured user, in each of the LAC tunnels 1 and 2.
pub(crate) const CALLS: u16 = 120;

/// Addresses per test cluster: one for a LAC and four for nodes.
const ADDRESSES: u8 = 5;
/// Test clusters per /24. A test process has four such networks.
const CLUSTERS_PER_NETWORK: u8 = 50;

/// A directory with certificates for four nodes, and a loopback address for each.
pub(crate) struct TestCluster {
    pub dir: tempfile::TempDir,
    /// The first three octets of the addresses in 127.0.0.0/8, and the last octet of node 0.
    addresses: ([u8; 3], u8),
    /// If there are any, each node runs in one of these, and forwards packets.
    hosts: Vec<Namespace>,
}

impl TestCluster {
    pub(crate) fn new() -> Self {
        static NEXT_CLUSTER: AtomicU8 = AtomicU8::new(0);
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let number = NEXT_CLUSTER.fetch_add(1, Ordering::Relaxed);
        let network = [0, 0x40, 0x20, 0x60, 0x10, 0x50][usize::from(number / CLUSTERS_PER_NETWORK)];
        Self::at(
            ([127, (high | 0x80) ^ network, low], ADDRESSES * (number % CLUSTERS_PER_NETWORK)),
            Vec::new(),
        )
    }

    /// Runs `test` in a namespace that has address 0 and [`CORE_HOST`], and routes the pool to node 1. The nodes have
    /// namespaces and TUN interfaces. Needs root.
    pub(crate) fn with_forwarding(test: impl FnOnce(&Self) + Send) {
        let hub = Namespace::create_router("hub").unwrap();
        let hosts = [1, 2, 3].map(|node| Namespace::create_router(&format!("lns{node}")).unwrap());
        hub.ip("link add lan type bridge").and_then(|_| hub.bring_up("lan", "10.73.0.10/24")).unwrap();
        for (node, host) in (1..).zip(&hosts) {
            let port = format!("n{node}");
            Veth::create([(&hub, &port), (host, "eth0")], "")
                .unwrap()
                .up_on_bridge("lan", format!("10.73.0.1{node}/24"))
                .unwrap();
            host.ip("route add default via 10.73.0.10").unwrap();
        }
        hub.ip(&format!("addr add {CORE_HOST} dev lo"))
            .and_then(|_| hub.ip(&format!("route add {POOL} via 10.73.0.11")))
            .unwrap();
        hub.enter(|| test(&Self::at(([10, 73, 0], 10), hosts.into()))).unwrap();
    }

    fn at(addresses: ([u8; 3], u8), hosts: Vec<Namespace>) -> Self {
        let cluster = Self { dir: tempfile::tempdir().expect("a temporary directory"), addresses, hosts };
        let dir = cluster.path("pki").display().to_string();
        let members: Vec<String> =
            (1..=4).map(|node| format!("--member={node}={}:1710", cluster.address(node))).collect();
        let mut args = vec!["cluster", "init", &dir, "--install", &dir, "--id", "test"];
        args.extend(members.iter().map(String::as_str));
        let init = cluster.holdfast(&args);
        assert!(init.status.success(), "{}", text(&init.stderr));
        cluster.configure_three("");
        cluster
    }

    pub(crate) fn node(&self, node: u8) -> NodeHandle {
        let [config, log] = ["toml", "log"].map(|extension| self.path(&format!("{node}.{extension}")));
        NodeHandle::new(env!("CARGO_BIN_EXE_holdfast").as_ref(), &config, &log)
    }

    pub(crate) fn address(&self, node: u8) -> String {
        let ([a, b, c], first) = self.addresses;
        format!("{a}.{b}.{c}.{}", first + node)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes `N.toml`. `more` is appended to `[cluster]`.
    pub(crate) fn configure(&self, node: u8, members: &[u8], pool: &str, more: &str) {
        let (dir, address) = (self.dir.path().display(), self.address(node));
        let sections =
            fs::read_to_string(self.path(&format!("pki/node-{node}.toml"))).expect("init wrote it");
        let cluster = sections.split("\n[[member]]").next().expect("a part before members");
        let members: String = members
            .iter()
            .map(|member| {
                format!("[[member]]\nid = {member}\naddress = \"{}:1710\"\n", self.address(*member))
            })
            .collect();
        let tun = if self.hosts.is_empty() { "never" } else { "always" };
        let text = format!(
            "[node]\nid = {node}\ndata_dir = \"{dir}/{node}\"\nlisten = [\"{address}:1701\"]\nshards = 1\n\
             [tun]\nenabled = \"{tun}\"\n[api]\nsocket = \"{dir}/{node}.sock\"\n{cluster}\n{more}\n{members}\
             [[pool]]\nname = \"p\"\nprefixes = [\"{pool}\"]\n\
             [[lac]]\nname = \"any\"\nhost_name = \"*\"\nsecret = \"{SECRET}\"\n\
             [ppp]\nauth = [\"pap\"]\n{}",
            users()
        );
        holdfast_lab::node_config::write(&self.node(node).config_file(), &text).expect("written");
    }

    /// Like [`Self::configure`], for all nodes of a cluster of three with the usual pool.
    pub(crate) fn configure_three(&self, more: &str) {
        (1..=3).for_each(|node| self.configure(node, &[1, 2, 3], POOL, more));
    }

    /// Returns the `[[user]]` sections that all nodes have.
    pub(crate) fn users(&self) -> String {
        users()
    }

    /// Edits a node's configuration file and reloads it.
    pub(crate) fn edit(&self, node: u8, change: impl Fn(&str) -> String) {
        self.node(node).reload(|text| change(&text)).expect("the reload succeeds");
    }

    /// Like [`Self::edit`], for nodes 1 to 3 in turn.
    pub(crate) fn edit_three(&self, change: impl Fn(&str) -> String) {
        (1..=3).for_each(|node| self.edit(node, &change));
    }

    /// Edits a node's configuration file without a reload.
    pub(crate) fn rewrite(&self, node: u8, change: impl FnOnce(String) -> String) {
        self.node(node).edit_configuration(change).expect("written");
    }

    /// Removes `[cluster]` and the members from a node's configuration file.
    pub(crate) fn make_standalone(&self, node: u8) {
        self.rewrite(node, |mut file| {
            let [start, end] = ["\n[cluster]", "\n[[pool]]"].map(|name| file.find(name).expect("a section"));
            file.replace_range(start..end, "");
            file
        });
    }

    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
        command.current_dir(self.dir.path()).env_clear().env("HOME", self.dir.path()).args(args);
        command
    }

    pub(crate) fn holdfast(&self, args: &[&str]) -> Output {
        holdfast_host::command::output(&mut self.command(args)).expect("the program runs")
    }

    /// Prepares a command with a node's configuration file.
    pub(crate) fn command_on(&self, node: u8, args: &[&str]) -> Command {
        self.command(&[args, &["--config", &format!("{node}.toml")]].concat())
    }

    /// Runs a command with a node's configuration file.
    pub(crate) fn run(&self, node: u8, args: &[&str]) -> Output {
        holdfast_host::command::output(&mut self.command_on(node, args)).expect("the program runs")
    }

    /// Like [`Self::run`], and returns the standard output.
    pub(crate) fn stdout(&self, node: u8, args: &[&str]) -> String {
        text(&self.run(node, args).stdout)
    }

    /// Like [`Self::run`], and returns the standard output and then the errors.
    pub(crate) fn printed(&self, node: u8, args: &[&str]) -> String {
        let output = self.run(node, args);
        text(&output.stdout) + &text(&output.stderr)
    }

    /// Like [`Self::stdout`], for a command that must succeed.
    #[track_caller]
    pub(crate) fn succeed(&self, node: u8, args: &[&str]) -> String {
        let output = self.run(node, args);
        assert!(output.status.success(), "{args:?}: {output:?}");
        text(&output.stdout)
    }

    /// Runs a command with `--json`. Returns its output, or null if the node does not answer.
    pub(crate) fn json(&self, node: u8, args: &[&str]) -> Value {
        serde_json::from_slice(&self.run(node, &[args, &["--json"]].concat()).stdout).unwrap_or_default()
    }

    /// Runs a `holdfast cluster` subcommand on a node.
    pub(crate) fn cluster(&self, node: u8, order: &[&str]) -> Output {
        self.run(node, &[&["cluster"], order].concat())
    }

    /// Returns a node's cluster status, or null if the node does not answer.
    pub(crate) fn status(&self, node: u8) -> Value {
        self.json(node, &["cluster", "status"])
    }

    /// Returns the value of a node's counter, or 0 if the node does not answer.
    pub(crate) fn counter(&self, node: u8, name: &str) -> u64 {
        self.status_value(node, "counters", name, "value")
    }

    /// Returns the sum of a counter over nodes 1 to 3.
    pub(crate) fn counter_sum(&self, name: &str) -> u64 {
        (1..=3).map(|node| self.counter(node, name)).sum()
    }

    /// How often a node has hit a limit; 0 while it does not answer.
    pub(crate) fn hits(&self, node: u8, limit: &str) -> u64 {
        self.status_value(node, "limits", limit, "hits")
    }

    /// Counts the signs, in a node's counters and log, of a stall of 200 ms or more. A node may drop PPP
    /// frames then, for example because its lease (the leader's permission to serve its tunnels) has expired.
    pub(crate) fn stalls(&self, node: u8) -> u64 {
        let status = self.json(node, &["status", "--counters"]);
        let rows = status["counters"].as_array().into_iter().flatten();
        let signs = rows.filter(|row| {
            let names = ["shard_stalls_total", "setup_stale_total", "groups_taken_total"];
            row["labels"]["reason"] == "stale" || names.iter().any(|name| row["name"] == *name)
        });
        let silences = self.log(node).matches("a member is unresponsive").count();
        signs.filter_map(|row| row["value"].as_u64()).sum::<u64>() + silences as u64
    }

    fn status_value(&self, node: u8, table: &str, name: &str, key: &str) -> u64 {
        let status = self.json(node, &["status", "--counters"]);
        let rows = status[table].as_array();
        let row = rows.and_then(|rows| rows.iter().find(|row| row["name"] == name));
        row.and_then(|row| row[key].as_u64()).unwrap_or(0)
    }

    pub(crate) fn start(&self, node: u8) -> Process {
        let log = File::create(self.path(&format!("{node}.log"))).expect("a log");
        let mut command = self.command_on(node, &["run"]);
        command.env("HOLDFAST_FAULT_INJECTION", "1");
        let mut start =
            || Process::start(command.stdout(Stdio::null()).stderr(log.try_clone().expect("a log")));
        match self.hosts.get(usize::from(node) - 1) {
            Some(host) => host.enter(start).expect("the namespace exists"),
            None => start(),
        }
    }

    /// Starts node 4 as a standalone node that has only these sections, and waits until it answers.
    pub(crate) fn start_outsider(&self, name: &str, sections: &str) -> Process {
        let (dir, address) = (self.dir.path().display(), self.address(4));
        let config = format!(
            "[node]\nname = \"{name}\"\ndata_dir = \"{dir}/4\"\nlisten = [\"{address}:1701\"]\nshards = 1\n\
             [tun]\nenabled = \"never\"\n[api]\nsocket = \"{dir}/4.sock\"\n{sections}"
        );
        holdfast_lab::node_config::write(&self.path("4.toml"), &config).expect("written");
        let daemon = self.start(4);
        self.until("node 4 runs", || !self.json(4, &["sessions"]).is_null());
        daemon
    }

    /// Injects a fault that makes a node treat a used address as free.
    pub(crate) fn forget_address(&self, node: u8, address: Ipv4Addr) {
        self.node(node).inject(InjectedFault::ForgetAddress(address)).expect("faults may be injected");
    }

    pub(crate) fn start_three(&self) -> [Process; 3] {
        let is_new = self.log(1).is_empty();
        let daemons = [1, 2, 3].map(|node| self.start(node));
        (1..=3).for_each(|node| self.until_all_groups_owned(node, &[1, 2, 3]));
        if is_new {
            self.until("each founder has its share", || {
                // A busy host can pause a node beyond the failure timeout, and its groups then do not return by themselves.
                if (1..=3).any(|node| self.log(node).contains("(failover)")) {
                    self.cluster(1, &["rebalance"]);
                }
                (1..=3).all(|node| self.is_balanced(node, &[1, 2, 3]))
            });
            // If a member connects after the first election, the version rises up to a second after the rebalance.
            self.until("the table has its newest version", || {
                (1..=3).all(|node| self.status(node)["table_version"] == COMMAND_VERSION)
            });
        }
        daemons
    }

    /// Waits until `node` sees the 256 tunnel groups spread evenly over `members`, to within one group.
    /// Witnesses, which only vote, are left out.
    pub(crate) fn until_balanced(&self, node: u8, members: &[u8]) {
        self.until("the shares are even", || self.is_balanced(node, members));
    }

    fn is_balanced(&self, node: u8, members: &[u8]) -> bool {
        let status = self.status(node);
        let serving = members.iter().filter(|id| member(&status, **id, "witness") != true);
        let shares: Vec<_> = serving.map(|id| member(&status, *id, "groups").as_u64()).collect();
        let even = Some(256 / shares.len() as u64)..=Some(256_u64.div_ceil(shares.len() as u64));
        shares.iter().all(|share| even.contains(share))
    }

    pub(crate) fn log(&self, node: u8) -> String {
        self.node(node).log()
    }

    /// Waits until `node` sees a leader, and all tunnel groups belong to `owners`, which are all alive.
    pub(crate) fn until_all_groups_owned(&self, node: u8, owners: &[u8]) {
        self.until("all groups have a live owner", || {
            let status = self.status(node);
            let groups = owners.iter().map(|owner| member(&status, *owner, "groups").as_u64());
            let alive = |owner: &u8| member(&status, *owner, "state") == "alive";
            status["leader"].as_u64() > Some(0)
                && owners.iter().all(alive)
                && groups.flatten().sum::<u64>() == 256
        });
    }

    pub(crate) fn leader(&self, asked: u8) -> u8 {
        let mut leader = 0;
        self.until("there is a leader", || {
            leader = self.status(asked)["leader"].as_u64().unwrap_or(0) as u8;
            leader != 0
        });
        leader
    }

    /// Repeats a cluster command on the current leader until it succeeds.
    pub(crate) fn retry_on_leader(&self, asked: u8, order: &[&str]) {
        self.until(&order.join(" "), || self.cluster(self.leader(asked), order).status.success());
    }

    #[track_caller]
    pub(crate) fn until(&self, what: &str, done: impl FnMut() -> bool) {
        wait::until(what, done);
    }

    pub(crate) fn logs(&self) -> String {
        (1..=4).map(|node| format!("--- node {node}\n{}", self.log(node))).collect()
    }
}

pub(crate) fn stop_all(daemons: impl IntoIterator<Item = Process>, signal: Signal) {
    for daemon in daemons {
        daemon.stop(signal);
    }
}

pub(crate) fn text(octets: &[u8]) -> String {
    String::from_utf8_lossy(octets).into_owned()
}

/// Builds the `[[user]]` sections. Each user name is `tunnel << 8 | call`.
fn users() -> String {
    let numbers = (1..=2).flat_map(|tunnel| (1..=CALLS).map(move |call| tunnel << 8 | call));
    numbers.map(|number: u16| format!("[[user]]\nname = \"{number}\"\npassword = \"pw\"\n")).collect()
}

/// Returns a field of one node's row in a cluster status, or null if it is missing.
pub(crate) fn member(status: &Value, node: u8, key: &str) -> Value {
    let rows = status["nodes"].as_array();
    let row = rows.and_then(|rows| rows.iter().find(|row| row["id"] == node));
    row.map_or(Value::Null, |row| row[key].clone())
}

pub(crate) fn others(than: u8) -> Vec<u8> {
    (1..=3).filter(|node| *node != than).collect()
}

impl TestCluster {
    /// Forms the cluster with nodes 1 and 2. Node 3 only shows them that it has no table: its start then fails, because
    /// its directory names another cluster.
    pub(crate) fn start_two_of_three(&self) -> [Process; 2] {
        let daemons = [1, 2].map(|node| self.start(node));
        fs::create_dir(self.path("3")).and_then(|()| fs::write(self.path("3/cluster"), "other")).unwrap();
        self.until("nodes 1 and 2 have formed the cluster", || {
            assert_eq!(self.start(3).end(), Some(1));
            [1, 2].into_iter().all(|node| self.cluster(node, &["status"]).status.success())
        });
        fs::remove_dir_all(self.path("3")).unwrap();
        daemons
    }
}
