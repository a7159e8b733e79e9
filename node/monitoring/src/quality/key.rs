//! The key under which a series is stored. It is a hash, so that the files contain no names.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use holdfast_api::support::AccessLineIds;
use holdfast_cluster::records::SessionRow;
use holdfast_lns::rows::session_kind::SessionKind;
use holdfast_telemetry::names;
use ring::digest::{Context, SHA256};

/// Reserved values of a key's upper 64 bits, which no user's hash can have.
const LACS: u64 = 0;
const PROFILES: u64 = 1;

/// The key of a series. The upper 64 bits identify the user and the lower 64 bits the access line, so a
/// user's series are adjacent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SeriesKey(pub(super) u128);

impl SeriesKey {
    /// The key range of all LACs.
    pub const LACS: RangeInclusive<Self> = Self::new(LACS, 0).siblings();

    /// Returns the key of a session's line.
    pub fn of_session(row: &SessionRow) -> Self {
        Self::of_line(row.user().unwrap_or_default(), Self::line_id(row))
    }

    /// Returns the ID that distinguishes a session's line from the user's other lines.
    pub fn line_id(row: &SessionRow) -> &[u8] {
        let line = AccessLineIds::of(row);
        let ids = [
            SessionKind::of(row).site_name().as_bytes(),
            line.circuit_id,
            line.remote_id,
            line.calling_number,
        ];
        ids.into_iter().find(|id| !id.is_empty()).unwrap_or_default()
    }

    /// Returns the key of a user's line. `id` is the circuit ID, or else the remote ID, or else the calling
    /// number.
    pub fn of_line(user: &[u8], id: &[u8]) -> Self {
        Self::new(digest(&[&names::folded(user)]).max(PROFILES + 1), digest(&[id]))
    }

    /// Returns the key range of all lines of a user.
    pub fn of_user(user: &[u8]) -> RangeInclusive<Self> {
        Self::of_line(user, b"").siblings()
    }

    /// Returns the key of the combined series of one LAC.
    pub fn of_lac(address: IpAddr, host_name: &[u8]) -> Self {
        Self::new(LACS, digest(&[address.to_canonical().to_string().as_bytes(), b" ", host_name]))
    }

    /// Returns the key of the combined series of a `[[lac]]` profile.
    pub fn of_profile(name: &str) -> Self {
        Self::new(PROFILES, digest(&[name.as_bytes()]))
    }

    /// Returns the range of keys that have the same user.
    pub const fn siblings(self) -> RangeInclusive<Self> {
        let user = (self.0 >> 64) as u64;
        Self::new(user, 0)..=Self::new(user, u64::MAX)
    }

    const fn new(high: u64, low: u64) -> Self {
        Self((high as u128) << 64 | low as u128)
    }
}

fn digest(parts: &[&[u8]]) -> u64 {
    let mut context = Context::new(&SHA256);
    parts.iter().for_each(|part| context.update(part));
    u64::from_be_bytes(*context.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Existing files use these keys, so they must stay the same.
    #[test]
    fn series_key_values_are_stable_across_releases() {
        let key = SeriesKey::of_line(b"ABC", b"");
        assert_eq!(key.0, 0xba78_16bf_8f01_cfea_e3b0_c442_98fc_1c14);
        assert!(SeriesKey::of_user(b"abc").contains(&key) && !SeriesKey::of_user(b"abd").contains(&key));
        assert_eq!(SeriesKey::of_profile("abc").0, 0x1_ba78_16bf_8f01_cfea);
        let lac = SeriesKey::of_lac([192, 0, 2, 1].into(), b"bras");
        assert_eq!(lac.0, digest(&[b"192.0.2.1 bras"]).into());
        assert!(SeriesKey::LACS.contains(&lac));
    }
}
