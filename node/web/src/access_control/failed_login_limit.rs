//! Checks a password, and limits the failed logins for each name and address.

use std::net::IpAddr;
use std::time::Duration;

use holdfast_config::AccountConfig;
use holdfast_io::clock;
use holdfast_management::api::ErrorCode;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::{Counter, Limit};
use holdfast_telemetry::throttled;

use super::{client_network, run_to_completion};
use crate::error::{RequestFailure, Result};
use crate::token_buckets::Rate;
use crate::{WebState, audit, credentials};

const LOG_TARGET: &str = "holdfast::web::guard";

/// The limit on failed logins for one account name from one address.
pub(super) const FAILED_LOGIN_RATE: Rate = Rate {
    interval: Duration::from_secs(60),
    burst: 5,
};
/// The limit on failed logins per account name, and also per address. It is high enough that a single address
/// cannot lock out an account.
const TOTAL_FAILED_LOGIN_RATE: Rate = Rate {
    interval: Duration::from_secs(10),
    burst: 30,
};

impl WebState {
    /// Verifies a login and returns its account. Failed attempts are rate-limited.
    pub async fn check_password(
        &self,
        client: IpAddr,
        name: &str,
        password: String,
    ) -> Result<AccountConfig> {
        let (from, failures) = (Some(client_network(client)), &self.limits.failures);
        let keys = [
            ((from, Some(name)), FAILED_LOGIN_RATE),
            ((from, None), TOTAL_FAILED_LOGIN_RATE),
            ((None, Some(name)), TOTAL_FAILED_LOGIN_RATE),
        ];
        let refund = |keys: &[_]| keys.iter().for_each(|(key, rate)| failures.refund(key, *rate));
        // An attempt counts as a failure until it has succeeded, so that parallel attempts cannot exceed the
        // limit.
        for (taken, (key, rate)) in keys.iter().enumerate() {
            if let Err(wait) = failures.take(clock::since_boot(), key, *rate) {
                refund(&keys[..taken]);
                self.metrics().hit(Limit::WebLoginFailures);
                return Err(RequestFailure::rate_limited(
                    "there were too many failed logins",
                    wait,
                ));
            }
        }
        let account = self.config().account(name).cloned();
        let hash = account.as_ref().and_then(|account| account.password_hash.clone());
        let check = move || credentials::verify_password(hash.as_ref(), password.as_bytes());
        let is_right = run_to_completion(&self.limits.password_checks, async {
            tokio::task::spawn_blocking(check).await
        });
        let is_right = is_right.await?.unwrap_or(false);
        // Do not log an unknown name, because it may be a password typed into the wrong field.
        let operator = EscapedText(if account.is_some() {
            name.as_bytes()
        } else {
            b"(unknown)"
        });
        let Some(account) = account.filter(|_| is_right) else {
            self.metrics().count(Counter::WebLoginsFailed);
            throttled!(warn, target: LOG_TARGET, %operator, %client, "a login to the console failed");
            return Err(RequestFailure::new(
                ErrorCode::Unauthenticated,
                "the name or the password is wrong",
            ));
        };
        refund(&keys);
        audit::logged_in(name, client);
        Ok(account)
    }
}
