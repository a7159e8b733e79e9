//! The open sessions of each user, and their count. User names are compared without regard to case, because CPEs send
//! them in any case.

use std::collections::VecDeque;
use std::hash::BuildHasher;

use dashmap::{DashMap, Entry};
use holdfast_protocol::SessionIds;
use holdfast_telemetry::names;

/// Only this many of a user's newest sessions are listed, because thousands of lines may share a name.
const KNOWN_MAX: usize = 64;

/// Open sessions by a hash of the lower-case user name. The hash key is random, so a subscriber cannot choose
/// a colliding name.
#[derive(Debug)]
pub(crate) struct Users(DashMap<u64, OfUser>);

impl Default for Users {
    fn default() -> Self {
        Self(DashMap::with_shard_amount(super::directory::LOCKS))
    }
}

#[derive(Debug)]
enum OfUser {
    /// The usual case, which needs no allocation.
    One(SessionIds),
    Several(Box<Several>),
}

#[derive(Debug)]
struct Several {
    count: u32,
    /// The most recent sessions, newest last.
    known: VecDeque<SessionIds>,
}

impl Users {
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
            Some(OfUser::One(_)) => 1,
            Some(OfUser::Several(several)) => several.count,
        }
    }

    /// Returns the user's most recent sessions, newest first.
    pub(crate) fn known(&self, user: &[u8]) -> Vec<SessionIds> {
        match self.0.get(&self.key(user)).as_deref() {
            None => Vec::new(),
            Some(OfUser::One(session)) => vec![*session],
            Some(OfUser::Several(several)) => several.known.iter().rev().copied().collect(),
        }
    }

    fn add(&self, user: &[u8], session: SessionIds) {
        let mut of_user = match self.0.entry(self.key(user)) {
            Entry::Vacant(entry) => return drop(entry.insert(OfUser::One(session))),
            Entry::Occupied(entry) => entry.into_ref(),
        };
        match &mut *of_user {
            OfUser::One(first) => {
                let known = [*first, session].into();
                *of_user = OfUser::Several(Box::new(Several { count: 2, known }));
            }
            OfUser::Several(several) => {
                if several.known.len() >= KNOWN_MAX {
                    several.known.pop_front();
                }
                several.known.push_back(session);
                several.count += 1;
            }
        }
    }

    fn remove(&self, user: &[u8], session: SessionIds) {
        self.0.remove_if_mut(&self.key(user), |_, of_user| match of_user {
            OfUser::One(_) => true,
            OfUser::Several(several) => {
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
    fn sessions_count_together_whatever_the_letter_case() {
        let users = Users::default();
        users.replace(ids(1), b"", b"ada@isp");
        assert_eq!(
            (users.count(b"ADA@isp"), users.known(b"ada@isp")),
            (1, vec![ids(1)])
        );
        users.replace(ids(2), b"", b"Ada@ISP");
        users.replace(ids(1), b"ada@isp", b"ada@isp");
        assert_eq!(
            (users.count(b"ADA@isp"), users.known(b"ada@isp")),
            (2, vec![ids(2), ids(1)])
        );
        users.replace(ids(2), b"Ada@ISP", b"bob@isp");
        assert_eq!(users.known(b"bob@isp"), [ids(2)]);
        assert_eq!(
            (users.count(b"ADA@isp"), users.known(b"ada@isp")),
            (1, vec![ids(1)])
        );
        users.replace(ids(1), b"ada@isp", b"");
        assert_eq!((users.count(b"ada@isp"), users.known(b"ada@isp")), (0, vec![]));
    }
}
