//! Steps every mechanism with messages whose fields have extreme values. With any value in one
//! field of a message, no node panics or adopts an impossible value, and honest work goes on.
//!
//! A mechanism declares its honest work with [`trials!`](crate::trials) beside its scripts.

use std::collections::BTreeSet;
use std::path::Path;

mod alteration;
mod trial;

pub use trial::{Trial, Wire, World};

/// Declares the two tests of each [`Trial`] of the machine in a folder of `src`.
#[macro_export]
macro_rules! trials {
    ($folder:literal => $($name:ident: $trial:expr;)+) => {$(
        mod $name {
            use super::*;

            #[test]
            fn withstands_each_extreme_field() {
                $trial.withstands_each_field();
            }

            #[test]
            fn withstands_many_extreme_fields() {
                $trial.withstands_many_fields();
            }
        }
    )+};
}

/// The folders of machines that are tried as parts of others, or are adapters around others.
const PARTS: &[&str] = &["snapshot/chandy_lamport", "snapshot/transfers", "released"];

/// The folder and the text of every Rust file below a folder of this crate.
fn sources(top: &str) -> Vec<(String, String)> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join(top);
    let (mut folders, mut sources) = (vec![top.clone()], Vec::new());
    while let Some(folder) = folders.pop() {
        let name = folder.strip_prefix(&top).expect("it is below the top").display().to_string();
        for entry in std::fs::read_dir(folder).expect("a folder of this crate") {
            let path = entry.expect("a readable folder").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                sources.push((name.clone(), std::fs::read_to_string(path).expect("a source file")));
            }
        }
    }
    sources
}

// Guarantee (simulator): Every mechanism is tested with extreme values in each message field, and
// must neither panic nor stop working.
#[test]
fn every_machine_is_tried() {
    let tests = sources("tests/it");
    let has_trial = |folder: &str| tests.iter().any(|(_, text)| text.contains(&format!("\"{folder}\" =>")));
    let raft = sources("../raft/src").into_iter().map(|(_, text)| ("consensus/raft".to_owned(), text));
    let machines = sources("src").into_iter().chain(raft).filter(|(_, text)| text.contains(" Machine for "));
    let untried: BTreeSet<String> = machines
        .map(|(folder, _)| folder)
        .filter(|folder| !PARTS.contains(&&**folder) && !has_trial(folder))
        .collect();
    assert!(untried.is_empty(), "expected `trials!` for the machines in {untried:?}");
}
