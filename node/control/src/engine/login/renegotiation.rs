//! The rules for another login within a call that has been online.
//!
//! The call is one accounting session, with one bill, quota and history. A login that cannot continue that session
//! ends the call, and the CPE's next call starts from zero.

use holdfast_cluster::records::{Grant, SessionRow, Why};
use holdfast_lns::session::LoginDenial;
use holdfast_telemetry::metrics::Counter;

use crate::engine::ControlPlaneState;

/// Refuses another user name. Only the server knows whether two spellings mean one account, so they must be equal.
pub(crate) fn check_user(
    shared: &ControlPlaneState,
    before: &SessionRow,
    name: &[u8],
) -> Result<(), LoginDenial> {
    match before.user().unwrap_or_default() == name {
        true => Ok(()),
        // The text goes into the first user's history, so it must not name the second user.
        false => Err(denial(shared, "under another user name")),
    }
}

/// Gives the new login the identity of the session's Start, by which the server finds the session's bill.
pub(crate) fn keep_identity(
    shared: &ControlPlaneState,
    before: &Grant,
    new: &mut Grant,
) -> Result<(), LoginDenial> {
    // An order lasts for the session.
    new.intercept = before.intercept.clone().or(new.intercept.take());
    // A local user's session has had no Start.
    let first = &before.identity;
    if first.server_group.is_empty() {
        return Ok(());
    }
    // Class also selects aggregate rates, and a new restriction must not be ignored.
    let config = shared.config.load();
    for pattern in config.aggregates.iter().flat_map(|aggregate| &aggregate.classes) {
        let matches = |classes: &[Vec<u8>]| classes.iter().any(|class| pattern.matches(class));
        if matches(&before.classes) != matches(&new.classes) {
            return Err(denial(shared, "and got a Class that selects another [[aggregate]]"));
        }
    }
    new.classes.clone_from(&before.classes);
    new.identity.accounted_user.clone_from(&first.accounted_user);
    new.identity.chargeable_user.clone_from(&first.chargeable_user);
    new.identity.server_group.clone_from(&first.server_group);
    Ok(())
}

/// Counts a refused login and returns its denial, which is temporary because a new call can succeed.
pub(crate) fn denial(shared: &ControlPlaneState, how: &str) -> LoginDenial {
    shared.metrics.count(Counter::RenegotiationsRefused);
    let detail = format!("the CPE logged in again within its call {how}; it must place a new call");
    LoginDenial { is_temporary: true, ..LoginDenial::new("Please reconnect", Why::Refused, detail) }
}
