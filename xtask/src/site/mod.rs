//! `cargo xtask site`: writes the laboratory, the manual and the libraries' API pages as static
//! files (`docs/teach/site.md`).
//!
//! The laboratory has the pages that the program serves, and `lab/site` as a WebAssembly module.
//! Only the heads of the HTML files differ.

mod api;
mod manual;

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use synod_test_cluster::command::{cargo, run};
use synod_test_cluster::repository;

use crate::needs::{self, MDBOOK, WASM};
use crate::notices;

/// As much as the main thread of a program has. The linker's default is 1 MiB.
const STACK_BYTES: usize = 8 << 20;
/// The parts of `lib/web/pages` that the site needs.
const PARTS: [&str; 8] = ["base.css", "icon.svg", "check", "laboratory", "lib", "local", "picture", "run"];
/// The path of each page, and its folder among those parts.
const PAGES: [(&str, &str); 5] = [
    ("lab", "laboratory"),
    ("lab/learn", "laboratory"),
    ("lab/measure", "laboratory"),
    ("lab/run", "run"),
    ("check", "check"),
];
/// The module, compressed with gzip. Some servers would inflate a file that ends in `.gz`.
const MODULE: &str = "static/module.bin";
/// The pages load only the site's files. A static server sends no header that says so.
const POLICY: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; \
    img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'";
/// The page that lists the libraries, without its extension.
const LIBRARIES_PAGE: &str = "docs/build/libraries";
/// The tags with which the text of a page begins, in the pages of mdBook and of rustdoc.
const CONTENT_TAGS: [&str; 2] = ["<main>", r#"<section id="main-content" class="content">"#];

/// Write the course, the manual and the API pages as static files for any web server
#[derive(clap::Args)]
pub struct Site {
    /// A new or empty folder, or one with an earlier site
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

impl Site {
    /// Runs the command.
    pub fn run(&self) -> anyhow::Result<()> {
        write(&self.folder)?;
        println!("To see it, run: python3 -m http.server --directory {}", self.folder.display());
        Ok(())
    }
}

/// Builds the module, and writes the site into a folder.
pub fn write(folder: &Path) -> anyhow::Result<()> {
    let name = folder.display();
    let is_empty = fs::create_dir_all(folder).and_then(|()| Ok(folder.read_dir()?.next().is_none()));
    ensure!(
        is_empty.with_context(|| format!("cannot create the folder {name}"))? || folder.join(MODULE).exists(),
        "expected an empty folder or an earlier site, found other files in {name}"
    );
    needs::provide(&[MDBOOK, WASM])?;
    let module_bytes = write_laboratory(folder)?;
    copy_documents(&manual::render()?, &folder.join("manual"), "../")?;
    copy_documents(&api::render()?, &folder.join("api"), "../")?;
    put(&folder.join("index.html"), redirection("", "lab/").as_bytes())?;
    let libraries = format!("manual/{LIBRARIES_PAGE}.html");
    put(&folder.join("api/index.html"), redirection("../", &libraries).as_bytes())?;
    println!("The site is in {name}. Its module has {:.2} MB.", module_bytes as f64 / 1e6);
    Ok(())
}

/// Returns the size of the compressed module.
fn write_laboratory(folder: &Path) -> anyhow::Result<usize> {
    let mut module = GzEncoder::new(Vec::new(), Compression::best());
    module.write_all(&build()?)?;
    let module = module.finish()?;
    put(&folder.join(MODULE), &module)?;
    let notices = notices::text(&format!("The file {MODULE}"), "synod-site", WASM.name())?;
    put(&folder.join("NOTICES.txt"), notices.as_bytes())?;

    let pages = repository::root().join("lib/web/pages");
    for part in PARTS {
        copy(&pages.join(part), &folder.join("static").join(part))?;
    }
    for (path, part) in PAGES {
        let page = fs::read_to_string(pages.join(part).join("index.html"))?;
        put(&folder.join(path).join("index.html"), placed(&page, path).as_bytes())?;
    }
    Ok(module.len())
}

fn build() -> anyhow::Result<Vec<u8>> {
    let folder = repository::target().join("site");
    let target = WASM.name();
    let mut build = cargo(&format!(
        "rustc --package synod-site --crate-type cdylib --profile site --target {target} \
         -- -C link-arg=-zstack-size={STACK_BYTES}"
    ));
    run(build.env("CARGO_TARGET_DIR", &folder).current_dir(repository::root()))?;
    Ok(fs::read(folder.join(target).join("site/synod_site.wasm"))?)
}

/// The folders below `lib` with which the rows of a page's tables begin.
fn libraries_in(page: &str) -> Vec<&str> {
    page.lines().filter_map(|line| Some(line.strip_prefix("| `lib/")?.split_once("` |")?.0)).collect()
}

/// A page that leads on to `path`. `root` is the way from the page to the site's root.
fn redirection(root: &str, path: &str) -> String {
    format!(
        r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="refresh" content="0; url={root}{path}">
<title>Synod</title>
<link rel="icon" href="{root}static/icon.svg">
<a href="{root}{path}">Go on</a>
"#
    )
}

/// Copies the folder of mdBook or rustdoc, and gives each page links to the parts of the site.
/// `root` is the way from the new folder to the site's root.
fn copy_documents(from: &Path, to: &Path, root: &str) -> anyhow::Result<()> {
    let links = format!(
        r#"<nav aria-label="Site" style="text-align: right"><a href="{root}manual/">Manual</a> · <a href="{root}api/">API</a> · <a href="{root}lab/">Laboratory</a></nav>"#
    );
    for entry in from.read_dir()? {
        let entry = entry?;
        let source = entry.path();
        let copy = to.join(entry.file_name());
        if source.is_dir() {
            copy_documents(&source, &copy, &format!("../{root}"))?;
        } else if source.extension().is_some_and(|extension| extension == "html") {
            let mut page = fs::read_to_string(source)?;
            if let Some(at) = CONTENT_TAGS.iter().find_map(|tag| Some(page.find(tag)? + tag.len())) {
                page.insert_str(at, &links);
            }
            put(&copy, page.as_bytes())?;
        } else {
            put(&copy, &fs::read(source)?)?;
        }
    }
    Ok(())
}

/// A page for this path below the site's root. It asks for the module before its own scripts are
/// there, because the module takes longest.
fn placed(page: &str, path: &str) -> String {
    let head = format!(
        "<meta http-equiv=\"content-security-policy\" content=\"{POLICY}\">\n\
         <script type=\"module\" async src=\"/static/local/host.js\"></script>\n<title>"
    );
    let root = "../".repeat(path.split('/').count());
    let page = page.replacen("<html ", "<html data-static ", 1).replacen("<title>", &head, 1);
    page.replace("\"/static/", &format!("\"{root}static/"))
}

/// Copies a file or a folder, without the HTML files, which work only in their places.
fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    if from.is_dir() {
        for entry in from.read_dir()? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
    } else if !from.ends_with("index.html") {
        put(to, &fs::read(from)?)?;
    }
    Ok(())
}

fn put(path: &Path, content: &[u8]) -> anyhow::Result<()> {
    let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, content));
    written.with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_folder_with_other_files_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("index.html"), "mine").unwrap();
        assert!(super::write(folder.path()).unwrap_err().to_string().contains("found other files"));
    }
}
