//! Generates the image's software bill of materials (SBOM) in CycloneDX format: the crates in the binary, and
//! the Debian packages of all other files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_host::Result;
use holdfast_host::command::run;
use serde_json::{Value, json};

use crate::package::licences::Package;

/// Returns the SBOM for the binary's crates and for the `files` copied from the build host.
pub(super) fn generate(libraries: &[Package], files: &[PathBuf]) -> Result<String> {
    let crates = libraries.iter().map(|library| {
        let (name, version) = (&library.name, &library.version);
        let licence = library.license.as_deref().unwrap_or_default();
        json!({
            "type": "library",
            "name": name,
            "version": version,
            "purl": format!("pkg:cargo/{name}@{version}"),
            "licenses": [{ "expression": licence.replace('/', " OR ") }],
        })
    });
    let packages: BTreeSet<String> = files.iter().map(|file| owning_package(file)).collect::<Result<_>>()?;
    let packages: Vec<Value> =
        packages.iter().map(|package| debian_component(package)).collect::<Result<_>>()?;
    let bill = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "component": {
            "type": "application",
            "name": "holdfast",
            "version": env!("CARGO_PKG_VERSION"),
            "licenses": [{ "expression": "Apache-2.0" }],
        } },
        "components": crates.chain(packages).collect::<Vec<_>>(),
    });
    Ok(format!("{bill:#}\n"))
}

/// Returns the Debian package that owns a file. It searches by file name only, because dpkg lists some files
/// of `/usr/lib` under `/lib`.
fn owning_package(file: &Path) -> Result<String> {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let output = run(Command::new("dpkg-query").args(["--search", &format!("*/{name}")]))?;
    Ok(first_owner(&output).unwrap_or_default().to_owned())
}

/// Parses the output of `dpkg-query --search`. Debian 13 diverts some libraries, which adds lines of prose.
fn first_owner(output: &str) -> Option<&str> {
    let mut names = output.lines().filter_map(|line| line.split([':', ',']).next());
    names.find(|name| !name.contains(' '))
}

fn debian_component(package: &str) -> Result<Value> {
    let version = run(Command::new("dpkg-query").args(["--show", "--showformat=${Version}\n", package]))?;
    let version = version.lines().next().unwrap_or_default().to_owned();
    Ok(json!({
        "type": "library",
        "name": package,
        "version": version,
        "purl": format!("pkg:deb/debian/{package}@{version}"),
    }))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_diversion_is_not_an_owner() {
        let output = "diversion by libreadline8t64 from: /lib/libreadline.so.8\n\
                      libreadline8t64:amd64: /usr/lib/libreadline.so.8\n";
        assert_eq!(super::first_owner(output), Some("libreadline8t64"));
    }
}
