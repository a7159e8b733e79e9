//! The list of problems, and the form that dismisses one.

use axum::response::Redirect;
use holdfast_api::frontend::human;
use holdfast_api::frontend::problem_groups::{self, ReportedProblem};
use holdfast_api::{Condition, ConditionCode as Code, Service};
use holdfast_config::Role;
use maud::{Html, html};
use serde::Deserialize;

use super::layout::PageLayout;
use super::widgets::{StatusColour, sentence};
use super::{Audit, WebStateExtractor, advice, url};
use crate::error::{Form, Result};

/// The problems whose subject is a LAC or a `[[lac]]`.
pub(crate) const OF_LACS: [Code; 9] = [
    Code::LacSilent,
    Code::LacLoss,
    Code::LacOutage,
    Code::ProfileOutage,
    Code::LacCannotConnect,
    Code::PoolExhausted,
    Code::CallsRefused,
    Code::CallsFailing,
    Code::SwitchingFailing,
];
/// Problems beyond this number are collapsed.
const PROBLEMS_SHOWN: usize = 8;

#[derive(Deserialize)]
pub(crate) struct DismissForm {
    subject: String,
    code: String,
}

pub(crate) async fn dismiss(
    web: WebStateExtractor,
    audit: Audit,
    Form(form): Form<DismissForm>,
) -> Result<Redirect> {
    web.dismiss(&audit, form.subject, Some(form.code)).await?;
    Ok(Redirect::to("/"))
}

pub(crate) fn list(problems: &[Condition], service: Service, frame: &PageLayout) -> Html {
    let mut groups = problem_groups::by_cause(problems);
    // The largest outage comes first, so that it is never collapsed.
    groups.sort_by_key(|group| std::cmp::Reverse(group.iter().map(|it| it.condition.subscribers).max()));
    let (first, rest) = groups.split_at(groups.len().min(PROBLEMS_SHOWN));
    let list = |groups: &[Vec<ReportedProblem<'_>>]| {
        html! { ul.problems { @for group in groups { (problem(&group[0], &group[1..], frame)) } } }
    };
    let (headline, count) =
        (problem_groups::headline(service, problems), human::count(groups.len() as u64, "problem"));
    let tone = if groups.is_empty() && headline.is_none() { StatusColour::Good } else { StatusColour::Bad };
    html! {
        section.card.verdict.(tone.class()) #problems data-live aria-labelledby="problems-heading" {
            h2 #problems-heading data-announce {
                @if let Some(headline) = &headline { (sentence(headline)) @if !groups.is_empty() { " " small { (count) } } }
                @else if groups.is_empty() { "Nothing is wrong" } @else { (count) }
            }
            @if !first.is_empty() { (list(first)) }
            @if !rest.is_empty() { details { summary { (rest.len()) " more" } (list(rest)) } }
        }
    }
}

fn problem(cause: &ReportedProblem<'_>, consequences: &[ReportedProblem<'_>], frame: &PageLayout) -> Html {
    let Condition { code, subject, text, .. } = cause.condition;
    let (clock, since) = (frame.clock, cause.condition.since_unix_s);
    let nodes = Vec::from_iter(cause.nodes.iter().map(u64::to_string));
    let page = match cause.condition {
        it if it.is_any(&OF_LACS) => Some(url("/lac", &[("name", subject)])),
        it if it.is_any(&[Code::SiteDown, Code::PseudowireDown]) => Some(url("/line", &[("who", subject)])),
        _ => None,
    };
    html! {
        li {
            span.since { "since " (clock.at(since)) small { (human::duration(clock.now_unix_s.saturating_sub(since))) } }
            span {
                @if !nodes.is_empty() { strong { @if nodes.len() > 1 { "Nodes " } @else { "Node " } (nodes.join(", ")) ": " } }
                (advice::linked(&sentence(text), page.as_deref().unwrap_or_default())) " "
                @if let Some(page) = &page { a href=(page) { "Show details" } " " }
                code { (code) }
            }
            @if cause.condition.is_dismissible() && frame.has_role(Role::Operate) { (dismiss_form(cause.condition, frame)) }
            @if !consequences.is_empty() { ul.problems aria-label="Related problems" { @for it in consequences { (problem(it, &[], frame)) } } }
        }
    }
}

fn dismiss_form(problem: &Condition, frame: &PageLayout) -> Html {
    html! {
        details.confirm {
            summary { "Dismiss…" }
            form method="post" action="/dismiss" {
                p { "Dismiss this problem on all nodes? It returns only after new failures." }
                input type="hidden" name="subject" value=(problem.subject);
                input type="hidden" name="code" value=(problem.code);
                (frame.csrf_field())
                button.danger { "Dismiss" }
            }
        }
    }
}
