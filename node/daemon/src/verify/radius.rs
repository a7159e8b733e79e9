//! Sends a request to each port of each RADIUS server, including the backups that logins never reach.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use holdfast_aaa::radius::client::{AuthOrAccounting, RadiusRequest, Settings};
use holdfast_aaa::radius::request::{NasIdentity, RequestContent};
use holdfast_api::VerifiedItem;
use holdfast_api::VerifyResult::{Failed, Passed, Untested};
use holdfast_config::Config;
use holdfast_radius_client::{RadiusHandle, RadiusOutcome};

/// FreeRADIUS delays a rejection by a second.
const REPLY_TIMEOUT: Duration = Duration::from_secs(6);

/// Uses a client of its own, so that the results do not change which servers get the logins.
pub(super) fn check(config: &Config) -> Vec<VerifiedItem> {
    let (mut settings, nas) = (Settings::of(config), NasIdentity::of(config));
    settings
        .endpoints
        .iter_mut()
        .enumerate()
        .for_each(|(index, endpoint)| endpoint.group = index.to_string());
    let endpoints = settings.endpoints.clone();
    let client = match RadiusHandle::start(settings, Arc::default()) {
        Ok(client) => client,
        Err(error) => return vec![Failed.of("radius", format!("cannot start a RADIUS client: {error}"))],
    };
    let (sender, answers) = mpsc::channel();
    for (token, endpoint) in (0..).zip(&endpoints) {
        let (sender, purpose, address) = (sender.clone(), endpoint.purpose, endpoint.address.to_string());
        let content = match purpose {
            AuthOrAccounting::Access => RequestContent::login_check(&nas, rand::random()),
            AuthOrAccounting::Accounting => RequestContent::status(&nas),
        };
        let groups = [endpoint.group.as_str().into()].into();
        let request = RadiusRequest {
            token,
            groups,
            purpose,
            content,
            timeout: REPLY_TIMEOUT,
            wanted: None,
            lac: None,
        };
        client.ask(request, Box::new(move |outcome| _ = sender.send(describe(&address, purpose, outcome))));
    }
    drop(sender);
    answers.into_iter().collect()
}

fn describe(server: &str, purpose: AuthOrAccounting, outcome: RadiusOutcome) -> VerifiedItem {
    match (outcome, purpose) {
        (RadiusOutcome::Reply { .. }, _) => Passed.of("radius", format!("{server} answers with the right secret")),
        (RadiusOutcome::None(why), AuthOrAccounting::Access) => Failed.of(
            "radius",
            format!("{server}: {why}; check that the server runs, and lists this node as a client with the same secret"),
        ),
        (RadiusOutcome::None(_), AuthOrAccounting::Accounting) => {
            Untested.of("radius", format!("{server} does not answer Status-Server; look for accounting records there"))
        }
    }
}
