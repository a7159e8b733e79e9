//! Tests of anycast announcements: the parent process that detects a hang, and the routes that a real BIRD
//! advertises to a router. Each test has its own network namespaces. Needs root; the tests with BIRD need
//! Debian's bird2.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::sleep;
use std::time::Duration;

use holdfast_host::process::Process;
use holdfast_host::wait::wait_until;
use holdfast_lab::node_config;
use nix::sys::ptrace;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;

/// The timeout of every wait, long enough for a slow machine under load.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

const TUN: &str = "hfa0";

/// A named network namespace that is deleted on drop.
struct Namespace(String);

impl Namespace {
    fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("hfa-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        run(Command::new("ip").args(["netns", "add", &name]));
        let namespace = Self(name);
        namespace.ip("link set lo up");
        namespace
    }

    fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.0]).arg(program);
        command
    }

    fn ip(&self, arguments: &str) -> String {
        run(self.command("ip").args(arguments.split(' ')))
    }

    /// Whether `ip ARGUMENTS` prints `text`; a missing device prints nothing.
    fn shows(&self, arguments: &str, text: &str) -> bool {
        let output = self.command("ip").args(arguments.split(' ')).output().expect("iproute2 is installed");
        String::from_utf8_lossy(&output.stdout).contains(text)
    }

    fn link_is_up(&self) -> bool {
        self.shows(&format!("link show dev {TUN}"), ",UP")
    }

    fn has_device(&self) -> bool {
        self.shows("link show", TUN)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["netns", "del", &self.0]).status();
    }
}

fn run(command: &mut Command) -> String {
    let output = command.output().expect("iproute2 is installed");
    assert!(output.status.success(), "{command:?}: {}", text(&output));
    text(&output)
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// A running node, which is killed on drop.
struct Node {
    parent: Process,
    dir: tempfile::TempDir,
}

/// Writes the configuration of a node into `dir`.
fn configure(dir: &Path, anycast: &str) -> PathBuf {
    let shown = dir.display();
    let text = format!(
        "[node]\ndata_dir = \"{shown}/data\"\nlisten = [\"192.0.2.1:1701\", \"[2001:db8::1]:1701\"]\nshards = 1\n\
         [tun]\nname = \"{TUN}\"\nenabled = \"always\"\n[api]\nsocket = \"{shown}/api.sock\"\n\
         [anycast]\naddresses = [\"192.0.2.1\", \"2001:db8::1\"]\n{anycast}\n\
         [[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/16\"]\n[[lac]]\nname = \"any\"\nhost_name = \"*\"\n"
    );
    let file = dir.join("node.toml");
    node_config::write(&file, &text).expect("written");
    file
}

impl Node {
    /// Starts a node and waits until it announces itself.
    fn start(namespace: &Namespace, anycast: &str) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = configure(dir.path(), anycast);
        // `ip netns exec` execs the binary, so the spawned process is the node's parent process.
        let mut command = namespace.command(env!("CARGO_BIN_EXE_holdfast"));
        command.args(["run", "--config"]).arg(file).stdin(Stdio::null());
        let parent = Process::spawn(&mut command).expect("the built program");
        let node = Self { parent, dir };
        until("announced", || announced(namespace));
        node
    }

    fn parent(&self) -> Pid {
        self.parent.pid()
    }

    /// The PID of the daemon, which the parent process has started.
    fn child(&self) -> Pid {
        let path = format!("/proc/{0}/task/{0}/children", self.parent());
        let children = fs::read_to_string(path).expect("the parent is running");
        Pid::from_raw(children.trim().parse().expect("it has one child"))
    }

    fn wait(&mut self) -> ExitStatus {
        self.parent.wait(WAIT_TIMEOUT).expect("the parent process ends")
    }
}

fn announced(namespace: &Namespace) -> bool {
    namespace.shows("route show table 1701", "192.0.2.1")
        && namespace.shows("route show table 1701", "100.64.0.0/16")
        && namespace.shows("-6 route show table 1701", "2001:db8::1")
}

/// Returns whether a process exists and is not a zombie.
fn is_running(process: Pid) -> bool {
    fs::read_to_string(format!("/proc/{process}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

#[test]
#[ignore = "needs root: run by the test command"]
fn tun_link_goes_down_on_sigstop_and_comes_back_on_sigcont() {
    let namespace = Namespace::new();
    let mut node = Node::start(&namespace, "");
    let child = node.child();
    assert!(namespace.link_is_up());
    for _ in 0..2 {
        kill(child, Signal::SIGSTOP).expect("the child is running");
        until("the link is down", || !namespace.link_is_up());
        assert!(namespace.has_device() && !announced(&namespace));
        kill(child, Signal::SIGCONT).expect("the child is running");
        until("the link is up and announced", || namespace.link_is_up() && announced(&namespace));
        let addresses = namespace.ip(&format!("addr show dev {TUN}"));
        for address in ["100.64.0.1/32", "192.0.2.1/32", "2001:db8::1/128"] {
            assert!(addresses.contains(address), "{address} in {addresses}");
        }
        assert!(namespace.shows("route show", "100.64.0.0/16 dev hfa0"));
    }
    kill(node.parent(), Signal::SIGTERM).expect("the child is running");
    assert_eq!(node.wait().code(), Some(0));
    assert!(!namespace.has_device());
}

/// A thread that ptrace has stopped while all other threads run. It resumes on drop.
struct StoppedThread(Pid);

impl StoppedThread {
    /// Stops the thread of `process` whose name starts with `name`.
    fn new(process: Pid, name: &str) -> Self {
        let tasks = fs::read_dir(format!("/proc/{process}/task")).expect("the child is running");
        let of_name =
            |task: &PathBuf| fs::read_to_string(task.join("comm")).is_ok_and(|found| found.starts_with(name));
        let task = tasks.map(|task| task.expect("read").path()).find(of_name);
        let task = task.expect("there is such a thread");
        let id = task.file_name().and_then(|id| id.to_str()?.parse().ok());
        let thread = Pid::from_raw(id.expect("a number"));
        ptrace::seize(thread, ptrace::Options::empty()).expect("we are root");
        ptrace::interrupt(thread).expect("the child is running");
        // ptrace can detach only from a stopped thread.
        waitpid(thread, Some(WaitPidFlag::__WALL)).expect("it stops");
        Self(thread)
    }

    fn was_parked(&self) -> bool {
        let call = fs::read_to_string(format!("/proc/{}/syscall", self.0)).expect("we trace it");
        call.starts_with(&format!("{} ", nix::libc::SYS_futex))
    }
}

impl Drop for StoppedThread {
    fn drop(&mut self) {
        let _ = ptrace::detach(self.0, None);
    }
}

/// Only a thread that sends heartbeats can set the link up again.
#[test]
#[ignore = "needs root: run by the test command"]
fn heartbeats_continue_while_either_of_their_threads_is_stalled() {
    let namespace = Namespace::new();
    let node = Node::start(&namespace, "");
    for name in ["heart\n", "heart-backup"] {
        let mut stalled = None;
        until("the thread is stopped between two heartbeats", || {
            stalled = Some(StoppedThread::new(node.child(), name)).filter(StoppedThread::was_parked);
            stalled.is_some()
        });
        let packets = StoppedThread::new(node.child(), "packets-0");
        until("the link is down", || !namespace.link_is_up());
        drop(packets);
        until("the link is up and announced", || namespace.link_is_up() && announced(&namespace));
    }
}

/// The packet thread sleeps in poll(2) while no packets arrive, which is not a hang.
#[test]
#[ignore = "needs root: run by the test command"]
fn tun_link_goes_down_for_a_hung_packet_thread_but_not_an_idle_one() {
    let namespace = Namespace::new();
    let node = Node::start(&namespace, "");
    for _ in 0..100 {
        sleep(POLL_INTERVAL);
        assert!(namespace.link_is_up(), "idle");
    }
    let held = StoppedThread::new(node.child(), "packets-0");
    until("the link is down", || !namespace.link_is_up());
    drop(held);
    until("the link is up and announced", || namespace.link_is_up() && announced(&namespace));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn hung_control_thread_demotes_the_nodes_routes_to_last_resort() {
    let namespace = Namespace::new();
    let node = Node::start(&namespace, "");
    let is_last_resort = || namespace.shows("route show table 1701 192.0.2.1", "metric 200");
    for _ in 0..100 {
        sleep(POLL_INTERVAL);
        assert!(!is_last_resort(), "idle");
    }
    let held = StoppedThread::new(node.child(), "actix-rt|system");
    until("the routes are those of last resort", is_last_resort);
    assert!(namespace.link_is_up() && announced(&namespace));
    drop(held);
    until("the routes are preferred again", || !is_last_resort() && announced(&namespace));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn suspending_the_parent_process_does_not_withdraw_routes() {
    let namespace = Namespace::new();
    let node = Node::start(&namespace, "");
    kill(node.parent(), Signal::SIGSTOP).expect("the child is running");
    // This is longer than the parent's hang timeout for its child.
    sleep(Duration::from_secs(1));
    assert!(announced(&namespace));
    kill(node.parent(), Signal::SIGCONT).expect("the child is running");
    sleep(Duration::from_secs(1));
    assert!(namespace.link_is_up() && announced(&namespace));
    assert!(is_running(node.child()));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn link_goes_down_before_a_killed_daemon_has_closed_its_descriptors() {
    for kills_parent in [false, true] {
        let namespace = Namespace::new();
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (config, log) = (configure(directory.path(), ""), directory.path().join("log"));
        let start = |arguments: &[&str]| {
            let log = fs::File::options().create(true).append(true).open(&log).expect("a log");
            let mut command = namespace.command(env!("CARGO_BIN_EXE_holdfast"));
            Process::start(command.args(arguments).arg("--config").arg(&config).stderr(log))
        };
        let logged = |text: &str| fs::read_to_string(&log).expect("a log").matches(text).count();
        let watch = kills_parent.then(|| start(&["anycast", "watch"]));
        let mut node = Node { parent: start(&["run"]), dir: directory };
        until("announced and watched", || {
            announced(&namespace) && (!kills_parent || logged("receiving heartbeats") > 0)
        });
        // A thread that stops in its exit keeps the descriptors of the whole process open.
        let exiting = StoppedThread::new(node.child(), "aggregates");
        ptrace::setoptions(exiting.0, ptrace::Options::PTRACE_O_TRACEEXIT).expect("it is stopped");
        let timeouts = logged("has been silent");
        kill(if kills_parent { node.parent() } else { node.child() }, Signal::SIGKILL)
            .expect("the process is running");
        waitpid(exiting.0, Some(WaitPidFlag::__WALL)).expect("it stops");
        until("the link is down", || !namespace.link_is_up());
        assert!(namespace.has_device() && !announced(&namespace));
        drop(exiting);
        node.wait();
        assert!(watch.is_none_or(|watch| watch.stop(Signal::SIGTERM) == Some(0)));
        assert_eq!(logged("has been silent"), timeouts, "a timeout set the link down");
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn a_server_dies_with_its_parent() {
    let namespace = Namespace::new();
    let mut node = Node::start(&namespace, "");
    let child = node.child();
    kill(node.parent(), Signal::SIGKILL).expect("the child is running");
    node.wait();
    until("the child is gone", || !is_running(child));
    until("its device is gone", || !namespace.has_device());
}

#[test]
#[ignore = "needs root: run by the test command"]
fn parent_process_exits_with_the_servers_exit_code() {
    let namespace = Namespace::new();
    let mut node = Node::start(&namespace, "");
    kill(node.child(), Signal::SIGKILL).expect("the child is running");
    assert_eq!(node.wait().code(), Some(128 + 9));
    until("its device is gone", || !namespace.has_device());
    // A server that cannot start, because its data directory is a file.
    let dir = &node.dir;
    fs::remove_dir_all(dir.path().join("data")).expect("the data directory");
    fs::write(dir.path().join("data"), "").expect("written");
    let output = namespace
        .command(env!("CARGO_BIN_EXE_holdfast"))
        .args(["run", "--config"])
        .arg(dir.path().join("node.toml"))
        .output()
        .expect("the built program");
    assert_eq!(output.status.code(), Some(1), "{}", text(&output));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn sighup_reaches_the_server() {
    let namespace = Namespace::new();
    let mut node = Node::start(&namespace, "");
    kill(node.parent(), Signal::SIGHUP).expect("the child is running");
    // An unhandled SIGHUP would have ended the process by now.
    sleep(Duration::from_millis(300));
    assert!(announced(&namespace));
    kill(node.parent(), Signal::SIGINT).expect("the child is running");
    assert_eq!(node.wait().code(), Some(0));
}

/// A BIRD process that is stopped on drop.
struct Bird {
    _process: Process,
    socket: PathBuf,
}

impl Bird {
    fn start(namespace: &Namespace, dir: &Path, name: &str, configuration: &str) -> Self {
        let file = dir.join(format!("{name}.conf"));
        let socket = dir.join(format!("{name}.ctl"));
        fs::write(&file, configuration).expect("written");
        let mut command = namespace.command("bird");
        command.args(["-f", "-c"]).arg(&file).arg("-s").arg(&socket);
        let _process = Process::spawn(&mut command).expect("bird2 is installed");
        let bird = Self { _process, socket };
        until("BIRD answers", || bird.birdc("show status").contains("up and running"));
        bird
    }

    fn birdc(&self, question: &str) -> String {
        let output = Command::new("birdc")
            .arg("-s")
            .arg(&self.socket)
            .args(question.split(' '))
            .output()
            .expect("bird2 is installed");
        text(&output)
    }
}

/// A node's namespace and a router's, with a link between them.
fn two_namespaces() -> (Namespace, Namespace) {
    let (node, router) = (Namespace::new(), Namespace::new());
    node.ip(&format!("link add r1 type veth peer name n1 netns {}", router.0));
    for (namespace, device, host) in [(&node, "r1", 2), (&router, "n1", 1)] {
        namespace.ip(&format!("addr add 10.1.1.{host}/24 dev {device}"));
        namespace.ip(&format!("addr add fd00:1::{host}/64 dev {device} nodad"));
        namespace.ip(&format!("link set {device} up"));
    }
    (node, router)
}

const NODE_BGP_CONFIG: &str =
    "neighbours = [\"10.1.1.1\", \"fd00:1::1\"]\nrouter_id = \"10.0.0.1\"\nbfd_interval = \"100ms\"\n";

const ROUTER_BIRD_CONFIG: &str = "log stderr all;\nrouter id 10.0.0.254;\nprotocol device { scan time 10; }\n\
    protocol bfd { interface \"*\" { interval 100 ms; multiplier 3; }; }\n\
    protocol bgp n4 { local as 65000; neighbor 10.1.1.2 as 65001; connect delay time 1; error wait time 1, 2; bfd on; \
    ipv4 { import all; export none; }; }\n\
    protocol bgp n6 { local as 65000; neighbor fd00:1::2 as 65001; connect delay time 1; error wait time 1, 2; bfd on; \
    ipv6 { import all; export none; }; }\n";

fn bird_configuration(dir: &Path) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_holdfast"))
        .args(["anycast", "bird-config", "--listen-port=1790", "--config"])
        .arg(dir.join("node.toml"))
        .output()
        .expect("the built program");
    assert!(output.status.success(), "{}", text(&output));
    String::from_utf8(output.stdout).expect("text")
}

#[test]
#[ignore = "needs root: run by the test command"]
fn router_has_the_nodes_routes_only_while_it_is_ready() {
    let (namespace, router) = two_namespaces();
    let mut node = Node::start(&namespace, NODE_BGP_CONFIG);
    let dir = node.dir.path();
    let local_bird = Bird::start(&namespace, dir, "node", &bird_configuration(dir));
    let far = Bird::start(&router, dir, "router", ROUTER_BIRD_CONFIG);
    let has_route = |net: &str| far.birdc(&format!("show route {net}")).contains(net);
    until("the router learns all routes", || {
        ["192.0.2.1/32", "100.64.0.0/16", "2001:db8::1/128"].into_iter().all(has_route)
    });
    assert!(!has_route("10.1.1.0/24"), "foreign routes are not announced");
    let listening = text(&namespace.command("ss").arg("-Hltn").output().expect("ss runs"));
    assert!(listening.contains(":1790 ") && !listening.contains(":179 "), "{listening}");

    // Add a route for one /24 of the pool, then a last-resort route (metric 200), as the daemon would.
    namespace.ip(&format!("route add 100.64.3.0/24 dev {TUN} table 1701 proto 171 metric 100"));
    until("the slice", || has_route("100.64.3.0/24"));
    namespace.ip("route del 100.64.3.0/24 table 1701 metric 100");
    until("the slice is withdrawn", || !has_route("100.64.3.0/24"));
    let path = || far.birdc("show route all 100.64.4.0/24");
    namespace.ip(&format!("route add 100.64.4.0/24 dev {TUN} table 1701 proto 171 metric 200"));
    until("the long path", || path().contains("65001 65001 65001 65001"));
    namespace.ip(&format!("route add 100.64.4.0/24 dev {TUN} table 1701 proto 171 metric 100"));
    until("the short path", || path().contains("65001") && !path().contains("65001 65001"));
    namespace.ip("route del 100.64.4.0/24 table 1701 metric 100");
    until("the long path again", || path().contains("65001 65001 65001 65001"));

    // Suspend, resume and kill the server.
    let child = node.child();
    kill(child, Signal::SIGSTOP).expect("the child is running");
    let all_withdrawn =
        || ["192.0.2.1/32", "100.64.0.0/16", "2001:db8::1/128"].into_iter().all(|net| !has_route(net));
    until("withdrawn by the parent", all_withdrawn);
    kill(child, Signal::SIGCONT).expect("the child is running");
    until("heard again", || has_route("192.0.2.1/32") && has_route("2001:db8::1/128"));
    kill(child, Signal::SIGKILL).expect("the child is running");
    node.wait();
    until("withdrawn by the kernel", all_withdrawn);
    assert!(local_bird.birdc("show protocols").contains("holdfast_router1"), "BIRD keeps running");
    until("late packets go nowhere", || namespace.shows("route show", "blackhole 192.0.2.1"));
}

/// The limit is below the daemon's slower ways to notice a fault, so that those cannot make a test pass.
#[track_caller]
fn until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_until::<holdfast_host::Error>(what, WAIT_TIMEOUT, || Ok(holds()))
        .unwrap_or_else(|error| panic!("{error}"));
}
