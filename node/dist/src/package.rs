//! Builds the Debian package from the release binary and the files in `node/package`.

mod layout;
pub(crate) mod licences;

pub use layout::pages;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use holdfast_host::command::run;
use holdfast_host::toolchain::{target_dir, workspace};
use holdfast_host::{Error, Result, apt};

use crate::release_binary;

/// The oldest glibc version that the package must support, which is that of Debian 12. Ubuntu 24.04 and
/// Debian 13 have later versions.
const OLDEST_GLIBC: (u32, u32) = (2, 36);

/// Options of `package`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Output directory [default: package in Cargo's target directory]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Package version, such as 1.2.0~git20261201 [default: the version in Cargo.toml]
    #[arg(long = "as-version", value_name = "VERSION", default_value = env!("CARGO_PKG_VERSION"), hide_default_value = true)]
    version: String,
    /// Path of the `holdfast` binary [default: build it from this workspace]
    #[arg(long)]
    program: Option<PathBuf>,
}

impl Options {
    /// Builds the package and prints its path.
    pub fn run(self) -> std::result::Result<ExitCode, Box<dyn std::error::Error>> {
        let program = release_binary(self.program.as_deref())?;
        let dir = self.output.unwrap_or_else(|| target_dir().join("package"));
        let package = build(&program, &self.version, &dir)?;
        println!("{}", package.display());
        Ok(ExitCode::SUCCESS)
    }
}

/// Builds the package for the binary `program` in the directory `dir`, and returns its path.
pub fn build(program: &Path, version: &str, dir: &Path) -> Result<PathBuf> {
    apt::install_missing(&[("dpkg-shlibdeps", "dpkg-dev"), ("strip", "binutils")])?;
    fs::create_dir_all(dir).map_err(|source| Error::io(dir, source))?;
    let work = tempfile::tempdir_in(dir).map_err(|source| Error::io(dir, source))?;
    let root = work.path().join("root");
    let sources = workspace();
    layout::lay_out(&root, sources, program)?;
    licences::write(sources, &root.join("usr/share/doc/holdfast"))?;
    let time = source_date_epoch(sources)?;
    layout::write_changelog(&root, version, &time)?;
    let libraries = shared_library_depends(work.path(), &root.join("usr/bin/holdfast"))?;
    let architecture = run(Command::new("dpkg").arg("--print-architecture"))?.trim().to_owned();
    layout::write_control_files(&root, sources, version, &architecture, &libraries)?;
    let package = dir.join(format!("holdfast_{version}_{architecture}.deb"));
    run(Command::new("dpkg-deb")
        .env("SOURCE_DATE_EPOCH", time)
        .args(["--build", "--root-owner-group", "-Zxz"])
        .args([&root, &package]))?;
    Ok(package)
}

/// Returns the timestamp for reproducible builds, in Unix seconds: `SOURCE_DATE_EPOCH`, or else the time of
/// the last commit.
pub(crate) fn source_date_epoch(sources: &Path) -> Result<String> {
    if let Ok(time) = std::env::var("SOURCE_DATE_EPOCH") {
        return Ok(time);
    }
    let mut git = Command::new("git");
    git.args(["log", "-1", "--format=%ct"]).current_dir(sources);
    // Outside a Git repository, use the current time.
    let time = run(&mut git).or_else(|_| run(Command::new("date").arg("+%s")))?;
    Ok(time.trim().to_owned())
}

/// Returns the `Depends:` list for the binary's shared libraries, with the minimum versions that its symbols
/// need.
fn shared_library_depends(work: &Path, program: &Path) -> Result<String> {
    // dpkg-shlibdeps must run inside a source package.
    let control = work.join("debian/control");
    let written =
        fs::create_dir_all(work.join("debian")).and_then(|()| fs::write(&control, "Source: holdfast\n"));
    written.map_err(|source| Error::io(&control, source))?;
    let output = run(Command::new("dpkg-shlibdeps").arg("-O").arg(program).current_dir(work))?;
    let depends = output.lines().find_map(|line| line.strip_prefix("shlibs:Depends="));
    let depends = depends.ok_or_else(|| Error::unmet("dpkg-shlibdeps reported no dependencies"))?;
    match required_glibc(depends) {
        Some(version) if version > OLDEST_GLIBC => println!(
            "note: this build needs libc6 {}.{}, which Debian 12 does not have; build the package on \
             Debian 12 so that it installs there and on later releases",
            version.0, version.1
        ),
        _ => {}
    }
    Ok(depends.to_owned())
}

/// Returns the glibc version that `Depends:` requires.
fn required_glibc(depends: &str) -> Option<(u32, u32)> {
    let (_, rest) = depends.split_once("libc6 (>= ")?;
    let (major, rest) = rest.split_once('.')?;
    let minor: String = rest.chars().take_while(char::is_ascii_digit).collect();
    Some((major.parse().ok()?, minor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn glibc_versions_are_compared_numerically() {
        let version = |depends| required_glibc(depends).expect("libc6 is named");
        assert_eq!(version("libc6 (>= 2.34), libgcc-s1 (>= 4.2)"), (2, 34));
        assert!(version("libgcc-s1 (>= 3), libc6 (>= 2.4)") < OLDEST_GLIBC);
        assert!(version("libc6 (>= 2.39)") > OLDEST_GLIBC);
        assert_eq!(required_glibc("libgcc-s1 (>= 4.2)"), None);
    }
}
