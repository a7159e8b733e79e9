//! Lists the sessions that a [`SessionSelection`] selects.

use std::sync::Arc;

use holdfast_aaa::policy::stored_names;
use holdfast_api::{ApiError, Page, SessionInfo, SessionSelection, TunnelOrSessionId};
use holdfast_cluster::records::SessionRow;
use holdfast_config::{Config, DEFAULT_VRF};
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_monitoring::history::CallRecord;
use holdfast_telemetry::names;
use ipnet::IpNet;

use super::placement::Placement;
use super::search::FoundSession;
use super::why;
use crate::NodeBackend;

/// How many rows are examined at once.
const ROWS_PER_STEP: usize = 1_000;

/// A selection whose names have been looked up.
struct Selector {
    selection: SessionSelection,
    config: Arc<Config>,
    /// Lists of networks, each with its VRF. A session needs a network inside one of each list.
    networks: Vec<(String, Vec<IpNet>)>,
}

impl NodeBackend {
    /// Returns a page of the selected sessions, in the order of their IDs.
    pub async fn select(
        &self,
        selection: &SessionSelection,
        after: Option<TunnelOrSessionId>,
        limit: usize,
    ) -> Result<Page<SessionInfo>, ApiError> {
        let found = self.selected_rows(selection, after, limit).await?;
        Ok(self.page(&found, limit, self.table_time().await))
    }

    pub(super) async fn selected_rows(
        &self,
        selection: &SessionSelection,
        mut after: Option<TunnelOrSessionId>,
        limit: usize,
    ) -> Result<Vec<FoundSession>, ApiError> {
        let (selector, mut found) =
            (Arc::new(Selector::new(selection, self.shared.config.load_full())?), Vec::new());
        while found.len() < limit {
            let mut rows = self.session_rows(after, ROWS_PER_STEP).await?;
            let last = rows
                .get(ROWS_PER_STEP - 1)
                .map(|((tunnel, session), _)| TunnelOrSessionId::Session(*tunnel, *session));
            let (shared, selector) = (self.shared.clone(), selector.clone());
            let matching = why::blocking(move || {
                holdfast_lns::rows::prefetch(rows.iter().map(|(_, row)| row));
                rows.retain(|session| selector.matches(&shared, session));
                Ok(rows)
            });
            found.extend(matching.await?);
            after = last;
            if after.is_none() {
                break;
            }
        }
        found.truncate(limit);
        Ok(found)
    }
}

impl Selector {
    fn new(selection: &SessionSelection, config: Arc<Config>) -> Result<Self, ApiError> {
        let unknown = |section: &str, name: &str| {
            ApiError::not_found(names::printable(&format!(
                "the configuration has no [[{section}]] \"{name}\""
            )))
        };
        let vrf = selection.vrf.as_deref().unwrap_or(DEFAULT_VRF);
        config.spaces().any(|space| space.name() == vrf).ok_or_else(|| unknown("vrf", vrf))?;
        if let Some(name) = selection.lac_profile.as_deref().filter(|name| config.lac_named(name).is_none()) {
            return Err(unknown("lac", name));
        }
        let mut networks = Vec::from_iter(selection.prefix.map(|net| (vrf.to_owned(), vec![net])));
        if let Some(name) = &selection.pool {
            let pool =
                config.pools.iter().find(|pool| pool.name == *name).ok_or_else(|| unknown("pool", name))?;
            let of_ipv6 =
                [PrefixKind::Link, PrefixKind::Delegated].into_iter().flat_map(|kind| pool.ipv6.of(kind));
            let all =
                pool.prefixes.iter().map(|net| IpNet::V4(*net)).chain(of_ipv6.map(|net| IpNet::V6(*net)));
            networks.push((pool.vrf.clone().unwrap_or_else(|| DEFAULT_VRF.to_owned()), all.collect()));
        }
        Ok(Self { selection: selection.clone(), config, networks })
    }

    fn matches(&self, shared: &NodeHandles, ((tunnel, _), row): &FoundSession) -> bool {
        // The placement costs the most, so it comes last.
        self.matches_row(row)
            && Placement::of(shared, &self.config, *tunnel, row).is_some_and(|it| self.matches_placement(&it))
    }

    fn matches_placement(&self, placement: &Placement) -> bool {
        let wanted = &self.selection;
        let is_other_kind = match placement.switched_by {
            // A switched session has no VRF and no networks here.
            Some(_) => wanted.local || wanted.vrf.is_some() || !self.networks.is_empty(),
            None => wanted.switched,
        };
        !is_other_kind
            && wanted.lac_profile.as_ref().is_none_or(|name| placement.lac == *name)
            && (!wanted.placed_elsewhere || placement.is_outdated())
    }

    fn matches_row(&self, row: &SessionRow) -> bool {
        let wanted = &self.selection;
        let is_in = |vrf: &str| row.grant.vrf.as_ref().map_or(DEFAULT_VRF, |own| &own.name) == vrf;
        let realm = || row.user().and_then(|user| self.config.login.realm_of(user));
        wanted.vrf.as_deref().is_none_or(is_in)
            && wanted
                .policy
                .as_ref()
                .is_none_or(|name| stored_names(&row.grant.service.policy).any(|own| own == name))
            && wanted.realm.as_ref().is_none_or(|name| {
                realm().is_some_and(|own| names::eq_folded(own, name.trim_prefix('@').as_bytes()))
            })
            && self.networks.iter().all(|(vrf, nets)| {
                is_in(vrf)
                    && CallRecord::networks_of(row).any(|own| nets.iter().any(|net| net.contains(&own)))
            })
    }
}
