//! Compares the public API of the library crates with `cargo semver-checks`.
//!
//! It compares what rustdoc knows of both versions and reports whatever breaks a program written
//! against the older one: removed functions, types and fields, new fields of structs that others
//! build, new variants of enums that others match, new methods that others must write. It does not
//! notice that a type in a signature has changed. An item is compared at every path that users
//! have for it, whichever crate defines it (`rustdoc.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use synod_test_cluster::command::cargo;
use synod_test_cluster::{released, repository};

use super::new_types;
use super::rustdoc::Documents;
use super::workspace::{self, Library};
use crate::needs::{self, SEMVER_CHECKS};

/// Released packages that offer no API, although their documentation did not say so.
const LEFT_OUT: [&str; 2] = ["synod", "synod-load"];

/// The result of a comparison.
pub struct Comparison {
    /// The breaking changes, as `rule: item`.
    pub broken: BTreeSet<String>,
    /// The new types that lack `#[non_exhaustive]`.
    pub exhaustive: Vec<String>,
}

/// The libraries of one checkout.
struct Version {
    libraries: BTreeMap<String, Library>,
    documents: Documents,
}

/// Compares these packages, or all if there are none, with those of every release.
///
/// Where the newest release already differs from an older one, as with a new field of a struct that
/// programs build, no version can match both. The newest one counts then.
pub fn compare(packages: &[String]) -> anyhow::Result<Comparison> {
    needs::provide(&[SEMVER_CHECKS])?;
    let (last, older) = released::COMMITS.split_last().context("there is no release")?;
    let source = released::source(last)?;
    let packages =
        chosen(&workspace::libraries(&source)?, &workspace::libraries(repository::root())?, packages)?;
    // Each checkout needs a build folder of its own: cargo would take one's crates for the other's.
    let target = source.with_file_name("today.rustdoc");
    let load = |checkout: &Path, target: &Path| -> anyhow::Result<Version> {
        let libraries = workspace::libraries(checkout)?;
        Ok(Version { documents: workspace::document(checkout, target, &libraries, &packages)?, libraries })
    };
    let (newest, today) =
        (load(&source, &source.with_extension("rustdoc"))?, load(repository::root(), &target)?);
    println!("comparing the crates with those of {last}");
    let mut broken = breaks(&newest, &today, &packages, &target)?;
    for commit in older {
        println!("comparing the crates with those of {commit}");
        let source = released::source(commit)?;
        let old = load(&source, &source.with_extension("rustdoc"))?;
        let shipped = breaks(&old, &newest, &packages, &target)?;
        for finding in breaks(&old, &today, &packages, &target)? {
            if shipped.contains(&finding) {
                println!("  already so in {last:.7}: {finding}");
            } else {
                broken.insert(finding);
            }
        }
    }
    let exhaustive = new_types::exhaustive(&newest.documents, &today.documents, &packages);
    Ok(Comparison { broken, exhaustive })
}

/// The breaking changes between two versions. `folder` takes the tool's input.
fn breaks(
    old: &Version,
    new: &Version,
    packages: &[String],
    folder: &Path,
) -> anyhow::Result<BTreeSet<String>> {
    let mut broken = BTreeSet::new();
    for package in packages {
        match (old.documents.completed(package), new.documents.completed(package)) {
            (None, _) => {}
            (Some(_), None) => broken.extend([format!("crate_missing: {package}")]),
            (Some(before), Some(after)) => {
                let [was, is] = [old, new].map(|version| &version.libraries[package].features);
                broken.extend(lost_features(package, was, is));
                broken.extend(changes(&before, &after, folder)?);
            }
        }
    }
    Ok(broken)
}

/// The packages to compare. What a release has said about a crate counts.
fn chosen(
    old: &BTreeMap<String, Library>,
    new: &BTreeMap<String, Library>,
    named: &[String],
) -> anyhow::Result<Vec<String>> {
    let all = old.iter().chain(new.iter().filter(|(name, _)| !old.contains_key(*name)));
    let all = all.filter(|(name, library)| library.offers_api && !LEFT_OUT.contains(&name.as_str()));
    let all: Vec<String> = all.map(|(name, _)| name.clone()).collect();
    for name in named {
        ensure!(all.contains(name), "expected one of {}, found {name}", all.join(", "));
    }
    Ok(if named.is_empty() { all } else { named.to_vec() })
}

/// The features that are gone, or no longer enable another. Rustdoc knows nothing of them.
fn lost_features(
    package: &str,
    old: &BTreeMap<String, Vec<String>>,
    new: &BTreeMap<String, Vec<String>>,
) -> Vec<String> {
    let is_kept = |feature: &String, enabled: &[String]| {
        let mut own = enabled.iter().filter(|other| old.contains_key(*other));
        new.get(feature).is_some_and(|now| own.all(|other| now.contains(other)))
    };
    let lost = old.iter().filter(|(feature, enabled)| !is_kept(feature, enabled));
    lost.map(|(feature, _)| format!("feature_changed: {package}/{feature}")).collect()
}

/// The breaking changes between two documents, which are passed to the tool as files in `folder`.
fn changes(before: &Value, today: &Value, folder: &Path) -> anyhow::Result<Vec<String>> {
    let mut command = cargo("semver-checks --release-type minor --color never");
    for (name, document) in [("baseline", before), ("current", today)] {
        let file = folder.join(format!("{name}.json"));
        fs::write(&file, serde_json::to_vec(document)?)?;
        command.arg(format!("--{name}-rustdoc")).arg(file);
    }
    let output = command.output().context("cargo does not run")?;
    let (said, progress) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let findings = parse(&said);
    ensure!(
        output.status.success() || !findings.is_empty(),
        "the crates cannot be compared:\n{progress}\n{said}"
    );
    Ok(findings)
}

/// The findings in the tool's output.
fn parse(said: &str) -> Vec<String> {
    let mut findings = Vec::new();
    let (mut rule, mut lists) = (String::new(), false);
    for line in said.lines() {
        if let Some(rest) = line.strip_prefix("--- failure ") {
            rule = rest.split(':').next().unwrap_or_default().to_owned();
            lists = false;
        } else if line == "Failed in:" {
            lists = true;
        } else if lists && line.starts_with("  ") {
            // The location changes from version to version; the item does not.
            let item = line.trim().rsplit_once(" in ").map_or(line.trim(), |(item, _)| item);
            findings.push(format!("{rule}: {item}"));
        } else {
            lists = false;
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_read_without_their_places() {
        let said = "\n--- failure enum_variant_added: enum variant added on exhaustive enum ---\n\nDescription:\nA publicly \
                    visible enum\n        ref: https://doc\n\nFailed in:\n  variant Message:Probe in \
                    lib/protocols/src/a.rs:12\n  variant Message:Ask in crates/a.rs:13\n";
        let expected =
            ["enum_variant_added: variant Message:Probe", "enum_variant_added: variant Message:Ask"];
        assert_eq!(parse(said), expected);
    }

    #[test]
    fn a_feature_must_stay_and_enable_the_same_features() {
        let features = |value| serde_json::from_value(value).unwrap();
        let old = features(serde_json::json!({"default": ["disk"], "disk": ["dep:fjall"], "gone": []}));
        let new = features(serde_json::json!({"default": [], "disk": []}));
        assert_eq!(lost_features("a", &old, &new), ["feature_changed: a/default", "feature_changed: a/gone"]);
    }
}
