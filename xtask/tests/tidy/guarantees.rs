//! Generates the tables of `docs/reference/tests.md` from comments above tests.
//!
//! Such a comment begins with [`TAG`], a topic and `): `, and may continue on further lines. The
//! page has a generated region for each topic.

use std::collections::BTreeMap;

use crate::generated::fill;
use crate::source::Source;

const TAG: &str = "// Guarantee (";

pub fn page(page: &str, sources: &[Source]) -> Result<String, String> {
    let mut topics: BTreeMap<&str, String> = BTreeMap::new();
    for source in sources.iter().filter(|source| source.is_rust()) {
        let begins_line = |at: &usize| source.text[..*at].trim_end_matches(' ').ends_with('\n');
        for at in source.text.match_indices(TAG).map(|(at, _)| at).filter(begins_line) {
            let misplaced = || format!("{}: expected `{TAG}topic): …` above a test", source.location(at));
            let (topic, row) = row(source, at).ok_or_else(misplaced)?;
            *topics.entry(topic).or_default() += &row;
        }
    }
    let table = |topic: &str| {
        "| guarantee | test |\n|---|---|\n".to_owned() + &topics.remove(topic).unwrap_or_default()
    };
    let page = fill(page, table)?;
    match topics.first_key_value() {
        Some((topic, rows)) => Err(format!("the page has no region for the topic `{topic}`:\n{rows}")),
        None => Ok(page),
    }
}

/// The topic and the table row of the tag at this offset.
fn row(source: &Source, at: usize) -> Option<(&str, String)> {
    let mut lines = source.text[at + TAG.len()..].lines().map(str::trim);
    let (topic, first) = lines.next()?.split_once("): ")?;
    let rest = lines.take_while(|line| !line.starts_with(TAG)).map_while(|line| line.strip_prefix("// "));
    let sentence = rest.fold(first.to_owned(), |sentence, line| sentence + " " + line);
    let (attributes, function) = source.code[at..].split_once("fn ")?;
    let (test, _) = function
        .split_once('(')
        .filter(|_| attributes.contains("test]") || attributes.contains("::test("))?;
    Some((topic, format!("| {sentence} | [`{test}`](../../{}) |\n", source.path)))
}

#[test]
fn tags_become_rows() {
    let of = |code: &str| page("<!-- generated: log -->\n<!-- end -->", &[Source::new("a.rs", code)]);
    let rows =
        of("\n// Guarantee (log): It\n// holds.\n// Guarantee (log): Too.\n#[test]\nfn proven() {}").unwrap();
    assert!(
        rows.contains("| It holds. | [`proven`](../../a.rs) |\n| Too. | [`proven`](../../a.rs) |\n"),
        "{rows}"
    );
    assert!(
        of("\n// Guarantee (log): It holds.\nfn shipped() {}").is_err_and(|error| error.contains("a.rs:2"))
    );
    assert!(of("\n// Guarantee (lag): It holds.\n#[test]\nfn proven() {}").is_err());
}
