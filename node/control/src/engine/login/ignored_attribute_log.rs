//! Counts and logs the RADIUS attributes that had no effect.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_aaa::radius::attribute_results::{AttributeResult, Outcome};
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::Counter;
use holdfast_telemetry::throttled;

use crate::engine::ControlPlaneState;

/// Counts the attributes of one RADIUS packet that were not applied, and logs the new ones. `server` sent the
/// packet about `user`.
///
/// A server sends the same attributes for most subscribers, so an ignored attribute is logged only the first
/// time. A wrong value is an error in one subscriber's record, so it is logged each time. The caller logs a
/// rejection.
pub fn report(shared: &ControlPlaneState, findings: &[AttributeResult<'_>], user: &[u8], server: &str) {
    let (mut ignored, mut invalid) = (AttributesByReason::default(), AttributesByReason::default());
    for finding in findings.iter().filter(|finding| finding.outcome != Outcome::Applied) {
        let is_new = shared.subscribers.attribute_counts().note(finding);
        match finding.outcome {
            Outcome::Ignored(why) if is_new => ignored.add(why, finding),
            Outcome::Invalid(why) => invalid.add(why, finding),
            _ => {}
        }
    }
    let user = EscapedText(user);
    if let Some(what) = ignored.text() {
        // Not throttled, since it is not repeated. The table of counts bounds the number of these lines.
        tracing::warn!(%user, server, "RADIUS attributes ignored: {what}. Each attribute is logged once \
            and counted in \"holdfast status\"; list it in [aaa] ignore_attributes to suppress this warning");
    }
    if let Some(what) = invalid.text() {
        shared.metrics.count(Counter::RadiusPassedOver);
        throttled!(warn, %user, server, "invalid RADIUS attributes ignored: {what}");
    }
}

/// Counts a name of a policy or filter that the configuration does not have.
pub fn count_unknown_name(shared: &ControlPlaneState, name: &str) {
    shared.metrics.count(Counter::PolicyUnknown);
    shared.subscribers.unknown_names().note(name);
}

/// The names of attributes, by the reason why they had no effect.
#[derive(Default)]
struct AttributesByReason(BTreeMap<&'static str, BTreeSet<String>>);

impl AttributesByReason {
    fn add(&mut self, why: &'static str, finding: &AttributeResult<'_>) {
        self.0.entry(why).or_default().insert(finding.item.name.to_string());
    }

    fn text(self) -> Option<String> {
        let part =
            |(why, names): (&str, BTreeSet<String>)| format!("{} ({why})", Vec::from_iter(names).join(", "));
        let parts: Vec<String> = self.0.into_iter().map(part).collect();
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}
