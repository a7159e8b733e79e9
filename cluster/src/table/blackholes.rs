//! The networks whose downloads an operator has stopped for a while.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::{Refusal, Table};
use crate::commands::Command;
use crate::commands::command::Kind;
use crate::records::{Blackhole, Prefix};

const BLACKHOLES_MAX: usize = 1_024;

/// When each address with its prefix length ends, in the table's elapsed time. A change replaces the `Arc`.
pub type Blackholes = Arc<BTreeMap<(IpAddr, u8), u64>>;

impl From<Blackhole> for Command {
    fn from(row: Blackhole) -> Self {
        Self { kind: Some(Kind::SetBlackhole(row)), ..Self::default() }
    }
}

impl Blackhole {
    pub fn new((address, length): (IpAddr, u8), until_ms: u64) -> Self {
        Self { network: Some(Prefix { length: length.into(), ..Prefix::host(address) }), until_ms }
    }

    fn key(&self) -> Option<(IpAddr, u8)> {
        let network = self.network.as_ref()?;
        let (address, length) = (network.ip()?, u8::try_from(network.length).ok()?);
        (if address.is_ipv4() { length == 32 } else { (1..=128).contains(&length) })
            .then_some((address, length))
    }
}

impl Table {
    /// Their changes produce no [`super::Effect`].
    pub fn blackholes(&self) -> &Blackholes {
        &self.blackholes
    }

    pub(super) fn set_blackhole(&mut self, row: &Blackhole) -> Result<(), Refusal> {
        let key = row.key().ok_or(Refusal::Malformed("neither an IPv4 address nor an IPv6 prefix"))?;
        let has_room = self.blackholes.len() < BLACKHOLES_MAX || self.blackholes.contains_key(&key);
        has_room.ok_or(Refusal::Full("1,024 blackholes"))?;
        let mut all = BTreeMap::clone(&self.blackholes);
        all.insert(key, row.until_ms);
        self.blackholes = all.into();
        self.expire_blackholes();
        Ok(())
    }

    pub(super) fn expire_blackholes(&mut self) {
        let now_ms = self.elapsed_ms();
        if self.blackholes.values().any(|until_ms| *until_ms <= now_ms) {
            let left = self.blackholes.iter().filter(|(_, until_ms)| **until_ms > now_ms);
            self.blackholes = Arc::new(left.map(|(key, until_ms)| (*key, *until_ms)).collect());
        }
    }

    pub(super) fn blackhole_rows(&self) -> Vec<Blackhole> {
        self.blackholes.iter().map(|(key, until_ms)| Blackhole::new(*key, *until_ms)).collect()
    }

    pub(super) fn restore_blackholes(&mut self, rows: &[Blackhole]) {
        self.blackholes = Arc::new(rows.iter().filter_map(|row| Some((row.key()?, row.until_ms))).collect());
    }
}
