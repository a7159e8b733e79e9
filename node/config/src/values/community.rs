//! Parses the BGP communities that route tags select.

use crate::load::read::{RawValue, Scalar};

/// BIRD learns a route's tag from the thousands of its metric. The rest of the metric is the route's preference.
pub const METRICS_PER_TAG: u32 = 1_000;
/// The highest tag that can have a community.
pub(crate) const TAG_MAX: u32 = 1_000_000;
/// The tag of the routes that `holdfast blackhole` announces.
pub const BLACKHOLE_TAG: u32 = TAG_MAX + 1;

/// The well-known communities of RFC 1997 and RFC 7999.
const NAMES: [(&str, &str); 3] =
    [("no-export", "65535:65281"), ("no-advertise", "65535:65282"), ("blackhole", "65535:666")];

/// A community for the routes with one tag, written as `TAG=COMMUNITY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TagCommunity {
    pub tag: u32,
    pub community: Community,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Community {
    /// RFC 1997.
    Standard(u16, u16),
    /// RFC 8092.
    Large(u32, u32, u32),
}

impl TagCommunity {
    pub fn metric_offset(&self) -> u32 {
        self.tag * METRICS_PER_TAG
    }

    fn parse(text: &str) -> Option<Self> {
        let (tag, value) = text.split_once('=')?;
        let tag = tag.trim().parse().ok().filter(|tag| (1..=TAG_MAX).contains(tag))?;
        Some(Self { tag, community: Community::parse(value)? })
    }
}

impl Community {
    fn parse(text: &str) -> Option<Self> {
        let named = NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text.trim()));
        let parts = named.map_or(text.trim(), |(_, numbers)| numbers).split(':');
        match parts.map(|part| part.parse().ok()).collect::<Option<Vec<u32>>>()?[..] {
            [asn, value] => Some(Self::Standard(asn.try_into().ok()?, value.try_into().ok()?)),
            [asn, first, second] => Some(Self::Large(asn, first, second)),
            _ => None,
        }
    }

    /// The value in BIRD's syntax, and the attribute that has it.
    pub fn in_bird(self) -> (String, &'static str) {
        match self {
            Self::Standard(asn, value) => (format!("({asn}, {value})"), "bgp_community"),
            Self::Large(asn, first, second) => (format!("({asn}, {first}, {second})"), "bgp_large_community"),
        }
    }
}

impl Scalar for Community {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        Self::parse(text).ok_or_else(|| {
            format!("must be a community such as \"65001:666\", \"4200000000:1:666\" or \"blackhole\", not \"{text}\"")
        })
    }
}

impl Scalar for TagCommunity {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        Self::parse(text).ok_or_else(|| {
            format!(
                "must be a tag from 1 to {TAG_MAX} and a community, such as \"5=65001:100\", \"5=4200000000:1:100\" or \
                 \"5=no-export\", not \"{text}\""
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standard_large_and_named_communities_are_parsed() {
        let parse = |text| TagCommunity::parse(text).map(|one| (one.tag, one.community));
        assert_eq!(parse("5=65001:100"), Some((5, Community::Standard(65_001, 100))));
        assert_eq!(parse("6 = No-Export"), Some((6, Community::Standard(0xffff, 0xff01))));
        assert_eq!(parse("7=70000:1:2"), Some((7, Community::Large(70_000, 1, 2))));
        for wrong in ["65001:100", "0=1:1", "1000001=1:1", "5=70000:1", "5=1", "5=1:2:3:4", "5=1:1)); accept"]
        {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
