//! Installs the Debian packages of programs that are missing on the host.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{LazyLock, Once};

use crate::command::{on_path, run};
use crate::{Error, Result};

/// The code name of the oldest supported release.
pub const DEBIAN_12: &str = "bookworm";

static UPDATE: Once = Once::new();

/// Returns the code name of the host's release, such as `trixie`.
pub fn host_release() -> &'static str {
    static OS_RELEASE: LazyLock<String> =
        LazyLock::new(|| fs::read_to_string("/etc/os-release").unwrap_or_default());
    let name = OS_RELEASE.lines().find_map(|line| line.strip_prefix("VERSION_CODENAME="));
    name.unwrap_or("unknown")
}

/// Runs `apt-get update`, once per process.
pub fn update() {
    UPDATE.call_once(|| {
        println!("apt-get update");
        if let Err(error) = run(apt_get().args(["-qq", "update"])) {
            println!("{error}"); // the cached lists may suffice; if not, the next command fails
        }
    });
}

/// Installs the packages whose program is not on the path; `wanted` pairs programs with packages.
pub fn install_missing(wanted: &[(&str, &str)]) -> Result<()> {
    let missing: Vec<_> =
        wanted.iter().filter(|(program, _)| !on_path(program)).map(|(_, package)| *package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let _lock = lock_apt()?;
    update();
    println!("apt-get install {}", missing.join(" "));
    run(apt_get().args(["-qq", "-y", "--no-install-recommends", "install"]).args(&missing)).map(drop)
}

/// Takes a file lock that serializes the use of apt. Suites run in parallel, and apt fails if another
/// instance holds its locks.
pub fn lock_apt() -> Result<File> {
    let path = cache_dir().join("apt-lock");
    let file = fs::create_dir_all(cache_dir()).and_then(|()| File::create(&path));
    let locked = file.and_then(|file| file.lock().map(|()| file));
    locked.map_err(|source| Error::io(&path, source))
}

/// Returns a non-interactive `apt-get` command.
pub fn apt_get() -> Command {
    let mut command = Command::new("apt-get");
    command.env("DEBIAN_FRONTEND", "noninteractive");
    command
}

/// Returns the directory of the host's release in `HOLDFAST_LAB_CACHE`, or else in `holdfast-lab` in the
/// user's cache directory. Programs that were unpacked before an upgrade of the host would lack libraries.
pub fn cache_dir() -> PathBuf {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let user_cache =
        || variable("XDG_CACHE_HOME").or_else(|| variable("HOME").map(|home| home.join(".cache")));
    let cache = variable("HOLDFAST_LAB_CACHE")
        .unwrap_or_else(|| user_cache().unwrap_or_else(std::env::temp_dir).join("holdfast-lab"));
    cache.join(host_release())
}
