//! The console's login and logout pages.

use axum::Extension;
use axum::http::HeaderMap;
use axum::http::header::SET_COOKIE;
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;
use serde::Deserialize;

use super::layout::{Page, PageLayout};
use super::parameters::Parameters;
use super::widgets::sentence;
use super::{WebStateExtractor, cookies};
use crate::access_control::{AuthenticatedAccount, Credential, LOGIN_COOKIE, LoginCookie};
use crate::error::Form;
use crate::now_unix_s;
use crate::server::Connection;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct LoginForm {
    name: String,
    password: String,
    /// The page to open after the login.
    next: String,
}

pub(super) async fn page(frame: PageLayout, parameters: Parameters) -> Page {
    form(&frame, "", parameters.text("next"), None)
}

pub(super) async fn log_in(
    web: WebStateExtractor,
    frame: PageLayout,
    Extension(connection): Extension<Connection>,
    headers: HeaderMap,
    Form(fields): Form<LoginForm>,
) -> Response {
    let account = match web.check_password(&connection, &headers, fields.name.trim(), fields.password).await {
        Ok(account) => account,
        Err(failure) => {
            return failure.with_body(form(&frame, &fields.name, &fields.next, Some(&failure.error.message)));
        }
    };
    let seconds = web.config().web.as_ref().map_or(0, |web| web.login_duration.as_secs());
    let seconds = seconds.min(account.limits.end_unix_s().saturating_sub(now_unix_s()));
    let is_secure = cookies::needs_secure(connection.scheme, &headers);
    let login = LoginCookie { is_secure: Some(is_secure), logouts: web.keyring.logouts(&account.name) };
    let signed = web.keyring.sign(&account, now_unix_s() + seconds, &login);
    (
        [(SET_COOKIE, cookies::set(LOGIN_COOKIE, &signed, seconds, is_secure))],
        Redirect::to(safe_redirect_target(&fields.next)),
    )
        .into_response()
}

pub(crate) async fn log_out(
    web: WebStateExtractor,
    Extension(caller): Extension<AuthenticatedAccount>,
    Extension(connection): Extension<Connection>,
    headers: HeaderMap,
) -> Response {
    if let Credential::Login(login) = caller.credential {
        web.keyring.log_out(&caller.account.name, login.logouts);
    }
    let cookie = cookies::set(LOGIN_COOKIE, "", 0, cookies::needs_secure(connection.scheme, &headers));
    ([(SET_COOKIE, cookie)], Redirect::to("/login")).into_response()
}

/// Returns `next` if it is a local path, and `/` otherwise, to prevent an open redirect. Browsers read a
/// backslash as a slash and skip tabs, so both are rejected.
pub(crate) fn safe_redirect_target(next: &str) -> &str {
    let is_plain = next.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_plain && next.starts_with('/') && !next.starts_with("//") { next } else { "/" }
}

fn form(frame: &PageLayout, name: &str, next: &str, error: Option<&str>) -> Page {
    let content = html! {
        form.card.login method="post" action="/login" {
            h1 { "Log in" }
            @if let Some(error) = error { p.notice.bad role="alert" { (sentence(error)) } }
            label for="name" { "Name" }
            input #name name="name" value=(name) required autocomplete="username" autocapitalize="none" spellcheck="false" autofocus[name.is_empty()];
            label for="password" { "Password" }
            input #password type="password" name="password" required autocomplete="current-password" autofocus[!name.is_empty()];
            input type="hidden" name="next" value=(safe_redirect_target(next));
            button.primary { "Log in" }
        }
    };
    frame.page("Log in", content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_redirects_only_to_local_paths() {
        assert_eq!(safe_redirect_target("/line?who=a%2Fb"), "/line?who=a%2Fb");
        for other in
            ["", "//example.org", "/\\example.org", "/\t/example.org", "https://example.org", "/a\r\nb: c"]
        {
            assert_eq!(safe_redirect_target(other), "/", "{other}");
        }
    }
}
