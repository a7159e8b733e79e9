//! Tests of NICs that do not transmit every redirected frame. A veth simulates them.

use nix::sched::{CpuSet, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;

use super::end_to_end::raw_socket;
use super::nic_detection::{add_session, build, send_up, start, wait_for};
use super::*;
use crate::xdp::transmit_queues::{SIMULATED_NIC, run_below};

/// A veth runs the XDP program on the sender's CPU.
fn move_to_cpu(cpu: usize) {
    let mut set = CpuSet::new();
    set.set(cpu).expect("a valid number");
    sched_setaffinity(Pid::from_raw(0), &set).expect("the test needs CPUs 0 and 1");
}

#[test]
#[ignore = "needs root: run by the test command"]
fn cpu_without_a_transmit_queue_uses_the_slow_path() {
    let far = build(&["lac", "isp"]);
    shell(&format!(
        "ip link set core down; ip link set core name {SIMULATED_NIC}; ip link set {SIMULATED_NIC} up
        ip route add default via 203.0.113.2
        ip neigh replace 203.0.113.2 lladdr 02:00:00:00:00:02 dev {SIMULATED_NIC} nud permanent"
    ));
    let fast = start();
    fast.wait_until_loaded();
    add_session(&fast);
    wait_for(&fast, "on", |status| status.nics.len() == 2);
    let (lac, isp) = far.sockets();
    let set_queues = |queues| {
        shell(&format!("ethtool -L {SIMULATED_NIC} tx {queues}"));
        fast.catch_up();
    };

    set_queues(1);
    move_to_cpu(0);
    assert!(send_up(&lac, &isp, OWN).is_some());
    assert!(fast.queue_warnings().is_empty());
    move_to_cpu(1);
    nix::unistd::write(&lac, &upstream(&udp(false, 4000, 7, 50))).expect("the frame is sent");
    wait_for(&fast, "a warning", |_| {
        fast.wake();
        fast.queue_warnings().concat().contains("no transmit queue for CPU 1 and above")
    });
    assert_eq!((fast.counted().up, fast.counted().of("no_queue")), (1, 1));

    set_queues(2);
    assert!(send_up(&lac, &isp, OWN).is_some());
    assert!(!fast.queue_warnings().concat().contains("CPU 1 "));
}

#[test]
fn probe_moves_to_a_usable_cpu_and_back() {
    move_to_cpu(1);
    assert_eq!(run_below(1, || Ok(sched_getcpu()?)).ok(), Some(0));
    assert_eq!(sched_getcpu(), Ok(1));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn failed_redirects_are_counted_only_for_their_own_program() {
    let bystander = XdpFixture::new(&[], &[]);
    let bed = XdpFixture::new(&[tunnel(4)], &[ipv4_session()]);
    let (lac, isp) = (raw_socket("lac"), raw_socket("isp"));
    assert!(send_up(&lac, &isp, OWN).is_some());
    assert_eq!(bed.kernel.failed_redirects(), Some(0));
    // First the driver refuses a frame that is too long for its peer. Then the kernel refuses all frames.
    for (failed, fault) in (1..).zip(["ip link set isp mtu 68", "ethtool -K isp gro off"]) {
        shell(fault);
        nix::unistd::write(&lac, &upstream(&udp(false, 4000, 7, 50))).expect("the frame is sent");
        let is_counted = (0..60_000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(1));
            bed.kernel.failed_redirects() == Some(failed)
        });
        assert!(is_counted, "{fault}: {:?}", bed.kernel.outcome_counts());
    }
    assert_eq!(bystander.kernel.failed_redirects(), Some(0));
}
