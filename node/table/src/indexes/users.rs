//! The open sessions of each user, and their count. User names are compared without regard to case, because CPEs send
//! them in any case.

use std::collections::VecDeque;
use std::hash::BuildHasher;

use dashmap::{DashMap, Entry};
use holdfast_protocol::SessionIds;
use holdfast_telemetry::names;

/// Only this many of a user's newest sessions are listed, because thousands of lines may share a name.
const RECENT_MAX: usize = 64;

/// Open sessions by a hash of the lower-case user name. The hash key is random, so a subscriber cannot choose
/// a colliding name.
#[derive(Debug)]
pub(crate) struct UserIndex(DashMap<u64, UserSessions>);

impl Default for UserIndex {
    fn default() -> Self {
        Self(DashMap::with_shard_amount(super::directory::LOCKS))
    }
}

#[derive(Debug)]
enum UserSessions {
    /// The usual case, which needs no allocation.
    One(SessionIds),
    Several(Box<SessionList>),
}

#[derive(Debug)]
struct SessionList {
    count: u32,
    /// The most recent sessions, newest last.
    known: VecDeque<SessionIds>,
}

impl UserIndex {
    /// Moves a session from one user to another. An empty name means that the session is not open.
    pub(crate) fn replace(&self, session: SessionIds, before: &[u8], after: &[u8]) {
        if before == after {
            return;
        }
        if !before.is_empty() {
            self.remove(before, session);
        }
        if !after.is_empty() {
            self.add(after, session);
        }
    }

    pub(crate) fn count(&self, user: &[u8]) -> u32 {
        match self.0.get(&self.key(user)).as_deref() {
            None => 0,
            Some(UserSessions::One(_)) => 1,
            Some(UserSessions::Several(several)) => several.count,
        }
    }

    /// Returns the user's most recent sessions, newest first.
    pub(crate) fn recent_sessions(&self, user: &[u8]) -> Vec<SessionIds> {
        match self.0.get(&self.key(user)).as_deref() {
            None => Vec::new(),
            Some(UserSessions::One(session)) => vec![*session],
            Some(UserSessions::Several(several)) => several.known.iter().rev().copied().collect(),
        }
    }

    fn add(&self, user: &[u8], session: SessionIds) {
        let mut of_user = match self.0.entry(self.key(user)) {
            Entry::Vacant(entry) => return drop(entry.insert(UserSessions::One(session))),
            Entry::Occupied(entry) => entry.into_ref(),
        };
        match &mut *of_user {
            UserSessions::One(first) => {
                let known = [*first, session].into();
                *of_user = UserSessions::Several(Box::new(SessionList { count: 2, known }));
            }
            UserSessions::Several(several) => {
                if several.known.len() >= RECENT_MAX {
                    several.known.pop_front();
                }
                several.known.push_back(session);
                several.count += 1;
            }
        }
    }

    fn remove(&self, user: &[u8], session: SessionIds) {
        self.0.remove_if_mut(&self.key(user), |_, of_user| match of_user {
            UserSessions::One(_) => true,
            UserSessions::Several(several) => {
                several.known.retain(|known| *known != session);
                several.count -= 1;
                several.count == 0
            }
        });
    }

    fn key(&self, user: &[u8]) -> u64 {
        self.0.hasher().hash_one(names::folded(user))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    fn ids(session: u16) -> SessionIds {
        let tunnel = TunnelId::new(1).expect("not zero");
        (tunnel, SessionId::new(session).expect("not zero"))
    }

    #[test]
    fn sessions_are_counted_by_case_insensitive_user_name() {
        let users = UserIndex::default();
        users.replace(ids(1), b"", b"ada@isp");
        assert_eq!((users.count(b"ADA@isp"), users.recent_sessions(b"ada@isp")), (1, vec![ids(1)]));
        users.replace(ids(2), b"", b"Ada@ISP");
        users.replace(ids(1), b"ada@isp", b"ada@isp");
        assert_eq!((users.count(b"ADA@isp"), users.recent_sessions(b"ada@isp")), (2, vec![ids(2), ids(1)]));
        users.replace(ids(2), b"Ada@ISP", b"bob@isp");
        assert_eq!(users.recent_sessions(b"bob@isp"), [ids(2)]);
        assert_eq!((users.count(b"ADA@isp"), users.recent_sessions(b"ada@isp")), (1, vec![ids(1)]));
        users.replace(ids(1), b"ada@isp", b"");
        assert_eq!((users.count(b"ada@isp"), users.recent_sessions(b"ada@isp")), (0, vec![]));
    }
}
