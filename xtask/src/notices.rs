//! The licences and notices of the crates that the program and the site are built from.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, bail};
use serde_json::Value;
use synod_test_cluster::command::{cargo, output, words};
use synod_test_cluster::repository;

const MIT: &str = include_str!("../../LICENSE-MIT");
/// The words with which the terms of that licence begin, after our own copyright.
const MIT_TERMS_START: &str = "Permission is hereby granted";

/// Each distinct text once, after the crates that have it in a `package` that is built for a
/// `target`. `product` names the result at the beginning of a sentence.
pub fn text(product: &str, package: &str, target: &str) -> anyhow::Result<String> {
    let ask = |arguments: &str| output(cargo(arguments).current_dir(repository::root()));
    let tree = ask(&format!(
        "tree --locked --package {package} --edges normal,no-proc-macro --prefix none --target {target}"
    ))?;
    let linked = BTreeSet::from_iter(tree.lines().map(|line| line.trim_end_matches(" (*)")));
    let metadata: Value = serde_json::from_str(&ask("metadata --locked --format-version 1")?)?;
    let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for package in metadata["packages"].as_array().context("cargo lists no packages")? {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        // Our own crates are listed with their paths, so they do not match.
        let name = format!("{} v{}", field("name"), field("version"));
        if !linked.contains(name.as_str()) {
            continue;
        }
        let mut found = notices_in(Path::new(field("manifest_path")).parent().context("a folder")?)?;
        if found.is_empty() {
            found.push(standard_terms(package)?);
        }
        for text in found {
            texts.entry(text).or_default().insert(format!("{name} ({})\n", field("license")));
        }
    }
    let section = |(text, names)| format!("\n{}\n{}\n{text}", "=".repeat(80), String::from_iter(names));
    Ok(format!("{product} contains these crates, under the terms below each list.\n")
        + &texts.into_iter().map(section).collect::<String>())
}

/// The terms of a package that names its licence, but has no file with it.
fn standard_terms(package: &Value) -> anyhow::Result<String> {
    let name = package["name"].as_str().unwrap_or_default();
    let licence = package["license"].as_str().unwrap_or_default();
    let authors =
        Vec::from_iter(package["authors"].as_array().into_iter().flatten().filter_map(Value::as_str));
    let holders = if authors.is_empty() { format!("the authors of {name}") } else { authors.join(", ") };

    let mut choices = licence.split(" OR ").flat_map(|choice| choice.split('/'));
    let terms = if choices.any(|choice| choice == "MIT") {
        &MIT[MIT.find(MIT_TERMS_START).context("LICENSE-MIT has no terms")?..]
    } else if licence == "0BSD" {
        "This licence asks for no notice.\n"
    } else {
        bail!("{name} has no licence file; add the terms of `{licence}` to xtask/src/notices.rs")
    };
    Ok(format!("Copyright (c) {holders}\n\n{terms}"))
}

/// Code that a crate bundles, such as a C library, has its own files in a subfolder.
fn notices_in(folder: &Path) -> anyhow::Result<Vec<String>> {
    let names = "( -iname *licen[cs]e* -o -iname copying* -o -iname copyright* -o -iname notice* )";
    let mut find = words(&format!("find . -type f {names} ! -name *.rs"));
    let read = |name| Ok(String::from_utf8_lossy(&fs::read(folder.join(name))?).into_owned());
    output(find.current_dir(folder))?.lines().map(read).collect()
}

#[test]
fn a_package_without_a_licence_file_gets_the_standard_terms() -> anyhow::Result<()> {
    let package = |licence| serde_json::json!({ "name": "tee", "license": licence, "authors": [] });
    let terms = standard_terms(&package("Apache-2.0/MIT"))?;
    assert!(terms.starts_with("Copyright (c) the authors of tee\n\nPermission is hereby granted"), "{terms}");
    assert!(standard_terms(&package("MIT AND Zlib")).is_err());
    Ok(())
}
