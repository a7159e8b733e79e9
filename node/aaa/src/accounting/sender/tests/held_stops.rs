//! Tests the Stop of a session with an unanswered Interim-Update.

use super::DeliveryNotice::{LoginWaits, UpdateDone, UpdateSent};
use super::*;

const STOP: RequestKey = RequestKey::PendingRecord(9);

/// Returns a sender that holds a Stop. It knows of the update only from a notice, as after a failover.
fn holding(policy: HeldStopPolicy) -> Sender {
    let mut sender = Sender::default();
    sender.set_held_stop_policy(ms(0), 0, policy);
    sender.handle_notice(ms(0), &UpdateSent("a".into(), 1));
    for (sequence, name) in [(9, "a"), (10, "b")] {
        sender.enqueue(ms(0), &stop(sequence, name), GROUP);
        sender.finalize(sequence, traffic(2));
    }
    assert_eq!(sent(&mut sender, ms(0)), [RequestKey::PendingRecord(10)]);
    sender.cancelled(RequestKey::PendingRecord(10));
    sender.forget(10);
    assert_eq!(sender.take_stop_events(), [StopEvent::Held]);
    sender
}

#[test]
fn stop_is_sent_once_after_the_last_copy_of_the_update_has_expired() {
    for policy in [HeldStopPolicy::Once, HeldStopPolicy::Repeat] {
        let mut sender = holding(policy);
        sender.handle_notice(ms(10_000), &UpdateSent("a".into(), 1));
        assert!(sent(&mut sender, ms(39_999)).is_empty());
        assert_eq!(sender.poll_timeout(), Some(ms(40_000)));
        assert_eq!(sent(&mut sender, ms(40_000)), [STOP]);
        sender.answered(ms(40_000), STOP);
        assert_eq!(acknowledges(&mut sender, ms(99_000)), [9]);
    }
}

#[test]
fn only_the_reply_to_the_same_update_ends_the_hold() {
    let mut sender = holding(HeldStopPolicy::Once);
    sender.handle_notice(ms(1), &UpdateDone("a".into(), 2));
    assert!(sent(&mut sender, ms(1)).is_empty());
    sender.handle_notice(ms(2), &UpdateDone("a".into(), 1));
    assert_eq!(sent(&mut sender, ms(2)), [STOP]);
}

#[test]
fn login_or_shutdown_ends_the_hold_without_a_second_stop() {
    let (mut login, mut shutdown) = (holding(HeldStopPolicy::Once), holding(HeldStopPolicy::Repeat));
    login.handle_notice(ms(1), &LoginWaits(9));
    shutdown.set_held_stop_policy(ms(1), 0, HeldStopPolicy::Flush);
    for mut sender in [login, shutdown] {
        assert_eq!((sent(&mut sender, ms(1)), sender.may_be_repetition(9)), (vec![STOP], false));
        sender.answered(ms(2), STOP);
        assert_eq!(acknowledges(&mut sender, ms(99_000)), [9]);
        assert_eq!(sender.take_stop_events(), [StopEvent::Unprotected]);
    }
}

#[test]
fn early_stop_stays_in_the_table_until_it_is_repeated_once() {
    let mut sender = holding(HeldStopPolicy::Repeat);
    sender.handle_notice(ms(1), &LoginWaits(9));
    assert_eq!(sent(&mut sender, ms(1)), [STOP]);
    sender.answered(ms(2), STOP);
    sender.handle_notice(ms(29_999), &LoginWaits(9));
    assert!(acknowledges(&mut sender, ms(29_999)).is_empty());
    assert_eq!((sent(&mut sender, ms(30_000)), sender.may_be_repetition(9)), (vec![STOP], true));
    sender.answered(ms(30_001), STOP);
    assert_eq!(acknowledges(&mut sender, ms(99_000)), [9]);
    assert_eq!(
        (sender.take_stop_events(), sender.take_tally().delivered),
        (vec![StopEvent::Repeating(9)], 1)
    );
}

#[test]
fn any_recent_stop_may_be_a_repetition_after_a_restart() {
    let (mut sender, mut ended) = (Sender::default(), stop(9, "a"));
    let record = Arc::make_mut(&mut ended);
    record.event_elapsed_ms = 3_600_000;
    Arc::make_mut(&mut record.session).ppp.get_or_insert_default();
    sender.set_held_stop_policy(ms(0), 0, HeldStopPolicy::Repeat);
    sender.enqueue(ms(0), &ended, GROUP);
    sender.finalize(9, traffic(2));
    assert_eq!((sent(&mut sender, ms(0)), sender.may_be_repetition(9)), (vec![STOP], true));
}
