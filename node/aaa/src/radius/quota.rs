//! Reads the data volume in an Access-Accept or a CoA-Request, and describes it for operators.

use std::collections::BTreeMap;

use holdfast_api::{QuotaBalance, SessionQuota};
use holdfast_cluster::records::Quota;
use holdfast_config::radius_attributes::{Action, Direction, QuotaAttribute, UnsupportedRestriction};
use holdfast_lns::rows::quota::{self, QuotaLimits};

use super::attribute_results::{AttributeResult, Outcome};
use super::classification::ClassifiedAttribute;
use super::unsupported;

pub(super) const WITHOUT_LIMIT: &str = "has no effect without Session-Octets-Limit";

/// Collects the quota attributes of one packet.
#[derive(Debug, Default)]
pub(crate) struct QuotaCollector {
    /// By vendor and direction. Session-Octets-Limit has neither.
    volumes: BTreeMap<(Option<u32>, Option<Direction>), Volume>,
    /// The directions that Octets-Direction selects.
    selected: Vec<Option<Direction>>,
}

#[derive(Debug, Default)]
struct Volume {
    octets: u64,
    gigawords: u64,
}

impl QuotaCollector {
    /// Reads one attribute.
    pub(crate) fn take(&mut self, item: &ClassifiedAttribute<'_>, kind: QuotaAttribute) -> Outcome {
        let value = match item.value.u32() {
            Ok(value) => u64::from(value),
            Err(_) if unsupported::is_zero(item) => 0,
            Err(wrong) => return Outcome::rejected(wrong),
        };
        let vendor = item.value.vendor;
        let word = match kind {
            QuotaAttribute::Octets(direction) => &mut self.volume(vendor, direction).octets,
            QuotaAttribute::Gigawords(direction) => &mut self.volume(vendor, direction).gigawords,
            QuotaAttribute::SessionOctets => &mut self.volume(None, None).octets,
            QuotaAttribute::SessionDirection => return self.select(value),
        };
        lower(word, value);
        Outcome::Applied
    }

    /// The limits that the packet sets, or `None` if it mentions none.
    pub(crate) fn finish(self, findings: &mut [AttributeResult<'_>]) -> Option<QuotaLimits> {
        if !self.volumes.contains_key(&(None, None)) {
            let unused = findings.iter_mut().filter(|finding| {
                finding.item.action == Action::Quota(QuotaAttribute::SessionDirection)
                    && finding.outcome != Outcome::IgnoredOnPurpose
            });
            unused.for_each(|finding| finding.outcome = Outcome::Ignored(WITHOUT_LIMIT));
        }
        let mut limits = QuotaLimits::default();
        for ((vendor, direction), volume) in &self.volumes {
            let directions = match vendor {
                None if !self.selected.is_empty() => &self.selected,
                _ => std::slice::from_ref(direction),
            };
            for direction in directions {
                let limit = match direction {
                    Some(Direction::Up) => &mut limits.up,
                    Some(Direction::Down) => &mut limits.down,
                    None => &mut limits.total,
                };
                lower(limit.get_or_insert(0), volume.gigawords << 32 | volume.octets);
            }
        }
        (!self.volumes.is_empty()).then_some(limits)
    }

    fn volume(&mut self, vendor: Option<u32>, direction: Option<Direction>) -> &mut Volume {
        self.volumes.entry((vendor, direction)).or_default()
    }

    fn select(&mut self, octets_direction: u64) -> Outcome {
        let (up, down) = (Some(Direction::Up), Some(Direction::Down));
        match octets_direction {
            0 => self.selected.push(None),
            1 => self.selected.push(up),
            2 => self.selected.push(down),
            // pppd compares the limit with the larger of the two counters.
            3 | 4 => self.selected.extend([up, down]),
            _ => return Outcome::Rejected("must be a number from 0 to 4"),
        }
        Outcome::Applied
    }
}

/// Whether the attribute is a data volume in a format that Holdfast does not read.
pub(crate) fn is_unreadable(item: &ClassifiedAttribute<'_>) -> bool {
    match item.action {
        Action::Unsupported(UnsupportedRestriction::ControlInfo) => item.value.value.starts_with(b"QV"),
        action => action == Action::Unsupported(UnsupportedRestriction::Quota),
    }
}

/// Describes a quota for operators.
pub fn report(limits: &Quota, usage: quota::Usage) -> SessionQuota {
    let balances = quota::balances(limits, usage).map(|balance| QuotaBalance {
        direction: balance.direction.to_owned(),
        limit_bytes: balance.limit,
        left_bytes: balance.left,
    });
    SessionQuota {
        limits: balances.collect(),
        throttled: quota::is_throttled(limits),
        policy: limits.policy.clone(),
    }
}

/// Lowers a limit to `new`. For both, 0 means no limit.
fn lower(limit: &mut u64, new: u64) {
    if *limit == 0 || (1..*limit).contains(&new) {
        *limit = new;
    }
}
