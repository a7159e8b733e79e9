//! Tests that forwarding continues when a next hop disappears from the kernel's neighbour table.

use std::time::{Duration, Instant};

use super::end_to_end::raw_socket;
use super::nic_detection::{WAIT_TIMEOUT, add_session, send_up, start_active};
use super::*;

#[test]
#[ignore = "needs root: run by the test command"]
fn without_a_daemon_the_last_known_mac_addresses_are_used() {
    build_network();
    shell("ip route replace 192.0.2.1/32 via inet6 2001:db8:1::1 dev access");
    let (lac, isp) = (raw_socket("lac"), raw_socket("isp"));
    let succession = XdpRestartState { linger: Duration::from_secs(600), ..XdpRestartState::default() };
    let fast = start_with(config(&interfaces()), succession);
    add_session(&fast);
    let _hooks = fast.hooks();
    drop(fast);
    shell("ip neigh flush dev core nud all; ip -6 neigh flush dev access nud all");

    let up = send_up(&lac, &isp, OWN).expect("it was forwarded");
    assert_eq!(up[..12], [ROUTER, OWN].concat());
    let packet = swap_addresses(&udp(false, 4000, 7, 100));
    nix::unistd::write(&isp, &ethernet(&packet)).expect("the frame is sent");
    let mut frame = [0; 2048];
    loop {
        let length = nix::unistd::read(&lac, &mut frame).expect("it was forwarded");
        if frame[..length].ends_with(&packet[20..]) {
            break assert_eq!(frame[..12], [LAC, OWN].concat());
        }
    }
}

/// No packet takes the slow path here, so only the daemon can trigger neighbour resolution.
#[test]
#[ignore = "needs root: run by the test command"]
fn a_running_daemon_resolves_a_flushed_next_hop_again() {
    const NEW: [u8; 6] = [2, 0, 0, 0, 0, 7];
    let (far, fast) = start_active();
    let (lac, isp) = far.sockets();
    far.run(|| shell("ip link set isp address 02:00:00:00:00:07"));
    shell("ip neigh flush dev core");
    let until = Instant::now() + WAIT_TIMEOUT;
    while send_up(&lac, &isp, OWN).is_none_or(|frame| frame[..6] != NEW) {
        assert!(Instant::now() < until, "{:?}", fast.counted());
        std::thread::sleep(Duration::from_millis(20));
    }
}
