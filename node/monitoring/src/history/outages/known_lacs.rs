//! Remembers the LACs that have carried subscribers, so that one that has gone can still be found by its name.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::rules::{Census, host_and_address};

/// How long a LAC is remembered after its last tunnel.
const LIFETIME_S: u64 = 30 * 24 * 3_600;
const LACS_MAX: usize = 4_096;

/// A LAC that has no tunnel any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GoneLac {
    pub host_name: String,
    pub address: String,
    pub since_unix_s: u64,
}

/// By `HOST@ADDRESS`, since when each LAC has been gone, or `None` while it is connected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownLacs(BTreeMap<String, Option<u64>>);

impl KnownLacs {
    /// `with_outage` adds the LACs that this node may not have seen. Returns how many LACs exceed the limit.
    pub(super) fn update<'a>(
        &mut self,
        now_s: u64,
        census: &'a Census,
        with_outage: impl Iterator<Item = &'a String>,
    ) -> u64 {
        // Any other peer may be a VPN client, whose name and address are personal data.
        let serving = census.lacs.iter().filter(|(_, lac)| lac.online > u64::from(!lac.is_listed));
        let mut dropped = 0;
        for name in with_outage.chain(serving.map(|(name, _)| name)) {
            match self.contains(name) {
                true => {}
                false if self.0.len() < LACS_MAX => _ = self.0.insert(name.clone(), None),
                false => dropped += 1,
            }
        }
        self.0.retain(|name, gone_s| {
            *gone_s = (!census.lacs.contains_key(name)).then(|| gone_s.unwrap_or(now_s));
            gone_s.is_none_or(|gone_s| now_s.saturating_sub(gone_s) < LIFETIME_S)
        });
        dropped
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns the LAC that was connected last among those whose host name and address match.
    pub(super) fn latest(&self, is_match: impl Fn(&str, &str) -> bool) -> Option<&String> {
        let matching = self.0.iter().filter(|(name, _)| {
            let (host_name, address) = host_and_address(name);
            is_match(host_name, address)
        });
        Some(matching.max_by_key(|(_, gone_s)| gone_s.unwrap_or(u64::MAX))?.0)
    }

    pub(super) fn gone(&self) -> impl Iterator<Item = GoneLac> {
        self.0.iter().filter_map(|(name, gone_s)| {
            let (host_name, address) = host_and_address(name);
            Some(GoneLac {
                since_unix_s: (*gone_s)?,
                host_name: host_name.to_owned(),
                address: address.to_owned(),
            })
        })
    }
}
