//! Installs Debian packages on the host where a program is missing.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Once;

use crate::command::{on_path, run};
use crate::{Error, Result};

static UPDATE: Once = Once::new();

/// Brings the package lists up to date, once in the life of the program.
pub fn update() {
    UPDATE.call_once(|| {
        println!("apt-get update");
        if let Err(error) = run(apt_get().args(["-qq", "update"])) {
            println!("{error}"); // the lists that are here may do; if not, the next command says so
        }
    });
}

/// Installs the packages whose program is not on the path; `wanted` pairs programs with packages.
pub fn install_missing(wanted: &[(&str, &str)]) -> Result<()> {
    let missing: Vec<_> = wanted
        .iter()
        .filter(|(program, _)| !on_path(program))
        .map(|(_, package)| *package)
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let _turn = take_turn()?;
    update();
    println!("apt-get install {}", missing.join(" "));
    run(apt_get()
        .args(["-qq", "-y", "--no-install-recommends", "install"])
        .args(&missing))
    .map(drop)
}

/// Suites run side by side, and apt fails if another instance has its locks.
pub fn take_turn() -> Result<File> {
    let path = cache_folder().join("apt-lock");
    let file = fs::create_dir_all(cache_folder()).and_then(|()| File::create(&path));
    let locked = file.and_then(|file| file.lock().map(|()| file));
    locked.map_err(|source| Error::io(&path, source))
}

/// An `apt-get` that asks no questions.
pub fn apt_get() -> Command {
    let mut command = Command::new("apt-get");
    command.env("DEBIAN_FRONTEND", "noninteractive");
    command
}

/// `HOLDFAST_LAB_CACHE`, or a folder of the user's cache.
pub fn cache_folder() -> PathBuf {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let user_cache =
        || variable("XDG_CACHE_HOME").or_else(|| variable("HOME").map(|home| home.join(".cache")));
    variable("HOLDFAST_LAB_CACHE").unwrap_or_else(|| {
        user_cache()
            .unwrap_or_else(std::env::temp_dir)
            .join("holdfast-lab")
    })
}
