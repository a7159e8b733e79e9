//! Tests that the fast path finds its NICs, probes them and follows their changes. The LAC and the router are in a
//! separate network namespace.

use std::os::fd::OwnedFd;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use nix::net::if_::if_nametoindex;
use nix::sys::socket::MsgFlags;

use super::end_to_end::raw_socket;
use super::*;
use crate::netlink::{Netlink, NotrackTable};
use crate::xdp::nic_attachment::NicAttachments;
use crate::xdp::nic_health::ProbeResult;
use crate::xdp::{FastPathStatus, arp_probe};

/// A generous timeout, for busy machines.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The router's second Ethernet address.
const OTHER: [u8; 6] = [2, 0, 0, 0, 0, 7];

/// Configures the LNS side with the addresses of [`super::NETWORK`]. The veth peers are in another namespace.
const LNS_SETUP: &str = "ip link set lo up
for interface in access core; do ip link set $interface up; done
ip addr add 198.51.100.1/32 dev access
ip route add 192.0.2.1/32 dev access
ip route add 10.0.0.0/24 dev access
ip addr add 203.0.113.1/24 dev core
ip route add default via 203.0.113.2 dev core
ip neigh replace 192.0.2.1 lladdr 02:00:00:00:00:01 dev access nud stale
ip neigh replace 203.0.113.2 lladdr 02:00:00:00:00:02 dev core nud stale
echo 1 >/proc/sys/net/ipv4/ip_forward";
const PEER_SETUP: &str = "for interface in lac isp; do ip link set $interface up; done
ip addr add 192.0.2.1/32 dev lac
ip route add 198.51.100.1/32 dev lac
ip addr add 203.0.113.2/24 dev isp";

type NamespaceJob = Box<dyn FnOnce() + Send>;

/// A thread in another network namespace.
pub(super) struct PeerNamespace {
    jobs: Sender<NamespaceJob>,
    thread: i32,
}

impl PeerNamespace {
    fn new() -> Self {
        let (jobs, work) = channel::<NamespaceJob>();
        let (sender, receiver) = channel();
        std::thread::spawn(move || {
            enter_namespace();
            sender.send(nix::unistd::gettid().as_raw()).expect("the receiver is open");
            work.into_iter().for_each(|job| job());
        });
        let thread = receiver.recv().expect("the thread has started");
        Self { jobs, thread }
    }

    pub(super) fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let (sender, receiver): (Sender<T>, Receiver<T>) = channel();
        let job = move || sender.send(job()).expect("the receiver is open");
        self.jobs.send(Box::new(job)).expect("the thread is running");
        receiver.recv().expect("the job did not panic")
    }

    /// Opens packet sockets on the interfaces of the LAC and of the router.
    pub(super) fn sockets(&self) -> (OwnedFd, OwnedFd) {
        self.run(|| (raw_socket("lac"), raw_socket("isp")))
    }
}

/// Creates a veth pair between this namespace and the peer namespace.
fn add_veth_pair(far: &PeerNamespace, near: &str, other: &str, address: &str) {
    shell(&format!(
        "ip link add {near} address 02:00:00:00:00:09 numtxqueues 2 numrxqueues 2 type veth \
            peer name {other} address {address} numtxqueues 2 numrxqueues 2
        ip link set {other} netns {}",
        far.thread
    ));
}

/// Builds the test network for this thread. `taking` lists the veth peers that accept XDP-redirected frames,
/// as real NICs do.
pub(super) fn build(taking: &'static [&'static str]) -> PeerNamespace {
    enter_namespace();
    let far = PeerNamespace::new();
    add_veth_pair(&far, "access", "lac", "02:00:00:00:00:01");
    add_veth_pair(&far, "core", "isp", "02:00:00:00:00:02");
    far.run(|| {
        taking.iter().copied().for_each(enable_gro);
        shell(PEER_SETUP);
    });
    shell(LNS_SETUP);
    far
}

/// Builds the test network and starts a fast path with automatic NIC selection.
pub(super) fn build_and_start(taking: &'static [&'static str]) -> (PeerNamespace, FastPath) {
    let far = build(taking);
    (far, start())
}

/// Like [`build_and_start`], and then adds a session and waits until the fast path uses both NICs.
pub(super) fn start_active() -> (PeerNamespace, FastPath) {
    let (far, fast) = build_and_start(&["lac", "isp"]);
    add_session(&fast);
    wait_for(&fast, "on", is_fully_active);
    (far, fast)
}

pub(super) fn start() -> FastPath {
    start_with(config(&[]), XdpRestartState::default())
}

pub(super) fn add_session(fast: &FastPath) {
    fast.update(TableUpdate::Tunnel(tunnel(4)));
    fast.update(TableUpdate::Session(ipv4_session()));
}

/// Waits until the fast path's status satisfies `condition`, and returns the status text.
pub(super) fn wait_for(fast: &FastPath, what: &str, condition: impl Fn(&FastPathStatus) -> bool) -> String {
    let until = Instant::now() + WAIT_TIMEOUT;
    loop {
        let status = fast.standing();
        if condition(&status) {
            return status.to_string();
        }
        assert!(Instant::now() < until, "{what}: {status}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

pub(super) fn is_fully_active(status: &FastPathStatus) -> bool {
    status.nics == ["access", "core"] && status.why.is_none()
}

pub(super) fn is_off(status: &FastPathStatus) -> bool {
    status.nics.is_empty()
}

/// Sends a subscriber's packet from the LAC to the MAC address `own`. Returns the frame that reaches the
/// router, if any.
pub(super) fn send_up(lac: &OwnedFd, isp: &OwnedFd, own: [u8; 6]) -> Option<Vec<u8>> {
    let packet = udp(false, 4000, 7, 50);
    let mut frame = upstream(&packet);
    frame[..own.len()].copy_from_slice(&own);
    nix::unistd::write(lac, &frame).expect("the frame is sent");
    let mut buffer = [0; 2048];
    while let Ok(length) = nix::sys::socket::recv(isp.as_raw_fd(), &mut buffer, MsgFlags::empty()) {
        if buffer[..length].ends_with(&packet[20..]) {
            return Some(buffer[..length].to_vec());
        }
    }
    None
}

#[test]
#[ignore = "needs root: run by the test command"]
fn nics_are_detected_and_a_recreated_nic_is_used_again() {
    let (far, fast) = build_and_start(&["lac", "isp"]);
    wait_for(&fast, "open towards the internet", |status| status.nics == ["core"]);
    add_session(&fast);
    wait_for(&fast, "on", is_fully_active);
    let (lac, isp) = far.sockets();
    let frame = send_up(&lac, &isp, OWN).expect("it was forwarded");
    assert_eq!(frame[..12], [2, 0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 9]);

    shell("ip link del core");
    let text = wait_for(&fast, "off", is_off);
    assert_eq!(text, "off: there is no route to the internet for subscribers' packets");
    add_veth_pair(&far, "core", "isp", "02:00:00:00:00:02");
    far.run(|| {
        enable_gro("isp");
        shell("ip addr add 203.0.113.2/24 dev isp; ip link set isp up");
    });
    shell(
        "ip link set core up; ip addr add 203.0.113.1/24 dev core
        ip route add default via 203.0.113.2 dev core
        ip neigh replace 203.0.113.2 lladdr 02:00:00:00:00:02 dev core nud stale",
    );
    wait_for(&fast, "on again", is_fully_active);
    let isp = far.run(|| raw_socket("isp"));
    assert!(send_up(&lac, &isp, OWN).is_some(), "{:?}", fast.counted());
}

#[test]
#[ignore = "needs root: run by the test command"]
fn jumbo_mtu_nics_use_xdp_and_pass_jumbo_frames_to_the_kernel() {
    let far = build(&["lac", "isp"]);
    shell("for interface in access core; do ip link set $interface mtu 9000; done");
    far.run(|| shell("for interface in lac isp; do ip link set $interface mtu 9000; done"));
    let fast = start();
    add_session(&fast);
    wait_for(&fast, "on", is_fully_active);
    let (lac, isp) = far.sockets();
    let mut jumbo = upstream(&udp(false, 4000, 7, 50));
    jumbo.resize(8000, 0);
    nix::unistd::write(&lac, &jumbo).expect("the frame is sent");
    assert!(send_up(&lac, &isp, OWN).is_some(), "{:?}", fast.counted());
    let counted = fast.counted();
    assert_eq!((counted.up, counted.of("size")), (1, 1));
}

/// Attaches the XDP program to `core`, without starting a fast path.
fn attach_core() -> (u32, NicAttachments) {
    let interfaces = ["core".to_owned()];
    let mut kernel = XdpProgram::load(config(&interfaces)).expect("the XDP program loads");
    let mut ports = NicAttachments::take(&mut kernel, Vec::new()).expect("the maps exist");
    let core = if_nametoindex("core").expect("the interface exists");
    ports.attach(core).expect("veth supports XDP");
    ports.set_ingress(core, vec![core], Some(OWN)).expect("the maps have room");
    (core, ports)
}

#[test]
#[ignore = "needs root: run by the test command"]
fn replies_are_counted_only_from_the_probed_neighbour() {
    let far = build(&["lac", "isp"]);
    far.run(|| shell("ip addr add 203.0.113.3/24 dev isp"));
    let (_, mut ports) = attach_core();
    let socket = raw_socket("core");
    let [probed, other] = [[203, 0, 113, 2], [203, 0, 113, 3]].map(std::net::Ipv4Addr::from);
    ports.count_answers(probed);
    // The replies arrive in this order.
    for next_hop in [other, probed] {
        nix::unistd::write(&socket, &request(next_hop).frame()).expect("the frame is sent");
    }
    let until = Instant::now() + WAIT_TIMEOUT;
    while ports.answers(probed) == 0 {
        assert!(Instant::now() < until, "no reply");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_eq!([probed, other].map(|one| ports.answers(one)), [1, 0]);
}

fn request(next_hop: std::net::Ipv4Addr) -> arp_probe::ArpRequest {
    arp_probe::ArpRequest {
        vlan: None,
        own_mac: OWN,
        own: [203, 0, 113, 1].into(),
        next_hop_mac: None,
        next_hop,
    }
}

mod debian_kernel {
    use super::*;

    /// The peer drops redirected frames, so the only reply in the window is the one to the kernel's own request.
    #[test]
    #[ignore = "needs a kernel that sends probes: run by the suite `kernel`"]
    fn reply_to_the_kernels_arp_request_does_not_count_as_a_probe_reply() {
        let far = build(&["lac"]);
        let (core, mut ports) = attach_core();
        let router = std::net::Ipv4Addr::new(203, 0, 113, 2);
        let mut test =
            || arp_probe::test(&mut ports, core, &[request(router)]).expect("the kernel sends probes");
        shell("ip neigh flush dev core");
        let result = std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(Duration::from_millis(200));
                let resolved = Netlink::open().and_then(|mut netlink| netlink.resolve(core, router.into()));
                resolved.expect("permitted for root");
            });
            test()
        });
        assert_eq!(result, ProbeResult::Silent(router));
        shell("case $(ip neigh show 203.0.113.2) in *lladdr*) ;; *) exit 1;; esac");
        far.run(|| enable_gro("isp"));
        assert!((0..100).any(|_| test() == ProbeResult::Answered));
    }
}

/// Returns whether this kernel allows ARP probes through XDP. If not, only the driver's feature flags decide.
fn sends_probes() -> bool {
    let (core, mut ports) = attach_core();
    match ports.probe(core, &[0; MIN_FRAME_LEN], 1) {
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => false,
        sent => sent.map(|()| true).expect("no other send error"),
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn nic_is_used_only_while_its_next_hop_answers_probes() {
    let far = build(&["lac", "isp"]);
    far.run(|| shell("ip addr del 203.0.113.2/24 dev isp"));
    let sends_probes = sends_probes();
    let fast = start();
    add_session(&fast);
    if !sends_probes {
        wait_for(&fast, "on, as the kernel says that it works", is_fully_active);
        return;
    }
    wait_for(&fast, "half of it", |status| status.nics == ["access"]);
    let text = wait_for(&fast, "no answer", |status| status.why.is_some());
    assert!(text.contains("core: 203.0.113.2 has not answered"), "{text}");
    far.run(|| shell("ip addr add 203.0.113.2/24 dev isp"));
    wait_for(&fast, "on", is_fully_active);
    far.run(|| shell("ip addr del 203.0.113.2/24 dev isp"));
    wait_for(&fast, "closed again", |status| status.nics == ["access"]);
}

/// Without GRO, a veth peer silently drops XDP-redirected frames.
#[test]
#[ignore = "needs root: run by the test command"]
fn nic_whose_peer_drops_redirected_frames_is_not_used() {
    let (far, fast) = build_and_start(&["lac"]);
    add_session(&fast);
    let text = wait_for(&fast, "closed", |status| {
        let is_closed = !status.nics.iter().any(|nic| nic == "core");
        is_closed && status.why.as_ref().is_some_and(|why| why.contains("core: "))
    });
    // Linux 6.3 and later report this. On older kernels, the ARP probe detects it.
    let reasons = ["core: the veth peer does not accept", "core: 203.0.113.2 has not answered"];
    assert!(reasons.iter().any(|reason| text.contains(reason)), "{text}");
    far.run(|| enable_gro("isp"));
    wait_for(&fast, "on", is_fully_active);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn non_root_assumes_iptables_rules_only_if_tables_may_exist() {
    enter_namespace();
    // This affects only the current thread, which keeps CAP_NET_ADMIN.
    nix::unistd::setfsgid(1701.into());
    nix::unistd::setfsuid(1701.into());
    assert!(std::fs::read("/proc/thread-self/net/ip_tables_names").is_err());
    let modules = std::fs::read_to_string("/proc/modules").unwrap_or_default();
    let may_have =
        !modules.contains("ip_tables ") || modules.contains("iptable_") || modules.contains("ip6table_");
    let found = crate::xdp::bypass_checks::find("access").expect("the kernel answers");
    assert!(found.as_ref().is_none_or(|why| may_have && why.contains("assumed")), "{found:?}");
}

#[test]
#[ignore = "needs root: run by the test command"]
fn firewall_rules_disable_the_fast_path() {
    let (_far, fast) = build_and_start(&["lac", "isp"]);
    let rules = NotrackTable::make("elsewhere", &[1701]).expect("the kernel has nf_tables");
    let own = NotrackTable::make("access", &[1701]).expect("the kernel has nf_tables");
    add_session(&fast);
    let text =
        wait_for(&fast, "off", |status| status.why.as_ref().is_some_and(|why| why.contains("nftables")));
    assert!(text.contains("chain \"in\" of table \"holdfast-elsewhere\""), "{text}");
    drop(rules);
    wait_for(&fast, "on", is_fully_active);
    drop(own);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn new_firewall_rule_ends_the_lease_without_a_poll() {
    let (_far, fast) = start_active();
    let _no_polls = fast.shared.monitor.wait().as_ref().expect("the program is loaded").lock();
    let is_ended = || fast.shared.bypasses_firewall.load(std::sync::atomic::Ordering::Relaxed);
    let rules = NotrackTable::make("elsewhere", &[1701]).expect("the kernel has nf_tables");
    wait_for(&fast, "the end of the lease", |_| is_ended());
    drop(rules);
    wait_for(&fast, "a new lease", |_| !is_ended());
}

#[test]
#[ignore = "needs root: run by the test command"]
fn program_that_another_process_has_detached_is_attached_again() {
    let (far, fast) = start_active();
    fast.hooks().into_iter().for_each(XdpAttachment::release);
    fast.wake();
    let (lac, isp) = far.sockets();
    wait_for(&fast, "a packet on the fast path", |_| send_up(&lac, &isp, OWN).is_some());
}

#[test]
#[ignore = "needs root: run by the test command"]
fn shaping_in_a_child_qdisc_or_on_the_tun_disables_the_fast_path() {
    const TBF: &str = "tbf rate 1gbit burst 100000 latency 50ms";
    let (_far, fast) = build_and_start(&["lac", "isp"]);
    let wait_until_off = |interface: &str| {
        let expected = format!("a tc qdisc (tbf) shapes the traffic of {interface}");
        wait_for(&fast, &expected, |status| {
            is_off(status) && status.why.as_ref().is_some_and(|why| why.contains(&expected))
        })
    };
    shell(&format!("tc qdisc add dev core root handle 1: mq; tc qdisc add dev core parent 1:1 {TBF}"));
    add_session(&fast);
    wait_until_off("core");
    shell("tc qdisc del dev core parent 1:1");
    wait_for(&fast, "on", is_fully_active);
    // These tests also use `access` in place of the TUN device. The status mentions `[tun] fast_path` only if
    // the qdisc is on the TUN device.
    shell(&format!("tc qdisc add dev access root {TBF}"));
    assert!(wait_until_off("access").contains("[tun] fast_path"));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn uidrange_rule_matters_only_if_daemon_user_and_root_route_differently() {
    enter_namespace();
    let differs =
        |user| Netlink::open().and_then(|mut netlink| netlink.routes_by_user(user)).expect("an answer");
    shell("ip rule add uidrange 0-2000 lookup 7; ip -6 rule add uidrange 1700-1800 lookup 8");
    assert_eq!([0, 1000, 1701, 3000].map(differs), [false, false, true, true]);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn change_of_the_local_mac_address_is_detected() {
    let (far, fast) = start_active();
    let (lac, isp) = far.sockets();
    shell("ip link set access address 02:00:00:00:00:0a");
    let until = Instant::now() + WAIT_TIMEOUT;
    while send_up(&lac, &isp, [2, 0, 0, 0, 0, 10]).is_none() {
        assert!(Instant::now() < until, "{:?}", fast.counted());
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn next_hop_with_a_new_mac_address_is_resolved_again() {
    let (far, fast) = build_and_start(&["lac", "isp"]);
    shell(
        "cd /proc/sys/net/ipv4/neigh/core
        echo 500 >base_reachable_time_ms; echo 1 >delay_first_probe_time; echo 200 >retrans_time_ms",
    );
    add_session(&fast);
    wait_for(&fast, "on", is_fully_active);
    let (lac, isp) = far.sockets();
    assert!(send_up(&lac, &isp, OWN).is_some(), "{:?}", fast.counted());
    far.run(|| shell("ip link set isp address 02:00:00:00:00:07"));
    let until = Instant::now() + WAIT_TIMEOUT;
    loop {
        match send_up(&lac, &isp, OWN) {
            Some(frame) if frame[..6] == OTHER => break,
            Some(_) => {}
            // The packet took the slow path, which would make the kernel resolve the neighbour. Simulate
            // that.
            None => {
                let socket = std::net::UdpSocket::bind("0.0.0.0:0").expect("a socket");
                let _ = socket.send_to(&[0], "203.0.113.2:9");
            }
        }
        assert!(Instant::now() < until, "{:?}", fast.counted());
        std::thread::sleep(Duration::from_millis(100));
    }
}
