//! L2TP/IPsec with strongSwan on the node, and strongSwan or Libreswan as the peer. Holdfast runs in a VM (a
//! guest) like its peers, because the host's kernel may lack ESP.
//!
//! Despite its name, the lab's network namespace `lns` only acts as the router here, and as the NAT of some
//! clients.

mod cluster;
mod fixture;
mod libreswan;
mod rekey;
mod routed;
mod transport;

use holdfast_host::apt::install_missing;
use holdfast_lab::image::Image;

use super::parallel::{LabTest, run_all};
use super::{SuiteOutcome, TestRunContext};

const TESTS: &[LabTest] = &[LabTest {
    name: "transport mode: IKEv1 and IKEv2 behind one NAT, and no clear text through the loss of SA, charon or daemon",
    guests: 4,
    run: transport::one_node,
}];

const CI_TESTS: &[LabTest] = &[LabTest {
    name: "routed mode: a LAC and a site, and no clear text through the loss of route, SA or daemon",
    guests: 2,
    run: routed::one_node,
}];

const LONG_TESTS: &[LabTest] = &[
    LabTest {
        name: "transport mode in a cluster: one node holds the address, and another takes it over",
        guests: 4,
        run: cluster::ipsec_address_fails_over,
    },
    LabTest {
        name: "rekeys: strongSwan with the proposals of Windows and macOS, and an SA that expires",
        guests: 3,
        run: rekey::desktops,
    },
    LabTest {
        name: "rekeys: strongSwan clients with PFS, but not with a weak group",
        guests: 3,
        run: rekey::with_pfs,
    },
    LabTest {
        name: "rekeys: Libreswan clients with IKEv1 and IKEv2",
        guests: 3,
        run: rekey::libreswan_clients,
    },
    LabTest {
        name: "rekeys: Libreswan as a gateway, with and without PFS",
        guests: 2,
        run: routed::libreswan_gateway,
    },
];

pub(crate) fn run(context: &TestRunContext) -> SuiteOutcome {
    let tests = [TESTS, if context.ci { CI_TESTS } else { &[] }, if context.long { LONG_TESTS } else { &[] }]
        .concat();
    let prepare = || {
        install_missing(&[("nft", "nftables"), ("ping", "iputils-ping")])?;
        Image::prepare_for_ipsec()
    };
    context.with_node(|_| match prepare() {
        Ok(image) => run_all(&image, &tests, &context.filter),
        Err(error) => SuiteOutcome::single("image", Err(error.to_string())),
    })
}
