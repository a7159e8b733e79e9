//! An index of sessions by every identifier that a RADIUS server may use ([`IdentifierHash`]), so that a CoA
//! or Disconnect request does not scan hundreds of thousands of sessions.

use std::collections::BTreeSet;
use std::mem;

use dashmap::DashMap;
use holdfast_aaa::coa::session_match::IdentifierHash;
use holdfast_protocol::{SessionId, SessionIds, TunnelId};
use parking_lot::Mutex;

/// The smallest IDs, as the lower bound of range queries.
const LOWEST_IDS: SessionIds = (TunnelId::new(1).expect("not zero"), SessionId::new(1).expect("not zero"));

/// Maps identifiers to sessions. Each identifier of a session is in one of the two collections, and takes 8
/// bytes.
#[derive(Debug)]
pub(crate) struct CoaIndex {
    /// One session for each identifier. Most identifiers are unique, and a hash map finds them with fewer
    /// cache misses than a tree.
    first: DashMap<IdentifierHash, SessionIds>,
    others: Mutex<BTreeSet<(IdentifierHash, SessionIds)>>,
}

impl Default for CoaIndex {
    fn default() -> Self {
        Self { first: DashMap::with_shard_amount(super::directory::LOCKS), others: Mutex::default() }
    }
}

impl CoaIndex {
    /// Updates a session's identifiers. `before` is empty for a new session, and `after` for a removed one.
    pub(crate) fn replace(&self, session: SessionIds, before: &[IdentifierHash], after: &[IdentifierHash]) {
        if before == after {
            return;
        }
        let mut others = self.others.lock();
        for name in before.iter().filter(|name| !after.contains(name)) {
            if self.first.remove_if(name, |_, first| *first == session).is_none() {
                others.remove(&(*name, session));
            }
        }
        for name in after.iter().filter(|name| !before.contains(name)) {
            if *self.first.entry(*name).or_insert(session) != session {
                others.insert((*name, session));
            }
        }
    }

    /// Returns the sessions that have the rarest of these identifiers, a superset of those that have all of
    /// them. Thousands of sessions may share an identifier, so the lists are read in lockstep until the
    /// shortest ends.
    pub(crate) fn rarest(&self, names: &[IdentifierHash]) -> Vec<SessionIds> {
        let others = self.others.lock();
        let named = |name: IdentifierHash| {
            let first = self.first.get(&name).map(|first| *first);
            let others = others
                .range((name, LOWEST_IDS)..)
                .map_while(move |entry| (entry.0 == name).then_some(entry.1));
            first.into_iter().chain(others)
        };
        let mut all: Vec<_> = names.iter().map(|name| (named(*name), Vec::new())).collect();
        while !all.is_empty() {
            for (others, found) in &mut all {
                match others.next() {
                    Some(session) => found.push(session),
                    None => return mem::take(found),
                }
            }
        }
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_aaa::coa::session_match::identifier_hashes;
    use holdfast_cluster::records::{PppRow, SessionRow};

    use super::*;

    fn ids(tunnel: u16, session: u16) -> SessionIds {
        let tunnel = TunnelId::new(tunnel).expect("not zero");
        (tunnel, SessionId::new(session).expect("not zero"))
    }

    /// Returns the identifiers for a user name and an Acct-Session-Id.
    fn named(user: &str, id: &str) -> Vec<IdentifierHash> {
        identifier_hashes(&SessionRow {
            acct_session_id: id.to_owned(),
            ppp: Some(PppRow { user: user.into(), ..PppRow::default() }),
            ..SessionRow::default()
        })
    }

    #[test]
    fn lookup_uses_the_rarest_identifier() {
        let sessions = CoaIndex::default();
        for session in 1..=1_000 {
            sessions.replace(ids(7, session), &[], &named("guest", &session.to_string()));
        }
        sessions.replace(ids(u16::MAX, u16::MAX), &[], &named("ada", "1001"));
        assert_eq!(sessions.rarest(&named("guest", "5")), [ids(7, 5)]);
        assert_eq!(sessions.rarest(&named("guest", "")).len(), 1_000);
        assert_eq!(sessions.rarest(&named("Ada", "")), [ids(u16::MAX, u16::MAX)]);
        assert_eq!(sessions.rarest(&named("guest", "none")), []);
        assert_eq!(sessions.rarest(&[]), []);
    }

    #[test]
    fn session_is_found_by_its_current_identifiers() {
        let sessions = CoaIndex::default();
        let (early, late) = (named("", "1"), named("ada", "1"));
        sessions.replace(ids(1, 1), &[], &early);
        sessions.replace(ids(1, 1), &early, &late);
        assert_eq!(sessions.rarest(&named("ada", "")), [ids(1, 1)]);
        sessions.replace(ids(1, 2), &[], &late);
        sessions.replace(ids(1, 1), &late, &[]);
        assert_eq!(sessions.rarest(&late), [ids(1, 2)]);
        sessions.replace(ids(1, 2), &late, &[]);
        assert!(sessions.first.is_empty() && sessions.others.lock().is_empty());
    }
}
