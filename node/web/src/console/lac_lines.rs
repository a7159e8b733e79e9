//! The list of a LAC's lines.

use holdfast_api::SessionInfo;
use holdfast_api::frontend::human;
use maud::html;

use super::layout::{Page, PageLayout};
use super::parameters::{Paging, Parameters};
use super::widgets::Column::{MoreNumber, MoreText, Text};
use super::widgets::{link, state_badge, table, text, value_or_dash};
use super::{WebStateExtractor, first_non_empty, line_url, url};
use crate::error::Result;

const LINES_PER_PAGE: usize = 100;

pub(super) async fn page(
    web: WebStateExtractor,
    mut frame: PageLayout,
    parameters: Parameters,
) -> Result<Page> {
    let name = parameters.required("lac", "the name or address of a LAC")?;
    let skip = frame.or_default(parameters.skip());
    let (sessions, total) = web.backend().sessions_of_lac(name, skip..skip + LINES_PER_PAGE).await?;
    frame.audit(&sessions[..]);
    let row = |it: &SessionInfo| {
        let ids = [&*it.circuit_id, &it.remote_id, &it.calling_number];
        [
            link(&line_url([&it.user, &it.site], ids), first_non_empty(&[&it.user, first_non_empty(&ids)])),
            state_badge(&it.state, it.unverified.is_some()),
            text(first_non_empty(&ids)),
            text(it.address.as_ref().or(it.link_prefix.as_ref()).map_or("", String::as_str)),
            value_or_dash(it.connected_seconds, human::duration),
        ]
    };
    let columns =
        [Text("Subscriber"), Text("State"), MoreText("Line"), MoreText("Address"), MoreNumber("Online")];
    let content = html! {
        div.heading { h1 { (text(name)) } a href=(url("/lac", &[("name", name)])) { "Show the LAC" } }
        section.card #lac-lines {
            h2 { (human::count(total as u64, "line")) }
            @if !sessions.is_empty() { (table(columns, sessions.iter().map(row))) }
            (Paging { skip, size: LINES_PER_PAGE, total }.links("/lines", &[("lac", name)]))
        }
    };
    Ok(frame.within("/lacs").page(name, content))
}
