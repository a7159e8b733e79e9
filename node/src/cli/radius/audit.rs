//! `holdfast radius audit`: reads the files for `holdfast_audit`, and prints its report.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_api::frontend::human;
use holdfast_audit::{Accounts, Circumstances, Report, Table, UserRow, Verdict};
use holdfast_cluster::limits::COMMAND_VERSION;
use holdfast_config::Config;
use holdfast_io::clock;
use holdfast_telemetry::dates::{self, WallTime};
use holdfast_telemetry::names::printable;
use indicatif::{ProgressBar, ProgressStyle};

use crate::cli::CliError;
use crate::cli::output::list::{ListFormat, ListPrinter};
use crate::cli::output::text_table::TextTable;
use crate::cli::output::{self, BufferedStdout};

const FILE_BYTES_MAX: u64 = 2 << 30;
const INCLUDE_DEPTH_MAX: usize = 8;
/// Of each verdict. `--json` and `--csv` have all.
const CAUSES_SHOWN: usize = 30;
const BAD_LINES_SHOWN: usize = 20;

#[derive(Debug, Args)]
pub(super) struct AuditArgs {
    #[command(flatten)]
    files: Files,
    /// Assume that the users call through this [[lac]] section
    #[arg(long, value_name = "NAME")]
    pub lac: Option<String>,
    /// Print only the stubs of the missing sections
    #[arg(long, conflicts_with_all = ["json", "csv"])]
    stubs: bool,
    #[command(flatten)]
    format: ListFormat,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Files {
    /// FreeRADIUS's users file
    #[arg(long, value_name = "FILE")]
    users: Option<PathBuf>,
    /// Export of the table radreply, as CSV or with tabs
    #[arg(long, value_name = "FILE")]
    radreply: Option<PathBuf>,
    /// Export of the table radgroupreply
    #[arg(long, value_name = "FILE", requires = "radusergroup")]
    radgroupreply: Option<PathBuf>,
    /// Export of the table radusergroup
    #[arg(long, value_name = "FILE", requires = "radgroupreply")]
    radusergroup: Option<PathBuf>,
    /// FreeRADIUS's reply logs in the detail format
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["users", "radreply", "radgroupreply"])]
    detail: Vec<PathBuf>,
}

pub(super) fn run(config: &Config, args: &AuditArgs) -> Result<(), CliError> {
    // It draws nothing unless the standard error is a terminal.
    let style = ProgressStyle::with_template("{msg} {wide_bar} {pos}/{len}").expect("the template is valid");
    let bar = ProgressBar::no_length().with_style(style).with_finish(indicatif::ProgressFinish::AndClear);
    let accounts = read_all(&args.files, &bar).map_err(CliError::Failure)?;
    let given = Circumstances {
        config,
        lac: args.lac.as_deref().unwrap_or_default(),
        time: WallTime { unix_s: clock::unix().as_secs(), zone: dates::local_offset },
        table_version: COMMAND_VERSION,
    };
    bar.set_message("judging");
    bar.set_length(accounts.user_count() as u64);
    let report = holdfast_audit::audit(accounts, given, || bar.inc(1));
    drop(bar);
    print(&report, args)?;
    let (all, counts) = (report.users.len() as u64, &report.counts);
    Err(CliError::Failure(match () {
        () if all == 0 => "the files have no user; check that each is given with the right option".to_owned(),
        () if counts.same < all => {
            format!("{} of {} may not keep their service", all - counts.same, human::count(all, "user"))
        }
        () if counts.bad_lines > 0 => format!("{} could not be read", human::count(counts.bad_lines, "line")),
        () => return Ok(()),
    }))
}

fn read_all(files: &Files, bar: &ProgressBar) -> Result<Accounts, String> {
    let mut accounts = Accounts::default();
    let begin = |path: &Path| bar.set_message(printable(&format!("reading {}", path.display())));
    if let Some(path) = files.users.as_deref().inspect(|path| begin(path)) {
        read_users(&mut accounts, path, 0)?;
    }
    let tables = [
        (Table::Reply, &files.radreply),
        (Table::GroupReply, &files.radgroupreply),
        (Table::UserGroup, &files.radusergroup),
    ];
    for (table, path) in tables.into_iter().filter_map(|(table, path)| Some((table, path.as_deref()?))) {
        begin(path);
        with_text(path, |file, text| {
            accounts.read_table(table, file, text).map_err(|why| format!("{file}: {why}"))
        })??;
    }
    for path in files.detail.iter().inspect(|path| begin(path)) {
        with_text(path, |file, text| accounts.read_reply_log(file, text))?;
    }
    Ok(accounts)
}

fn read_users(accounts: &mut Accounts, path: &Path, depth: usize) -> Result<(), String> {
    (depth < INCLUDE_DEPTH_MAX).ok_or("the files include each other")?;
    let directory = path.parent().unwrap_or(path);
    let mut include =
        |accounts: &mut Accounts, other: &str| read_users(accounts, &directory.join(other), depth + 1);
    with_text(path, |file, text| accounts.read_users(file, text, &mut include))
}

/// Calls `read` with a file's name and content.
fn with_text<T>(path: &Path, read: impl FnOnce(&str, &str) -> T) -> Result<T, String> {
    let (name, mut octets) = (path.display().to_string(), Vec::new());
    let size = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut octets));
    if size.map_err(|error| format!("cannot read {name}: {error}"))? as u64 > FILE_BYTES_MAX {
        return Err(format!("{name} is larger than 2 GiB; split it, and audit each part"));
    }
    Ok(read(&name, &encoding_rs::UTF_8.decode(&octets).0))
}

fn print(report: &Report, args: &AuditArgs) -> Result<(), CliError> {
    if args.format.json {
        return output::print_json(report);
    }
    for bad in report.bad_lines.iter().take(BAD_LINES_SHOWN) {
        output::print_stderr(printable(&format!("{}:{}: {}", bad.file, bad.line, bad.text)));
    }
    if let more @ 1.. = report.counts.bad_lines.saturating_sub(BAD_LINES_SHOWN as u64) {
        output::print_stderr(format!(
            "{} more could not be read; --json lists them",
            human::count(more, "line")
        ));
    }
    if args.format.csv {
        return ListPrinter::<UserRow, 0>::new(args.format, "user", TextTable::new([]), |_| [])
            .all(&report.users);
    }
    let mut output = BufferedStdout::new();
    if !args.stubs {
        print_causes(report, &mut output)?;
    }
    if !report.stubs.is_empty() {
        output.text(format_args!(
            "\n# The configuration lacks these sections. Replace each \"FILL IN\".\n{}",
            report.stubs
        ))?;
    }
    output.finish()
}

fn print_causes(report: &Report, output: &mut BufferedStdout) -> Result<(), CliError> {
    for verdict in [Verdict::Rejected, Verdict::NotJudged, Verdict::Changed, Verdict::Same] {
        let users = report.users.iter().filter(|row| row.verdict == verdict).count() as u64;
        output.line(format_args!("{}: {}", verdict.text(), human::count(users, "user")))?;
        let groups = Vec::from_iter(report.causes.iter().filter(|group| group.verdict == verdict));
        for group in groups.iter().take(CAUSES_SHOWN) {
            output.line(format_args!("{:>9}  {}", group.users, printable(&group.cause)))?;
            output.line(format_args!("{:>9}  such as {}", "", printable(&group.examples.join(", "))))?;
        }
        if let more @ 1.. = groups.len().saturating_sub(CAUSES_SHOWN) {
            output.line(format_args!(
                "{:>9}  and {} more; --csv lists all",
                "",
                human::count(more as u64, "cause")
            ))?;
        }
    }
    Ok(())
}
