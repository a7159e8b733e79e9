//! The problem of accounting records that a server group does not acknowledge.

use holdfast_aaa::accounting::sender::UnansweredRecords;
use holdfast_control::actors::context::NodeHandles;
use holdfast_management::api::{Condition, ConditionCode};
use holdfast_service::human;

pub(super) fn conditions(shared: &NodeHandles) -> Vec<Condition> {
    shared.table.published().accounting.delivery.unanswered_records().iter().map(condition).collect()
}

/// The text has no user name, because the timeline keeps it where `holdfast forget` does not erase it.
fn condition(records: &UnansweredRecords) -> Condition {
    let UnansweredRecords { group, oldest, count, answers_others, .. } = records;
    let more = match count - 1 {
        0 => String::new(),
        more => format!(" and {}", human::count(more as u64, "later record")),
    };
    let cause = match answers_others {
        true => "the group has acknowledged other records, so it probably cannot store this one",
        false => "either the group cannot store this record, or it is down",
    };
    let text = format!(
        "the accounting record {:?} of session {}/{} (Acct-Session-Id {}){more} got no reply from the RADIUS group \
         {group}: {cause}; search the server's log for an error, such as a value that is too long for its column",
        oldest.kind, oldest.tunnel, oldest.session.session_id, oldest.session.acct_session_id
    );
    ConditionCode::RecordUnanswered.about(group, text)
}
