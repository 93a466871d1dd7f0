//! Module documentation: every module has some, and that of a mechanism has all sections. The
//! README of the crate of protocols lists the first paragraph of each mechanism.

use crate::generated::fill;
use crate::source::{Finding, Source};

const MECHANISMS: &str = "lib/protocols/src/";
/// The mechanisms that the crate of protocols re-exports: the file with the essay, and the module.
const RE_EXPORTED: &[(&str, &str)] = &[
    ("lib/raft/src/lib.rs", "consensus::raft"),
    ("lib/raft/src/replicated_log/mod.rs", "consensus::replicated_log"),
];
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
    if mechanism(&source.path).is_none() {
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
        let module = mechanism(&source.path)?;
        let summary = head(source).split("\n\n").next().unwrap_or_default().replace('\n', " ");
        Some(format!("| `{module}` | {summary} |\n"))
    };
    let mut rows: Vec<String> = sources.iter().filter_map(row).collect();
    rows.sort();
    let rows = rows.concat();
    fill(page, |_| format!("| module | summary |\n|---|---|\n{rows}"))
}

/// The module of the mechanism whose essay is in this file:
/// `lib/protocols/src/<family>/<mechanism>/mod.rs`, or `<mechanism>.rs` directly in a family.
fn mechanism(path: &str) -> Option<String> {
    if let Some((_, module)) = RE_EXPORTED.iter().find(|(file, _)| *file == path) {
        return Some((*module).to_owned());
    }
    match path.strip_prefix(MECHANISMS)?.trim_end_matches(".rs").split('/').collect::<Vec<_>>()[..] {
        [_, "mod" | "describe"] | ["released" | "fields" | "pictures", ..] => None,
        [family, mechanism] | [family, mechanism, "mod"] => Some(format!("{family}::{mechanism}")),
        _ => None,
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
    let path = "lib/protocols/src/consensus/paxos/mod.rs";
    let complete =
        "//! Order.\n//! # Rules\n//! # Guarantees\n//! # Assumptions\n//! # Costs\n//! # Left out\n";
    assert_eq!(missing_sections(&Source::new(path, complete)), []);
    for line in complete.lines().skip(1) {
        assert_eq!(missing_sections(&Source::new(path, &complete.replace(line, "//!"))).len(), 1, "{line}");
    }
    assert_eq!(missing_sections(&Source::new("lib/protocols/src/consensus/paxos/log.rs", "//! x")), []);
    assert_eq!(missing_sections(&Source::new("lib/raft/src/lib.rs", "//! x")).len(), 1);
    assert_eq!(missing_sections(&Source::new("lib/protocols/src/clocks/lamport.rs", "//! x")).len(), 1);
}
