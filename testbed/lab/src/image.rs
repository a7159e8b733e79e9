//! Builds the guest image: Debian's user-mode-linux kernel and a root file system with pppd and xl2tpd.
//!
//! Nothing is installed on the host: packages are downloaded and unpacked into a cache directory. The image's
//! name contains a hash of its inputs, so changing an input builds a new image.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use holdfast_host::apt::cache_dir;
use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use md5::{Digest, Md5};

use super::apt::DebianRelease;

/// Packages of the root file system. They come from the host's release, because Holdfast runs in some guests
/// and needs the C library with which it was built.
const ROOT_PACKAGES: &[&str] =
    &["busybox-static", "dash", "iputils-ping", "ppp", "wide-dhcpv6-client", "xl2tpd"];
/// Additional packages of the IPsec image. Libreswan's package conflicts with strongSwan's, but the unpacked
/// files do not.
const IPSEC_PACKAGES: &[&str] = &[
    "iproute2",
    "netbase",
    "libstrongswan",
    "libstrongswan-standard-plugins",
    "strongswan-charon",
    "strongswan-libcharon",
    "strongswan-swanctl",
    "libreswan",
    "libnss3-tools",
];
/// Additional packages of the image for IPv6 routers.
const ROUTER_PACKAGES: &[&str] = &["dhcpcd-base", "iproute2", "libfaketime", "libsystemd-shared", "systemd"];
const KERNEL_PACKAGE: &str = "user-mode-linux";
/// Programs that the tests run. The root file system must contain all their libraries.
const PROGRAMS: &[&str] =
    &["/usr/sbin/pppd", "/usr/sbin/xl2tpd", "/usr/sbin/dhcp6c", "/usr/bin/ping", "/usr/bin/dash"];

/// Testbed scripts to install in the root file system, as (path, contents).
const GUEST_SCRIPTS: &[(&str, &str)] = &[
    ("init", include_str!("../../realclient/init")),
    ("serve", COMMAND_SERVER_SCRIPT),
    ("run-xl2tpd", include_str!("../../realclient/run-xl2tpd")),
    ("etc/ppp/ip-up", include_str!("../../realclient/ip-up")),
    ("etc/ppp/ip-down", include_str!("../../realclient/ip-down")),
    ("etc/ppp/ipv6-up", include_str!("../../realclient/ipv6-up")),
];
/// Script that runs in every guest and executes the host's commands.
pub(crate) const COMMAND_SERVER_SCRIPT: &str = include_str!("../../realclient/serve");
const XSTATE_SOURCE: &str = include_str!("../../realclient/xstate.c");
const TIMERFD_SOURCE: &str = include_str!("../../realclient/timerfd.c");

/// Boot settings of a guest.
#[derive(Debug, Clone)]
pub struct BootSettings {
    /// Memory size in the kernel's command line syntax, such as `96M`.
    pub memory: &'static str,
    /// Kernel arguments that select the root file system and the init program.
    pub arguments: Vec<String>,
    /// Timeout for booting and for each command. Allows for a busy host.
    pub timeout: Duration,
}

/// A built guest image in the cache.
#[derive(Debug, Clone)]
pub struct Image {
    dir: PathBuf,
}

impl Image {
    /// Returns the client image. Builds it first if it is not cached, which takes seconds and downloads 45
    /// MB.
    pub fn prepare() -> Result<Self> {
        Self::prepare_with("image", &[])
    }

    /// Returns an image that also has strongSwan, Libreswan, and iproute2's `ip` instead of busybox's.
    pub fn prepare_for_ipsec() -> Result<Self> {
        Self::prepare_with("ipsec", IPSEC_PACKAGES)
    }

    /// Returns an image that also has systemd-networkd, dhcpcd, and iproute2's `ip` instead of busybox's.
    pub fn prepare_for_routers() -> Result<Self> {
        Self::prepare_with("router", ROUTER_PACKAGES)
    }

    fn prepare_with(name: &str, more_packages: &[&str]) -> Result<Self> {
        let cache = cache_dir();
        fs::create_dir_all(&cache).map_err(|source| Error::io(&cache, source))?;
        let dir = cache.join(format!("{name}-{}", recipe_hash()));
        let lock_path = cache.join("lock");
        let lock = File::create(&lock_path).map_err(|source| Error::io(&lock_path, source))?;
        lock.lock().map_err(|source| Error::io(&lock_path, source))?;
        if !dir.is_dir() {
            let unfinished = cache.join("unfinished");
            let _ = fs::remove_dir_all(&unfinished);
            build(more_packages, &unfinished)?;
            fs::rename(&unfinished, &dir).map_err(|source| Error::io(&dir, source))?;
        }
        Ok(Self { dir })
    }

    /// Returns the path of the kernel, which is an ordinary executable.
    pub fn kernel(&self) -> PathBuf {
        self.dir.join("linux")
    }

    /// Returns the path of the library to preload into the kernel.
    pub(crate) fn xstate(&self) -> PathBuf {
        self.dir.join("xstate.so")
    }

    /// Returns the path of the clients' root file system.
    pub fn root(&self) -> PathBuf {
        self.dir.join("root")
    }

    /// Returns the kernel module directory, which has one subdirectory per kernel version.
    pub fn modules(&self) -> PathBuf {
        self.root().join("usr/lib/modules")
    }

    /// Returns the boot settings of a client. All clients share one read-only root file system.
    pub fn client(&self) -> BootSettings {
        BootSettings {
            memory: "96M",
            // Booting normally takes two seconds.
            timeout: Duration::from_secs(60),
            arguments: vec![
                "rootfstype=hostfs".into(),
                format!("rootflags={}", self.root().display()),
                "ro".into(),
                "init=/init".into(),
            ],
        }
    }
}

fn recipe_hash() -> String {
    let own = GUEST_SCRIPTS.iter().map(|(_, text)| *text);
    hash_of([include_str!("image.rs"), XSTATE_SOURCE, TIMERFD_SOURCE].into_iter().chain(own))
}

/// Hashes all inputs of an image, for use in the image's name.
pub(crate) fn hash_of<'a>(recipe: impl Iterator<Item = &'a str>) -> String {
    let mut hash = Md5::new();
    recipe.for_each(|text| hash.update(text));
    hex::encode(&hash.finalize()[..6])
}

/// Builds an image in `dir`.
fn build(more_packages: &[&str], dir: &Path) -> Result<()> {
    println!("making the image of the real clients in {}", dir.parent().unwrap_or(dir).display());
    let root = dir.join("root");
    let attempt = |result: io::Result<()>| result.map_err(|source| Error::io(&root, source));
    DebianRelease::host().unpack_root(&[ROOT_PACKAGES, more_packages].concat(), &root)?;
    for name in ["proc", "sys", "dev", "tmp", "run", "var", "share", "root", "etc/ppp"] {
        attempt(fs::create_dir_all(root.join(name)))?;
    }
    attempt(fs::remove_dir_all(root.join("var")).and_then(|()| fs::create_dir(root.join("var"))))?;
    link_busybox_applets(&root)?;
    for (name, text) in
        [("passwd", "root:x:0:0:root:/root:/bin/sh\n"), ("group", "root:x:0:\n"), ("ppp/options", "")]
    {
        attempt(fs::write(root.join("etc").join(name), text))?;
    }
    for (dest, text) in GUEST_SCRIPTS {
        let path = root.join(dest);
        attempt(fs::write(&path, text))?;
        attempt(fs::set_permissions(&path, Permissions::from_mode(0o755)))?;
    }
    check_libraries(&root)?;
    add_kernel(dir, &root)?;
    compile_library(TIMERFD_SOURCE, &root.join("usr/lib/timerfd.so"))?;
    compile_library(XSTATE_SOURCE, &dir.join("xstate.so"))
}

/// Creates a symlink to busybox for each applet that no unpacked program provides.
fn link_busybox_applets(root: &Path) -> Result<()> {
    let shell = root.join("usr/bin/sh");
    let _ = fs::remove_file(&shell);
    symlink("dash", &shell).map_err(|source| Error::io(&shell, source))?; // busybox sh would prefer its own ping
    let names = run(Command::new(root.join("usr/bin/busybox")).arg("--list"))?;
    for name in names.lines() {
        let taken = |dir: &str| root.join(dir).join(name).symlink_metadata().is_ok();
        if !taken("usr/bin") && !taken("usr/sbin") {
            let link = root.join("usr/bin").join(name);
            symlink("busybox", &link).map_err(|source| Error::io(&link, source))?;
        }
    }
    Ok(())
}

/// Checks with the image's dynamic loader that each program finds its libraries.
fn check_libraries(root: &Path) -> Result<()> {
    for program in PROGRAMS {
        run(Command::new("chroot").arg(root).args(["/lib64/ld-linux-x86-64.so.2", "--list", program]))?;
    }
    Ok(())
}

/// Places the kernel next to the root file system, and its modules inside it.
fn add_kernel(dir: &Path, root: &Path) -> Result<()> {
    let unpacked = DebianRelease::host().unpacked(&[KERNEL_PACKAGE])?;
    for (from, to) in
        [("usr/bin/linux.uml", dir.join("linux")), ("usr/lib/uml/modules", root.join("usr/lib/modules"))]
    {
        run(Command::new("cp").arg("-aT").arg(unpacked.join(from)).arg(to))?;
    }
    let modules = root.join("usr/lib/modules");
    for version in fs::read_dir(&modules).map_err(|source| Error::io(&modules, source))?.flatten() {
        let mut depmod = Command::new(root.join("usr/bin/busybox"));
        run(depmod.args(["depmod", "-b"]).arg(root).arg(version.file_name()))?;
    }
    Ok(())
}

fn compile_library(text: &str, library: &Path) -> Result<()> {
    let source = library.with_extension("c");
    fs::write(&source, text).map_err(|error| Error::io(&source, error))?;
    let mut compiler = Command::new("cc");
    compiler.args(["-O2", "-Wall", "-shared", "-fPIC", "-o"]).arg(library).arg(&source);
    run(&mut compiler).map(drop)
}
