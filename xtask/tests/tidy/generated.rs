//! Pages whose content comes from the code. A page that differs from the code fails the test, and
//! `UPDATE_GOLDENFILES=1` rewrites it.

use std::fs;

use crate::source::{Source, root};

const UPDATE: &str = "UPDATE_GOLDENFILES";
/// A generated region lies between `<!-- generated: NAME -->` and `<!-- end -->`.
const BEGIN: &str = "<!-- generated: ";
const END: &str = "<!-- end -->";

/// Computes the correct text of a page from its current text and the repository.
pub type Generator = fn(&str, &[Source]) -> Result<String, String>;

/// Compares a page with its correct text, or updates it.
pub fn check(path: &str, sources: &[Source], generate: Generator) {
    let file = root().join(path);
    let found = fs::read_to_string(&file).expect("the page exists");
    let expected = generate(&found, sources).unwrap_or_else(|problem| panic!("{path}: {problem}"));
    if expected == found {
        return;
    }
    if std::env::var_os(UPDATE).is_some_and(|value| value == "1") {
        return fs::write(file, expected).expect("the page can be written");
    }
    let (old, new) = found.lines().zip(expected.lines()).find(|(old, new)| old != new).unwrap_or_default();
    panic!("{path} is out of date: run this test with {UPDATE}=1\nexpected: {new}\n   found: {old}");
}

/// Replaces each generated region of a page with the content for its name.
pub fn fill(page: &str, mut content: impl FnMut(&str) -> String) -> Result<String, String> {
    let mut parts = page.split(BEGIN);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let name = part.split_once(" -->").map_or("", |(name, _)| name);
        let (_, rest) = part.split_once(END).ok_or(format!("the region `{name}` lacks {END}"))?;
        text += &format!("{BEGIN}{name} -->\n\n{}\n{END}{rest}", content(name));
    }
    Ok(text)
}

#[test]
fn only_the_regions_are_replaced() {
    let filled = fill("a\n<!-- generated: x -->\nold\n<!-- end -->\nb\n", |name| format!("new {name}\n"));
    assert_eq!(filled.unwrap(), "a\n<!-- generated: x -->\n\nnew x\n\n<!-- end -->\nb\n");
    assert!(fill("<!-- generated: x -->\n", str::to_owned).is_err());
}
