//! Downloads Debian packages and unpacks them into the cache. They are not installed, so no service starts.
//!
//! Callers name only programs. The names of libraries differ between Debian releases, so they are taken from
//! the packages' dependencies.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::apt::{DEBIAN_12, apt_get, cache_dir, host_release, lock_apt, update};
use holdfast_host::command::run;
use holdfast_host::{Error, Result};

use crate::image::hash_of;

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
/// A dependency of OpenSSL in Debian 13, with MD4 and DES. Without it, pppd exits with no message.
const OPENSSL_LEGACY: &str = "openssl-provider-legacy";

/// Unpacks the package `$0` into `$1`. Unlike `dpkg-deb --extract`, it keeps the links into `/usr`.
const UNPACK: &str = r#"set -o pipefail; dpkg-deb --fsys-tarfile "$0" |
    tar -x --keep-directory-symlink -C "$1" --exclude=./usr/share/{man,locale} "${@:2}""#;
/// What a guest does not need.
const NOT_IN_GUESTS: &[&str] = &["--exclude=./usr/share/doc", "--exclude=./usr/lib/systemd/system"];

/// The Debian release from which packages come. Another release than the host's gets package lists in the
/// cache, so the host's sources stay as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DebianRelease(&'static str);

impl DebianRelease {
    pub const DEBIAN_12: Self = Self(DEBIAN_12);
    pub(crate) const DEBIAN_12_BACKPORTS: Self = Self("bookworm-backports");

    pub fn host() -> Self {
        Self(host_release())
    }

    /// Returns a directory with the packages and those of their libraries that the host lacks. Run its
    /// programs with [`library_path`].
    pub fn unpacked(self, packages: &[&str]) -> Result<PathBuf> {
        self.cached("tree", packages, |tree| {
            let format = "--showformat=${db:Status-Status} ${Package}\n";
            let states = run(Command::new("dpkg-query").args(["--show", format]))?;
            let installed = states.lines().filter_map(|line| line.strip_prefix("installed "));
            unpack(&self.download_with_libraries(packages, &installed.collect())?, tree, &[])
        })
    }

    /// Returns a cached result of [`Self::unpack_root`].
    pub fn root(self, packages: &[&str]) -> Result<PathBuf> {
        self.cached("root", packages, |root| self.unpack_root(packages, root))
    }

    /// Creates a root file system with the packages and all their libraries.
    pub(crate) fn unpack_root(self, packages: &[&str], root: &Path) -> Result<()> {
        unpack(&self.download_with_libraries(packages, &BTreeSet::new())?, root, NOT_IN_GUESTS)
    }

    /// Returns a field of a package's control file.
    pub fn field(self, package: &str, field: &str) -> Result<String> {
        let files = self.with_lists(package, || self.download(&[package]))?;
        let text = run(Command::new("dpkg-deb").arg("--field").args(files).arg(field))?;
        Ok(text.trim().to_owned())
    }

    fn cached(
        self,
        kind: &str,
        packages: &[&str],
        fill: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<PathBuf> {
        let hash = hash_of([self.0, kind].into_iter().chain(packages.iter().copied()));
        let cache = cache_dir();
        let tree = cache.join(format!("{}-{hash}", packages[0]));
        if tree.is_dir() {
            return Ok(tree);
        }
        let staging = fs::create_dir_all(&cache).and_then(|()| tempfile::tempdir_in(&cache));
        let staging = staging.map_err(|source| Error::io(&cache, source))?;
        let unfinished = staging.path().join("unfinished");
        fill(&unfinished)?;
        match fs::rename(&unfinished, &tree) {
            Ok(()) => Ok(tree),
            // Another thread or process unpacked them first.
            Err(_) if tree.is_dir() => Ok(tree),
            Err(source) => Err(Error::io(&tree, source)),
        }
    }

    fn download_with_libraries(self, packages: &[&str], present: &BTreeSet<&str>) -> Result<Vec<PathBuf>> {
        self.with_lists(packages[0], || {
            let listing = run(self
                .apt("apt-cache")
                .args(["depends", "--recurse", "--important", "-oAPT::Cache::ShowOnlyFirstOr=true"])
                .args(packages))?;
            self.download(&with_libraries(packages, &listing, present)?)
        })
    }

    /// Runs `fetch`, and once more after an update if it fails: the package lists may be missing or outdated.
    fn with_lists<T>(self, package: &str, fetch: impl Fn() -> Result<T>) -> Result<T> {
        let _lock = lock_apt()?;
        let directory = self.directory();
        fs::create_dir_all(&directory).map_err(|source| Error::io(&directory, source))?;
        let fetched = fetch().or_else(|_| self.update().and_then(|()| fetch()));
        fetched.map_err(|error| {
            Error::unmet(format!(
                "cannot fetch {package} from Debian {}; check the network and apt's sources: {error}",
                self.0
            ))
        })
    }

    /// Downloads the packages that the cache lacks, and returns the files of all.
    fn download(self, packages: &[&str]) -> Result<Vec<PathBuf>> {
        let directory = self.directory();
        let missing: Vec<_> = packages.iter().filter(|package| find(&directory, package).is_none()).collect();
        if !missing.is_empty() {
            run(self.apt("apt-get").args(["-qq", "download"]).args(missing).current_dir(&directory))?;
        }
        let file = |package: &&str| {
            find(&directory, package)
                .ok_or_else(|| Error::unmet(format!("apt-get fetched no file for {package}")))
        };
        packages.iter().map(file).collect()
    }

    fn update(self) -> Result<()> {
        update();
        if self == Self::host() {
            return Ok(());
        }
        let codename = format!("Codename: {}", host_release());
        let query = ["indextargets", "--format", "$(REPO_URI)", "Origin: Debian", &codename];
        let mirrors = run(apt_get().args(query))?;
        let mirror = mirrors.lines().next().ok_or_else(|| Error::unmet("apt has no Debian mirror"))?;
        let (directory, line) =
            (self.directory(), format!("deb [signed-by={KEYRING}] {mirror} {} main\n", self.0));
        fs::create_dir_all(directory.join("lists/partial"))
            .and_then(|()| fs::write(directory.join("sources.list"), line))
            .map_err(|source| Error::io(&directory, source))?;
        run(self.apt("apt-get").args(["-qq", "update"])).map(drop)
    }

    fn apt(self, program: &str) -> Command {
        let directory = self.directory().display().to_string();
        let mut command = Command::new(program);
        command.env("LC_ALL", "C").args([
            "-oAPT::Sandbox::User=root",
            // Container images disable this index, and each command would then parse all package lists.
            &format!("-oDir::Cache::srcpkgcache={directory}/srcpkgcache.bin"),
            "-oDir::Cache::pkgcache=",
        ]);
        if self != Self::host() {
            command.args([
                &format!("-oDir::Etc::sourcelist={directory}/sources.list"),
                &format!("-oDir::State::lists={directory}/lists"),
                "-oDir::Etc::sourceparts=-",
                "-oDir::State::status=/dev/null",
                "-oAPT::Default-Release=",
                "-oAcquire::Languages=none",
            ]);
        }
        command
    }

    fn directory(self) -> PathBuf {
        cache_dir().join("packages").join(self.0)
    }
}

/// Returns `LD_LIBRARY_PATH` for the programs in `tree`. `private` lists their own library directories.
pub fn library_path(tree: &Path, private: &[&str]) -> String {
    let shared = format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let directories = private.iter().copied().chain([shared.as_str()]);
    let paths: Vec<_> = directories.map(|directory| tree.join(directory).display().to_string()).collect();
    paths.join(":")
}

/// Adds the libraries that `packages` need according to `apt-cache depends`, unless they are `present`.
fn with_libraries<'a>(
    packages: &[&'a str],
    listing: &'a str,
    present: &BTreeSet<&str>,
) -> Result<Vec<&'a str>> {
    let (mut dependencies, mut package) = (BTreeMap::<_, Vec<_>>::new(), "");
    for line in listing.lines() {
        if !line.starts_with(' ') {
            package = line;
        }
        let dependency = line.split_once("Depends: ").map(|(_, name)| name);
        dependencies.entry(package).or_default().extend(dependency);
    }
    let (mut all, mut next) = (packages.to_vec(), 0);
    while let Some(package) = all.get(next).copied() {
        let needed =
            dependencies.get(package).ok_or_else(|| Error::unmet(format!("apt has no package {package}")))?;
        for name in needed {
            if (is_library(name) || *name == OPENSSL_LEGACY) && !present.contains(name) && !all.contains(name)
            {
                all.push(name);
            }
        }
        next += 1;
    }
    Ok(all)
}

/// The package of a shared library has the library's version in its name (Debian Policy §8.1).
fn is_library(package: &str) -> bool {
    (package.starts_with("lib") || package.starts_with("zlib"))
        && package.contains(|letter: char| letter.is_ascii_digit())
        && !package.starts_with("libjs-")
        && !package.ends_with("-dev")
}

/// Unpacks packages into a new tree with a merged `/usr`, so that paths are the same in all releases.
fn unpack(files: &[PathBuf], tree: &Path, tar_options: &[&str]) -> Result<()> {
    for name in ["bin", "sbin", "lib", "lib64"] {
        fs::create_dir_all(tree.join("usr").join(name))
            .and_then(|()| symlink(format!("usr/{name}"), tree.join(name)))
            .map_err(|source| Error::io(tree, source))?;
    }
    for file in files {
        run(Command::new("bash").args(["-c", UNPACK]).arg(file).arg(tree).args(tar_options))?;
    }
    Ok(())
}

fn find(directory: &Path, package: &str) -> Option<PathBuf> {
    let start = format!("{package}_");
    let mut files = fs::read_dir(directory).ok()?.flatten();
    files.find(|file| file.file_name().to_string_lossy().starts_with(&start)).map(|file| file.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &str = "\
l2tpns
  PreDepends: init-system-helpers
  Depends: libcli1.10t64
  Depends: <libvirtual1>
    libprovider1
init-system-helpers
  Depends: libperl5.40
libcli1.10t64
  PreDepends: libc6
libc6
  Depends: libgcc-s1
libgcc-s1
  Depends: libc6
";

    #[test]
    fn only_missing_libraries_are_added() {
        let resolve =
            |present| with_libraries(&["l2tpns"], LISTING, &BTreeSet::from([present])).expect("listed");
        assert_eq!(resolve("l2tpns"), ["l2tpns", "libcli1.10t64", "libc6", "libgcc-s1"]);
        assert_eq!(resolve("libc6"), ["l2tpns", "libcli1.10t64"]);
    }

    #[test]
    fn a_package_that_the_release_lacks_is_an_error() {
        assert!(with_libraries(&["l2tpns", "softether-vpnserver"], LISTING, &BTreeSet::new()).is_err());
    }
}
