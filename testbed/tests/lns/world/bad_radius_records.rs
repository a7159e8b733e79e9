//! Simulates bad RADIUS records: addresses and prefixes that conflict, invalid session replacements, and
//! attributes too large for a row of the session table.

use holdfast_cluster::commands::SessionKey;
use holdfast_cluster::records::Prefix;
use holdfast_lns::hold_down_transfer::ReusedPrefix;
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_protocol::SessionIds;

use super::*;

/// Calls from this number up get bad records.
pub(crate) const FIRST_BAD_CALL: u16 = 100;

/// Exceeds the table's size limit for a row.
const TOO_LARGE: usize = 20_000;

impl World {
    /// Returns the subscriber's special authorization, or `None` if it just gets `address`.
    pub(super) fn custom_grant(
        &mut self,
        key: SessionIds,
        number: u32,
        address: Ipv4Addr,
    ) -> Option<AuthorizedLogin> {
        let mut grant = AuthorizedLogin {
            address: Some(address),
            local: Ipv4Addr::new(192, 0, 2, 1),
            ..AuthorizedLogin::elsewhere(Default::default())
        };
        match self.records.get(&number) {
            Some(record) => record(&mut grant),
            None if self.bad_records && number & 0xff >= u32::from(FIRST_BAD_CALL) => {
                self.corrupt_grant(key, &mut grant)
            }
            None => return None,
        }
        Some(grant)
    }

    fn corrupt_grant(&mut self, key: SessionIds, grant: &mut AuthorizedLogin) {
        let shared = Ipv4Addr::new(10, 255, 0, 1);
        let prefix = |text: &str| Some(text.parse().expect("a prefix"));
        match self.rng.next_u64() % 9 {
            0 => grant.address = self.random_used_address().map(|(address, _)| address).or(grant.address),
            1 => grant.address = Some(shared),
            2 => grant.profile.grant.classes = vec![vec![0; TOO_LARGE]],
            3 => grant.replaces = self.random_used_address().map(|(_, holder)| holder),
            4 => grant.replaces = Some(SessionKey::new(key.0, key.1)),
            5 => grant.prefixes.extend(prefix("2001:db8:5::/56").map(|net| (PrefixKind::Delegated, net))),
            6 => grant.prefixes.extend(prefix("2001:db8:5:1::/64").map(|net| (PrefixKind::Link, net))),
            7 => grant
                .inherits
                .push(ReusedPrefix { network: Prefix::host(shared.into()), from: b"nobody".to_vec() }),
            _ => {}
        }
    }

    /// Returns a random address that is in use, and its session.
    fn random_used_address(&mut self) -> Option<(Ipv4Addr, SessionKey)> {
        let up = self.lacs.iter().flat_map(|lac| lac.line.calls.values());
        let up = up.filter(|call| call.client.is_up()).map(|call| call.client.address());
        let addresses: Vec<Ipv4Addr> = up.collect();
        let at = self.rng.next_u64() as usize % addresses.len().max(1);
        let address = *addresses.get(at)?;
        let (tunnel, session) = self.table().holder(address.into())?;
        Some((address, SessionKey::new(tunnel, session)))
    }
}
