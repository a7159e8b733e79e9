//! Checks the licences of dependencies, and that no crate is used in several versions unless that is
//! unavoidable. Security advisories need network access; see CONTRIBUTING.md.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_host::toolchain;
use serde::Deserialize;
use spdx::{Expression, LicenseReq, ParseMode};

use super::{SuiteOutcome, TestRunContext};

/// Allowed licences. Users of Holdfast must keep all rights that Apache-2.0 grants.
const LICENCES: &[&str] = &[
    "Apache-2.0",
    "Apache-2.0 WITH LLVM-exception",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "ISC",
    "MIT",
    "Unicode-3.0",
    "Zlib",
];

/// Allowed older versions, as (crate, version prefix, what requires it). Any other duplicate would add build
/// time and code to trust.
const ALLOWED_DUPLICATES: &[(&str, &str, &str)] = &[
    ("bit-vec", "0.9", "nothing that is built"),
    ("foldhash", "0.1", "prost-build"),
    ("getrandom", "0.2", "ring"),
    ("hashbrown", "0.14", "dashmap"),
    ("hashbrown", "0.15", "prost-build"),
    ("itertools", "0.13", "criterion"),
    ("lock_api", "0.4", "actix, dashmap"),
    ("parking_lot", "0.12", "actix"),
    ("parking_lot_core", "0.9", "actix, dashmap"),
    ("rand", "0.8", "raft"),
    ("rand_core", "0.6", "raft"),
    ("smallvec", "1.", "actix, hyper"),
    ("syn", "2.", "actix, raft"),
    ("thiserror", "1.", "raft"),
    ("thiserror-impl", "1.", "raft"),
    ("unicode-width", "0.1", "protox"),
    ("untrusted", "0.7", "nothing that is built"),
];

/// The output of `cargo metadata`.
#[derive(Deserialize)]
struct CargoMetadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    license: Option<String>,
    /// `None` for the crates of this workspace.
    source: Option<String>,
}

pub(super) fn run(context: &TestRunContext) -> SuiteOutcome {
    let packages = toolchain::metadata::<CargoMetadata>(&context.workspace).map(|metadata| {
        let others = metadata.packages.into_iter();
        others.filter(|package| package.source.is_some()).collect::<Vec<_>>()
    });
    match packages {
        Err(error) => SuiteOutcome::single("cargo metadata", Err(error)),
        Ok(packages) => {
            let mut outcome = SuiteOutcome::default();
            outcome.add("licences", licences(&packages));
            outcome.add("one version of each crate", versions(&packages));
            outcome
        }
    }
}

fn licences(packages: &[Package]) -> Result<(), String> {
    let is_allowed = |licence: &LicenseReq| LICENCES.contains(&licence.to_string().as_str());
    let is_fine = |package: &&Package| {
        let text = package.license.as_deref().unwrap_or_default();
        Expression::parse_mode(text, ParseMode::LAX).is_ok_and(|licence| licence.evaluate(is_allowed))
    };
    let wrong = packages.iter().filter(|package| !is_fine(package));
    fail_if_any(wrong.map(|package| {
        let licence = package.license.as_deref().unwrap_or("none that is named");
        format!("{} {}: {licence}", package.name, package.version)
    }))
}

fn versions(packages: &[Package]) -> Result<(), String> {
    let mut all: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for package in packages {
        all.entry(&package.name).or_default().insert(&package.version);
    }
    let is_known = |name: &str, version: &str| {
        let mut known = ALLOWED_DUPLICATES.iter();
        known.any(|(earlier, begins, _)| *earlier == name && version.starts_with(begins))
    };
    let twice = all.iter().filter_map(|(name, versions)| {
        let unknown: Vec<&str> =
            versions.iter().filter(|version| !is_known(name, version)).copied().collect();
        (unknown.len() > 1).then(|| format!("{name}: {}", unknown.join(", ")))
    });
    let has = |name: &str, begins: &str| {
        let versions = all.get(name).into_iter().flatten();
        versions.clone().count() > 1 && versions.into_iter().any(|version| version.starts_with(begins))
    };
    let stale = ALLOWED_DUPLICATES.iter().filter(|(name, begins, _)| !has(name, begins));
    let stale = stale.map(|(name, begins, dependent)| {
        format!("{name} {begins} is no longer wanted by {dependent}: remove it from this list")
    });
    fail_if_any(twice.chain(stale))
}

fn fail_if_any(wrong: impl Iterator<Item = String>) -> Result<(), String> {
    let wrong: Vec<String> = wrong.collect();
    wrong.is_empty().ok_or_else(|| wrong.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(name: &str, version: &str, license: Option<&str>) -> Package {
        Package { name: name.into(), version: version.into(), license: license.map(Into::into), source: None }
    }

    #[test]
    fn licence_expression_operators_are_evaluated() {
        for (licence, is_fine) in [
            (Some("MIT/Apache-2.0"), true),
            (Some("GPL-3.0-only OR MIT"), true),
            (Some("GPL-3.0-only AND MIT"), false),
            (Some("AGPL-3.0"), false),
            (Some("Apache-2.0 WITH LLVM-exception"), true),
            (None, false),
        ] {
            let found = licences(&[package("a", "1.0.0", licence)]);
            assert_eq!(found.is_ok(), is_fine, "{licence:?}");
        }
    }

    #[test]
    fn duplicate_crates_and_stale_exceptions_are_reported() {
        let twice = [package("new", "1.0.0", None), package("new", "2.0.0", None)];
        let error = versions(&twice).expect_err("twice");
        assert!(error.contains("new: 1.0.0, 2.0.0"), "{error}");
        assert!(error.contains("no longer wanted"), "stale entries are reported: {error}");
    }
}
