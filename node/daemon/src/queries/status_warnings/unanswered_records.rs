//! The problems of accounting records that cannot be delivered.

use holdfast_aaa::accounting::sender::UnansweredRecords;
use holdfast_aaa::accounting::stored_nas;
use holdfast_accounting::undelivered;
use holdfast_api::frontend::human;
use holdfast_api::{Condition, ConditionCode};
use holdfast_control::actors::context::NodeHandles;

pub(super) fn conditions(shared: &NodeHandles) -> Vec<Condition> {
    let (delivery, config) = (&shared.table.published().accounting.delivery, shared.config.load());
    let has_server = |group: &str| stored_nas::has_accounting(&config, group);
    let ignored = delivery.unanswered_records().into_iter().filter(|records| has_server(&records.group));
    let without_server = delivery.stalled_groups().into_iter().filter(|group| !has_server(group)).map(|group| {
        let text = format!(
            "accounting records wait for the RADIUS group {group}, which has no accounting server; restore its \
             [[radius]] sections and reload, or else each record moves to {} when it is a day old",
            undelivered::file(&config.node.data_dir, &group).display()
        );
        ConditionCode::RecordsWithoutServer.about(&group, text)
    });
    let files = delivery.files().into_iter().map(|path| {
        let text = format!(
            "accounting records that could not be delivered are in {}; move the file away, and send them with \
             \"radclient -f FILE SERVER acct SECRET\"",
            path.display()
        );
        ConditionCode::RecordsUndelivered.about(path.file_stem().unwrap_or_default().display(), text)
    });
    ignored.map(|records| condition(&records)).chain(without_server).chain(files).collect()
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
