//! L2TPv3 with real processes in two network namespaces.

mod config_changes;
mod ethernet;
mod interop;
mod linux;
mod qemu;
mod scripted;
mod sites;
mod topology;

use std::path::Path;

use holdfast_host::Result;
use holdfast_host::apt::install_missing;

use super::parallel::parallel_map;
use super::{SuiteOutcome, TestRunContext};

type Test = (&'static str, fn(&Path) -> Result<()>);

const TESTS: &[Test] = &[
    ("sites over IPv4 survive restarts and a new secret", |program| sites::between_two_nodes(program, false)),
    ("sites over IPv6 survive restarts and a new secret", |program| sites::between_two_nodes(program, true)),
    ("V-28, V-29, V-32, V-42: Ethernet and PPP between two nodes", ethernet::between_two_nodes),
    ("V-32: Ethernet beside a site's tunnel follows the configuration", |program| {
        config_changes::follow_the_configuration(program, false)
    }),
    ("V-45: Ethernet over an IPv6 path with a small MTU", |program| {
        config_changes::follow_the_configuration(program, true)
    }),
    ("Ethernet with QEMU over UDP and IP", |program| qemu::pings_and_tcp(program, false)),
    ("Ethernet with QEMU over UDP and keyed IPv6", |program| qemu::pings_and_tcp(program, true)),
    ("tshark accepts the digests only with the right secret", interop::tshark),
    ("a control connection with SoftEther", interop::softether),
    ("V-10: a wrong secret is reported", sites::wrong_secret),
    ("V-18, V-19, V-40: repeated SCCRQs and circuit status across a restart", scripted::across_a_restart),
];

const LONG_TESTS: &[Test] =
    &[("Ethernet with Linux's l2tp_eth and sequence numbers", linux::with_sequence_numbers)];

const PACKAGES: &[(&str, &str)] =
    &[("ping", "iputils-ping"), ("tshark", "tshark"), ("qemu-system-x86_64", "qemu-system-x86")];

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    if let Err(error) = install_missing(PACKAGES) {
        return SuiteOutcome::single("packages", Err(error.to_string()));
    }
    let tests: Vec<_> = TESTS
        .iter()
        .chain(LONG_TESTS.iter().filter(|_| context.long))
        .filter(|(name, _)| name.contains(&context.filter))
        .collect();
    context.with_node(|program| {
        let run = |(name, test): &&Test| {
            SuiteOutcome::single(name, test(program).map_err(|error| error.to_string()))
        };
        parallel_map(&tests, 3, run).into_iter().collect()
    })
}
