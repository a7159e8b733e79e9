//! The status of each site-to-site tunnel, by the name of its `[[site]]`: the current session, and why the last one
//! ended. The status is derived from the session table.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use holdfast_cluster::records::Reason;
use holdfast_protocol::SessionIds;
use parking_lot::Mutex;

/// The status of one site-to-site tunnel.
#[derive(Clone, Debug, Default)]
pub struct SiteStatus {
    /// The site's current session, which may still be in setup.
    pub session: Option<SessionIds>,
    /// All sessions of the site. There are several only until the redundant ones are closed.
    pub sessions: BTreeSet<SessionIds>,
    /// How the last session or connection attempt ended.
    pub last_end: Option<LastDisconnect>,
}

impl SiteStatus {
    fn retain(&mut self, is_kept: impl Fn(SessionIds) -> bool) {
        self.sessions.retain(|ids| is_kept(*ids));
        self.session = self.session.filter(|ids| is_kept(*ids)).or(self.sessions.first().copied());
    }
}

/// How a site's last session or connection attempt ended.
#[derive(Clone, Debug)]
pub struct LastDisconnect {
    /// The remote address that was used.
    pub endpoint: Option<SocketAddr>,
    pub reason: Arc<Reason>,
}

/// The status of every site-to-site tunnel, by site name.
#[derive(Debug, Default)]
pub struct SiteStatuses(Mutex<BTreeMap<String, SiteStatus>>);

impl SiteStatuses {
    pub fn get(&self, site: &str) -> SiteStatus {
        self.0.lock().get(site).cloned().unwrap_or_default()
    }

    pub(super) fn put(&self, site: &str, session: SessionIds) {
        let mut lines = self.0.lock();
        let line = lines.entry(site.to_owned()).or_default();
        line.session = Some(session);
        line.sessions.insert(session);
    }

    /// Records the end of a session or, with `None`, of a tunnel that never had a session.
    pub(super) fn end(&self, site: &str, session: Option<SessionIds>, end: LastDisconnect) {
        let mut lines = self.0.lock();
        let line = lines.entry(site.to_owned()).or_default();
        line.last_end = Some(end);
        line.retain(|ids| Some(ids) != session);
    }

    /// Removes the sessions that no longer exist after a snapshot has replaced the table.
    pub(super) fn retain(&self, exists: impl Fn(SessionIds) -> bool) {
        self.0.lock().values_mut().for_each(|line| line.retain(&exists));
    }

    /// Returns the sessions of all sites whose name matches a predicate.
    pub fn sessions(&self, matches: impl Fn(&str) -> bool) -> impl Iterator<Item = SessionIds> {
        let lines = self.0.lock();
        let matching = lines.iter().filter(|(site, _)| matches(site));
        let sessions: Vec<_> = matching.flat_map(|(_, line)| &line.sessions).copied().collect();
        sessions.into_iter()
    }

    /// Removes the sites that are no longer configured and have no session.
    pub fn forget(&self, is_known: impl Fn(&str) -> bool) {
        self.0.lock().retain(|site, line| line.session.is_some() || is_known(site));
    }
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::{SessionId, TunnelId};

    use super::*;

    #[test]
    fn end_of_an_old_session_keeps_the_current_session() {
        let ids = |id| TunnelId::new(id).zip(SessionId::new(id)).expect("not zero");
        let end = || LastDisconnect { endpoint: None, reason: Arc::default() };
        let lines = SiteStatuses::default();
        lines.put("berlin", ids(1));
        lines.put("berlin", ids(2));
        lines.end("berlin", Some(ids(1)), end());
        assert_eq!(lines.get("berlin").session, Some(ids(2)));
        lines.forget(|_| false);
        lines.end("berlin", Some(ids(2)), end());
        assert!(lines.get("berlin").session.is_none() && lines.get("berlin").last_end.is_some());
        lines.forget(|_| false);
        assert!(lines.get("berlin").last_end.is_none());
    }
}
