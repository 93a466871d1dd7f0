//! The manual as web pages with a search, which mdBook renders.

use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;
use synod_test_cluster::command::{run, words};
use synod_test_cluster::repository;

use super::{LIBRARIES_PAGE, libraries_in, put};

/// The page whose tables give the order of all others.
const CONTENTS: &str = "docs/README.md";
const SETTINGS: &str = r#"[book]
title = "The Synod manual"
language = "en"

[build]
create-missing = false
# One of them renames each README.md, but not the links to it.
use-default-preprocessors = false

[output.html]
no-section-label = true
additional-css = ["tables.css"]
# That page would need the path below which the site is served.
input-404 = ""
print.enable = false
playground.runnable = false
search.use-boolean-and = true

# These long lists have nearly every word, and would crowd out the pages that give an answer.
[output.html.search.chapter]
"docs/reference/numbers.md" = { enable = false }
"docs/reference/tests.md" = { enable = false }
"#;
/// A long file name or flag would make its table wider than a phone.
const TABLES_STYLE: &str = "@media (max-width: 620px) { td code { overflow-wrap: anywhere; } }\n";

/// Renders the manual below `target`, and returns its folder.
pub fn render() -> anyhow::Result<PathBuf> {
    let book = repository::target().join("site/manual");
    if book.exists() {
        fs::remove_dir_all(&book)?;
    }
    let sources = book.join("src");
    let files = crate::manual::files()?;
    for file in &files {
        put(&sources.join(&file.path), &file.content)?;
    }

    let libraries = sources.join(LIBRARIES_PAGE).with_extension("md");
    put(&libraries, with_links_to_api(&fs::read_to_string(&libraries)?).as_bytes())?;

    let mut pages = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with(".md")) {
        let text = str::from_utf8(&file.content)?;
        let title = text.lines().find_map(|line| line.strip_prefix("# "));
        pages.push(Page {
            path: &file.path,
            title: title.with_context(|| format!("{} has no title", file.path))?,
        });
    }
    let contents = fs::read_to_string(sources.join(CONTENTS))?;
    put(&sources.join("SUMMARY.md"), summary(&contents, pages).as_bytes())?;
    put(&book.join("book.toml"), SETTINGS.as_bytes())?;
    put(&book.join("tables.css"), TABLES_STYLE.as_bytes())?;
    run(words("mdbook build").arg(&book).env("MDBOOK_LOG", "warn"))?;
    Ok(book.join("book"))
}

/// A page of the manual.
struct Page<'a> {
    /// Its path from the root of the repository.
    path: &'a str,
    title: &'a str,
}

/// The list of chapters for mdBook: the groups of the `contents` page, and then all other pages.
fn summary(contents: &str, mut unlisted: Vec<Page>) -> String {
    let mut summary = format!("# Summary\n\n[Synod](README.md)\n[Contents]({CONTENTS})\n");
    unlisted.retain(|page| page.path != "README.md" && page.path != CONTENTS);
    let item = |page: Page| format!("- [{}]({})\n", page.title, page.path);
    for line in contents.lines() {
        if let Some(group) = line.strip_prefix("## ") {
            summary += &format!("\n# {group}\n\n");
        } else if line.starts_with('|') {
            for path in crate::manual::linked_files(CONTENTS, line) {
                summary.extend(unlisted.extract_if(.., |page| page.path == path).map(item));
            }
        }
    }
    summary += "\n# Reference\n\n";
    unlisted.sort_by_key(|page| page.title);
    summary.extend(unlisted.into_iter().map(item));
    summary
}

/// Turns each folder in the table of the libraries into a link to the API of its crate.
fn with_links_to_api(page: &str) -> String {
    let mut linked = page.to_owned();
    for name in libraries_in(page) {
        let link = format!("| [`lib/{name}`](../../../api/synod_{name}/index.html) |");
        linked = linked.replace(&format!("| `lib/{name}` |"), &link);
    }
    linked
}

#[test]
fn every_page_is_a_chapter_once() {
    let contents = "See [words](words.md).\n## Use\n| [B](b.md#x), [A](../A.md) | as in [B](b.md) |\n";
    let page = |path, title| Page { path, title };
    let pages = vec![page("A.md", "First"), page("docs/words.md", "Words"), page("docs/b.md", "Second")];
    let expected =
        "# Use\n\n- [Second](docs/b.md)\n- [First](A.md)\n\n# Reference\n\n- [Words](docs/words.md)\n";
    let found = summary(contents, pages);
    assert!(found.ends_with(expected), "{found}");
}
