//! The manual outside the repository: without the links to source files, which are not there.

use std::fs;

use synod_test_cluster::command::{output, words};
use synod_test_cluster::repository;

/// A page, a picture, a licence, or a file of `deploy/` that the pages tell users to copy.
pub struct File {
    /// Its path from the root of the repository.
    pub path: String,
    pub content: Vec<u8>,
}

/// Reads all files of the manual.
pub fn files() -> anyhow::Result<Vec<File>> {
    let find = "find README.md ARCHITECTURE.md CONTRIBUTING.md SECURITY.md LICENSE-APACHE LICENSE-MIT docs deploy -type f";
    let listed = output(words(find).current_dir(repository::root()))?;
    let paths = Vec::from_iter(listed.lines());
    let mut files = Vec::new();
    for path in &paths {
        let mut content = fs::read(repository::root().join(path))?;
        if path.ends_with(".md") {
            content = without_dead_links(path, &String::from_utf8(content)?, &paths).into_bytes();
        }
        files.push(File { path: (*path).to_owned(), content });
    }
    Ok(files)
}

/// The files to which some text of a page links, as paths from the root of the repository.
pub fn linked_files(page: &str, text: &str) -> Vec<String> {
    let targets = text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter_map(|target| linked_file(page, target)).collect()
}

/// Returns `None` for a link within the page, or to another site.
fn linked_file(page: &str, target: &str) -> Option<String> {
    let file = target.split('#').next().unwrap_or_default();
    if file.is_empty() || file.contains("://") {
        return None;
    }
    let mut path = Vec::from_iter(page.split('/'));
    path.pop();
    for part in file.split('/') {
        if part == ".." {
            path.pop();
        } else {
            path.push(part);
        }
    }
    Some(path.join("/"))
}

/// Replaces each link of a page to a file that is not among `paths` by its text.
fn without_dead_links(page: &str, mut text: &str, paths: &[&str]) -> String {
    let mut kept = String::new();
    while let Some((before, after)) = text.split_once("](")
        && let Some((target, rest)) = after.split_once(')')
    {
        let is_dead = linked_file(page, target).is_some_and(|file| !paths.contains(&file.as_str()));
        match before.rsplit_once('[') {
            Some((earlier, label)) if is_dead => kept.extend([earlier, label]),
            _ => kept.extend([before, "](", target, ")"]),
        }
        text = rest;
    }
    kept + text
}

#[test]
fn only_links_to_missing_files_become_text() {
    let text = "[a](../a.md#x), [b](../../lib/b.rs), [c](#c) and [d](https://d.example).";
    let kept = without_dead_links("docs/operate/page.md", text, &["docs/a.md"]);
    assert_eq!(kept, "[a](../a.md#x), b, [c](#c) and [d](https://d.example).");
}
