//! Counts a user's open sessions for the session limit, and reports rejections by that limit or by the local
//! users.

use holdfast_aaa::Rejection;
use holdfast_cluster::records::Why;
use holdfast_lns::session::LoginDenial;
use holdfast_protocol::SessionIds;
use holdfast_telemetry::metrics::{Counter, Limit};

use crate::engine::ControlPlaneState;

/// How many sessions the user has open besides `ids`.
pub(crate) fn other_sessions(shared: &ControlPlaneState, ids: SessionIds, name: &[u8]) -> u32 {
    let users = shared.subscribers.users.load();
    if !users.same_user().is_case_sensitive(name) {
        let spellings = users.same_user().spellings(name);
        return spellings.iter().map(|name| shared.directory.sessions_of_user(name, ids)).sum();
    }
    let all = shared.directory.sessions_of_user(name, ids);
    let spellings = shared.directory.latest_of_user(name, ids);
    let of_others = spellings.filter(|(_, facts)| facts.row.user() != Some(name));
    all.saturating_sub(of_others.count() as u32)
}

/// The message for a rejected subscriber, and the reason for support staff.
pub(crate) fn denial(rejection: &Rejection) -> LoginDenial {
    let (why, detail) = match rejection {
        Rejection::UnknownUser => (Why::UnknownUser, String::new()),
        Rejection::WrongPassword => (Why::WrongPassword, String::new()),
        Rejection::TooManySessions { .. } => (Why::TooManySessions, rejection.to_string()),
    };
    LoginDenial::new(rejection.message(), why, detail)
}

/// Counts a rejection by its cause.
pub(crate) fn count_rejection(shared: &ControlPlaneState, rejection: &Rejection) {
    match rejection {
        Rejection::TooManySessions { .. } => {
            shared.metrics.count(Counter::AuthSessionLimit);
            shared.metrics.hit(Limit::UserSessions);
        }
        Rejection::UnknownUser | Rejection::WrongPassword => shared.metrics.count(Counter::AuthRejected),
    }
}
