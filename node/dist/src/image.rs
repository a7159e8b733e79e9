//! Builds the container image with Holdfast and BIRD, without Docker or root privileges.
//!
//! The image has no shell and runs with a read-only root file system. Its user is not root, and so does not
//! inherit the container's capabilities. Instead, the binary has file capabilities, which the daemon raises
//! when it starts serving.

mod archive;
mod layer;
mod sbom;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use holdfast_host::command::run;
use holdfast_host::toolchain::{target_dir, workspace};
use holdfast_host::{Error, Result, apt};

use archive::ImageMetadata;
use layer::FileTree;
pub use layer::USER;

use crate::package::{licences, source_date_epoch};
use crate::release_binary;

const BIRD: &str = "/usr/sbin/bird";

/// Options of `image`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// File to write [default: image/holdfast.tar in Cargo's target directory]
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Name and tag of the image [default: holdfast, tagged with the version in Cargo.toml]
    #[arg(long, value_name = "NAME:TAG", default_value = concat!("holdfast:", env!("CARGO_PKG_VERSION")), hide_default_value = true)]
    name: String,
    /// Path of the `holdfast` binary [default: build it from this workspace]
    #[arg(long)]
    program: Option<PathBuf>,
}

impl Options {
    /// Builds the image and prints its path.
    pub fn run(self) -> std::result::Result<ExitCode, Box<dyn std::error::Error>> {
        let program = release_binary(self.program.as_deref())?;
        let output = self.output.unwrap_or_else(|| target_dir().join("image/holdfast.tar"));
        build(&program, &self.name, &output)?;
        println!("{}", output.display());
        Ok(ExitCode::SUCCESS)
    }
}

/// Builds an image that contains the binary `program`, and writes it to `output`.
pub fn build(program: &Path, name: &str, output: &Path) -> Result<()> {
    apt::install_missing(&[("bird", "bird2"), ("strip", "binutils")])?;
    let dir = output.parent().unwrap_or(Path::new("."));
    std::fs::create_dir_all(dir).map_err(|source| Error::io(dir, source))?;
    let work = tempfile::tempdir_in(dir).map_err(|source| Error::io(dir, source))?;
    let stripped = work.path().join("holdfast");
    run(Command::new("strip").arg("-o").arg(&stripped).arg(program))?;
    let time = source_date_epoch(workspace())?;
    let created = run(Command::new("date").args(["-u", "-d", &format!("@{time}"), "+%Y-%m-%dT%H:%M:%SZ"]))?;
    let seconds =
        time.parse().map_err(|_| Error::unmet(format!("SOURCE_DATE_EPOCH: {time:?} is not a number")))?;
    let about = ImageMetadata { name, time: seconds, created: created.trim() };
    let layer = image_files(&stripped)?.archive(seconds);
    let written = layer.and_then(|layer| archive::write(output, &about, &layer));
    written.map_err(|source| Error::io(output, source))
}

fn image_files(program: &Path) -> Result<FileTree> {
    let libraries = licences::libraries(workspace())?;
    let mut tree = FileTree::default();
    let mut parts = tree.program("usr/bin/holdfast", program, true)?;
    for name in ["bird", "birdc"] {
        let from = Path::new(BIRD).with_file_name(name);
        parts.extend(tree.program(&format!("usr/bin/{name}"), &from, false)?);
        parts.push(from);
    }
    tree.link("lib64", "usr/lib64");
    tree.text("etc/passwd", format!("root:x:0:0::/:\nholdfast:x:{USER}:{USER}::/var/lib/holdfast:\n"));
    tree.text("etc/group", format!("root:x:0:\nholdfast:x:{USER}:\n"));
    for (path, mode) in
        [("var/lib/holdfast", 0o700), ("run/holdfast", 0o755), ("run/bird", 0o755), ("etc/holdfast", 0o750)]
    {
        tree.directory(path, mode, USER);
    }
    tree.directory("tmp", 0o1777, 0);
    tree.text("usr/share/doc/holdfast/LICENCES", licences::texts(&libraries));
    tree.text("usr/share/doc/holdfast/bill-of-materials.cdx.json", sbom::generate(&libraries, &parts)?);
    Ok(tree)
}
