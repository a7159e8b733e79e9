//! Counts the online sessions by policy and realm as they change, for the metrics.

use dashmap::DashMap;
use holdfast_cluster::records::SessionRow;

use super::session_counts::state;

/// The name of a policy as it is stored, and the part of the user name from its last `@` on.
type Service = (String, Vec<u8>);

#[derive(Debug, Default)]
pub struct ServiceCounts(DashMap<Service, u64>);

impl ServiceCounts {
    /// Updates the counts for a session that was added, changed or removed.
    pub(crate) fn replace(&self, before: Option<&SessionRow>, after: Option<&SessionRow>) {
        let [before, after] = [before, after].map(|row| row.and_then(service));
        if before == after {
            return;
        }
        let owned = |(policy, realm): (&str, &[u8])| (policy.to_owned(), realm.to_vec());
        if let Some(key) = before.map(owned) {
            self.0.remove_if_mut(&key, |_, count| {
                *count -= 1;
                *count == 0
            });
        }
        if let Some(key) = after.map(owned) {
            *self.0.entry(key).or_default() += 1;
        }
    }

    /// Calls `visit` with each policy and realm, and their number of sessions. The realm is `None` for names without one.
    pub fn for_each(&self, mut visit: impl FnMut(&str, Option<&[u8]>, u64)) {
        self.0.iter().for_each(|entry| visit(&entry.key().0, entry.key().1.get(1..), *entry.value()));
    }
}

fn service(row: &SessionRow) -> Option<(&str, &[u8])> {
    let user = row.user().filter(|_| ["open", "forwarded"].contains(&state(row)))?;
    Some((
        &row.grant.service.policy,
        &user[user.iter().rposition(|byte| *byte == b'@').unwrap_or(user.len())..],
    ))
}
