//! Finds `[[lac]]` profiles that never apply, because an earlier profile matches all of their LACs.

use std::collections::HashMap;

use ipnet::IpNet;

use crate::LacConfig;
use crate::load::read::Reader;
use crate::values::reserved_networks::NetIndex;

/// The indexes of the preceding profiles that have the same `host_name`.
#[derive(Default)]
struct PrecedingLacProfiles {
    /// The first profile without `addresses`, which matches any address.
    anywhere: Option<usize>,
    /// The profiles that list each network, in ascending order.
    by_network: NetIndex<Vec<usize>>,
}

/// Reports each shadowed profile.
pub(super) fn check(lacs: &[LacConfig], reader: &Reader) {
    let mut earlier: HashMap<&str, PrecedingLacProfiles> = HashMap::new();
    for (index, lac) in lacs.iter().enumerate() {
        let name = lac.host_name.as_str();
        let candidates = ["*", name].into_iter().filter_map(|name| earlier.get(name));
        if let Some(first) = candidates.filter_map(|earlier| earlier.covering(&lac.addresses)).min() {
            let text = format!(
                "never applies: the earlier profile \"{}\" matches every LAC that this profile matches",
                lacs[first].name
            );
            reader.mistake(&format!("lac[{index}]"), text);
            continue;
        }
        let earlier = earlier.entry(name).or_default();
        if lac.addresses.is_empty() {
            earlier.anywhere = Some(index);
        }
        for net in &lac.addresses {
            earlier.by_network.add(*net, Vec::new()).push(index);
        }
    }
}

impl PrecedingLacProfiles {
    /// Returns the first profile that contains all of `addresses`. An empty list means any address.
    fn covering(&self, addresses: &[IpNet]) -> Option<usize> {
        let having = |net: &IpNet| self.by_network.containing(*net).map(|(_, profiles)| profiles);
        let covers = |profile: &usize| {
            let mut addresses = addresses.iter();
            addresses.all(|net| having(net).any(|profiles| profiles.binary_search(profile).is_ok()))
        };
        // A covering profile must contain every network, so try only the profiles that contain the least
        // common one.
        let rarest = addresses.iter().min_by_key(|net| having(net).map(Vec::len).sum::<usize>());
        let candidates = rarest.into_iter().flat_map(having).flatten().copied();
        candidates.filter(covers).chain(self.anywhere).min()
    }
}
