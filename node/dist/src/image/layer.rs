//! Collects the files of the container image, and packs them into a tar layer.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::command::run;
use holdfast_host::{Error, Result};
use tar::{Builder, EntryType, Header};

/// The default user ID in the container, chosen not to match a user of the host.
pub const USER: u32 = 1701;

/// The file capabilities `CAP_NET_ADMIN`, `CAP_NET_RAW`, `CAP_PERFMON` and `CAP_BPF`, in the kernel's format
/// (capability.h, version 2). They are only permitted, and the daemon raises them. With the effective bit
/// set, the binary would not start in a container that lacks one of them.
const CAPABILITIES: [u8; 20] = {
    let mut stored = [0; 20];
    stored[3] = 2;
    stored[5] = 1 << (12 - 8) | 1 << (13 - 8);
    stored[12] = 1 << (38 - 32) | 1 << (39 - 32);
    stored
};

/// A directory, file or symbolic link in the image.
#[derive(Debug)]
enum LayerEntry {
    Directory { mode: u32, owner: u32 },
    File { mode: u32, bytes: Vec<u8>, privileged: bool },
    Link(String),
}

/// The image's files, by path without a leading slash. The tree is built in memory, so setting owners and
/// capabilities does not require root.
#[derive(Debug, Default)]
pub(crate) struct FileTree(BTreeMap<String, LayerEntry>);

impl FileTree {
    /// Adds a directory with the given mode and owner.
    pub(super) fn directory(&mut self, path: &str, mode: u32, owner: u32) {
        self.add(&format!("{path}/"), LayerEntry::Directory { mode, owner });
    }

    /// Adds a world-readable file.
    pub(super) fn text(&mut self, path: &str, text: impl Into<Vec<u8>>) {
        self.add(path, LayerEntry::File { mode: 0o644, bytes: text.into(), privileged: false });
    }

    /// Adds an executable and its shared libraries, and returns the libraries' paths on the build host. If
    /// `privileged` is set, the executable gets [`CAPABILITIES`], limited to those that the container has.
    pub(super) fn program(&mut self, path: &str, from: &Path, privileged: bool) -> Result<Vec<PathBuf>> {
        let octets = read(from)?;
        self.add(path, LayerEntry::File { mode: 0o755, bytes: octets, privileged });
        let output = run(Command::new("ldd").arg(from))?;
        let mut libraries = Vec::new();
        for library in output.lines().filter_map(parse_ldd_line) {
            let name = Path::new(library).file_name().unwrap_or_default().to_string_lossy();
            let target = library_path(&name);
            let octets = read(Path::new(library))?;
            self.add(&target, LayerEntry::File { mode: 0o755, bytes: octets, privileged: false });
            libraries.push(library.into());
        }
        Ok(libraries)
    }

    /// Adds a symbolic link.
    pub(super) fn link(&mut self, path: &str, to: &str) {
        self.add(path, LayerEntry::Link(to.to_owned()));
    }

    fn add(&mut self, path: &str, entry: LayerEntry) {
        let mut above = Path::new(path).parent();
        while let Some(dir) = above.filter(|dir| !dir.as_os_str().is_empty()) {
            let dir_entry = LayerEntry::Directory { mode: 0o755, owner: 0 };
            self.0.entry(format!("{}/", dir.display())).or_insert(dir_entry);
            above = dir.parent();
        }
        self.0.insert(path.to_owned(), entry);
    }

    /// Returns the tree as a tar archive. All entries have the modification time `time`, in Unix seconds.
    pub(super) fn archive(&self, time: u64) -> std::io::Result<Vec<u8>> {
        let mut archive = Builder::new(Vec::new());
        for (path, entry) in &self.0 {
            let mut header = Header::new_ustar();
            header.set_mtime(time);
            header.set_uid(0);
            header.set_gid(0);
            header.set_size(0);
            match entry {
                LayerEntry::Directory { mode, owner } => {
                    header.set_entry_type(EntryType::Directory);
                    header.set_mode(*mode);
                    header.set_uid((*owner).into());
                    header.set_gid((*owner).into());
                    archive.append_data(&mut header, path, [].as_slice())?;
                }
                LayerEntry::Link(to) => {
                    header.set_entry_type(EntryType::Symlink);
                    header.set_mode(0o777);
                    archive.append_link(&mut header, path, to)?;
                }
                LayerEntry::File { mode, bytes, privileged } => {
                    if *privileged {
                        archive.append_pax_extensions([(
                            "SCHILY.xattr.security.capability",
                            CAPABILITIES.as_slice(),
                        )])?;
                    }
                    header.set_entry_type(EntryType::Regular);
                    header.set_mode(*mode);
                    header.set_size(bytes.len() as u64);
                    archive.append_data(&mut header, path, bytes.as_slice())?;
                }
            }
        }
        archive.into_inner()
    }
}

/// Returns a library's path in the image. Executables refer to the dynamic loader by an absolute path, which
/// depends on the architecture. Other libraries are found through the search path.
fn library_path(name: &str) -> String {
    if name.starts_with("ld-linux-x86-64") {
        format!("usr/lib64/{name}")
    } else if name.starts_with("ld-linux") {
        format!("lib/{name}")
    } else {
        format!("usr/lib/{name}")
    }
}

/// The path in a line of ldd: `libc.so.6 => /lib/libc.so.6 (0x7f..)`, or `/lib64/ld-linux-x86-64.so.2 (0x7f..)`.
fn parse_ldd_line(line: &str) -> Option<&str> {
    let path = line.split_once("=> ").map_or(line, |(_, path)| path).trim();
    path.split(' ').next().filter(|path| path.starts_with('/'))
}

fn read(file: &Path) -> Result<Vec<u8>> {
    fs::read(file).map_err(|source| Error::io(file, source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn library_paths_are_parsed_from_ldd_output() {
        assert_eq!(
            parse_ldd_line("\tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x7f0)"),
            Some("/lib/x86_64-linux-gnu/libc.so.6")
        );
        assert_eq!(
            parse_ldd_line("\t/lib64/ld-linux-x86-64.so.2 (0x7f0)"),
            Some("/lib64/ld-linux-x86-64.so.2")
        );
        assert_eq!(parse_ldd_line("\tlinux-vdso.so.1 (0x7ff)"), None);
    }

    #[test]
    fn archive_is_reproducible_and_lists_directories_first() {
        let tree = || {
            let mut tree = FileTree::default();
            tree.text("etc/passwd", "root:x:0:0::/:\n");
            tree.directory("var/lib/holdfast", 0o700, USER);
            tree.link("lib64", "usr/lib64");
            tree.archive(7).expect("write to memory")
        };
        let archive = tree();
        assert_eq!(archive, tree());
        let mut reader = tar::Archive::new(archive.as_slice());
        let entries = reader.entries().expect("an archive");
        let names: Vec<String> = entries
            .map(|entry| entry.expect("whole").path().expect("a path").display().to_string())
            .collect();
        assert_eq!(names, ["etc/", "etc/passwd", "lib64", "var/", "var/lib/", "var/lib/holdfast/"]);
    }

    #[test]
    fn loader_path_depends_on_the_architecture() {
        assert_eq!(library_path("ld-linux-x86-64.so.2"), "usr/lib64/ld-linux-x86-64.so.2");
        assert_eq!(library_path("ld-linux-aarch64.so.1"), "lib/ld-linux-aarch64.so.1");
        assert_eq!(library_path("libc.so.6"), "usr/lib/libc.so.6");
    }
}
