//! A fresh guest of the host's Debian release with systemd, for testing the package and its services.
//!
//! The disk image is built once and cached. Each guest writes to its own copy-on-write file, which survives a
//! reboot.

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use holdfast_host::apt::{cache_dir, host_release, install_missing};
use holdfast_host::command::run;
use holdfast_host::{Error, Result};

use super::image::{BootSettings, COMMAND_SERVER_SCRIPT, Image, hash_of};

/// Timeout for apt and systemd. A guest is ten times slower on a busy machine than on an idle one.
pub const GUEST_COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

/// Packages in addition to the minimal system: those of a typical server, and those that the lab needs.
const PACKAGES: &str = "systemd-sysv,adduser,bird2,iproute2,iputils-ping,kmod,procps,udev";
const UNIT: &str = include_str!("../../realclient/serve.service");
const SIZE: u64 = 2 << 30;
/// Disables AVX-512, whose registers the user-mode kernel does not preserve (see `realclient/xstate.c`).
const NO_AVX512: &str = "GLIBC_TUNABLES=glibc.cpu.hwcaps=-AVX512F,-AVX512VL,-AVX512BW,-AVX512CD,-AVX512DQ";
/// Units that slow down each boot and that no test needs.
const MASKED_UNITS: &[&str] = &[
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "bird.service",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "e2scrub_reap.service",
    "fstrim.timer",
    "getty@tty1.service",
    "systemd-networkd.service",
    "systemd-udev-trigger.service",
];

/// The disk of a fresh system.
#[derive(Debug, Clone)]
pub struct DebianDiskImage {
    disk: PathBuf,
}

impl DebianDiskImage {
    /// Returns the disk, making it first if the cache lacks it (a minute, and a 60 MB download).
    pub fn prepare(image: &Image) -> Result<Self> {
        Self::with_packages(image, &[])
    }

    /// Like [`Self::prepare`], with further packages installed.
    pub fn with_packages(image: &Image, more: &[&str]) -> Result<Self> {
        let (cache, packages) = (cache_dir(), [&[PACKAGES], more].concat().join(","));
        let hash = hash_of([include_str!("debian.rs"), COMMAND_SERVER_SCRIPT, UNIT, &packages].into_iter());
        let disk = cache.join(format!("debian-{hash}.ext4"));
        let lock_path = cache.join("lock");
        let lock = File::create(&lock_path).map_err(|source| Error::io(&lock_path, source))?;
        lock.lock().map_err(|source| Error::io(&lock_path, source))?;
        if !disk.is_file() {
            println!("making the disk of a fresh Debian in {}", cache.display());
            let work = tempfile::tempdir_in(&cache).map_err(|source| Error::io(&cache, source))?;
            let unfinished = work.path().join("disk");
            make(&work.path().join("root"), &unfinished, image, &packages)?;
            fs::rename(&unfinished, &disk).map_err(|source| Error::io(&disk, source))?;
        }
        Ok(Self { disk })
    }

    /// Returns a bootable system that writes to the copy-on-write file `changes`.
    pub fn system(&self, changes: &Path) -> BootSettings {
        BootSettings {
            memory: "256M",
            timeout: GUEST_COMMAND_TIMEOUT,
            arguments: vec![
                format!("ubd0={},{}", changes.display(), self.disk.display()),
                "root=/dev/ubda".into(),
                "rw".into(),
                NO_AVX512.into(),
                format!("systemd.setenv={NO_AVX512}"),
                "systemd.show_status=0".into(),
            ],
        }
    }
}

fn make(root: &Path, disk: &Path, image: &Image, packages: &str) -> Result<()> {
    install_missing(&[("mmdebstrap", "mmdebstrap"), ("mkfs.ext4", "e2fsprogs")])?;
    run(Command::new("mmdebstrap")
        .args(["--variant=minbase", &format!("--include={packages}"), host_release()])
        .arg(root))?;
    run(Command::new("cp").arg("-a").arg(image.modules()).arg(root.join("usr/lib/")))?;
    let units = root.join("etc/systemd/system");
    for unit in MASKED_UNITS {
        let masked = units.join(unit);
        symlink("/dev/null", &masked).map_err(|source| Error::io(&masked, source))?;
    }
    let wanted = units.join("multi-user.target.wants");
    write(&root.join("usr/lib/lab/serve"), COMMAND_SERVER_SCRIPT)?;
    write(&units.join("serve.service"), UNIT)?;
    write(&root.join("etc/hostname"), "lns\n")?;
    fs::create_dir_all(&wanted)
        .and_then(|()| symlink("../serve.service", wanted.join("serve.service")))
        .map_err(|source| Error::io(&wanted, source))?;
    let file = File::create(disk).and_then(|file| file.set_len(SIZE));
    file.map_err(|source| Error::io(disk, source))?;
    run(Command::new("mkfs.ext4").arg("-q").arg("-d").args([root, disk])).map(drop)
}

fn write(path: &Path, text: &str) -> Result<()> {
    let dir = path.parent().expect("a file has a parent directory");
    let written = fs::create_dir_all(dir)
        .and_then(|()| File::create(path)?.write_all(text.as_bytes()))
        .and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o755)));
    written.map_err(|source| Error::io(path, source))
}
