//! The manual's figures and sessions can be checked: a ratio is the quotient of the figures beside
//! it, and a test reads each page that shows a session.

use crate::source::{Finding, Source};

/// Finds cells of the form `a / b (r)` in which `r` is not `a / b`, whatever the rounding was.
pub fn wrong_ratios(source: &Source) -> Vec<Finding> {
    let is_wrong = |cell: &str| {
        let (ours, rest) = cell.trim().split_once(" / ")?;
        let (theirs, ratio) = rest.strip_suffix(')')?.split_once(" (")?;
        let [ours, theirs, ratio] = [range(ours)?, range(theirs)?, range(ratio)?];
        Some(ours.0 / theirs.1 > ratio.1 || ours.1 / theirs.0 < ratio.0)
    };
    let cells = source.text.match_indices('|').filter(|_| source.is_markdown());
    cells
        .filter(|(at, _)| source.text[at + 1..].split('|').next().and_then(is_wrong) == Some(true))
        .map(|(at, _)| {
            source.finding(at, "the ratio is not the quotient of its figures: take all three from one round")
        })
        .collect()
}

/// The least and the greatest number that are rounded to this text.
fn range(text: &str) -> Option<(f64, f64)> {
    let number: f64 = text.replace(',', "").parse().ok()?;
    let half = 0.5 / 10_f64.powi(text.split_once('.').map_or(0, |(_, decimals)| decimals.len() as i32));
    Some(((number - half).max(0.0), number + half))
}

/// Finds pages with a session that no Rust file names.
pub fn unchecked_sessions(sources: &[Source]) -> Vec<Finding> {
    let is_named = |page: &Source| {
        let mut code =
            sources.iter().filter(|source| source.path.ends_with(".rs") && !source.path.contains("/tidy/"));
        code.any(|source| source.text.contains(&format!("\"{}\"", page.path)))
    };
    let advice = "compare this session with the program, by `synod_test_support::manual`";
    let pages = sources.iter().filter(|source| source.is_markdown());
    pages
        .filter_map(|page| {
            Some(page.finding(page.text.find("\n$ ").filter(|_| !is_named(page))? + 1, advice))
        })
        .collect()
}

#[test]
fn a_wrong_ratio_and_an_unchecked_session_are_found() {
    let wrong = |cell: &str| wrong_ratios(&Source::new("a.md", &format!("| put | {cell} |"))).len();
    assert_eq!(
        ["15261 / 8480 (2.20)", "15261 / 8480 (1.80)", "9 / 44 (0.21)", "2 / 3"].map(wrong),
        [1, 0, 0, 0]
    );
    let sources = ["a.md", "b.md"].map(|path| Source::new(path, "```\n$ synod\n```"));
    let all: Vec<_> = sources.into_iter().chain([Source::new("a.rs", "shown(\"a.md\")")]).collect();
    assert_eq!(unchecked_sessions(&all).len(), 1);
}
