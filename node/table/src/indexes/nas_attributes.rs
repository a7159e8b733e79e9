//! The NAS attributes of new calls and of existing sessions.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwapOption;
use dashmap::DashMap;
use holdfast_aaa::accounting::stored_nas;
use holdfast_aaa::radius::request::NasIdentity;
use holdfast_cluster::records::NasAttributes;
use holdfast_config::Config;
use holdfast_dataplane::routes::BuildTrustedKeyHasher;
use holdfast_protocol::SessionIds;
use parking_lot::Mutex;

use super::undecodable::RowId;

/// Returns this node's source address for packets to a server.
pub(crate) type SourceLookup = fn(IpAddr) -> Option<IpAddr>;

/// Lets other threads build a session's RADIUS requests without a table query.
#[derive(Debug, Default)]
pub struct NasIndex {
    rows: DashMap<RowId, Arc<NasAttributes>, BuildTrustedKeyHasher>,
    /// The different values in `rows`: one for each configuration that still has a tunnel or a session.
    distinct: Mutex<Vec<Weak<NasAttributes>>>,
    /// The attributes for new calls, and the configuration from which they were derived.
    configured: ArcSwapOption<(Weak<Config>, Arc<NasAttributes>)>,
    /// The simulation has none.
    source_lookup: OnceLock<SourceLookup>,
}

impl NasIndex {
    pub fn set_source_lookup(&self, lookup: SourceLookup) {
        self.source_lookup.get_or_init(|| lookup);
        self.configured.store(None);
    }

    /// The attributes for new calls.
    pub fn configured(&self, config: &Arc<Config>) -> Arc<NasAttributes> {
        if let Some((origin, nas)) = self.configured.load().as_deref()
            && origin.as_ptr() == Arc::as_ptr(config)
        {
            return nas.clone();
        }
        let nas = Arc::new(stored_nas::configured(config, |server| self.source_for(server)));
        self.configured.store(Some(Arc::new((Arc::downgrade(config), nas.clone()))));
        nas
    }

    /// The attributes with which a call began, if they are stored.
    pub fn of_session(&self, (tunnel, session): SessionIds) -> Option<Arc<NasAttributes>> {
        [Some(session), None].into_iter().find_map(|row| self.rows.get(&(tunnel, row)).map(|nas| nas.clone()))
    }

    /// The attributes for a request to a server group: the stored ones, or else the configured ones.
    pub fn identity(&self, stored: Option<&NasAttributes>, config: &Config, group: &str) -> NasIdentity {
        match stored {
            Some(stored) => stored_nas::identity_for(stored, config, group, |server| self.source_for(server)),
            None => NasIdentity::of(config),
        }
    }

    /// The identities under which a server may know current sessions.
    pub fn in_use(&self) -> Vec<NasIdentity> {
        let distinct = self.distinct.lock();
        distinct.iter().filter_map(Weak::upgrade).map(|nas| stored_nas::identity(&nas)).collect()
    }

    /// A row's attributes never change once they are set.
    pub(crate) fn put(&self, row: RowId, nas: Option<&NasAttributes>) {
        let Some(nas) = nas.filter(|_| !self.rows.contains_key(&row)) else { return };
        let mut distinct = self.distinct.lock();
        distinct.retain(|known| known.strong_count() > 0);
        let known = distinct.iter().filter_map(Weak::upgrade).find(|known| **known == *nas);
        let shared = known.unwrap_or_else(|| {
            let new = Arc::new(nas.clone());
            distinct.push(Arc::downgrade(&new));
            new
        });
        self.rows.insert(row, shared);
    }

    pub(crate) fn remove(&self, row: RowId) {
        self.rows.remove(&row);
    }

    fn source_for(&self, server: IpAddr) -> Option<IpAddr> {
        self.source_lookup.get()?(server)
    }
}
