//! Module documentation: every module has some, and that of a mechanism has all sections. The
//! README of the crate of protocols lists the first paragraph of each mechanism.

use crate::generated::fill;
use crate::source::{Finding, Source};

const MECHANISMS: &str = "crates/protocols/src/";
/// The shortest documentation of a module, in characters.
const HEAD_CHARACTERS_MIN: usize = 20;
/// The sections of a mechanism's documentation, each with the words that its heading may contain.
const SECTIONS: &[(&str, &[&str])] = &[
    ("the rules", &["rule", "how it works", "algorithm"]),
    ("what is guaranteed", &["guarantee", "promise"]),
    ("what is assumed", &["assume", "assumption", "needs"]),
    ("what it costs", &["cost"]),
    ("what is left out", &["left out", "limits"]),
];

/// Finds modules without documentation.
pub fn missing_heads(source: &Source) -> Vec<Finding> {
    if !source.is_rust() || head(source).chars().count() >= HEAD_CHARACTERS_MIN {
        return Vec::new();
    }
    vec![source.finding(0, "no `//!` at the head: say what problem this module solves, by which rules")]
}

/// Finds mechanisms, the folders and files of a family in the crate of protocols, whose
/// documentation lacks a section.
pub fn missing_sections(source: &Source) -> Vec<Finding> {
    if !is_mechanism(&source.path) {
        return Vec::new();
    }
    let headings: Vec<String> = head(source)
        .lines()
        .filter(|line| line.trim_start().starts_with('#'))
        .map(str::to_lowercase)
        .collect();
    let is_missing =
        |words: &[&str]| !words.iter().any(|word| headings.iter().any(|line| line.contains(word)));
    let missing: Vec<&str> =
        SECTIONS.iter().filter(|(_, words)| is_missing(words)).map(|(section, _)| *section).collect();
    if missing.is_empty() {
        return Vec::new();
    }
    let advice = format!("the essay of this mechanism needs a heading for: {}", missing.join(", "));
    vec![source.finding(0, advice)]
}

/// Generates the table of mechanisms in the README of their crate.
pub fn list_mechanisms(page: &str, sources: &[Source]) -> Result<String, String> {
    let row = |source: &Source| {
        let module =
            source.path.trim_start_matches(MECHANISMS).trim_end_matches(".rs").trim_end_matches("/mod");
        let summary = head(source).split("\n\n").next().unwrap_or_default().replace('\n', " ");
        format!("| `{}` | {summary} |\n", module.replace('/', "::"))
    };
    let rows: String = sources.iter().filter(|source| is_mechanism(&source.path)).map(row).collect();
    fill(page, |_| format!("| module | summary |\n|---|---|\n{rows}"))
}

/// `crates/protocols/src/<family>/<mechanism>/mod.rs`, or `<mechanism>.rs` directly in a family.
fn is_mechanism(path: &str) -> bool {
    let Some(inner) = path.strip_prefix(MECHANISMS) else { return false };
    match inner.split('/').collect::<Vec<_>>()[..] {
        [_family, file] => !matches!(file, "mod.rs" | "describe.rs"),
        [_family, _mechanism, file] => file == "mod.rs",
        _ => false,
    }
}

/// The text of the `//!` lines at the top of a file.
fn head(source: &Source) -> String {
    let lines = source.text.lines().map_while(|line| line.strip_prefix("//!"));
    lines.map(|line| line.strip_prefix(' ').unwrap_or(line)).collect::<Vec<_>>().join("\n")
}

#[test]
fn missing_heads_are_found() {
    for text in ["fn a() {}", "//! Stub.\n", "/// Of the item.\nfn a() {}"] {
        assert_eq!(missing_heads(&Source::new("a.rs", text)).len(), 1, "{text}");
    }
    assert_eq!(missing_heads(&Source::new("a.rs", "//! What is done here, and why.\n")), []);
    assert_eq!(missing_heads(&Source::new("a.md", "anything")), []);
}

#[test]
fn missing_sections_are_found() {
    let path = "crates/protocols/src/consensus/raft/mod.rs";
    let complete =
        "//! Order.\n//! # Rules\n//! # Guarantees\n//! # Assumptions\n//! # Costs\n//! # Left out\n";
    assert_eq!(missing_sections(&Source::new(path, complete)), []);
    for line in complete.lines().skip(1) {
        assert_eq!(missing_sections(&Source::new(path, &complete.replace(line, "//!"))).len(), 1, "{line}");
    }
    assert_eq!(missing_sections(&Source::new("crates/protocols/src/consensus/raft/log.rs", "//! x")), []);
    assert_eq!(missing_sections(&Source::new("crates/protocols/src/clocks/lamport.rs", "//! x")).len(), 1);
}
