//! Applies `[login] duplicate`, which can limit a user to one session. It does not apply to a line with `multi_line`.

use holdfast_aaa::Rejection;
use holdfast_cluster::commands::SessionKey;
use holdfast_cluster::records::Why;
use holdfast_config::{AddressSpace, Duplicate};
use holdfast_lns::session::LoginDenial;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_protocol::SessionIds;

use super::sessions_per_user;
use crate::engine::ControlPlaneState;

/// Returns the user's earlier session if this login replaces it.
///
/// # Errors
/// The subscriber is online already and may not log in twice.
pub(crate) fn admit(
    shared: &ControlPlaneState,
    space: AddressSpace<'_>,
    ids: SessionIds,
    name: &[u8],
    profile: &SubscriberProfile,
) -> Result<Option<SessionKey>, LoginDenial> {
    match space.config.login.duplicate_of(&profile.user) {
        _ if profile.grant.multi_line.is_some() || profile.grant.unverified.is_some() => Ok(None),
        Duplicate::Allow => Ok(None),
        Duplicate::Replace => {
            let users = shared.subscribers.users.load();
            let spellings = users.same_user().spellings(name);
            let mut earlier = spellings.iter().flat_map(|name| shared.directory.latest_of_user(name, ids));
            let earlier = earlier.find(|(_, facts)| {
                let is_same = |user| users.same_user().matches(user, name);
                !facts.row.is_ethernet() && facts.row.user().is_some_and(is_same)
            });
            Ok(earlier.map(|((tunnel, session), facts)| SessionKey {
                // The session table compares user names byte by byte, so skip its check if the earlier
                // session spelt the name differently.
                any_user: facts.row.user() != Some(name),
                ..SessionKey::new(tunnel, session)
            }))
        }
        Duplicate::Refuse => match sessions_per_user::other_sessions(shared, ids, name) {
            0 => Ok(None),
            open => {
                let rejection = Rejection::TooManySessions { open, limit: 1 };
                sessions_per_user::count_rejection(shared, &rejection);
                let detail = "this user is already online, and [login] duplicate is \"refuse\"";
                Err(LoginDenial::new(rejection.message(), Why::TooManySessions, detail))
            }
        },
    }
}
