//! `holdfast reload`: makes one node or all members read their configuration again, and prints what changed.

use std::collections::HashMap;

use clap::Args;
use holdfast_api::frontend::human;
use holdfast_api::{
    AppliedRates, ClusterReloadReport, ConfigOperation, MemberReload, ReloadOptions, ReloadReport,
    ReloadResult, Reply, Request,
};
use serde_json::json;

use super::request::{request_reply, unexpected_reply};
use super::{CliError, NodeArgs, output};

/// `--apply-rates` gives up after this many requests that have changed nothing.
const IDLE_REQUESTS_MAX: u32 = 3;

#[derive(Debug, Args)]
pub(crate) struct ReloadArgs {
    /// Reload all members, each from its own file; nothing is applied if one of them refuses
    #[arg(long)]
    all: bool,
    /// Only show the changes and their effects
    #[arg(long)]
    dry_run: bool,
    /// With --all, go on although the files differ or a member is absent
    #[arg(long, requires = "all")]
    force: bool,
    /// Also give the online sessions of all nodes the current rates of their policies; rates from RADIUS stay
    #[arg(long)]
    apply_rates: bool,
    #[command(flatten)]
    node: NodeArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn reload(args: &ReloadArgs) -> Result<(), CliError> {
    let &ReloadArgs { all, dry_run, force, .. } = args;
    let operation = ConfigOperation::Reload(ReloadOptions { all, dry_run, force });
    let request = if all || dry_run { Request::Configuration { operation } } else { Request::Reload };
    let (mut json, lines, mut outcome) = match request_reply(&args.node, request)? {
        Reply::Reloaded(report) => (json!(report), changes("applied:", &[(0, &report)]), Ok(())),
        Reply::ReloadedMembers(report) => (json!(report), describe(&report), outcome(&report)),
        _ => return Err(unexpected_reply()),
    };
    let print = |text: String| if args.json { Ok(()) } else { output::print(text) };
    print(lines.join("\n"))?;
    if args.apply_rates && !dry_run && outcome.is_ok() {
        let mut rates = AppliedRates::default();
        outcome = apply_rates(&args.node, &mut rates);
        json["rates"] = json!(rates);
        print(format!("{} got new rates", human::count(rates.changed, "online session")))?;
        if rates.skipped > 0 {
            let skipped = human::count(rates.skipped, "session");
            print(format!("skipped {skipped} from before the upgrade, whose rates may be from RADIUS"))?;
        }
    }
    args.json.then(|| output::print_json(&json)).transpose()?;
    outcome
}

fn apply_rates(node: &NodeArgs, total: &mut AppliedRates) -> Result<(), CliError> {
    let mut idle = 0;
    while idle < IDLE_REQUESTS_MAX {
        let request = Request::Configuration { operation: ConfigOperation::ApplyRates };
        let Reply::RatesApplied(step) = request_reply(node, request)? else { return Err(unexpected_reply()) };
        // Sessions may also have changed between two requests.
        let changed = step.changed.max(total.remaining.saturating_sub(step.remaining));
        *total = AppliedRates { changed: total.changed + changed, ..step };
        if step.remaining == 0 {
            return Ok(());
        }
        idle += u32::from(changed == 0);
    }
    Err(CliError::Failure(format!(
        "the rates of {} are unchanged; see \"holdfast cluster status\", and repeat the command",
        human::count(total.remaining, "session")
    )))
}

fn outcome(report: &ClusterReloadReport) -> Result<(), CliError> {
    let failed = report
        .members
        .iter()
        .find(|it| matches!(it.result, ReloadResult::Refused | ReloadResult::Unconfirmed));
    match (report.obstacles.as_slice(), failed) {
        ([], None) => Ok(()),
        ([], Some(MemberReload { node, .. })) => Err(CliError::Failure(format!(
            "the reload has failed on node {node}, so the members may differ; repeat it"
        ))),
        (obstacles, _) => Err(CliError::Failure(format!("nothing was applied: {}", obstacles.join("; ")))),
    }
}

fn describe(report: &ClusterReloadReport) -> Vec<String> {
    let is_applied = report.members.iter().any(|member| member.result == ReloadResult::Applied);
    let valid = report.members.iter().filter(|member| member.errors.is_empty());
    let valid = Vec::from_iter(valid.map(|member| (member.node, &member.changes)));
    let mut lines = changes(if is_applied { "applied:" } else { "would apply:" }, &valid);
    lines.extend(report.differences.iter().cloned());
    for MemberReload { node, result, errors, .. } in &report.members {
        let result = match result {
            ReloadResult::Valid => "valid, not applied",
            ReloadResult::Applied => "applied",
            ReloadResult::Refused => "refused",
            ReloadResult::Absent => "absent",
            ReloadResult::Unconfirmed => "unconfirmed",
        };
        lines.push(format!("node {node}: {result}"));
        lines.extend(errors.iter().map(|error| format!("  {error}")));
    }
    lines
}

/// Lists each change once. One that not all nodes have gets their IDs.
fn changes(title: &str, reports: &[(u64, &ReloadReport)]) -> Vec<String> {
    let is_same = reports.iter().all(|(_, it)| it.applied.is_empty() && it.needs_restart.is_empty());
    let mut lines =
        Vec::from_iter((is_same && !reports.is_empty()).then(|| "nothing has changed".to_owned()));
    // All members see the same sessions, but count them at different moments.
    let most_affected = reports.iter().max_by_key(|(_, it)| it.effects.len()).copied();
    lines.extend(section(title, reports, |it| &it.applied));
    lines.extend(section("needs a restart:", reports, |it| &it.needs_restart));
    lines.extend(section("effects:", most_affected.as_slice(), |it| &it.effects));
    lines.extend(section("warnings:", reports, |it| &it.warnings));
    lines
}

fn section(
    title: &str,
    reports: &[(u64, &ReloadReport)],
    part: fn(&ReloadReport) -> &Vec<String>,
) -> Vec<String> {
    let texts =
        || reports.iter().flat_map(|(node, report)| part(report).iter().map(move |text| (node, text)));
    let mut nodes = HashMap::<_, Vec<_>>::new();
    texts().for_each(|(node, text)| nodes.entry(text).or_default().push(node.to_string()));
    let lines = texts().filter_map(|(_, text)| match nodes.remove(text)? {
        nodes if nodes.len() >= reports.len() => Some(format!("  {text}")),
        nodes => Some(format!("  {text} (only on node {})", nodes.join(", "))),
    });
    texts().next().map(|_| title.to_owned()).into_iter().chain(lines).collect()
}
