//! The form on a line's page that begins or ends a blackhole.

use axum::response::Redirect;
use holdfast_api::SessionInfo;
use ipnet::IpNet;
use maud::{Html, html};
use serde::Deserialize;

use super::layout::PageLayout;
use super::{Audit, WebStateExtractor, login};
use crate::error::{Form, RequestFailure, Result};

const PERIODS: [(u64, &str); 4] =
    [(900, "15 minutes"), (3_600, "1 hour"), (21_600, "6 hours"), (86_400, "1 day")];

#[derive(Deserialize)]
pub(crate) struct BlackholeForm {
    network: String,
    seconds: u64,
    /// Guards against a stale page, because another subscriber may have the address by now.
    user: String,
    next: String,
}

pub(super) async fn change(
    web: WebStateExtractor,
    audit: Audit,
    Form(form): Form<BlackholeForm>,
) -> Result<Redirect> {
    let network =
        form.network.parse::<IpNet>().or_else(|_| form.network.parse::<std::net::IpAddr>().map(Into::into));
    let address = network.map_err(|_| RequestFailure::bad_request("that is not an address"))?.addr();
    let holders = web.backend().why_exactly(&address.to_string(), None).await?.sessions;
    if form.seconds > 0 && !holders.is_empty() && holders.iter().all(|it| it.user != form.user) {
        return Err(RequestFailure::bad_request(
            "another subscriber has that address by now, so nothing was changed",
        ));
    }
    web.blackhole(&audit, address, form.seconds).await?;
    Ok(Redirect::to(login::safe_redirect_target(&form.next)))
}

pub(super) fn form(session: &SessionInfo, frame: &PageLayout, page: &str) -> Html {
    let diagnosis = session.diagnosis.clone().unwrap_or_default();
    let target = diagnosis
        .flood
        .map(|it| it.target)
        .filter(|it| !it.is_empty() && Some(it) != session.address.as_ref());
    let own =
        [&target, &session.address, &session.delegated_prefix, &session.link_prefix].into_iter().flatten();
    let stopped = Vec::from_iter(diagnosis.blackholes.iter().map(|it| &it.network));
    let open = own.filter(|own| stopped.iter().all(|net| net.trim_suffix("/32") != *own)).collect();
    let forms = [(open, true), (stopped, false)].into_iter().filter(|(networks, _)| !networks.is_empty());
    html! {
        @for (networks, is_new) in forms.filter(|_| session.vrf.is_empty() && session.site.is_empty()) {
            details.confirm {
                summary { @if is_new { "Blackhole…" } @else { "End the blackhole…" } }
                form method="post" action="/blackhole" {
                    p { @if is_new { "Drop all downloads of this address, on all nodes and at the routers?" } @else { "Let the downloads pass again?" } }
                    select name="network" aria-label="Address" { @for network in networks { option { (network) } } }
                    " "
                    @if is_new {
                        select name="seconds" aria-label="Duration" {
                            @for (seconds, text) in PERIODS { option value=(seconds) selected[seconds == 3_600] { (text) } }
                        }
                    } @else { input type="hidden" name="seconds" value="0"; }
                    input type="hidden" name="user" value=(session.user);
                    input type="hidden" name="next" value=(page);
                    (frame.csrf_field())
                    " " button.danger { @if is_new { "Blackhole" } @else { "End it" } }
                }
            }
        }
    }
}
