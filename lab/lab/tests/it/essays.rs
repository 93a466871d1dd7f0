//! The descriptions of mechanisms are written for readers who do not have the code.

use synod_lab::catalogue::ENTRIES;
use synod_lab::entry::About;
use synod_lab::report::COLUMNS_MAX;
use synod_lab::report::entry::describe;

#[test]
fn no_description_has_markup_or_names_a_source_file() {
    let mut wrong = Vec::new();
    for entry in ENTRIES {
        let text = describe(*entry);
        let has_markup = |line: &&str| {
            ["[`", "`]", "](", "**", "```", "|--", ".rs", "crate::", "super::"]
                .iter()
                .any(|sign| line.contains(sign))
                || line.starts_with("# ")
                || line.chars().count() > COLUMNS_MAX
        };
        wrong.extend(text.lines().filter(has_markup).map(|line| format!("{}: {line}", entry.name())));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_block_of_an_example_is_indented() {
    for entry in ENTRIES {
        let essay = entry.about().essay();
        for example in essay.split("```").skip(1).step_by(2) {
            let lines: Vec<&str> = example.lines().collect();
            let is_flush = |pair: &&[&str]| pair[0].ends_with('{') && !pair[1].starts_with(' ');
            assert_eq!(lines.windows(2).find(is_flush), None, "{}", entry.name());
        }
    }
}

#[test]
fn links_and_pointers_to_files_leave_whole_sentences() {
    let source = "\
//! See [`flp`](super::flp), [`Config`] and [the policy](crate::retry) for a[i] and `x[0](y)`.
//! `cost.rs` has the formulas. It votes (`voter.rs`) once: `a.rs`, `b.rs`.
//!
//! ```
//! if x {
//!     y();
//! }
//! # Ok(())
//! ```
fn code() {}";
    let expected = "See `flp`, `Config` and the policy for a[i] and `x[0](y)`. It votes once.\n\n\
                    ```\nif x {\n    y();\n}\n```\n";
    assert_eq!(About { source, ..About::EMPTY }.essay(), expected);
}
