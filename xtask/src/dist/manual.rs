//! The manual as it is installed: without the links to source files, which are not there.

use std::fs;

use synod_test_cluster::command::{output, words};
use synod_test_cluster::repository;

/// The path from the root and the content of each file.
pub fn files() -> anyhow::Result<Vec<(String, Vec<u8>)>> {
    let find =
        "find README.md ARCHITECTURE.md CONTRIBUTING.md SECURITY.md LICENSE-APACHE LICENSE-MIT docs -type f";
    let listed = output(words(find).current_dir(repository::root()))?;
    let names = Vec::from_iter(listed.lines());
    let read = |name: &&str| {
        let mut content = fs::read(repository::root().join(name))?;
        if name.ends_with(".md") {
            content = without_dead_links(name, &String::from_utf8(content)?, &names).into_bytes();
        }
        Ok(((*name).to_owned(), content))
    };
    names.iter().map(read).collect()
}

/// Replaces each link of a page to a file that is not among `names` by its text.
fn without_dead_links(page: &str, mut text: &str, names: &[&str]) -> String {
    let mut kept = String::new();
    while let Some((before, after)) = text.split_once("](")
        && let Some((target, rest)) = after.split_once(')')
    {
        let file = target.split('#').next().unwrap_or_default();
        let mut path = Vec::from_iter(page.split('/'));
        path.pop();
        file.split('/').for_each(|part| if part == ".." { _ = path.pop() } else { path.push(part) });
        let is_alive = file.is_empty() || file.contains("://") || names.contains(&path.join("/").as_str());
        match before.rsplit_once('[').filter(|_| !is_alive) {
            Some((earlier, label)) => kept.extend([earlier, label]),
            None => kept.extend([before, "](", target, ")"]),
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
