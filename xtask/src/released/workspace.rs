//! The library crates of a checkout, as its manifests and rustdoc describe them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use serde_json::Value;
use synod_test_cluster::command::{cargo, output, run};

use super::rustdoc::{Documents, list};

/// The flags with which `cargo semver-checks` itself runs rustdoc.
const RUSTDOC_FLAGS: &str = "-Z unstable-options --output-format=json --document-private-items \
                             --document-hidden-items --cap-lints=allow";
/// The words with which the first paragraphs of a crate say that only Synod's programs use it.
const NO_API: &str = "offers no API";

/// A library that can be published.
pub struct Library {
    pub offers_api: bool,
    /// Each feature, with what it enables.
    pub features: BTreeMap<String, Vec<String>>,
    dependencies: Vec<String>,
}

/// The libraries of a checkout, by the names of their packages.
pub fn libraries(checkout: &Path) -> anyhow::Result<BTreeMap<String, Library>> {
    let metadata = output(cargo("metadata --format-version 1 --no-deps").current_dir(checkout))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut libraries = BTreeMap::new();
    for package in list(&metadata["packages"]).filter(|package| package["publish"].is_null()) {
        let Some(target) = list(&package["targets"]).find(|target| target["kind"][0] == "lib") else {
            continue;
        };
        let shipped = list(&package["dependencies"]).filter(|dependency| dependency["kind"].is_null());
        let library = Library {
            offers_api: offers_api(&fs::read_to_string(text(&target["src_path"]))?),
            features: serde_json::from_value(package["features"].clone())?,
            dependencies: shipped.map(|dependency| text(&dependency["name"])).collect(),
        };
        libraries.insert(text(&package["name"]), library);
    }
    Ok(libraries)
}

fn offers_api(root_module: &str) -> bool {
    let head = root_module.lines().map_while(|line| line.strip_prefix("//!"));
    !head.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ").contains(NO_API)
}

/// Runs rustdoc on the `wanted` libraries, and on the others that they depend on.
pub fn document(
    checkout: &Path,
    target: &Path,
    libraries: &BTreeMap<String, Library>,
    wanted: &[String],
) -> anyhow::Result<Documents> {
    let (mut names, mut next) = (BTreeSet::new(), Vec::from_iter(wanted));
    while let Some(name) = next.pop() {
        if let Some(library) = libraries.get(name).filter(|_| names.insert(name)) {
            next.extend(&library.dependencies);
        }
    }
    let mut documents = BTreeMap::new();
    if names.is_empty() {
        return Ok(Documents::new(documents));
    }
    let mut command = cargo("doc --lib --no-deps --all-features");
    command.args(names.iter().flat_map(|name| ["--package", name])).current_dir(checkout);
    // A stable toolchain writes JSON only with the first variable.
    run(command
        .env("RUSTC_BOOTSTRAP", "1")
        .env("RUSTDOCFLAGS", RUSTDOC_FLAGS)
        .env("CARGO_TARGET_DIR", target))?;
    for name in names.iter().map(|name| name.replace('-', "_")) {
        let file = target.join(format!("doc/{name}.json"));
        let bytes = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        documents.insert(name, serde_json::from_slice(&bytes)?);
    }
    Ok(Documents::new(documents))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_says_in_its_documentation_that_it_offers_no_api() {
        assert!(!offers_api("//! It only serves the program, and offers\n//! no API.\n"));
        assert!(offers_api("//! A library.\n\n/// This module offers no API.\npub mod a;\n"));
    }
}
