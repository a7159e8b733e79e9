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
pub fn generate(libraries: &[Package], files: &[PathBuf]) -> Result<String> {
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
    let packages: BTreeSet<String> = files
        .iter()
        .map(|file| owning_package(file))
        .collect::<Result<_>>()?;
    let packages: Vec<Value> = packages
        .iter()
        .map(|package| debian_component(package))
        .collect::<Result<_>>()?;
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
    let package = output
        .lines()
        .next()
        .and_then(|line| line.split([':', ',']).next());
    Ok(package.unwrap_or_default().to_owned())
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
