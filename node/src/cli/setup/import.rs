//! `holdfast import`: converts the configuration of another LNS.

use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Read};
use std::path::{Component, Path, PathBuf};

use clap::{Args, Subcommand};
use holdfast_import::notes::NoteSeverity;
use holdfast_import::source::{BYTES_MAX, SourceFile};
use holdfast_import::{ImportResult, SourceFormat, import};

use super::init;
use crate::cli::{CliError, output};

/// The LNS whose configuration is converted.
#[derive(Debug, Subcommand)]
pub(crate) enum ImportCommand {
    /// Convert an l2tpns startup-config file
    ///
    /// The ip_pool and users files are read from the same directory.
    L2tpns(ImportArgs),
    /// Convert an accel-ppp.conf file
    ///
    /// The chap-secrets file is read from the same directory, or from the path that accel-ppp.conf specifies.
    AccelPpp(ImportArgs),
}

/// The input and output files of `holdfast import`.
#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// Configuration file to convert
    file: PathBuf,
    /// Write the result to this new file, with mode 0600 [default: standard output]
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// Writes the converted configuration, and lists on standard error what could not be converted.
pub(crate) fn run(command: ImportCommand) -> Result<(), CliError> {
    let (format, args) = match command {
        ImportCommand::L2tpns(args) => (SourceFormat::L2tpns, args),
        ImportCommand::AccelPpp(args) => (SourceFormat::AccelPpp, args),
    };
    if let Some(target) = args.output.as_deref().filter(|target| target.exists()) {
        return Err(init::already_exists_error(target));
    }
    let octets = read(&args.file).map_err(CliError::Usage)?;
    let name = args.file.file_name().unwrap_or(args.file.as_os_str());
    let first = SourceFile { name: name.to_string_lossy().into_owned(), octets };
    let target = args.output.clone().unwrap_or_else(|| PathBuf::from("new file"));
    let mut search = IncludeResolver::new(&args.file);
    let mut find = |named: &str| search.find(named);
    let imported =
        import(format, first, &mut find, &target).map_err(|error| CliError::Usage(error.to_string()))?;
    match &args.output {
        None => output::print(imported.text.trim_end())?,
        Some(target) => init::write_new(target, &imported.text)?,
    }
    report(&imported, format);
    match args.output {
        None => Ok(()),
        Some(target) => {
            let target = target.display();
            output::print(format_args!(
                "Created {target}, readable only by its owner.\n\
                 Next, run:\n  \
                 holdfast check --config {target}"
            ))
        }
    }
}

fn report(imported: &ImportResult, format: SourceFormat) {
    let program = format.program();
    let differences = format!("read this first; Holdfast differs from {program} in these points");
    for (kind, heading) in [
        (NoteSeverity::Change, differences.as_str()),
        (NoteSeverity::Unused, "these settings were not converted; the new file also lists them"),
    ] {
        let notes = imported.notes.texts(kind);
        if !notes.is_empty() {
            output::print_stderr(format_args!("holdfast: {heading}:"));
            notes.into_iter().for_each(output::print_stderr);
        }
    }
    if !imported.missing.is_empty() {
        output::print_stderr("holdfast: complete these settings before you use the new file:");
        imported.missing.iter().for_each(|error| output::print_stderr(format_args!("  {error}")));
    }
    if !imported.beside.is_empty() {
        output::print_stderr(format_args!(
            "holdfast: change these settings while {program} runs alongside Holdfast:"
        ));
        imported.beside.iter().for_each(|text| output::print_stderr(format_args!("  {text}")));
    }
}

/// Finds the files that the main configuration file refers to.
///
/// The user may have copied all files into one directory, with or without their original subdirectories. The
/// directory of the main file is therefore searched before the path as written. A file that was read for one
/// path is never used for another.
struct IncludeResolver {
    dir: PathBuf,
    /// The files read so far, each with the path that referred to it. That path is empty for the main file.
    included: BTreeMap<PathBuf, PathBuf>,
}

impl IncludeResolver {
    fn new(first: &Path) -> Self {
        Self {
            dir: first.parent().unwrap_or(Path::new("")).to_owned(),
            included: BTreeMap::from([(canonical_path(first), PathBuf::new())]),
        }
    }

    fn find(&mut self, named: &str) -> Result<SourceFile, String> {
        let parts = Path::new(named).components();
        let named: PathBuf = parts.filter(|part| *part != Component::CurDir).collect();
        if named.file_name().is_none() {
            return Err(format!("{} is not a file", named.display()));
        }
        let mut other = None;
        for candidate in self.candidate_paths(&named).into_iter().filter(|candidate| candidate.is_file()) {
            let file = canonical_path(&candidate);
            if self.included.get(&file).is_some_and(|earlier| *earlier != named) {
                other = Some(candidate);
                continue;
            }
            let octets = read(&candidate)?;
            self.included.insert(file, named);
            let name = candidate.strip_prefix(&self.dir).unwrap_or(&candidate);
            let name = name.to_string_lossy().into_owned();
            return Ok(SourceFile { name, octets });
        }
        let named = named.display();
        Err(match other {
            None => format!("cannot find {named}, either at that path or next to the configuration file"),
            Some(other) => format!(
                "cannot find {named}; the only match is {}, which was already read for another path",
                other.display()
            ),
        })
    }

    /// Returns the paths to try: ever shorter suffixes of `named` in the main file's directory, then `named`
    /// itself if it is absolute.
    fn candidate_paths(&self, named: &Path) -> Vec<PathBuf> {
        let parts: Vec<Component<'_>> =
            named.components().filter(|part| *part != Component::RootDir).collect();
        let relative = (0..parts.len()).map(|from| self.dir.join(parts[from..].iter().collect::<PathBuf>()));
        relative.chain(named.is_absolute().then(|| named.to_owned())).collect()
    }
}

/// Returns the canonical path, so that different spellings of a path compare equal.
fn canonical_path(file: &Path) -> PathBuf {
    file.canonicalize().unwrap_or_else(|_| file.to_owned())
}

fn read(file: &Path) -> Result<Vec<u8>, String> {
    let mut octets = Vec::new();
    // One byte beyond the limit is enough for the import to refuse the file.
    let read = fs::File::open(file).and_then(|it| it.take(BYTES_MAX as u64 + 1).read_to_end(&mut octets));
    read.map(|_| octets).map_err(|error| match error.kind() {
        ErrorKind::NotFound => format!("{} does not exist", file.display()),
        ErrorKind::IsADirectory => {
            format!("{} is a directory; specify the configuration file in it", file.display())
        }
        ErrorKind::PermissionDenied => {
            format!("no permission to read {}; run this command as root", file.display())
        }
        _ => format!("cannot read {}: {error}", file.display()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates `files` in a temporary directory, each containing its own name, and returns the file found for
    /// each path in `named`.
    fn resolve_includes(files: &[&str], named: &[&str]) -> Vec<Option<String>> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for file in files.iter().chain(&["accel-ppp.conf"]) {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().expect("a parent directory")).expect("writable");
            fs::write(path, file).expect("writable");
        }
        let mut search = IncludeResolver::new(&dir.path().join("accel-ppp.conf"));
        let mut find = |named: &&str| {
            let found = search.find(named).ok()?;
            assert_eq!(found.name.as_bytes(), found.octets);
            Some(found.name)
        };
        named.iter().map(&mut find).collect()
    }

    #[test]
    fn two_different_include_paths_never_resolve_to_the_same_file() {
        let some = |name: &str| Some(name.to_owned());
        let (here, there) = ("pools.conf", "site-b/pools.conf");
        assert_eq!(resolve_includes(&[here, there], &[here, there]), [some(here), some(there)]);
        assert_eq!(resolve_includes(&[here, there], &[there, here]), [some(there), some(here)]);
        assert_eq!(resolve_includes(&[here], &[here, there]), [some(here), None]);
        assert_eq!(resolve_includes(&[here], &[there, here]), [some(here), None], "copied");
        assert_eq!(resolve_includes(&[here], &[here, "./pools.conf"]), [some(here), some(here)]);
        let absolute = "/nowhere/site-b/pools.conf";
        assert_eq!(resolve_includes(&[here, there], &[absolute]), [some(there)]);
        assert_eq!(resolve_includes(&[here], &[absolute]), [some(here)]);
        assert_eq!(resolve_includes(&[], &[absolute, "/", "..", ""]), [None, None, None, None]);
    }

    #[test]
    fn include_never_resolves_to_the_main_file() {
        let inner = "sub/accel-ppp.conf";
        assert_eq!(resolve_includes(&[inner], &[inner]), [Some(inner.to_owned())]);
        assert_eq!(
            resolve_includes(&[], &[inner, "accel-ppp.conf", "/nowhere/accel-ppp.conf"]),
            [None, None, None]
        );
    }
}
