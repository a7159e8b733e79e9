//! Lays out the files of the Debian package: the binary, systemd units, documentation, shell completions and
//! control files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap_complete::{Shell, generate_to};
use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use md5::{Digest, Md5};

/// The files from `node/package`: name, installation path, and whether the file is executable.
const FILES: &[(&str, &str, bool)] = &[
    ("holdfast.service", "usr/lib/systemd/system/holdfast.service", false),
    ("holdfast-watch.service", "usr/lib/systemd/system/holdfast-watch.service", false),
    ("holdfast-keeper.service", "usr/lib/systemd/system/holdfast-keeper.service", false),
    ("sysctl.conf", "usr/lib/sysctl.d/50-holdfast.conf", false),
    ("networkd.conf", "usr/lib/systemd/networkd.conf.d/50-holdfast.conf", false),
    ("bird-include", "usr/lib/holdfast/bird-include", true),
    ("needrestart", "etc/needrestart/restart.d/holdfast.service", true),
];
/// The maintainer scripts and control files for dpkg, and whether each is executable.
const SCRIPTS: &[(&str, bool)] =
    &[("postinst", true), ("prerm", true), ("postrm", true), ("triggers", false)];
/// Debian's formats require a maintainer's email address. The project has none, so this names the local
/// administrator.
const MAINTAINER: &str = "Local build <root@localhost>";
const BASH: &str = "usr/share/bash-completion/completions";
const ZSH: &str = "usr/share/zsh/vendor-completions";
const FISH: &str = "usr/share/fish/vendor_completions.d";

/// Installs the package's files under `root`, except the `DEBIAN` directory.
pub(crate) fn lay_out(root: &Path, sources: &Path, program: &Path) -> Result<()> {
    let from = sources.join("node/package");
    for (name, path, is_run) in FILES {
        install_file(&from.join(name), &root.join(path), *is_run)?;
    }
    let installed = root.join("usr/bin/holdfast");
    install_file(program, &installed, true)?;
    run(Command::new("strip").arg(&installed))?;
    create_directory(&root.join("etc/holdfast"))?;
    let manual = root.join("usr/share/doc/holdfast");
    for page in pages(sources)? {
        install_file(&sources.join(&page), &manual.join(&page), false)?;
    }
    let example = manual.join("examples/holdfast.toml");
    write(&example, &holdfast_config::starter("CHANGE-THIS", "CHANGE-THIS-TOO"))?;
    for name in ["alerts.yml", "dashboard.json"] {
        install_file(&sources.join("helm/monitoring").join(name), &example.with_file_name(name), false)?;
    }
    write_man_pages_and_completions(root)
}

/// All pages of the manual, with the paths that their links expect.
pub fn pages(sources: &Path) -> Result<Vec<PathBuf>> {
    let mut pages = Vec::new();
    for directory in ["", "docs", "docs/design"] {
        let path = sources.join(directory);
        let listed = fs::read_dir(&path).map_err(|source| Error::io(&path, source))?;
        pages.extend(listed.flatten().map(|entry| Path::new(directory).join(entry.file_name())));
    }
    pages.retain(|path| path.extension().is_some_and(|end| end == "md"));
    Ok(pages)
}

/// Generates man pages and shell completions from the command-line definition.
fn write_man_pages_and_completions(root: &Path) -> Result<()> {
    let commands = holdfast::cli::command();
    let man = root.join("usr/share/man/man1");
    create_directory(&man)?;
    clap_mangen::generate_to(commands.clone(), &man).map_err(|source| Error::io(&man, source))?;
    let pages = fs::read_dir(&man).map_err(|source| Error::io(&man, source))?;
    let pages: Vec<_> = pages.flatten().map(|entry| entry.path()).collect();
    run(Command::new("gzip").args(["-9n"]).args(pages))?;
    for (shell, path) in [(Shell::Bash, BASH), (Shell::Zsh, ZSH), (Shell::Fish, FISH)] {
        let path = root.join(path);
        create_directory(&path)?;
        let written = generate_to(shell, &mut commands.clone(), "holdfast", &path);
        let written = written.map_err(|source| Error::io(&path, source))?;
        if shell == Shell::Bash {
            // bash-completion looks for the command's own name.
            fs::rename(&written, path.join("holdfast")).map_err(|source| Error::io(&written, source))?;
        }
    }
    Ok(())
}

/// Writes the changelog that Debian requires. `time` is in Unix seconds.
pub(crate) fn write_changelog(root: &Path, version: &str, time: &str) -> Result<()> {
    let date = run(Command::new("date").args(["-u", "-R", "-d", &format!("@{time}")]))?;
    let text = format!(
        "holdfast ({version}) unstable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- {MAINTAINER}  {date}"
    );
    let changelog = root.join("usr/share/doc/holdfast/changelog");
    write(&changelog, &text)?;
    run(Command::new("gzip").arg("-9n").arg(changelog)).map(drop)
}

/// Writes the `DEBIAN` directory: the control file, checksums, list of configuration files and maintainer
/// scripts.
pub(crate) fn write_control_files(
    root: &Path,
    sources: &Path,
    version: &str,
    architecture: &str,
    libraries: &str,
) -> Result<()> {
    let (from, debian) = (sources.join("node/package"), root.join("DEBIAN"));
    let (mut sums, mut octets, mut settings) = (String::new(), 0, String::new());
    for file in files(root)? {
        let name = file.strip_prefix(root).expect("below the root").display().to_string();
        let content = fs::read(&file).map_err(|source| Error::io(&file, source))?;
        octets += content.len();
        let sum = hex::encode(Md5::digest(&content));
        sums += &format!("{sum}  {name}\n");
        if name.starts_with("etc/") {
            settings += &format!("/{name}\n");
        }
    }
    write(&debian.join("md5sums"), &sums)?;
    write(&debian.join("conffiles"), &settings)?;
    for (name, is_run) in SCRIPTS {
        install_file(&from.join(name), &debian.join(name), *is_run)?;
    }
    let template = from.join("control");
    let template = fs::read_to_string(&template).map_err(|source| Error::io(&template, source))?;
    let control = template
        .replace("@VERSION@", version)
        .replace("@ARCHITECTURE@", architecture)
        .replace("@MAINTAINER@", MAINTAINER)
        .replace("@LIBRARIES@", libraries)
        .replace("@SIZE@", &octets.div_ceil(1024).to_string());
    write(&debian.join("control"), &control)?;
    // Directories must also be world-readable, regardless of the umask.
    run(Command::new("chmod").args(["-R", "u+rwX,go+rX,go-w"]).arg(root)).map(drop)
}

/// Returns all files below a directory, sorted by path.
fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(|source| Error::io(dir, source))?.flatten() {
        match entry.path() {
            below if below.is_dir() => found.extend(files(&below)?),
            file => found.push(file),
        }
    }
    found.sort();
    Ok(found)
}

/// Copies a file and makes it world-readable, regardless of the umask.
pub(crate) fn install_file(from: &Path, to: &Path, is_run: bool) -> Result<()> {
    create_directory(to.parent().expect("a file is in a directory"))?;
    let mode = Permissions::from_mode(if is_run { 0o755 } else { 0o644 });
    let copied = fs::copy(from, to).and_then(|_| fs::set_permissions(to, mode));
    copied.map_err(|source| Error::io(from, source))
}

pub(super) fn write(to: &Path, text: &str) -> Result<()> {
    create_directory(to.parent().expect("a file is in a directory"))?;
    let written = fs::write(to, text).and_then(|()| fs::set_permissions(to, Permissions::from_mode(0o644)));
    written.map_err(|source| Error::io(to, source))
}

fn create_directory(path: &Path) -> Result<()> {
    fs::create_dir_all(path).map_err(|source| Error::io(path, source))
}
