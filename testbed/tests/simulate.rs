//! Tests the load generator as a child process, through its JSON control protocol.

use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, ProtocolMilestone, Simulator};

#[test]
fn a_simulator_process_dials_reports_and_quits() {
    let lns = UdpSocket::bind("127.0.0.1:0").unwrap();
    lns.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    let plan = LoadGeneratorConfig {
        target: lns.local_addr().unwrap(),
        sessions: 3,
        ..LoadGeneratorConfig::default()
    };
    let mut simulator = Simulator::spawn(Path::new(env!("CARGO_BIN_EXE_holdfast-testbed")), &plan).unwrap();
    simulator.arm(ProtocolMilestone::ControlSent, 1, Duration::ZERO, None).unwrap();
    simulator.dial(3, None).unwrap();
    let mut buffer = [0; 2048];
    let (len, _) = lns.recv_from(&mut buffer).unwrap();
    assert_eq!(buffer[..2], [0xc8, 0x02], "a control message of {len} bytes");
    let report = simulator.report().unwrap();
    assert_eq!((report.sessions_asked, report.sessions_pending, report.sessions_open), (3, 3, 0));
    assert!(simulator.pid().is_some());
    simulator.request(&Command::Quit).unwrap();
    assert!(simulator.report().is_err(), "the simulator has exited");
}
