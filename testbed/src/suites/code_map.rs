//! Compares the section "Code map" of ARCHITECTURE.md with the manifests: each crate has a row, and the row
//! names exactly the crates of this workspace that the crate depends on. The compiler enforces the manifests.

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
pub fn differences(workspace: &Path) -> Result<Vec<String>, String> {
    let page = fs::read_to_string(workspace.join(PAGE)).map_err(|error| format!("{PAGE}: {error}"))?;
    Ok(compare(&documented(&page), &actual(workspace)?))
}

fn compare(documented: &CrateDependencyMap, actual: &CrateDependencyMap) -> Vec<String> {
    let directories: BTreeSet<&String> = documented.keys().chain(actual.keys()).collect();
    let difference = |directory: &String| match (documented.get(directory), actual.get(directory)) {
        (None, _) => Some(format!("{PAGE} has no row for the crate {directory}")),
        (_, None) => Some(format!("{PAGE} has a row for {directory}, which is not a crate")),
        (Some(row), Some(uses)) => {
            (row != uses).then(|| format!("{directory} uses {uses:?}, but {PAGE} lists {row:?}"))
        }
    };
    directories.into_iter().filter_map(difference).collect()
}

fn documented(page: &str) -> CrateDependencyMap {
    let quoted =
        |cell: &str| -> BTreeSet<String> { cell.split('`').skip(1).step_by(2).map(str::to_owned).collect() };
    let row = |line: &str| match line.split(" | ").collect::<Vec<_>>()[..] {
        [directory, _, uses] => Some((quoted(directory).pop_first()?, quoted(uses))),
        _ => None,
    };
    let section = page.split("\n## ").find(|section| section.starts_with("Code map"));
    section.into_iter().flat_map(str::lines).filter_map(row).collect()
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

    const TEXT: &str = "# A\n## Code map\n\n| Crate | Contents | Uses |\n|---|---|---|\n| `ppp` | frames | nothing |\n\
                        | `node/lns` | tunnels, `pure` | `ppp` |\n\n## Next\n| `a` | b | `c` |\n";

    fn map(rows: &[(&str, &[&str])]) -> CrateDependencyMap {
        let names = |uses: &[&str]| uses.iter().map(|name| (*name).to_owned()).collect();
        rows.iter().map(|(directory, uses)| ((*directory).to_owned(), names(uses))).collect()
    }

    #[test]
    fn undocumented_or_stale_crates_and_dependencies_are_reported() {
        let count = |actual: &[(&str, &[&str])]| compare(&documented(TEXT), &map(actual)).len();
        assert_eq!(count(&[("ppp", &[]), ("node/lns", &["ppp"])]), 0);
        assert_eq!(count(&[("ppp", &["lns"]), ("node/lns", &[])]), 2);
        assert_eq!(count(&[("ppp", &[])]), 1);
        assert_eq!(count(&[("ppp", &[]), ("node/lns", &["ppp"]), ("new", &[])]), 1);
    }
}
