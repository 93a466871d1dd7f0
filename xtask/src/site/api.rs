//! The API pages of the libraries, which rustdoc writes.

use std::fs;
use std::path::PathBuf;

use synod_test_cluster::command::{cargo, run};
use synod_test_cluster::repository;

use super::{LIBRARIES_PAGE, libraries_in};

/// Documents the libraries that the manual lists, and returns the folder of their pages.
pub fn render() -> anyhow::Result<PathBuf> {
    let page = fs::read_to_string(repository::root().join(LIBRARIES_PAGE).with_extension("md"))?;
    // The usual folder may have the pages of other crates, which the search would list.
    let folder = repository::target().join("site/api");
    // Rustdoc links to another crate only if that crate's folder exists. So all folders are made
    // first, and there is only one job, since Cargo removes a crate's folder before it fills it.
    let mut doc = cargo("doc --quiet --no-deps --lib --all-features --jobs 1");
    for name in libraries_in(&page) {
        fs::create_dir_all(folder.join(format!("doc/synod_{name}")))?;
        doc.arg(format!("--package=synod-{name}"));
    }
    run(doc.env("CARGO_TARGET_DIR", &folder).current_dir(repository::root()))?;
    Ok(folder.join("doc"))
}
