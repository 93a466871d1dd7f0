//! The licences and notices of the crates that the program is built from.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use serde_json::Value;
use synod_test_cluster::command::{cargo, output, words};
use synod_test_cluster::repository;

use super::architecture::Architecture;

/// Each distinct text once, after the crates that have it in the program for this architecture.
pub fn text(architecture: Architecture) -> anyhow::Result<String> {
    let ask = |arguments: &str| output(cargo(arguments).current_dir(repository::root()));
    let tree = ask(&format!(
        "tree --locked --package synod --edges normal,no-proc-macro --prefix none \
         --target {}-unknown-linux-gnu",
        architecture.machine()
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
            found.push(format!("The package has no licence file. Its authors are {}.\n", package["authors"]));
        }
        for text in found {
            texts.entry(text).or_default().insert(format!("{name} ({})\n", field("license")));
        }
    }
    let section = |(text, names)| format!("\n{}\n{}\n{text}", "=".repeat(80), String::from_iter(names));
    Ok("The program synod contains these crates, under the terms below each list.\n".to_owned()
        + &texts.into_iter().map(section).collect::<String>())
}

/// Code that a crate bundles, such as a C library, has its own files in a subfolder.
fn notices_in(folder: &Path) -> anyhow::Result<Vec<String>> {
    let names = "( -iname licen[cs]e* -o -iname copying* -o -iname copyright* -o -iname notice* )";
    let mut find = words(&format!("find . -type f {names} ! -name *.rs"));
    let read = |name| Ok(String::from_utf8_lossy(&fs::read(folder.join(name))?).into_owned());
    output(find.current_dir(folder))?.lines().map(read).collect()
}
