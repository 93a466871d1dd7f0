//! The files, functions and types that the documents name must exist and must not be deprecated.
//!
//! In Markdown, a link to a file and a path in backticks must lead to something, and `path::name`
//! names a function of that file. A Rust file that is named without its folder must be in a folder
//! that the paragraph has named before, or anywhere if the paragraph has named none. A link to a
//! section must name a heading of its page.

use crate::source::{Finding, Source, occurrences, repository, root};

/// A word in backticks that begins with one of these folders is a path. Releases had `crates/`.
const FOLDERS: &[&str] = &[
    ".ci/",
    "crates/",
    "database/",
    "deploy/",
    "docs/",
    "generate/",
    "lab/",
    "lib/",
    "program/",
    "test/",
    "xtask/",
];
/// The words between the attribute `deprecated` and the name of its item.
const KEYWORDS: &[&str] = &["pub", "const", "fn", "type", "static", "mod", "struct", "enum", "trait"];

pub fn dead_references(source: &Source) -> Vec<Finding> {
    dead(source, repository(), &|path| root().join(path).exists())
}

pub fn missing_sections(source: &Source) -> Vec<Finding> {
    missing(source, repository())
}

pub fn deprecated_names(source: &Source) -> Vec<Finding> {
    deprecated(source, repository())
}

fn dead(source: &Source, sources: &[Source], exists: &dyn Fn(&str) -> bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (at, target) in links(source).into_iter().filter(|(_, target)| !exists(target)) {
        findings.push(source.finding(at, format!("{target} does not exist: correct the link")));
    }
    let mut folders: Vec<(usize, &str)> = Vec::new();
    // Patterns and commands are not paths.
    for (at, span) in code_spans(source).filter(|(_, span)| !span.contains([' ', '*', '<', '\n', '{'])) {
        let (path, function) = span.split_once("::").unwrap_or((span, ""));
        folders.retain(|(named_at, _)| !source.text[*named_at..at].contains("\n\n"));
        let is_there = if FOLDERS.iter().any(|folder| path.starts_with(folder)) {
            folders.extend(path.rsplit_once('/').map(|(folder, _)| (at, folder)));
            exists(path) && (function.is_empty() || has_function(sources, path, function))
        } else if !path.ends_with(".rs") {
            true
        } else if folders.is_empty() {
            sources.iter().any(|file| file.path.ends_with(&format!("/{path}")))
        } else {
            folders.iter().any(|(_, folder)| exists(&format!("{folder}/{path}")))
        };
        if !is_there {
            findings
                .push(source.finding(at, format!("{span} does not exist: give its current path and name")));
        }
    }
    findings
}

fn has_function(sources: &[Source], path: &str, name: &str) -> bool {
    let mut files = sources.iter().filter(|file| file.path == path);
    files.any(|file| file.words(name).any(|at| file.code[..at].ends_with("fn ")))
}

fn missing(source: &Source, sources: &[Source]) -> Vec<Finding> {
    let links = source.text.match_indices("](").filter(|_| source.is_markdown());
    let findings = links.filter_map(|(at, _)| {
        let (file, section) = source.text[at + 2..].split(')').next()?.split_once('#')?;
        let path = resolved(&source.path, file);
        let page = sources.iter().find(|page| page.path == path)?;
        let mut headings = page.text.lines().filter(|line| line.starts_with('#'));
        let advice = format!("{path} has no section #{section}: correct the link");
        (!headings.any(|heading| anchor(heading) == section)).then(|| source.finding(at, advice))
    });
    findings.collect()
}

/// The path from the root of a file that a page links to. No file means the page itself.
fn resolved(page: &str, file: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    if !file.is_empty() {
        parts.pop();
        file.split('/').for_each(|part| if part == ".." { _ = parts.pop() } else { parts.push(part) });
    }
    parts.join("/")
}

/// The name that GitHub gives to the section of a heading.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.replace(|character: char| !character.is_alphanumeric() && !"-_".contains(character), "")
}

/// Finds deprecated names. A name that current code uses for something else, such as `View`, is
/// ambiguous and passes.
fn deprecated(source: &Source, sources: &[Source]) -> Vec<Finding> {
    if !source.is_markdown() {
        return Vec::new();
    }
    let (with_aliases, current): (Vec<_>, Vec<_>) =
        sources.iter().partition(|file| file.code.contains("deprecated"));
    let items = with_aliases.iter().flat_map(|file| file.code.split("#[deprecated").skip(1));
    let names = items.filter_map(|item| {
        let words = item.split_once("pub ")?.1.split(|c: char| !c.is_alphanumeric() && c != '_');
        words.into_iter().find(|word| !KEYWORDS.contains(word))
    });
    let mut findings = Vec::new();
    for name in names.filter(|name| !name.is_empty()) {
        // A lower-case word counts only as a method or in a path: commands have such words too.
        let is_item =
            |span: &str, at: usize| name.starts_with(char::is_uppercase) || span[..at].ends_with([':', '.']);
        let mut spans =
            code_spans(source).filter(|(_, span)| occurrences(span, name).any(|at| is_item(span, at)));
        if let Some((at, _)) = spans.next()
            && current.iter().all(|file| file.words(name).next().is_none())
        {
            findings.push(source.finding(at, format!("{name} is deprecated: use its current name")));
        }
    }
    findings
}

/// The links of a Markdown file to other files, as paths from the root.
fn links(source: &Source) -> Vec<(usize, String)> {
    let folder = source.path.rsplit_once('/').map_or(".", |(folder, _)| folder);
    let targets = source.text.match_indices("](").filter(|_| source.is_markdown()).filter_map(|(at, _)| {
        let target = source.text[at + 2..].split([')', '#']).next()?;
        (!target.is_empty() && !target.contains("://")).then(|| (at, format!("{folder}/{target}")))
    });
    targets.collect()
}

/// The texts between backticks in a Markdown file, with their offsets.
fn code_spans(source: &Source) -> impl Iterator<Item = (usize, &str)> {
    let text = if source.is_markdown() { source.text.as_str() } else { "" };
    let parts = text.split('`').scan(0, |at, part| Some((std::mem::replace(at, *at + part.len() + 1), part)));
    parts.skip(1).step_by(2)
}

#[test]
fn dead_references_are_found() {
    let sources = [Source::new("lib/a.rs", "fn proven() {}"), Source::new("xtask/c.rs", "")];
    let exists = |path: &str| ["lib/a.rs", "xtask/c.rs", "docs/b.md"].contains(&path);
    let of = |path: &str, text: &str| dead(&Source::new(path, text), &sources, &exists).len();
    assert_eq!(of("docs/x.md", "`lib/a.rs`, `lib/a.rs::proven`, `a.rs`, [b](b.md#c)\n\n`c.rs`"), 0);
    assert_eq!(of("x.md", "[c](https://c.example/d) `cargo test` `lib/<name>/src`"), 0);
    for dead in ["`lib/gone.rs`", "`lib/a.rs::prove`", "[b](gone.md)", "`gone.rs`", "`lib/a.rs`, `c.rs`"] {
        assert_eq!((of("x.md", dead), of("x.rs", dead)), (1, 0), "{dead}");
    }
}

#[test]
fn missing_sections_are_found() {
    let of = |text: &str| {
        let page = Source::new("docs/more/x.md", &format!("# Own\n{text}"));
        let sources = [Source::new("docs/b.md", "## Synod's `log`, again"), page];
        missing(&sources[1], &sources).len()
    };
    assert_eq!(of("[a](#own) [b](../b.md#synods-log-again) [c](../b.md)"), 0);
    assert_eq!(of("[a](#gone) [b](../b.md#own)"), 2);
}

#[test]
fn deprecated_names_are_found() {
    let aliases =
        "#[deprecated] pub type Old = New; #[deprecated] pub fn old() {} #[deprecated] pub type View = New;";
    let sources = [Source::new("a.rs", aliases), Source::new("b.rs", "struct View;")];
    let of = |text: &str| deprecated(&Source::new("x.md", text), &sources).len();
    assert_eq!(of("`Old` and `New::old`"), 2);
    assert_eq!(of("Old `New`, `View`, `synod old`"), 0);
}
