//! The warnings about test accounts, and about the unverified sessions of an outage.

use holdfast_aaa::radius::client::test_logins::TestedServer;
use holdfast_aaa::unverified::OUTAGE_AFTER;
use holdfast_api::{Condition, ConditionCode as Code};
use holdfast_control::actors::context::NodeHandles;

pub(super) fn test_accounts(shared: &NodeHandles) -> Vec<Condition> {
    let condition = |server: &TestedServer| {
        let failure = match () {
            () if server.unanswered_for >= OUTAGE_AFTER => "does not answer its test account",
            () if server.rejects_test => {
                "rejects its test account, so failed logins get no unverified session"
            }
            () => return None,
        };
        let TestedServer { group, address, .. } = server;
        let text = format!(
            "the RADIUS server {address} {failure}; check its database, and test_user and test_password"
        );
        Some(Code::TestAccountFails.about(format_args!("{group} {address}"), text))
    };
    shared.engine.radius_availability.load().servers.iter().filter_map(condition).collect()
}

pub(super) fn outage_sessions(shared: &NodeHandles) -> Option<Condition> {
    let [count, _] = shared.directory.unverified().counts().map(|count| count as u64);
    let text = format!(
        "an outage of RADIUS has left {}; Holdfast reconnects the lines when RADIUS has accepted the test account for \
         a minute (longer after repeated outages) and has acknowledged their earlier Stops",
        holdfast_api::frontend::human::count(count, "unverified session")
    );
    (count > 0).then(|| Condition { subscribers: Some(count), ..Code::UnverifiedSessions.with(text) })
}
