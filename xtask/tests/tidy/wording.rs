//! Phrases that a reader cannot follow: references to a text that is not available, and clauses
//! that begin with "who" and have no noun.

use crate::source::{Finding, Source};

/// The phrase is split so that this file does not contain it.
const UNAVAILABLE: &str = concat!("the sur", "vey");
/// The starts of a clause with "who" as its subject. Only a question may begin like that.
const HEADLESS: &[&str] = &["\nWho ", ". Who ", "- Who ", "| Who ", "; who ", "For who "];

pub fn unavailable_sources(source: &Source) -> Vec<Finding> {
    let text = source.text.to_ascii_lowercase();
    let found = text.match_indices(UNAVAILABLE);
    found.map(|(at, _)| source.finding(at, "no reader has this text: name the topic or the paper")).collect()
}

pub fn headless_clauses(source: &Source) -> Vec<Finding> {
    if !source.is_markdown() {
        return Vec::new();
    }
    let is_question = |at: usize| source.text[at + 1..].matches(['.', '?', '|']).next() == Some("?");
    let found = HEADLESS.iter().flat_map(|start| source.text.match_indices(start));
    found
        .filter(|(at, _)| !is_question(*at))
        .map(|(at, _)| source.finding(at + 1, "begin with a noun, as in \"A client that …\""))
        .collect()
}

#[test]
fn unclear_phrases_are_found() {
    assert_eq!(unavailable_sources(&Source::new("a.rs", &format!("// As {UNAVAILABLE} says."))).len(), 1);
    let of = |text: &str| headless_clauses(&Source::new("a.md", text)).len();
    assert_eq!(of("It waits. Who cancels is cut off; who waits is served."), 2);
    assert_eq!(of("It waits. Who leads? A user who asks is served."), 0);
}
