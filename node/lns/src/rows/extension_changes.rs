//! The changes to a session's extension list that are committed together with a new row.

use holdfast_cluster::records::{Expiry, MultiLine, Quota, RouteTags, Unverified, Vrf};

use super::login_extensions::LoginExtensions;
use super::service_sources::Source;
use crate::session_change::SessionSettingsChange;
use crate::subscriber_profile::SubscriberProfile;

/// What a new row does to one entry of the session's extension list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EntryChange<E> {
    #[default]
    Keep,
    /// The session has this entry, or none.
    Replace(Option<Box<E>>),
}

impl<E> EntryChange<E> {
    /// Sets an entry. Without a value, `clears` decides whether the current entry is removed.
    fn new(value: Option<Box<E>>, clears: bool) -> Self {
        if value.is_some() || clears { Self::Replace(value) } else { Self::Keep }
    }
}

/// The changes that belong to one row. The default keeps all entries.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExtensionChanges {
    pub expiry: EntryChange<Expiry>,
    pub quota: EntryChange<Quota>,
    /// The sources of the settings that a CoA-Request has changed.
    pub sources: Option<Vec<Source>>,
    /// The values of a login, and whether the call has had an earlier one.
    pub of_login: Option<(LoginExtensions, bool)>,
    pub multi_line: EntryChange<MultiLine>,
    pub vrf: EntryChange<Vrf>,
    pub route_tags: EntryChange<RouteTags>,
    pub unverified: EntryChange<Unverified>,
}

impl ExtensionChanges {
    /// A login replaces all entries. Only a call that `had_login` before can have entries to remove.
    pub fn of_login(profile: &SubscriberProfile, had_login: bool) -> Self {
        Self {
            expiry: EntryChange::new(expiry(profile.expires_unix_s), had_login),
            quota: EntryChange::new(profile.quota.clone(), had_login),
            sources: None,
            of_login: Some((profile.extensions.clone(), had_login)),
            multi_line: EntryChange::new(profile.line.granted.clone(), had_login),
            vrf: EntryChange::new(profile.vrf.granted.clone(), had_login),
            route_tags: EntryChange::new(route_tags(profile), had_login),
            unverified: EntryChange::new(profile.unverified.clone(), false),
        }
    }

    /// A switched session has no addresses here, so only these limits apply to it.
    pub fn of_switched_login(expires_unix_s: Option<u64>, quota: Option<Box<Quota>>) -> Self {
        Self {
            expiry: EntryChange::Replace(expiry(expires_unix_s)),
            quota: EntryChange::Replace(quota),
            ..Self::default()
        }
    }

    /// Like [`Self::of_coa`], with the sources of the new rates and filters.
    pub fn of_change(change: &SessionSettingsChange, quota: EntryChange<Quota>) -> Self {
        Self { sources: Some(change.sources.clone()), ..Self::of_coa(change.expires_unix_s, quota) }
    }

    /// A CoA-Request without an expiry date keeps the current one.
    pub(crate) fn of_coa(expires_unix_s: Option<u64>, quota: EntryChange<Quota>) -> Self {
        Self { expiry: EntryChange::new(expiry(expires_unix_s), false), quota, ..Self::default() }
    }
}

fn route_tags(profile: &SubscriberProfile) -> Option<Box<RouteTags>> {
    // If a network is listed twice, the route with the lower metric decides.
    let tag_of = |net| {
        let preferred =
            profile.routes.iter().filter(|route| route.net == net).min_by_key(|route| route.metric);
        profile.route_tags.iter().find(|(tagged, _)| Some(tagged) == preferred).map_or(0, |(_, tag)| *tag)
    };
    let tags = profile.routes.iter().map(|route| tag_of(route.net));
    (!profile.route_tags.is_empty()).then(|| Box::new(RouteTags::new(tags.collect())))
}

fn expiry(unix_s: Option<u64>) -> Option<Box<Expiry>> {
    unix_s.map(|unix_s| Box::new(Expiry::new(unix_s)))
}
