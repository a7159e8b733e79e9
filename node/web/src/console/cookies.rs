//! Builds the console's cookies.

use axum::http::HeaderMap;

use crate::access_control::{AuthenticatedAccount, BROWSER_COOKIE, Credential, KnownBrowser};
use crate::reverse_proxy::Scheme;
use crate::{WebState, now_unix_s};

const BROWSER_COOKIE_S: u64 = 365 * 86_400;

/// Builds a Set-Cookie value. With `SameSite=Lax`, a link from a ticket system opens its page without a new login.
pub(super) fn set(name: &str, value: &str, seconds: u64, is_secure: bool) -> String {
    let secure = if is_secure { "; Secure" } else { "" };
    format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}")
}

/// Whether the browser that has sent a form may be using HTTPS. Behind a proxy that is not configured, only the
/// browser's own headers tell. They need no trust, because they can only restrict their sender's cookie.
pub(crate) fn needs_secure(scheme: Scheme, headers: &HeaderMap) -> bool {
    let is_from = |prefix: &[u8]| {
        let mut urls = ["origin", "referer"].into_iter().filter_map(|name| headers.get(name));
        urls.any(|url| url.as_bytes().starts_with(prefix))
    };
    // A proxy's referrer policy can hide both URLs. Browsers send Sec-Fetch-Site only over HTTPS and to loopback.
    scheme == Scheme::Https
        || is_from(b"https:")
        || (headers.contains_key("sec-fetch-site") && !is_from(b"http:"))
}

/// Returns the [`BROWSER_COOKIE`] for a browser that is logged in, unless the cookie begins with that account.
pub(crate) fn for_new_browser(
    web: &WebState,
    headers: &HeaderMap,
    caller: &AuthenticatedAccount,
) -> Option<String> {
    let Credential::Login(login) = caller.credential else {
        return None;
    };
    let is_secure = login.is_secure?;
    let mut known = web.accounts_of_browser(headers).peekable();
    known.peek().is_none_or(|(latest, _)| *latest != caller.account.name).then(|| {
        let signed = web.keyring.sign(&caller.account, now_unix_s() + BROWSER_COOKIE_S, &KnownBrowser {});
        let others = known.filter(|(name, _)| *name != caller.account.name).map(|(_, proof)| proof);
        let proofs =
            Vec::from_iter([signed.as_str()].into_iter().chain(others).take(KnownBrowser::ACCOUNTS_MAX));
        set(BROWSER_COOKIE, &proofs.join(KnownBrowser::SEPARATOR), BROWSER_COOKIE_S, is_secure)
    })
}
