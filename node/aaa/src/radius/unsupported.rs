//! Decides whether the value of an unsupported attribute really restricts the subscriber.

use holdfast_config::radius_attributes::dictionary::vendor::ERX;
use holdfast_config::radius_attributes::{Action, UnsupportedRestriction};

use super::attribute_results::{AttributeResult, Outcome};
use super::classification::ClassifiedAttribute;

/// The rejection reason for a volume of 0 that accompanies a non-zero volume, such as the low word of 4 GiB.
pub(crate) const PART_OF_VOLUME: &str = "belongs to a data volume that another attribute sets";
pub(super) const MAIN_VRF: &str = "names the main routing table";
pub(super) const NO_LIMIT: &str = "0 means no limit";
pub(super) const COUNTER: &str = "is a byte counter for accounting";

/// Substrings that mark the key of a vendor's `KEY=VALUE` attribute as a restriction.
const RESTRICTING_KEYS: &str = "acl access-list filter redirect url require splash logout vrf vpn-instance \
    rate bandwidth qos polic quota volume octets packets timeout";

/// Rejects an unsupported attribute, unless its value restricts nothing.
pub(crate) fn outcome(item: &ClassifiedAttribute<'_>, kind: UnsupportedRestriction) -> Outcome {
    use UnsupportedRestriction::{Block, ControlInfo, Quota, Rate, Setting, Time, Vrf};
    let text = item.value.text();
    match kind {
        Vrf if text.is_ok_and(is_main_vrf) => Outcome::Ignored(MAIN_VRF),
        Quota | Rate | Time | Block if is_zero(item) => Outcome::Ignored(NO_LIMIT),
        ControlInfo if text.is_ok_and(|text| text.starts_with(['I', 'O'])) => Outcome::Ignored(COUNTER),
        Setting if text.is_ok_and(|text| !has_restricting_key(text)) => {
            Outcome::Ignored("Holdfast does not use this setting")
        }
        _ => Outcome::Rejected(item.effect),
    }
}

/// Returns whether a VRF name refers to the main routing table.
fn is_main_vrf(name: &str) -> bool {
    matches!(name, "default" | "default:default")
}

/// If any data quota attribute is rejected, also rejects those that are 0. Otherwise a low word of 0 would be
/// reported as "no limit" although its Gigawords attribute is not 0.
pub(crate) fn join_volumes(findings: &mut [AttributeResult<'_>]) {
    let is_volume = |finding: &AttributeResult<'_>| {
        finding.item.action == Action::Unsupported(UnsupportedRestriction::Quota)
    };
    let is_limit =
        |finding: &AttributeResult<'_>| is_volume(finding) && matches!(finding.outcome, Outcome::Rejected(_));
    if findings.iter().any(is_limit) {
        for finding in findings {
            if is_volume(finding) && matches!(finding.outcome, Outcome::Ignored(_)) {
                finding.outcome = Outcome::Rejected(PART_OF_VOLUME);
            }
        }
    }
}

/// Returns whether the value is 0, as an integer or as text.
pub(crate) fn is_zero(item: &ClassifiedAttribute<'_>) -> bool {
    match item.value.value {
        [0, 0, 0, 0] | b"0" => true,
        // Juniper's per-service limits begin with a tag.
        [1..32, 0, 0, 0] => item.value.vendor == Some(ERX),
        _ => false,
    }
}

fn has_restricting_key(text: &str) -> bool {
    let key = text.split('=').next().unwrap_or_default().to_ascii_lowercase();
    RESTRICTING_KEYS.split(' ').any(|part| key.contains(part))
}
