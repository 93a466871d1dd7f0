//! Phrases that a reader cannot follow: references to a text that is not available, clauses that
//! begin with "who" and have no noun, and comments that lean on the one before.

use crate::source::{Finding, Source};

/// The phrase is split so that this file does not contain it.
const UNAVAILABLE: &str = concat!("the sur", "vey");
/// The starts of a clause with "who" as its subject. Only a question may begin like that.
const HEADLESS: &[&str] = &["\nWho ", ". Who ", "- Who ", "| Who ", "; who ", "For who "];
/// The folders whose comments must stand alone: the database, and the libraries that it and
/// students use most.
const READ_MOST: &[&str] = &[
    "database/",
    "lib/guard/",
    "lib/protocols/",
    "lib/raft/",
    "lib/replicated/",
    "lib/run/",
    "lib/storage/",
];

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

/// A reader of the API pages, or of a search's result, does not see the comment before.
pub fn leaning_comments(source: &Source) -> Vec<Finding> {
    if source.is_markdown() || !READ_MOST.iter().any(|folder| source.path.starts_with(folder)) {
        return Vec::new();
    }
    let begins_comment = |at: usize| {
        let mut earlier_lines = source.text[..at].rsplit('\n').skip(1);
        !earlier_lines.next().is_some_and(|line| line.trim_start().starts_with("//"))
    };
    let found = source.text.match_indices("// The same").map(|(at, _)| at);
    found.filter(|at| begins_comment(*at)).map(|at| source.finding(at, "say what this item is")).collect()
}

#[test]
fn a_comment_that_leans_on_another_is_found() {
    let of = |text: &str| leaning_comments(&Source::new("database/a.rs", text)).len();
    assert_eq!(of("fn a() {}\n/// The same for b.\nfn b() {}"), 1);
    assert_eq!(of("/// It sorts the keys.\n/// The same keys give the same order.\nfn b() {}"), 0);
}

#[test]
fn unclear_phrases_are_found() {
    assert_eq!(unavailable_sources(&Source::new("a.rs", &format!("// As {UNAVAILABLE} says."))).len(), 1);
    let of = |text: &str| headless_clauses(&Source::new("a.md", text)).len();
    assert_eq!(of("It waits. Who cancels is cut off; who waits is served."), 2);
    assert_eq!(of("It waits. Who leads? A user who asks is served."), 0);
}
