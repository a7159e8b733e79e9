//! Static Ethernet pseudowires with the Linux kernel's `l2tp_eth`, which is the only peer here that checks
//! sequence numbers.

use std::path::Path;
use std::time::Duration;

use holdfast_host::{Error, Result};
use holdfast_lab::error::expect_that;
use holdfast_lab::qemu_machine::BootFiles;

use crate::suites::cargo::run_captured;

const MODULES: &[&str] = &[
    "net/ipv4/udp_tunnel",
    "net/ipv6/ip6_udp_tunnel",
    "net/l2tp/l2tp_core",
    "net/l2tp/l2tp_netlink",
    "net/l2tp/l2tp_eth",
    "net/l2tp/l2tp_ip",
];

const TIMEOUT: Duration = Duration::from_secs(900);

pub(crate) fn with_sequence_numbers(program: &Path) -> Result<()> {
    let dir = tempfile::tempdir().map_err(Error::unmet)?;
    let machine = BootFiles::prepare()?.with_program("holdfast", program).with_modules(MODULES);
    let (_, output) = run_captured(&mut machine.script(include_str!("linux.sh"), dir.path())?, TIMEOUT);
    expect_that(output.contains("all pseudowires work"), || output.clone())
}
