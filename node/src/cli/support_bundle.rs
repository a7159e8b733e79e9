//! `holdfast support-bundle`: writes one archive for a bug report.

mod archive;
mod collection;
mod local_node;
mod redaction;

use std::fs::{self, File, OpenOptions};
use std::io::{self, IsTerminal};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_api::frontend::human;
use holdfast_telemetry::names;
use holdfast_telemetry::redaction::PersonalData;
use time::OffsetDateTime;

use super::{CliError, NodeArgs, output};
use archive::Archive;
use local_node::LocalNode;

#[derive(Debug, Args)]
pub(crate) struct SupportBundleArgs {
    /// File to create, or - for standard output [default: holdfast-support-TIME.tar.gz]
    ///
    /// An existing file is never overwritten.
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Include personal data: sessions, and the names and addresses of subscribers, LACs and staff
    #[arg(long)]
    personal_data: bool,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(args: SupportBundleArgs) -> Result<(), CliError> {
    let (personal, contents) = match args.personal_data {
        true => (PersonalData::Included, "with personal data, without secrets"),
        false => (PersonalData::Withheld, "without personal data or secrets"),
    };
    let (local, now) = (LocalNode::find(&args.node)?, OffsetDateTime::now_utc());
    let path = args.output.unwrap_or_else(|| format!("{}.tar.gz", archive::name(now)).into());
    let file = create(&path)?;
    let archive = Archive::new(collection::collect(&local, personal), personal, now);
    let (destination, written) = match &file {
        Some(file) => (path.display().to_string(), archive.write(file).and_then(|()| file.sync_all())),
        None => ("standard output".to_owned(), archive.write(io::stdout().lock())),
    };
    if let Err(error) = written {
        let _ = file.map(|_| fs::remove_file(&path));
        return Err(CliError::Failure(format!("cannot write to {destination}: {error}")));
    }
    for gap in archive.gaps() {
        output::print_stderr(names::printable(&gap));
    }
    let summary =
        format!("Wrote {} to {destination} ({contents})", human::count(archive.file_count(), "file"));
    if file.is_some() {
        return output::print(summary);
    }
    output::print_stderr(summary);
    Ok(())
}

/// Returns `None` for standard output.
fn create(path: &Path) -> Result<Option<File>, CliError> {
    if path == Path::new("-") {
        let text =
            "standard output is a terminal; redirect it to a file, and run \"kubectl exec\" without -t";
        return if io::stdout().is_terminal() { Err(CliError::Usage(text.to_owned())) } else { Ok(None) };
    }
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    file.map(Some).map_err(|error| {
        CliError::Failure(format!(
            "cannot create {}: {error}; name a new file with --output FILE, or use --output - for standard output",
            path.display()
        ))
    })
}
