//! Scenario that kills a node while the simulated LACs and the site-to-site tunnels use L2TPv3. The real
//! client (xl2tpd in a VM) supports only L2TPv2.

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::error::expect_that;

use super::kill;

pub(crate) fn kill_owner(fixture: &mut ChaosFixture) -> Result<()> {
    let sessions = fixture.bed.node(1)?.sessions()?;
    let pseudowires = sessions.iter().filter_map(|session| session.pseudowire.as_ref());
    let cookies: std::collections::BTreeSet<_> = pseudowires.map(|wire| wire.cookie_bytes_up).collect();
    expect_that(cookies == [0, 8].into(), || {
        format!("LACs with a cookie or sites without one do not use L2TPv3: {cookies:?}")
    })?;
    kill::owner(fixture)
}
