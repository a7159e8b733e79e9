//! Shows that the standing check of the forwarding state finds a session that has lost its rate limit.

use holdfast_api::{InjectedFault, TunnelOrSessionId};
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::standing_checks::forwarding;
use holdfast_lab::node_api;

/// Damages one XDP entry, and repairs it with a restart.
pub(crate) fn play(fixture: &mut ChaosFixture) -> Result<()> {
    // This also waits until the XDP program is loaded.
    fixture.check_forwarding();
    let (id, node) = fixture.bed.nodes.first_key_value().expect("a lab has a node");
    let limited = node.sessions()?.into_iter().find(|it| it.rate_down_bits_per_second > 0);
    if fixture.params.sequencing || limited.as_ref().is_some_and(|it| it.mppe) {
        fixture
            .note("no fault was injected: sessions with MPPE or sequence numbers have no XDP entry".into());
        return Ok(());
    }
    let session = limited.and_then(|it| TunnelOrSessionId::session(it.tunnel_id, it.session_id));
    let (id, session) = (*id, session.ok_or_else(|| Error::Unmet("no session has a rate limit".into()))?);
    node_api::inject(&node.socket(), InjectedFault::LoseRateLimit(session))?;
    let found = forwarding::check(&fixture.bed);
    if found.violations
        != [format!("forwarding: node {id}, XDP maps: session {session} has wrong flow entries")]
    {
        fixture.violation(format!("the check should have found exactly session {session}: {found:?}"));
    }
    fixture.bed.node(id)?.terminate()?;
    fixture.restore()
}
