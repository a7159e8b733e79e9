//! Describes the volume that a session has left.

use crate::support::disconnect_reasons::QUOTA_REMEDY;
use crate::{QuotaBalance, SessionInfo, SessionQuota};

use super::drops::ACCOUNT;
use super::findings::DiagnosisFinding;
use crate::frontend::human::octets;

/// Formats a quota, such as `1.5 GiB of 50.0 GiB left (download)`.
pub fn text(quota: &SessionQuota) -> String {
    let part = |it: &QuotaBalance| {
        format!("{} of {} left ({})", octets(it.left_bytes), octets(it.limit_bytes), it.direction)
    };
    let throttled = quota.throttled.then(|| format!("throttled by the policy {}", quota.policy));
    Vec::from_iter(quota.limits.iter().map(part).chain(throttled)).join(", ")
}

/// The volume left in each session that has a quota.
pub(super) fn notes(sessions: &[SessionInfo]) -> impl Iterator<Item = String> {
    sessions.iter().filter_map(|session| {
        let left = text(session.quota.as_ref()?);
        Some(match sessions.len() {
            1 => format!("Quota: {left}."),
            _ => format!("Quota of session {}: {left}.", super::ids(session)),
        })
    })
}

pub(super) fn used_up(session: &SessionInfo) -> Option<DiagnosisFinding> {
    let quota = session.quota.as_ref()?;
    let text = match quota.throttled {
        true => format!("The quota is used up, so the policy {} restricts the session.", quota.policy),
        false if quota.limits.iter().all(|limit| limit.left_bytes > 0) => return None,
        false => {
            "The quota is used up. The limit takes effect within seconds if there is a quorum.".to_owned()
        }
    };
    Some(DiagnosisFinding::fault(text, ACCOUNT, QUOTA_REMEDY))
}
