//! Compares the section "Code map" of ARCHITECTURE.md with the manifests: each crate has a row, and uses only
//! crates that the diagram shows on lower lines. The compiler enforces the manifests.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use holdfast_host::toolchain;
use serde::Deserialize;

use super::purity::relative;

const PAGE: &str = "ARCHITECTURE.md";

/// For the directory of each crate, the last path components of the crates that it uses.
type CrateDependencyMap = BTreeMap<String, BTreeSet<String>>;

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct CargoMetadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    /// `None` unless only tests or the build script use the dependency.
    kind: Option<String>,
    /// `None` unless the dependency is in this workspace.
    path: Option<PathBuf>,
}

/// The differences between the page and the manifests.
pub(crate) fn differences(workspace: &Path) -> Result<Vec<String>, String> {
    let page = fs::read_to_string(workspace.join(PAGE)).map_err(|error| format!("{PAGE}: {error}"))?;
    Ok(compare(&page, &actual(workspace)?))
}

fn compare(page: &str, actual: &CrateDependencyMap) -> Vec<String> {
    let section = page.split("\n## ").find(|section| section.starts_with("Code map")).unwrap_or_default();
    let rows =
        BTreeSet::from_iter(section.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next()));
    let layers =
        Vec::from_iter(section.lines().filter_map(|line| Some(line.strip_prefix(' ')?.split_once('|')?.1)));
    let depth = |path: &str| {
        layers.iter().position(|layer| layer.split_whitespace().any(|name| Path::new(path).ends_with(name)))
    };
    let stale = rows.iter().filter(|row| !actual.contains_key(**row));
    let mut found =
        Vec::from_iter(stale.map(|row| format!("{PAGE} has a row for {row}, which is not a crate")));
    for (directory, uses) in actual {
        if !rows.contains(directory.as_str()) || depth(directory).is_none() {
            found.push(format!("{PAGE} needs a row and a layer for the crate {directory}"));
        }
        let forbidden = uses.iter().filter(|used| depth(used) <= depth(directory));
        found.extend(
            forbidden.map(|used| format!("{directory} uses {used}, which {PAGE} does not show below it")),
        );
    }
    found
}

fn actual(workspace: &Path) -> Result<CrateDependencyMap, String> {
    let CargoMetadata { packages } = toolchain::metadata(workspace)?;
    let name = |dependency: &Dependency| {
        let path = dependency.path.as_ref().filter(|_| dependency.kind.is_none())?;
        Some(path.file_name()?.to_string_lossy().into_owned())
    };
    let row = |package: &Package| {
        let directory = relative(workspace, package.manifest_path.parent()?);
        Some((directory, package.dependencies.iter().filter_map(name).collect()))
    };
    let own = packages.iter().filter(|package| package.name.starts_with("holdfast"));
    Ok(own.filter_map(row).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# A\n## Code map\n daemon | lns\n | ppp\n\n| Crate | Contents |\n|---|---|\n| `ppp` | frames |\n\
                        | `node/lns` | tunnels, `pure` |\n\n## Next\n| `a` | b |\n";

    fn map(rows: &[(&str, &[&str])]) -> CrateDependencyMap {
        let names = |uses: &[&str]| uses.iter().map(|name| (*name).to_owned()).collect();
        rows.iter().map(|(directory, uses)| ((*directory).to_owned(), names(uses))).collect()
    }

    #[test]
    fn undocumented_or_stale_crates_and_dependencies_are_reported() {
        let count = |actual: &[(&str, &[&str])]| compare(TEXT, &map(actual)).len();
        assert_eq!(count(&[("ppp", &[]), ("node/lns", &["ppp"])]), 0);
        assert_eq!(count(&[("ppp", &["lns"]), ("node/lns", &["unlisted"])]), 2);
        assert_eq!(count(&[("ppp", &[])]), 1);
        assert_eq!(count(&[("ppp", &[]), ("node/lns", &["ppp"]), ("new", &[])]), 1);
    }
}
