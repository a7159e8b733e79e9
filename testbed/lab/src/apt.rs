//! Installs missing Debian packages, or downloads and unpacks them into the cache.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::apt::{apt_get, cache_dir, lock_apt, update};
use holdfast_host::command::run;
use holdfast_host::{Error, Result};

/// Fetches the packages that `dir` does not hold yet and returns their files in the order asked for.
pub fn download(dir: &Path, packages: &[&str]) -> Result<Vec<PathBuf>> {
    fs::create_dir_all(dir).map_err(|source| Error::io(dir, source))?;
    let _lock = lock_apt()?;
    let missing: Vec<_> = packages
        .iter()
        .filter(|package| find(dir, package).is_none())
        .collect();
    if !missing.is_empty() {
        let fetch = || {
            let mut command = apt_get();
            command
                .args(["-qq", "-o", "APT::Sandbox::User=root", "download"])
                .args(&missing)
                .current_dir(dir);
            run(&mut command)
        };
        // The package lists may be missing or outdated.
        fetch().or_else(|_| {
            update();
            fetch()
        })?;
    }
    let file = |package: &&str| {
        find(dir, package).ok_or_else(|| Error::unmet(format!("apt-get fetched no file for {package}")))
    };
    packages.iter().map(file).collect()
}

/// Returns the cache directory `name` with the unpacked packages, creating it if needed. The packages are not
/// installed, so no service starts.
pub fn unpacked(name: &str, packages: &[&str]) -> Result<PathBuf> {
    unpack(name, packages, || {
        download(&cache_dir().join("packages"), packages)
    })
}

/// Like [`unpacked`], from Debian 12's backports. The machine's own sources and package lists stay as they are.
pub fn unpacked_backports(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let scratch = tempfile::tempdir().map_err(|source| Error::io("temporary directory", source))?;
    unpack(name, packages, || download_backports(scratch.path(), packages))
}

fn download_backports(dir: &Path, packages: &[&str]) -> Result<Vec<PathBuf>> {
    let query = [
        "indextargets",
        "--no-release-info",
        "--format",
        "$(REPO_URI)",
        "Release: bookworm",
    ];
    let mirrors = run(apt_get().args(query))?;
    let mirror = mirrors
        .lines()
        .next()
        .ok_or_else(|| Error::unmet("apt has no source for bookworm"))?;
    let (sources, lists) = (dir.join("sources.list"), dir.join("lists"));
    let keyring = "/usr/share/keyrings/debian-archive-keyring.gpg";
    fs::create_dir_all(lists.join("partial"))
        .and_then(|()| {
            fs::write(
                &sources,
                format!("deb [signed-by={keyring}] {mirror} bookworm-backports main\n"),
            )
        })
        .map_err(|source| Error::io(dir, source))?;
    let options = [
        format!("-oDir::Etc::sourcelist={}", sources.display()),
        format!("-oDir::State::lists={}", lists.display()),
        format!("-oDir::Cache={}", dir.display()),
        "-oDir::Etc::sourceparts=-".to_owned(),
        "-oAPT::Sandbox::User=root".to_owned(),
    ];
    run(apt_get().args(&options).args(["-qq", "update"]))?;
    let wanted = packages
        .iter()
        .map(|package| format!("{package}/bookworm-backports"));
    run(apt_get()
        .args(&options)
        .args(["-qq", "download"])
        .args(wanted)
        .current_dir(dir))?;
    download(dir, packages)
}

fn unpack(name: &str, packages: &[&str], fetch: impl FnOnce() -> Result<Vec<PathBuf>>) -> Result<PathBuf> {
    let tree = cache_dir().join(name);
    if tree.is_dir() {
        return Ok(tree);
    }
    let files = fetch().map_err(|error| {
        Error::unmet(format!(
            "the tests need Debian's {}, which could not be fetched (is there no network?): {error}",
            packages[0]
        ))
    })?;
    fs::create_dir_all(cache_dir()).map_err(|source| Error::io(cache_dir(), source))?;
    let staging = tempfile::tempdir_in(cache_dir()).map_err(|source| Error::io(cache_dir(), source))?;
    let unfinished = staging.path().join("unfinished");
    for file in files {
        run(Command::new("dpkg-deb")
            .arg("--extract")
            .arg(file)
            .arg(&unfinished))?;
    }
    match fs::rename(&unfinished, &tree) {
        Ok(()) => Ok(tree),
        // Another thread or process unpacked them first.
        Err(_) if tree.is_dir() => Ok(tree),
        Err(source) => Err(Error::io(&tree, source)),
    }
}

fn find(dir: &Path, package: &str) -> Option<PathBuf> {
    let start = format!("{package}_");
    let mut files = fs::read_dir(dir).ok()?.flatten();
    files
        .find(|file| file.file_name().to_string_lossy().starts_with(&start))
        .map(|file| file.path())
}
