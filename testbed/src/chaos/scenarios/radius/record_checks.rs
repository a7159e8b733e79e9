//! Consistency checks on the accounting records that the RADIUS server received. They must hold through any
//! node failure.

use std::collections::BTreeMap;

use holdfast_lab::cluster::standing_checks::billing::is_failed_login;
pub(crate) use holdfast_lab::freeradius::AccountingRecord;

/// Attributes that may differ between retransmissions of a record: the time and the sender.
const PER_COPY_ATTRIBUTES: [&str; 5] =
    ["Acct-Delay-Time", "Timestamp", "Acct-Unique-Session-Id", "NAS-IP-Address", "Packet-Src-IP-Address"];
/// Attributes that must be equal in all records of a session.
const PER_SESSION_ATTRIBUTES: [&str; 4] =
    ["User-Name", "Framed-IP-Address", "NAS-Port-Id", "Calling-Station-Id"];
/// Counters that must never decrease, each with the attribute for its upper 32 bits.
const COUNTERS: [(&str, &str); 5] = [
    ("Acct-Input-Octets", "Acct-Input-Gigawords"),
    ("Acct-Output-Octets", "Acct-Output-Gigawords"),
    ("Acct-Input-Packets", ""),
    ("Acct-Output-Packets", ""),
    ("Acct-Session-Time", ""),
];

/// The address of each online subscriber by user name, according to the simulator.
pub(crate) type OnlineUsers = BTreeMap<String, String>;

/// Returns the IDs of the sessions that have no Stop.
pub(super) fn open(records: &[AccountingRecord]) -> Vec<&str> {
    let sessions = by_session(records);
    let open =
        sessions.into_iter().filter(|(_, history)| !history.iter().any(|record| has_status(record, "Stop")));
    open.map(|(id, _)| id).collect()
}

/// Lists missing records: each online user needs exactly one open session with the right address, and each
/// ended session needs a Stop.
pub(super) fn missing(records: &[AccountingRecord], online: &OnlineUsers) -> Vec<String> {
    let sessions = by_session(records);
    let open = open(records);
    let mut users: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for id in &open {
        let user = sessions[id][0].get("User-Name").map_or("", String::as_str);
        users.entry(user).or_default().push(id);
    }
    let mut missing = Vec::new();
    for (user, address) in online {
        let known = users.get(user.as_str()).map_or(&[][..], Vec::as_slice);
        let reported = known.first().and_then(|id| sessions[id][0].get("Framed-IP-Address"));
        if known.len() != 1 || reported != Some(address) {
            missing.push(format!(
                "{user} is online with {address}, but the server has the open sessions {known:?} with \
                 {reported:?}"
            ));
        }
    }
    for (user, ids) in users.iter().filter(|(user, _)| !online.contains_key(**user)) {
        missing.push(format!("no Stop of {user}, who is offline: {ids:?}"));
    }
    missing
}

/// Lists all inconsistencies within sessions, and overlapping sessions with the same user or address.
pub(crate) fn inconsistencies(records: &[AccountingRecord]) -> Vec<String> {
    let sessions = by_session(records);
    let mut faults: Vec<String> = sessions
        .iter()
        .flat_map(|(id, history)| {
            check_session(history).into_iter().map(move |fault| format!("session {id}: {fault}"))
        })
        .collect();
    let spans: Vec<_> = sessions.iter().filter_map(|(id, history)| SessionSpan::of(id, history)).collect();
    for (at, one) in spans.iter().enumerate() {
        for other in &spans[at + 1..] {
            let both = one.begin < other.end && other.begin < one.end;
            for (what, same) in [("address", one.address == other.address), ("user", one.user == other.user)]
            {
                if both && same {
                    faults.push(format!(
                        "sessions {} and {} had the same {what} at once: {one:?}, {other:?}",
                        one.id, other.id
                    ));
                }
            }
        }
    }
    faults
}

/// The time of a session's Start, plus the session time in its Stop.
pub(crate) fn billed_end(records: &[AccountingRecord], id: &str) -> Option<u64> {
    SessionSpan::of(id, by_session(records).get(id)?)?.end.checked_add(1)
}

fn by_session(records: &[AccountingRecord]) -> BTreeMap<&str, Vec<&AccountingRecord>> {
    let mut sessions: BTreeMap<&str, Vec<&AccountingRecord>> = BTreeMap::new();
    for record in records {
        let id = record.get("Acct-Session-Id").map_or("", String::as_str);
        sessions.entry(id).or_default().push(record);
    }
    sessions
}

fn has_status(record: &AccountingRecord, status: &str) -> bool {
    record.get("Acct-Status-Type").is_some_and(|found| found == status)
}

fn number(record: &AccountingRecord, name: &str) -> u64 {
    record.get(name).and_then(|value| value.parse().ok()).unwrap_or(0)
}

/// Checks the records of one session, given in arrival order.
fn check_session(records: &[&AccountingRecord]) -> Vec<String> {
    let mut faults = Vec::new();
    for status in ["Start", "Stop"] {
        let copies: Vec<AccountingRecord> = records
            .iter()
            .filter(|record| has_status(record, status))
            .map(|record| normalized(record))
            .collect();
        if let Some(other) = copies.iter().find(|copy| **copy != copies[0]) {
            faults.push(format!("two {status}s that differ: {:?} and {other:?}", copies[0]));
        }
    }
    if !has_status(records[0], "Start") && !records.iter().all(|record| is_failed_login(record)) {
        faults.push(format!("no Start before {:?}", records[0]));
    }
    let first_stop = records.iter().position(|record| has_status(record, "Stop"));
    if let Some(late) =
        records.iter().skip(first_stop.unwrap_or(records.len())).find(|record| !has_status(record, "Stop"))
    {
        faults.push(format!("after its Stop: {late:?}"));
    }
    for name in PER_SESSION_ATTRIBUTES {
        if let Some(other) = records.iter().find(|record| record.get(name) != records[0].get(name)) {
            faults.push(format!("{name} has changed from {:?}: {other:?}", records[0].get(name)));
        }
    }
    for (low, high) in COUNTERS {
        let counted: Vec<u64> = records
            .iter()
            // A late retransmission of the Start has no counters.
            .filter(|record| !has_status(record, "Start"))
            .map(|record| number(record, high) << 32 | number(record, low))
            .collect();
        if !counted.is_sorted() {
            faults.push(format!("{low} decreases: {counted:?}"));
        }
    }
    faults
}

/// Returns the record without the attributes that differ between retransmissions.
fn normalized(record: &AccountingRecord) -> AccountingRecord {
    let mut content = record.clone();
    content.retain(|name, _| !PER_COPY_ATTRIBUTES.contains(&name.as_str()));
    content
}

/// A session's start and end in Unix seconds, according to its Start and Stop.
#[derive(Debug)]
struct SessionSpan<'a> {
    id: &'a str,
    user: Option<&'a String>,
    address: Option<&'a String>,
    begin: u64,
    end: u64,
}

impl<'a> SessionSpan<'a> {
    fn of(id: &'a str, records: &[&'a AccountingRecord]) -> Option<Self> {
        let start = records.iter().find(|record| has_status(record, "Start"))?;
        let stop = records.iter().find(|record| has_status(record, "Stop"));
        let begin = number(start, "Timestamp") - number(start, "Acct-Delay-Time");
        // Subtract one second, so that rounding does not cause an overlap.
        let end = stop.map_or(u64::MAX, |stop| begin + number(stop, "Acct-Session-Time").saturating_sub(1));
        Some(Self { id, user: start.get("User-Name"), address: start.get("Framed-IP-Address"), begin, end })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(id: &str, status: &str, more: &[(&str, &str)]) -> AccountingRecord {
        let base = [
            ("Acct-Session-Id", id),
            ("Acct-Status-Type", status),
            ("User-Name", id),
            ("Framed-IP-Address", id),
            ("Timestamp", "1000"),
            ("Acct-Delay-Time", "0"),
            ("Acct-Session-Time", "50"),
        ];
        let all = base.iter().chain(more);
        all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn consistent_records_pass() {
        let octets = |octets| [("Acct-Input-Octets", octets)];
        let records = [
            record("a", "Start", &[]),
            record("a", "Start", &[("Timestamp", "1003"), ("Acct-Delay-Time", "3")]),
            record("a", "Interim-Update", &octets("5")),
            record("b", "Start", &[]),
            record("a", "Interim-Update", &octets("5")),
            record("a", "Stop", &octets("9")),
            record("a", "Stop", &octets("9")),
            record("c", "Start", &[("Timestamp", "1050"), ("User-Name", "a"), ("Framed-IP-Address", "a")]),
        ];
        assert_eq!(inconsistencies(&records), Vec::<String>::new());
        assert_eq!(open(&records), ["b", "c"]);
    }

    #[test]
    fn open_accounting_sessions_must_match_the_online_users() {
        let online = |all: &[&str]| -> OnlineUsers {
            let all = all.iter();
            all.map(|name| ((*name).to_owned(), (*name).to_owned())).collect()
        };
        let records = [record("a", "Start", &[]), record("b", "Start", &[]), record("b", "Stop", &[])];
        assert_eq!(missing(&records, &online(&["a"])), Vec::<String>::new());
        for (users, what) in [(&["a", "b"][..], "b is online with b"), (&[], "no Stop of a")] {
            let found = missing(&records, &online(users));
            assert!(found.len() == 1 && found[0].contains(what), "{found:?}");
        }
        let wrong_address = OnlineUsers::from([("a".into(), "c".into())]);
        assert!(missing(&records, &wrong_address)[0].contains("a is online with c"));
        let twice = [record("a", "Start", &[]), record("z", "Start", &[("User-Name", "a")])];
        assert!(missing(&twice, &online(&["a"]))[0].contains("[\"a\", \"z\"]"));
    }

    #[test]
    fn each_kind_of_inconsistency_is_detected() {
        let octets = |octets| [("Acct-Input-Octets", octets)];
        for (records, fault) in [
            (vec![record("a", "Start", &[]), record("a", "Start", &[("Class", "x")])], "two Starts"),
            (
                vec![
                    record("a", "Start", &[]),
                    record("a", "Stop", &octets("1")),
                    record("a", "Stop", &octets("2")),
                ],
                "two Stops",
            ),
            (vec![record("a", "Interim-Update", &[])], "no Start"),
            (
                vec![record("a", "Start", &[]), record("a", "Stop", &[]), record("a", "Interim-Update", &[])],
                "after its Stop",
            ),
            (
                vec![record("a", "Start", &[]), record("a", "Stop", &[("User-Name", "z")])],
                "User-Name has changed",
            ),
            (
                vec![
                    record("a", "Start", &[]),
                    record("a", "Interim-Update", &octets("7")),
                    record("a", "Stop", &octets("6")),
                ],
                "Acct-Input-Octets decreases",
            ),
            (
                vec![
                    record("a", "Start", &[]),
                    record("a", "Interim-Update", &[("Acct-Session-Time", "51")]),
                    record("a", "Stop", &[]),
                ],
                "Acct-Session-Time decreases",
            ),
            (
                vec![record("a", "Start", &[]), record("b", "Start", &[("Framed-IP-Address", "a")])],
                "same address",
            ),
            (vec![record("a", "Start", &[]), record("b", "Start", &[("User-Name", "a")])], "same user"),
        ] {
            let found = inconsistencies(&records);
            assert!(found.len() == 1 && found[0].contains(fault), "{fault}: {found:?}");
        }
    }
}
