//! The open sessions of each user, and their count. User names are compared without regard to case, because CPEs send
//! them in any case.

use std::collections::VecDeque;

use dashmap::DashMap;
use holdfast_protocol::SessionIds;

use crate::names;

/// The sessions of one name that are known one by one: the newest. Thousands of lines may share a name.
const KNOWN_MAX: usize = 64;

/// By name in small letters.
#[derive(Debug)]
pub(super) struct Users(DashMap<Box<[u8]>, OfUser>);

impl Default for Users {
    fn default() -> Self {
        Self(DashMap::with_shard_amount(super::directory::LOCKS))
    }
}

#[derive(Debug, Default)]
struct OfUser {
    count: u32,
    /// The newest last. Some may be gone.
    known: VecDeque<SessionIds>,
}

impl Users {
    /// A session of this user has a row that says open. `is_new`: it did not before.
    pub(super) fn add(&self, user: &[u8], session: SessionIds, is_new: bool) {
        let mut of_user = self.0.entry(key(user)).or_default();
        of_user.count += 1;
        if is_new {
            if of_user.known.len() >= KNOWN_MAX {
                of_user.known.pop_front();
            }
            of_user.known.push_back(session);
        }
    }

    /// Such a row has gone, or another one has taken its place. `over`: the session whose last one it was.
    pub(super) fn remove(&self, user: &[u8], over: Option<SessionIds>) {
        let key = key(user);
        if let Some(mut of_user) = self.0.get_mut(&key) {
            of_user.count = of_user.count.saturating_sub(1);
            of_user.known.retain(|known| Some(*known) != over);
        }
        self.0.remove_if(&key, |_, of_user| of_user.count == 0);
    }

    pub(super) fn count(&self, user: &[u8]) -> u32 {
        self.0.get(&key(user)).map_or(0, |of_user| of_user.count)
    }

    /// Those that are known, the newest first.
    pub(super) fn known(&self, user: &[u8]) -> Vec<SessionIds> {
        let of_user = self.0.get(&key(user));
        of_user.map_or_else(Vec::new, |of_user| of_user.known.iter().rev().copied().collect())
    }
}

fn key(user: &[u8]) -> Box<[u8]> {
    names::folded(user).into()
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
        users.add(b"ada@isp", ids(1), true);
        users.add(b"Ada@ISP", ids(2), true);
        // A change of the first one: its old row goes after the new one has come.
        users.add(b"ada@isp", ids(1), false);
        users.remove(b"ada@isp", None);
        assert_eq!(
            (users.count(b"ADA@isp"), users.known(b"ada@isp")),
            (2, vec![ids(2), ids(1)])
        );
        users.remove(b"ada@isp", Some(ids(2)));
        assert_eq!(
            (users.count(b"ADA@isp"), users.known(b"ada@isp")),
            (1, vec![ids(1)])
        );
        users.remove(b"Ada@ISP", Some(ids(1)));
        assert_eq!((users.count(b"ada@isp"), users.known(b"ada@isp")), (0, vec![]));
    }
}
