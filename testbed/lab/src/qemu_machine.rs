//! Runs kernel-dependent tests on Debian 12's kernel in QEMU.
//!
//! The machine runs one program as root and then powers off. It has no disk and no connection to the host's
//! network: only an initramfs with Debian's `sh` and `ip`, and optionally igb NICs that are cabled to each
//! other. Only QEMU is installed on the host.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::apt::install_missing;
use holdfast_host::command::run;
use holdfast_host::{Error, Result};

use super::apt::DebianRelease;
use super::error::expect_that;

/// Metapackages that depend on the newest kernel. The cloud kernel has fewer drivers and lacks igb and PPP.
const CLOUD_KERNEL: &str = "linux-image-cloud-amd64";
const FULL_KERNEL: &str = "linux-image-amd64";
/// The QEMU for igb NICs. It uses the libraries of the installed QEMU.
const QEMU_PACKAGES: &[&str] = &["qemu-system-x86", "qemu-system-common", "qemu-system-data", "seabios"];
/// For SR-IOV, an igb in slot N also reserves the slots N + 16 and N + 17 of its bus, which has 32.
const NICS_PER_BUS: u8 = 6;
/// Loaded before [`MODULES`]. The cloud kernel has the first one built in.
const FULL_KERNEL_MODULES: &[&str] = &[
    "crypto/crc32c_generic",
    "drivers/net/tun",
    "drivers/dca/dca",
    "drivers/i2c/algos/i2c-algo-bit",
    "drivers/net/ethernet/intel/igb/igb",
];
const VERSION: &str = "6.1.";
/// The tools that the program may call. They come from the host's release, like the program's C library.
const PACKAGES: &[&str] = &["busybox-static", "dash", "iproute2", "ethtool"];
/// Kernel modules, each after those that it needs: veth, bonds, VLANs, bridges, a shaping qdisc and the firewall.
const MODULES: &[&str] = &[
    "drivers/net/veth",
    "net/tls/tls",
    "drivers/net/bonding/bonding",
    "net/llc/llc",
    "net/802/stp",
    "net/802/garp",
    "net/802/mrp",
    "net/8021q/8021q",
    "net/bridge/bridge",
    "net/sched/sch_tbf",
    "lib/libcrc32c",
    "net/netfilter/nfnetlink",
    "net/netfilter/nf_tables",
    "net/ipv4/netfilter/nf_defrag_ipv4",
    "net/ipv6/netfilter/nf_defrag_ipv6",
    "net/netfilter/nf_conntrack",
    "net/netfilter/nft_ct",
    "net/netfilter/nft_fib",
    "net/ipv4/netfilter/nft_fib_ipv4",
    "net/ipv6/netfilter/nft_fib_ipv6",
    "net/netfilter/nft_fib_inet",
    // systemd loads these on a real host.
    "net/netfilter/x_tables",
    "net/ipv4/netfilter/ip_tables",
];
/// The environment variable that tells the program that it runs in the machine.
pub const IN_MACHINE: &str = "IN_EMULATED_MACHINE";
/// The init script. The program gets its own serial line, because closing a line flushes its output and
/// powering off does not.
const INIT: &str = r#"#!/bin/sh
export PATH=/sbin:/bin IN_EMULATED_MACHINE=1
busybox mkdir -p /proc /sys /tmp /run /var/run
busybox ln -s busybox /bin/cat
busybox mount -t proc proc /proc
busybox mount -t sysfs sysfs /sys
busybox mount -t devtmpfs dev /dev
for module in /modules/*; do busybox insmod $module; done
/program "$@" >/dev/ttyS1 2>&1
busybox poweroff -f
"#;
/// `panic=-1` with QEMU's `-no-reboot` makes a kernel panic end the machine. Without `no_timer_check`, the
/// kernel would consider the timer broken when QEMU is short of CPU time.
const KERNEL_ARGUMENTS: &str = "console=ttyS0 quiet panic=-1 mitigations=off no_timer_check";

/// An unpacked kernel and root file system for QEMU.
#[derive(Debug)]
pub struct BootFiles {
    kernel: PathBuf,
    modules: PathBuf,
    root: PathBuf,
    igb: Option<EmulatedIgbNics>,
    /// Further programs, by their names in `/bin`.
    programs: Vec<(&'static str, PathBuf)>,
    /// Loaded after [`MODULES`].
    more_modules: &'static [&'static str],
    has_virtual_time: bool,
    has_full_kernel: bool,
}

/// Emulated igb NICs.
#[derive(Debug)]
struct EmulatedIgbNics {
    /// The unpacked [`QEMU_PACKAGES`].
    qemu: PathBuf,
    cables: u8,
}

impl EmulatedIgbNics {
    /// Returns the QEMU command with the igb NICs. With `-icount`, the machine's time depends on the
    /// instructions that it executes and not on the host's load, so timeouts of milliseconds work.
    fn emulator(&self) -> Command {
        let mut command = Command::new(self.qemu.join("usr/bin/qemu-system-x86_64"));
        command.env("QEMU_MODULE_DIR", self.qemu.join("usr/lib/x86_64-linux-gnu/qemu"));
        for firmware in ["usr/share/qemu", "usr/share/seabios"] {
            command.arg("-L").arg(self.qemu.join(firmware));
        }
        command.args(["-machine", "q35", "-cpu", "qemu64,+rdrand", "-m", "4G"]);
        command.args(["-icount", "shift=0,sleep=off"]);
        for nic in 0..2 * self.cables {
            let (bus, slot) = (nic / NICS_PER_BUS, nic % NICS_PER_BUS);
            if slot == 0 {
                command.args(["-device", &format!("pci-bridge,id=b{bus},chassis_nr={},shpc=off", bus + 1)]);
            }
            command.args(["-netdev", &format!("hubport,id=n{nic},hubid={}", nic / 2)]);
            command
                .args(["-device", &format!("igb,bus=b{bus},addr={:x},netdev=n{nic},romfile=", 2 * slot + 1)]);
        }
        command
    }
}

impl BootFiles {
    /// Fetches what the cache lacks (35 MB).
    pub fn prepare() -> Result<Self> {
        Self::with_kernel(CLOUD_KERNEL)
    }

    /// Like [`Self::prepare`], with the kernel that has all modules.
    pub fn with_full_kernel() -> Result<Self> {
        Self::with_kernel(FULL_KERNEL)
    }

    /// A machine in which a cable joins `eth0` and `eth1`, another `eth2` and `eth3`, and so on. Fetches what
    /// the cache lacks (100 MB).
    pub fn with_igb(cables: u8) -> Result<Self> {
        let machine = Self::with_kernel(FULL_KERNEL)?;
        let release = match DebianRelease::host() {
            // Its QEMU 7.2 has no igb.
            DebianRelease::DEBIAN_12 => DebianRelease::DEBIAN_12_BACKPORTS,
            host => host,
        };
        let qemu = release.unpacked(QEMU_PACKAGES)?;
        let igb = Some(EmulatedIgbNics { qemu, cables });
        Ok(Self { igb, ..machine })
    }

    /// Adds a program as `/bin/NAME`.
    pub fn with_program(mut self, name: &'static str, program: &Path) -> Self {
        self.programs.push((name, program.to_owned()));
        self
    }

    /// Adds kernel modules, each after those that it needs.
    pub fn with_modules(self, more_modules: &'static [&'static str]) -> Self {
        Self { more_modules, ..self }
    }

    /// Adds Debian packages to the machine.
    pub fn with_packages(self, packages: &[&str]) -> Result<Self> {
        let root = DebianRelease::host().root(&[PACKAGES, packages].concat())?;
        Ok(Self { root, ..self })
    }

    /// Gives the machine one CPU, whose instructions are its clock. Timers then hold on a busy host.
    pub fn with_virtual_time(self) -> Self {
        Self { has_virtual_time: true, ..self }
    }

    /// As [`Self::command`], for a shell script.
    pub fn script(&self, text: &str, dir: &Path) -> Result<Command> {
        let own = dir.join("own");
        let written = fs::create_dir_all(&own).and_then(|()| fs::write(own.join("script"), text));
        written.map_err(|source| Error::io(&own, source))?;
        self.command(&self.root.join("bin/dash"), &["/script"], dir)
    }

    fn with_kernel(kernel: &str) -> Result<Self> {
        install_missing(&[("qemu-system-x86_64", "qemu-system-x86")])?;
        let depends = DebianRelease::DEBIAN_12.field(kernel, "Depends")?;
        // Such as `linux-image-6.1.0-59-cloud-amd64 (= 6.1.195-1)`.
        let package = depends.split_whitespace().next().unwrap_or_default();
        let version = package.strip_prefix("linux-image-").unwrap_or_default();
        expect_that(version.starts_with(VERSION), || {
            format!("{kernel} is not Debian 12's: it depends on {depends}")
        })?;
        let tree = DebianRelease::DEBIAN_12.unpacked(&[package])?;
        Ok(Self {
            kernel: tree.join("boot").join(format!("vmlinuz-{version}")),
            modules: tree.join("lib/modules").join(version).join("kernel"),
            root: DebianRelease::host().root(PACKAGES)?,
            igb: None,
            programs: Vec::new(),
            more_modules: &[],
            has_virtual_time: false,
            has_full_kernel: kernel == FULL_KERNEL,
        })
    }

    /// Returns a QEMU command that runs `program` and prints its output. `dir` must be empty, and must
    /// exist until the command ends.
    pub fn command(&self, program: &Path, arguments: &[&str], dir: &Path) -> Result<Command> {
        let initramfs = self.pack(program, dir)?;
        let mut plain = Command::new("qemu-system-x86_64");
        // Allow plenty of memory, because the kernel frees the BPF maps of a finished test only some time
        // later.
        match self.has_virtual_time {
            true => plain.args(["-cpu", "qemu64,+rdrand", "-m", "2G", "-icount", "shift=0,sleep=off"]),
            false => plain.args(["-smp", "2", "-m", "4G"]),
        };
        let mut command = self.igb.as_ref().map_or(plain, EmulatedIgbNics::emulator);
        command
            .args(["-accel", "tcg"])
            .args(["-nodefaults", "-no-user-config", "-no-reboot"])
            .args(["-display", "none", "-chardev", "stdio,id=out,mux=on"])
            .args(["-serial", "chardev:out", "-serial", "chardev:out"])
            .arg("-kernel")
            .arg(&self.kernel)
            .arg("-initrd")
            .arg(initramfs)
            .arg("-append")
            .arg(format!("{KERNEL_ARGUMENTS} -- {}", arguments.join(" ")));
        Ok(command)
    }

    /// Builds the initramfs from concatenated cpio archives, which the kernel unpacks in order.
    fn pack(&self, program: &Path, dir: &Path) -> Result<PathBuf> {
        let own = dir.join("own");
        let init = own.join("init");
        let modules = own.join("modules");
        let take = |(at, module): (usize, &&str)| {
            let from = self.modules.join(module).with_extension("ko");
            fs::copy(from, modules.join(format!("{at:02}"))).map(drop)
        };
        let first = FULL_KERNEL_MODULES.iter().filter(|_| self.has_full_kernel);
        let written = fs::create_dir_all(&modules)
            .and_then(|()| fs::create_dir_all(own.join("usr/bin")))
            .and_then(|()| first.chain(MODULES).chain(self.more_modules).enumerate().try_for_each(take))
            .and_then(|()| fs::write(&init, INIT))
            .and_then(|()| fs::set_permissions(&init, Permissions::from_mode(0o755)));
        written.map_err(|source| Error::io(&own, source))?;
        let others = self.programs.iter().map(|(name, from)| (own.join("usr/bin").join(name), &**from));
        for (to, from) in others.chain([(own.join("program"), program)]) {
            run(Command::new("strip").args(["--strip-debug", "-o"]).args([&to, from]))?;
        }
        let initramfs = dir.join("initramfs");
        for tree in [&self.root, &own] {
            run(Command::new("sh")
                .args(["-c", r#"find . | "$0" cpio -o -H newc >>"$1""#])
                .args([&self.root.join("bin/busybox"), &initramfs])
                .current_dir(tree))?;
        }
        Ok(initramfs)
    }
}
