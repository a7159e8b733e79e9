//! Checks the password of a console login, within the limit on failed logins.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use holdfast_api::ErrorCode;
use holdfast_config::{AccountConfig, Secret};
use holdfast_io::clock;
use holdfast_telemetry::logging::EscapedText;
use holdfast_telemetry::metrics::{Counter, Limit, Metrics};
use holdfast_telemetry::throttled;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::cookie;
use super::failed_login_limit::{Attempt, FailedLogins};
use super::fair_shares::FairShares;
use super::request_limits::client_network;
use crate::error::{RequestFailure, Result};
use crate::login_and_link_keys::SignableClaim;
use crate::server::Connection;
use crate::{WebState, audit, credentials, now_unix_s};

/// The cookie that proves an earlier login of a browser. It grants only a separate budget of failed logins.
pub(crate) const BROWSER_COOKIE: &str = "holdfast_browser";

/// One of the signed entries of [`BROWSER_COOKIE`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct KnownBrowser {}

impl KnownBrowser {
    pub(crate) const SEPARATOR: &str = "~";
    /// For a shared PC. The cookie must stay below 4 KiB.
    pub(crate) const ACCOUNTS_MAX: usize = 20;
}

impl SignableClaim for KnownBrowser {
    const PURPOSE: &str = "browser";
}

/// Runs one password check at a time. Addresses take turns.
#[derive(Debug)]
pub(crate) struct PasswordChecks {
    failures: Mutex<FailedLogins>,
    turns: FairShares,
    last_duration_us: AtomicU64,
}

impl WebState {
    /// Verifies a login and returns its account.
    pub(crate) async fn check_password(
        &self,
        connection: &Connection,
        headers: &HeaderMap,
        name: &str,
        password: String,
    ) -> Result<AccountConfig> {
        let (checks, account) = (&self.limits.passwords, self.config().account(name).cloned());
        let attempt = Attempt {
            name,
            network: client_network(connection.client),
            has_account: account.is_some(),
            is_known_browser: self.accounts_of_browser(headers).any(|(known, _)| known == name),
        };
        let admission = checks.failures.lock().admit(clock::since_boot(), attempt);
        let admission = admission.map_err(|wait| self.too_many_failures(wait))?;
        let is_right = match account.as_ref().and_then(|it| it.password_hash.clone()) {
            None if admission.address_wait.is_some() => checks.pretend().await,
            hash => checks.verify(connection, attempt, hash, password).await?,
        };
        let refusal = |text| RequestFailure::new(ErrorCode::Unauthenticated, text);
        let failure = match (account.filter(|_| is_right), admission.address_wait) {
            (Some(account), _) if now_unix_s() < account.limits.end_unix_s() => {
                checks.failures.lock().succeed(attempt, &admission);
                audit::logged_in(name, connection);
                return Ok(account);
            }
            (Some(_), _) => refusal("this account has expired; ask your administrator to extend it"),
            (None, Some(wait)) => self.too_many_failures(wait),
            (None, None) => refusal("the name or the password is wrong"),
        };
        // Do not log an unknown name, because it may be a password typed into the wrong field.
        let operator = EscapedText(if attempt.has_account { name } else { "(unknown)" }.as_bytes());
        self.metrics().count(Counter::WebLoginsFailed);
        throttled!(warn, %operator, client = %connection.client, "a login to the console failed");
        Err(failure)
    }

    /// The accounts to which the browser has logged in, the latest first, each with its proof.
    pub(crate) fn accounts_of_browser<'a>(
        &self,
        headers: &'a HeaderMap,
    ) -> impl Iterator<Item = (String, &'a str)> {
        let (config, proofs) = (self.config(), cookie(headers, BROWSER_COOKIE).unwrap_or_default());
        proofs.split(KnownBrowser::SEPARATOR).take(KnownBrowser::ACCOUNTS_MAX).filter_map(move |proof| {
            let (account, KnownBrowser {}) = self.keyring.verify(&config, proof)?;
            Some((account.name.clone(), proof))
        })
    }

    fn too_many_failures(&self, wait: Duration) -> RequestFailure {
        self.metrics().hit(Limit::WebLoginFailures);
        RequestFailure::rate_limited("there were too many failed logins", wait)
    }
}

impl PasswordChecks {
    pub(super) fn new(metrics: &Arc<Metrics>) -> Self {
        Self {
            failures: Mutex::new(FailedLogins::new(rand::random())),
            turns: FairShares::new(metrics, Limit::WebAccountRequests, 1, 1),
            last_duration_us: AtomicU64::new(0),
        }
    }

    async fn verify(
        &self,
        connection: &Connection,
        attempt: Attempt<'_>,
        hash: Option<Secret>,
        password: String,
    ) -> Result<bool> {
        let owner = match attempt.is_known_browser {
            true => attempt.name.to_owned(),
            false => attempt.network.to_string(),
        };
        let check = move || {
            let start = Instant::now();
            (credentials::verify_password(hash.as_ref(), password.as_bytes()), start.elapsed())
        };
        let checked = self.turns.run(&owner, connection, async { tokio::task::spawn_blocking(check).await });
        let (is_right, duration) = checked.await?.unwrap_or_default();
        self.last_duration_us.store(duration.as_micros() as u64, Relaxed);
        Ok(is_right)
    }

    /// Takes as long as a check, so that the time does not show that a name is unknown. It uses no CPU time and no
    /// turn, because there is no limit to the names that a guesser can invent.
    async fn pretend(&self) -> bool {
        tokio::time::sleep(Duration::from_micros(self.last_duration_us.load(Relaxed))).await;
        false
    }
}
