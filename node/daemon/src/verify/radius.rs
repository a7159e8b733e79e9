//! Sends a request to each port of each RADIUS server, including the backups that logins never reach.

use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use holdfast_aaa::radius::client::AuthOrAccounting::{Access, Accounting};
use holdfast_aaa::radius::client::{EndpointSettings, Health, RadiusRequest, ServerState, Settings};
use holdfast_aaa::radius::request::{NasIdentity, RequestContent};
use holdfast_api::VerifiedItem;
use holdfast_api::VerifyResult::{Failed, Passed, Untested};
use holdfast_config::{Config, Requirement};
use holdfast_radius_client::{RadiusHandle, RadiusOutcome};

/// FreeRADIUS delays a rejection by a second.
const REPLY_TIMEOUT: Duration = Duration::from_secs(6);

/// A request to a server's port. Status-Server to the authentication port shows whether the server knows it at all.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Question {
    Login,
    Status,
}

/// Uses a client of its own, so that the results do not change which servers get the logins. It sends no accounting
/// record, and reads the daemon's experience with them from `daemon`.
pub(super) fn check(config: &Config, daemon: Option<&RadiusHandle>) -> Vec<VerifiedItem> {
    let (mut settings, nas) = (Settings::of(config), NasIdentity::of(config));
    let mut asked = Vec::new();
    for endpoint in std::mem::take(&mut settings.endpoints) {
        let login = (endpoint.purpose == Access).then_some(Question::Login);
        for question in login.into_iter().chain([Question::Status]) {
            let mut own = EndpointSettings { group: asked.len().to_string(), ..endpoint.clone() };
            if question == Question::Status {
                // FreeRADIUS before 3.2.5 does not sign this reply, which grants nothing.
                own.message_authenticator = Requirement::No;
            }
            settings.endpoints.push(own);
            asked.push((endpoint.address, endpoint.purpose, question));
        }
    }
    let client = match RadiusHandle::start(settings, Arc::default()) {
        Ok(client) => client,
        Err(error) => return vec![Failed.of("radius", format!("cannot start a RADIUS client: {error}"))],
    };
    let states = || daemon.map(RadiusHandle::servers).unwrap_or_default();
    let (before, (sender, answers)) = (states(), mpsc::channel());
    for (token, (address, purpose, question)) in (0..).zip(asked) {
        let content = match question {
            Question::Login => RequestContent::login_check(&nas, rand::random()),
            Question::Status => RequestContent::status(&nas),
        };
        let (sender, groups) = (sender.clone(), [token.to_string().as_str().into()].into());
        let request = RadiusRequest {
            token,
            groups,
            purpose,
            content,
            timeout: REPLY_TIMEOUT,
            wanted: None,
            lac: None,
        };
        client.ask(request, Box::new(move |outcome| _ = sender.send((address, purpose, question, outcome))));
    }
    drop(sender);
    let (answers, after) = (Vec::from_iter(answers), states());
    let describe = |(server, purpose, question, outcome): &(SocketAddr, _, _, _)| {
        match (purpose, question, outcome) {
        (Access, Question::Status, _) => None,
        (.., RadiusOutcome::Reply { .. }) => Some(Passed.of("radius", format!("{server} answers with the right secret"))),
        (Access, _, RadiusOutcome::None(why)) => Some(Failed.of(
            "radius",
            format!("{server}: {why}; check that the server runs, and lists this node as a client with the same secret"),
        )),
        (Accounting, ..) => {
            let knows_status = answers.iter().any(|(other, _, question, outcome)| {
                other.ip() == server.ip() && *question == Question::Status && matches!(outcome, RadiusOutcome::Reply { .. })
            });
            Some(silent_accounting(&server.to_string(), knows_status, [&before, &after]))
        }
    }
    };
    answers.iter().filter_map(describe).collect()
}

/// Judges an accounting port that does not answer Status-Server.
fn silent_accounting(server: &str, knows_status: bool, states: [&[ServerState]; 2]) -> VerifiedItem {
    let [before, after] =
        states.map(|all| all.iter().filter(|it| it.purpose == Accounting && it.address == server));
    let [earlier, now] = [before, after.clone()].map(|all| all.map(|it| it.counts.accepted).sum::<u64>());
    let remedy = "check the port, and the firewalls on the way";
    match () {
        () if now > earlier => Passed.of("radius", format!("{server} acknowledges accounting records")),
        () if after.clone().any(|it| it.health != Health::Alive) => {
            Failed.of("radius", format!("{server} does not acknowledge accounting records; {remedy}"))
        }
        () if knows_status => Failed.of(
            "radius",
            format!(
                "{server} does not answer Status-Server, although the server's other port does; {remedy}"
            ),
        ),
        () => Untested.of(
            "radius",
            format!("{server} does not answer Status-Server; look for accounting records there"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_aaa::radius::client::ServerCounters;

    use super::*;

    #[test]
    fn silent_accounting_port_is_judged_by_the_daemons_records_and_the_other_port() {
        let state = |health, accepted| ServerState {
            group: "default".into(),
            address: "192.0.2.5:1813".into(),
            purpose: Accounting,
            health,
            is_untested: false,
            outstanding: 0,
            counts: ServerCounters { accepted, ..ServerCounters::default() },
        };
        for (knows_status, after, expected) in [
            (true, state(Health::Alive, 2), Passed),
            (true, state(Health::Alive, 1), Failed),
            (false, state(Health::Suspect, 1), Failed),
            (false, state(Health::Alive, 1), Untested),
        ] {
            let item =
                silent_accounting("192.0.2.5:1813", knows_status, [&[state(Health::Alive, 1)], &[after]]);
            assert_eq!(item.result, expected, "{}", item.text);
        }
    }
}
