//! Selects the aggregates that limit a session.

use holdfast_dataplane::rate::AggregateMembership;

use crate::{AggregateConfig, AggregateTerms, Config};

impl AggregateTerms<'_> {
    fn has_policy(&self, name: &str) -> bool {
        self.policy == name
            || self.policy.split_once('/').is_some_and(|(up, down)| up == name || down == name)
    }
}

/// How an aggregate selects its sessions: all of them, by LAC, or by the subscriber's realm, policy or Class.
/// A session is in one aggregate of each kind at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AggregateKind {
    All,
    ByLac,
    BySubscriber,
}

impl AggregateConfig {
    pub(crate) fn kind(&self) -> AggregateKind {
        match self.realms.is_empty() && self.policies.is_empty() && self.classes.is_empty() {
            true if self.lacs.is_empty() => AggregateKind::All,
            true => AggregateKind::ByLac,
            false => AggregateKind::BySubscriber,
        }
    }

    fn selects(&self, session: &AggregateTerms<'_>, realm: Option<&[u8]>) -> bool {
        fn allows<T>(list: &[T], matches: impl Fn(&T) -> bool) -> bool {
            list.is_empty() || list.iter().any(matches)
        }
        allows(&self.lacs, |lac| lac == session.lac)
            && allows(&self.realms, |known| {
                realm.is_some_and(|realm| realm.eq_ignore_ascii_case(known.as_bytes()))
            })
            && allows(&self.policies, |name| session.has_policy(name))
            && allows(&self.classes, |pattern| session.classes.iter().any(|class| pattern.matches(class)))
    }
}

impl Config {
    /// Returns the realm by which a user is matched. With `strip_realm`, RADIUS accepts any made-up realm, so
    /// an unlisted realm is treated as the default realm. Otherwise a user could escape that realm's limit.
    fn aggregate_realm<'a>(&'a self, user: &'a [u8]) -> Option<&'a [u8]> {
        let own = self.login.realm_of(user)?;
        let mut listed = self.aggregates.iter().flat_map(|aggregate| &aggregate.realms);
        match self.login.strip_realm && !listed.any(|realm| own.eq_ignore_ascii_case(realm.as_bytes())) {
            true => self.login.default_realm.as_deref().map(str::as_bytes),
            false => Some(own),
        }
    }

    /// Returns the first aggregate of each kind that selects the session, and the highest `weight` of the
    /// session's policies. `number_of` maps an aggregate's name to its number.
    pub fn membership(
        &self,
        session: &AggregateTerms<'_>,
        number_of: impl Fn(&str) -> u8,
    ) -> AggregateMembership {
        let mut membership = AggregateMembership::default();
        let realm = self.aggregate_realm(session.user);
        for aggregate in &self.aggregates {
            let slot = &mut membership.numbers[aggregate.kind() as usize];
            if *slot == 0 && aggregate.selects(session, realm) {
                *slot = number_of(&aggregate.name);
            }
        }
        if !membership.is_empty() {
            let policies = self.policies.iter().filter(|policy| session.has_policy(&policy.name));
            membership.weight = policies.map(|policy| policy.weight).max().unwrap_or(1);
        }
        membership
    }

    /// Whether the session's policy has `rate_mode = "police"`. If it has one policy per direction, both must.
    pub fn polices(&self, session: &AggregateTerms<'_>) -> bool {
        let mut own = self.policies.iter().filter(|policy| session.has_policy(&policy.name)).peekable();
        own.peek().is_some() && own.all(|policy| policy.polices())
    }
}
