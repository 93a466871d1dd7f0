//! The manual's figures and sessions can be checked: a ratio is the quotient of the figures beside
//! it, and a test reads each page that shows a session.

use crate::source::{Finding, Source};

/// Finds `a / b (r)` and `a | b | r (range)` in which `r` is not `a / b`, despite any rounding.
pub fn wrong_ratios(source: &Source) -> Vec<Finding> {
    let is_wrong = |row: &str| {
        let mut cells = row.lines().next()?.split('|').map(str::trim);
        let first = cells.next()?;
        let (ours, (theirs, ratio)) = match first.split_once(" / ") {
            Some((ours, rest)) => (ours, rest.strip_suffix(')')?.split_once(" (")?),
            None => (first, (cells.next()?, cells.next().filter(|it| it.contains('-'))?.split_once(" (")?.0)),
        };
        let [ours, theirs, ratio] = [range(ours)?, range(theirs)?, range(ratio)?];
        Some(ours.0 / theirs.1 > ratio.1 || ours.1 / theirs.0 < ratio.0)
    };
    let cells = source.text.match_indices('|').filter(|_| source.is_markdown());
    cells
        .filter(|(at, _)| is_wrong(&source.text[at + 1..]) == Some(true))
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

/// Finds messages in the manual's tables that no code has. A capital letter, a number and `...`
/// stand for any text.
pub fn unknown_messages(sources: &[Source]) -> Vec<Finding> {
    let code = sources.iter().filter(|source| source.path.contains("/src/") && source.path.ends_with(".rs"));
    let code: String = code.flat_map(|source| source.text.split("\\\n").map(str::trim_start)).collect();
    let varies =
        |word: &&str| *word == "..." || word.chars().all(|it| it.is_ascii_uppercase() || it.is_ascii_digit());
    let is_known = |message: &&str| {
        message.split(' ').collect::<Vec<_>>().split(varies).all(|words| code.contains(&words.join(" ")))
    };
    let mut findings = Vec::new();
    for page in sources.iter().filter(|source| source.is_markdown()) {
        for (at, _) in ["\n| message |", "\n| reason |"].iter().flat_map(|head| page.text.match_indices(head))
        {
            let cells = page.text[at + 1..].lines().map_while(|row| row.split('|').nth(1));
            let messages = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
            let unknown = messages.filter(|message| !is_known(message));
            findings
                .extend(unknown.map(|it| page.finding(at + 1, format!("no code has the message {it:?}"))));
        }
    }
    findings
}

#[test]
fn a_message_that_no_code_has_is_found() {
    let page = Source::new("a.md", "\n| message |\n| `entry N is lost` |\n| `entry N is gone` |\n");
    assert_eq!(unknown_messages(&[page, Source::new("a/src/a.rs", "\"entry {index} is lost\"")]).len(), 1);
}

#[test]
fn a_wrong_ratio_and_an_unchecked_session_are_found() {
    let wrong = |cell: &str| wrong_ratios(&Source::new("a.md", &format!("| put | {cell} |"))).len();
    assert_eq!(
        ["15261 / 8480 (2.20)", "15261 / 8480 (1.80)", "9 / 44 (0.21)", "2 / 3"].map(wrong),
        [1, 0, 0, 0]
    );
    assert_eq!(["98 | 159 | 0.66 (0.61-0.66)", "98 | 159 | 0.62 (0.61-0.66)"].map(wrong), [1, 0]);
    let sources = ["a.md", "b.md"].map(|path| Source::new(path, "```\n$ synod\n```"));
    let all: Vec<_> = sources.into_iter().chain([Source::new("a.rs", "shown(\"a.md\")")]).collect();
    assert_eq!(unchecked_sessions(&all).len(), 1);
}
