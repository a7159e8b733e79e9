//! The mark of an unverified session in reports.

use holdfast_cluster::records::Unverified;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::support::disconnect_reasons;

/// Why a session's user name is only a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct UnverifiedLogin {
    /// `outage` or `rejected`.
    pub kind: String,
    /// Why the login has failed, with the server's Reply-Message.
    pub cause: String,
}

impl UnverifiedLogin {
    pub fn of(mark: &Unverified) -> Self {
        Self { kind: mark.kind().to_owned(), cause: disconnect_reasons::cause(mark.why(), &mark.detail) }
    }
}
