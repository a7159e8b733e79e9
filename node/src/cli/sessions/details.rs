//! `holdfast session`: all details of one session.

use holdfast_api::frontend::customer_lines;
use holdfast_api::frontend::session_details::lines;
use holdfast_api::{QualityQueryTarget, Reply, Request, SeriesReport, SessionInfo, TunnelOrSessionId};
use holdfast_telemetry::names;

use crate::cli::output::graph::{self, GraphPeriod};
use crate::cli::output::{self, BufferedStdout};
use crate::cli::{CliError, NodeArgs, request, socket_selection};

/// The maximum number of sessions that the error message lists when several match.
const LISTED_MAX: usize = 10;

/// What `--json` prints.
#[derive(serde::Serialize)]
struct SessionWithTimeSeries {
    #[serde(flatten)]
    info: SessionInfo,
    series: Option<SeriesReport>,
}

/// Shows the one session that `query` selects, either as `TUNNEL/SESSION` IDs or as a search term.
pub(crate) fn show(node: &NodeArgs, query: &str, period: GraphPeriod, json: bool) -> Result<(), CliError> {
    let info = find(node, query)?;
    // Omit the graph if the request fails: the session may have ended meanwhile, or the node may run an older
    // release.
    let id = TunnelOrSessionId::session(info.tunnel_id, info.session_id);
    let series = id.and_then(|id| graph::fetch(node, QualityQueryTarget::Session(id), period).ok());
    if json {
        return output::print_json(&SessionWithTimeSeries { info, series });
    }
    let mut output = BufferedStdout::new();
    for (label, value) in lines(&info).into_iter().filter(|(_, value)| !value.is_empty()) {
        output.line(format_args!("{label:<15}{}", names::printable(&value)))?;
    }
    if let Some(series) = series.filter(|series| !series.bins.is_empty()) {
        output.line("")?;
        graph::rows(&series).iter().try_for_each(|row| output.line(row))?;
    }
    output.finish()
}

fn find(node: &NodeArgs, query: &str) -> Result<SessionInfo, CliError> {
    let (mut found, mut count) = (Vec::new(), 0);
    // User names match case-insensitively, but an exact match takes precedence.
    let (mut exact, mut exact_count) = (None, 0);
    let request = Request::Find { who: query.to_owned() };
    socket_selection::connect(node)?.request::<CliError>(request, |reply| {
        let Reply::Session(info) = reply else {
            return Err(request::unexpected_reply());
        };
        count += 1;
        if info.user == query {
            (exact, exact_count) = (Some((info.tunnel_id, info.session_id)), exact_count + 1);
        }
        found.extend((found.len() < LISTED_MAX).then_some(*info));
        Ok(())
    })?;
    if let (2.., 1, Some((tunnel, session))) = (count, exact_count, exact) {
        return find(node, &format!("{tunnel}/{session}"));
    }
    // The details of a customer's active line also list the other lines.
    if count > 1 && count == found.len() && found[0].has_lines(&found) {
        let first = found[0].lines.iter().find(|line| found.iter().any(|info| line.is(info)));
        if let Some(line) = first {
            return find(node, &customer_lines::ids(line));
        }
    }
    let text = match count {
        0 => format!(
            "no session matches \"{query}\"; use \"holdfast sessions\" to list sessions, or \"holdfast why\" \
             for past calls"
        ),
        1 => return Ok(found.remove(0)),
        _ => {
            let named = |info: &SessionInfo| format!("{}/{} {}", info.tunnel_id, info.session_id, info.user);
            let listed: Vec<String> = found.iter().map(named).collect();
            format!(
                "{count} sessions match \"{query}\"; select one by its TUNNEL/SESSION ID, such as: {}",
                listed.join(", ")
            )
        }
    };
    Err(CliError::Failure(names::printable(&text)))
}
