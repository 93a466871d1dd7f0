//! Compares the public API of the library crates with `cargo semver-checks`.
//!
//! It compares what rustdoc knows of both versions and reports whatever breaks a program written
//! against the older one: removed functions, types and fields, new fields of structs that others
//! build, new variants of enums that others match, new methods that others must write. It does not
//! notice that a type in a signature has changed.

use std::path::Path;

use anyhow::{Context as _, ensure};
use synod_harness::command::{cargo, output, run};

/// The version must support the rustdoc format of the toolchain.
const TOOL: &str = "cargo-semver-checks@0.51.0";
/// Packages that no other program uses, or that no released version had.
const LEFT_OUT: [&str; 6] = ["synod", "synod-api", "synod-load", "synod-harness", "synod-torture", "xtask"];

/// The breaking changes since the released version, as `rule: item`.
pub fn broken(released: &Path) -> anyhow::Result<Vec<String>> {
    if output(&mut cargo("semver-checks --version")).is_err() {
        println!("installing {TOOL}, which takes some minutes");
        run(cargo("install --locked --no-default-features").arg(TOOL))?;
    }
    let mut command = cargo("semver-checks --workspace --release-type minor --color never");
    command.args(LEFT_OUT.iter().flat_map(|name| ["--exclude", name]));
    command.arg("--baseline-root").arg(released);
    let output = command.output().context("cargo does not run")?;
    let (said, progress) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let mut findings = parse(&said);
    ensure!(
        output.status.success() || !findings.is_empty(),
        "the crates cannot be compared:\n{progress}\n{said}"
    );
    // These are exported from synod-api, and the tool does not follow exports to other crates.
    findings.retain(|finding| !finding.contains("synod_server::proto::"));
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
                    crates/protocols/src/a.rs:12\n  variant Message:Ask in crates/a.rs:13\n";
        let expected =
            ["enum_variant_added: variant Message:Probe", "enum_variant_added: variant Message:Ask"];
        assert_eq!(parse(said), expected);
    }
}
