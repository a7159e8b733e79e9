//! `holdfast verify`: prints the checks of all members, the failures last.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use clap::Args;
use holdfast_api::VerifyResult::{Failed, Passed, Untested};
use holdfast_api::frontend::human;
use holdfast_api::{ConfigOperation, Reply, Request, VerifiedItem};
use holdfast_config::STANDARD_FILE;
use holdfast_radius_client::names::{LOOKUP_TIMEOUT, Lookups};

use super::output::text_table::Align::Left;
use super::output::text_table::TextTable;
use super::output::{self, BufferedStdout};
use super::request::{request_reply, unexpected_reply};
use super::{CliError, NodeArgs};

const RETRY_DELAY: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// Repeat the checks for this long while one fails, because a new cluster needs some seconds to form
    #[arg(long, value_name = "SECONDS", default_value_t = 20)]
    wait: u64,
    /// Test the pools against this host beyond the core router, which answers pings; repeat it for IPv6 [default: the
    /// subscribers' DNS servers]
    #[arg(long, value_name = "ADDRESS")]
    host: Vec<std::net::IpAddr>,
    #[command(flatten)]
    node: NodeArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &VerifyArgs) -> Result<(), CliError> {
    let failures = |items: &[VerifiedItem]| items.iter().filter(|item| item.result == Failed).count() as u64;
    let (start, mut items) = (Instant::now(), check(args)?);
    while failures(&items) > 0 && start.elapsed().as_secs() < args.wait {
        output::print_stderr(format_args!(
            "holdfast: {} failed; trying again",
            human::count(failures(&items), "check")
        ));
        std::thread::sleep(RETRY_DELAY);
        items = check(args)?;
    }
    if args.json { output::print_json(&items) } else { print(&items) }?;
    match failures(&items) {
        0 => Ok(()),
        count => Err(CliError::Failure(format!("{} failed", human::count(count, "check")))),
    }
}

/// Without a daemon that serves, this process tests its own host, which often shows why.
fn check(VerifyArgs { node, host, .. }: &VerifyArgs) -> Result<Vec<VerifiedItem>, CliError> {
    let operation =
        if host.is_empty() { ConfigOperation::Verify } else { ConfigOperation::VerifyWith(host.clone()) };
    match request_reply(node, Request::Configuration { operation }) {
        Ok(Reply::Verified { checks }) => Ok(checks),
        Ok(_) => Err(unexpected_reply()),
        Err(CliError::Client(error)) if node.socket.is_none() && node.data.is_none() && !node.dev => {
            let mut config = super::load_config(node.config.as_deref().unwrap_or(Path::new(STANDARD_FILE)))?;
            let lookups = Lookups::of(&config, LOOKUP_TIMEOUT);
            lookups.apply(&mut config);
            let mut items = holdfast_daemon::verify::host(&config, &[], None);
            items.extend(lookups.errors().map(|(_, text)| Failed.of("radius", text)));
            let why = request_reply(node, Request::Status { counters: false }).err().unwrap_or(error.into());
            items.push(VerifiedItem { node: config.node.id.get(), ..Failed.of("daemon", why.to_string()) });
            items.push(Untested.of(
                "member",
                "the pools, the clocks, and the other members; run \"holdfast verify\" on each",
            ));
            Ok(items)
        }
        Err(error) => Err(error),
    }
}

fn print(items: &[VerifiedItem]) -> Result<(), CliError> {
    let mut rows = BTreeMap::<_, std::collections::BTreeSet<_>>::new();
    for item in items {
        rows.entry((item.result, &item.check, &item.text))
            .or_default()
            .extend((item.node > 0).then_some(item.node));
    }
    let mut output = BufferedStdout::new();
    let mut table = TextTable::new([("RESULT", Left), ("NODES", Left), ("CHECK", Left), ("DETAIL", Left)]);
    for ((result, check, text), nodes) in rows {
        let result = match result {
            Passed => "ok",
            Untested => "not tested",
            Failed => "FAILED",
        };
        let nodes = human::or_dash(&Vec::from_iter(nodes.iter().map(u64::to_string)).join(","));
        table.row([result, &nodes, check, text].map(str::to_owned), &mut output)?;
    }
    table.finish(&mut output)?;
    output.finish()
}
