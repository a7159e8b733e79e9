//! Tests an Accounting-Request that one server, or every server, does not answer.

use super::*;
use crate::radius::request::AttemptLog;

const PURPOSE: AuthOrAccounting = AuthOrAccounting::Accounting;

fn two_servers() -> ClientFixture {
    ClientFixture::new(
        [1, 2].map(|host| EndpointSettings { purpose: PURPOSE, ..server(host, host.into()) }).into(),
    )
}

fn submit(fixture: &mut ClientFixture, token: u64) -> Arc<AttemptLog> {
    let log = Arc::<AttemptLog>::default();
    let content = RequestContent::accounting(Builder::new(Code::ACCOUNTING_REQUEST, 0)).with_log(log.clone());
    let timeout = Duration::from_secs(30);
    fixture
        .submit(RadiusRequest { purpose: PURPOSE, content, timeout, ..login_request(token, "a") })
        .expect("fits");
    log
}

#[test]
fn record_that_a_live_server_ignores_marks_no_server_dead() {
    let mut fixture = two_servers();
    let [bad, good] = [1, 2].map(|token| submit(&mut fixture, token));
    let packets = fixture.sent();
    fixture.reply(&packets[1], Code::ACCOUNTING_RESPONSE, |_| {});
    fixture.run_for_seconds(31);
    assert_eq!((bad.is_ignored(), good.is_ignored(), fixture.health()), (true, false, vec!["alive"; 2]));
    submit(&mut fixture, 3);
    fixture.run_for_seconds(31);
    assert_eq!(fixture.health(), ["dead"; 2]);
}

#[test]
fn reply_covers_the_retransmissions_but_not_the_attempt_at_another_server() {
    for (seconds, is_unanswered) in [(7, false), (15, true)] {
        let mut fixture = two_servers();
        let log = submit(&mut fixture, 1);
        let last = sent(&fixture.run_for_seconds(seconds)).pop().expect("a packet");
        fixture.reply(&last, Code::ACCOUNTING_RESPONSE, |_| {});
        assert_eq!((fixture.answers().len(), log.has_unanswered_attempt(true)), (1, is_unanswered));
    }
}
