//! Each release has a version of its own, and the workspace has a new one.
//!
//! A release is registered by its commit in a list of the test cluster. The table of versions in
//! the page on upgrading gives it its version.

use crate::source::{Finding, Source};

const RELEASES: &str = "test/test-cluster/src/released.rs";
const PAGE: &str = "docs/operate/upgrading.md";
const MANIFEST: &str = "Cargo.toml";
/// Stands in the table for the commit of the version that is not released yet.
const UNRELEASED: &str = "this version";

/// Finds releases without a version, versions that are used twice, and a table that disagrees with
/// the workspace.
pub fn ambiguous_versions(sources: &[Source]) -> Vec<Finding> {
    let file = |path| sources.iter().find(|source| source.path == path).expect(path);
    let (page, manifest) = (file(PAGE), file(MANIFEST));
    let table: toml::Table = manifest.text.parse().expect("the manifest is TOML");
    let current = table["workspace"]["package"]["version"].as_str().expect("the workspace has a version");
    let mut findings = Vec::new();
    let mut taken = vec![current];
    for commit in file(RELEASES).text.split('"').filter_map(short_commit) {
        match version_of(page, &format!("`{commit}`")) {
            None => {
                findings.push(page.finding(0, format!("add the release {commit} to the table of versions")))
            }
            Some(version) if version == current => {
                findings.push(
                    manifest.finding(0, format!("{current} is the release {commit}: raise the version")),
                );
            }
            Some(version) if taken.contains(&version) => {
                findings
                    .push(page.finding(0, format!("{version} is taken: give {commit} a version of its own")));
            }
            Some(version) => taken.push(version),
        }
    }
    if version_of(page, UNRELEASED) != Some(current) {
        findings.push(page.finding(0, format!("the table of versions needs {current} as \"{UNRELEASED}\"")));
    }
    findings
}

fn short_commit(text: &str) -> Option<&str> {
    (text.len() == 40 && text.chars().all(|c| c.is_ascii_hexdigit())).then(|| &text[..7])
}

/// The first cell of the row whose last cell is `commit`, if that is a version.
fn version_of<'a>(page: &'a Source, commit: &str) -> Option<&'a str> {
    let row = page.text.lines().find(|line| line.ends_with(&format!("| {commit} |")))?;
    let version = row.split('|').nth(1)?.trim();
    version.split('.').all(|number| number.parse::<u32>().is_ok()).then_some(version)
}

#[test]
fn ambiguous_versions_are_found() {
    let places = |[first, second, unreleased, workspace]: [&str; 4]| -> Vec<String> {
        let table =
            format!("| {first} | `aaaaaaa` |\n| {second} | `bbbbbbb` |\n| {unreleased} | {UNRELEASED} |\n");
        let sources = [
            Source::new(RELEASES, &format!("{:?}", ["a", "b"].map(|digit| digit.repeat(40)))),
            Source::new(PAGE, &table),
            Source::new(MANIFEST, &format!("[workspace.package]\nversion = \"{workspace}\"\n")),
        ];
        ambiguous_versions(&sources).into_iter().map(|finding| finding.location).collect()
    };
    assert_eq!(places(["0.1.0", "0.1.1", "0.1.2", "0.1.2"]), [""; 0]);
    assert_eq!(places(["0.1.0", "second release", "0.1.2", "0.1.2"]), ["docs/operate/upgrading.md:1"]);
    assert_eq!(places(["0.1.0", "0.1.0", "0.1.2", "0.1.2"]), ["docs/operate/upgrading.md:1"]);
    assert_eq!(places(["0.1.0", "0.1.1", "0.1.1", "0.1.1"]), ["Cargo.toml:1"]);
    assert_eq!(places(["0.1.0", "0.1.1", "0.1.2", "0.1.3"]), ["docs/operate/upgrading.md:1"]);
}
