//! Collects the licences of the third-party crates in the binary. Most licences require their text to be
//! distributed with it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::command::run;
use holdfast_host::{Error, Result, toolchain};
use serde::Deserialize;

use super::layout::{install_file, write as write_file};

const COPYRIGHT: &str = "\
Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/
Upstream-Name: Holdfast
Comment: The binary contains third-party libraries. See LICENCES.gz in this directory for their licences.

Files: *
Copyright: 2026 the authors of Holdfast
License: Apache-2.0
 The full text is in /usr/share/common-licenses/Apache-2.0.

Files: node/bpf/*
Comment: The XDP program, which the binary contains and loads into the kernel.
Copyright: 2026 the authors of Holdfast
License: MIT or GPL-2
 The text of the MIT licence is in LICENSE-MIT in this directory.
 The text of the GPL is in /usr/share/common-licenses/GPL-2.
";

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    resolve: DependencyGraph,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Package {
    id: String,
    pub name: String,
    pub version: String,
    pub license: Option<String>,
    /// `None` for a crate of this workspace.
    source: Option<String>,
    manifest_path: PathBuf,
}

#[derive(Deserialize)]
struct DependencyGraph {
    nodes: Vec<DependencyNode>,
}

#[derive(Deserialize)]
struct DependencyNode {
    id: String,
    deps: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    pkg: String,
    dep_kinds: Vec<DependencyKind>,
}

#[derive(Deserialize)]
struct DependencyKind {
    /// `None` for a normal dependency, which is linked into the binary.
    kind: Option<String>,
}

/// Writes `copyright`, `LICENSE-MIT` and `LICENCES.gz` into the package's documentation directory.
pub(crate) fn write(sources: &Path, to: &Path) -> Result<()> {
    write_file(&to.join("copyright"), COPYRIGHT)?;
    install_file(&sources.join("node/bpf/LICENSE-MIT"), &to.join("LICENSE-MIT"), false)?;
    let others = to.join("LICENCES");
    write_file(&others, &texts(&libraries(sources)?))?;
    run(Command::new("gzip").arg("-9n").arg(others)).map(drop)
}

/// Returns the third-party crates in the binary.
pub(crate) fn libraries(sources: &Path) -> Result<Vec<Package>> {
    let Metadata { packages, resolve } = toolchain::metadata(sources).map_err(Error::unmet)?;
    let program = packages.iter().find(|package| package.name == "holdfast");
    let program = program.map(|package| package.id.clone()).unwrap_or_default();
    let contained = transitive_dependencies(&resolve, &program);
    let is_part = |package: &Package| package.source.is_some() && contained.contains(package.id.as_str());
    Ok(packages.into_iter().filter(is_part).collect())
}

/// Returns the licences of `libraries`. Each text appears once, below the names of the crates that use it.
pub(crate) fn texts(libraries: &[Package]) -> String {
    let mut list = String::new();
    let mut texts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in libraries {
        let name = format!("{} {}", package.name, package.version);
        list += &format!("{name}: {}\n", package.license.as_deref().unwrap_or("see below"));
        for text in notices(&package.manifest_path) {
            texts.entry(text).or_default().push(name.clone());
        }
    }
    let mut all = format!("Third-party libraries in the binary, and their licences:\n\n{list}");
    for (text, names) in texts {
        all += &format!("\n{}\n{}:\n\n{}\n", "=".repeat(80), names.join(", "), text.trim());
    }
    all
}

/// Returns the package IDs of `program` and of its transitive normal dependencies.
fn transitive_dependencies<'a>(resolve: &'a DependencyGraph, program: &str) -> BTreeSet<&'a str> {
    let nodes: BTreeMap<&str, &DependencyNode> =
        resolve.nodes.iter().map(|node| (node.id.as_str(), node)).collect();
    let mut left: Vec<&str> = nodes.get_key_value(program).map(|(id, _)| *id).into_iter().collect();
    let mut found = BTreeSet::new();
    while let Some(id) = left.pop() {
        if !found.insert(id) {
            continue;
        }
        let needs = nodes.get(id).into_iter().flat_map(|node| &node.deps);
        let parts = needs.filter(|one| one.dep_kinds.iter().any(|kind| kind.kind.is_none()));
        left.extend(parts.map(|one| one.pkg.as_str()));
    }
    found
}

/// Reads the licence files in the directory of a crate's manifest.
fn notices(manifest: &Path) -> Vec<String> {
    let siblings = manifest.parent().and_then(|dir| fs::read_dir(dir).ok());
    let is_notice = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
        ["LICENSE", "LICENCE", "COPYING", "NOTICE", "COPYRIGHT"].iter().any(|start| name.starts_with(start))
    };
    let files = siblings.into_iter().flatten().flatten().map(|entry| entry.path()).filter(is_notice);
    files.filter_map(|file| fs::read_to_string(file).ok()).collect()
}
