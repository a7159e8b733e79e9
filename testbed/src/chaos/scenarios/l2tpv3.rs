//! The simulated LACs and the sites use L2TPv3. The real client has only L2TPv2.

use super::super::error::Result;
use super::super::stage::Stage;
use super::kill;
use crate::caller::v3::Transport;
use crate::lab::error::expect_that;
use crate::load_generator::Plan;

/// The keys of the first `[[lac]]`, and a second one.
pub const LAC: &str = "host_name = \"v3-*\"\nversions = [3]\nrequire_digest = true\nsecret = \"for all digests\"\n\n\
                       [[lac]]\nname = \"others\"\nhost_name = \"*\"\nversions = [2, 3]";

/// Makes the LACs of a plan match the first of these.
pub fn plan(plan: Plan, transport: Transport) -> Plan {
    Plan {
        l2tpv3: Some(transport),
        host_name: "v3-%".into(),
        secret: Some("for all digests".into()),
        cookie: 8,
        outgoing: false,
        ..plan
    }
}

pub fn kill_owner(stage: &mut Stage) -> Result<()> {
    let sessions = stage.bed.node(1)?.sessions()?;
    let pseudowires = sessions.iter().filter_map(|session| session.pseudowire.as_ref());
    let cookies: std::collections::BTreeSet<_> = pseudowires.map(|wire| wire.cookie_bytes_up).collect();
    expect_that(cookies == [0, 8].into(), || {
        format!("LACs with a cookie or sites without one do not use L2TPv3: {cookies:?}")
    })?;
    kill::owner(stage)
}
