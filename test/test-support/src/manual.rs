//! Compares the output that the manual shows with the program's.

use std::path::Path;

/// Stands for lines that a page leaves out.
const OMISSION: &str = "[...]";
const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "ms", "s"];

/// The lines of `page`, a path in the repository, from the one that begins with `first` to the next
/// prompt or the end of its code block. A line with a prompt is not among them.
///
/// # Panics
/// If the page has no such line.
pub fn shown(page: &str, first: &str) -> String {
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page));
    let text = text.unwrap_or_else(|error| panic!("{page}: {error}"));
    let start = text.find(&format!("\n{first}")).unwrap_or_else(|| panic!("{page} has no line {first:?}"));
    let lines = text[start + 1..].lines().skip(usize::from(first.starts_with("$ ")));
    let lines: Vec<_> =
        lines.take_while(|line| !line.starts_with("$ ") && !line.starts_with("```")).collect();
    lines.join("\n")
}

/// Checks that `output` has the shown lines in their order. Words with digits, units and the words
/// in `varying` do not count, because leaders, sizes and times differ from run to run.
///
/// # Errors
/// The first line that is missing, with the output.
pub fn compare(shown: &str, output: &str, varying: &[&str]) -> Result<(), String> {
    let counts = |word: &&str| {
        let bare = word.trim_end_matches(['.', ',']);
        !word.contains(|letter: char| letter.is_ascii_digit())
            && !UNITS.contains(&bare)
            && !varying.contains(&bare)
    };
    let shape = |line: &str| line.split_whitespace().filter(counts).collect::<Vec<_>>().join(" ");
    let mut printed = output.lines().map(shape);
    let mut lines = shown.lines().filter(|line| *line != OMISSION);
    let missing = lines.find(|line| !printed.any(|printed| printed == shape(line)));
    missing
        .map_or(Ok(()), |line| Err(format!("the manual shows {line:?}, and the program prints:\n{output}")))
}

/// Panics unless `output` has the lines that [`shown`] finds.
pub fn assert_shown(page: &str, first: &str, output: &str, varying: &[&str]) {
    compare(&shown(page, first), output, varying).unwrap_or_else(|error| panic!("{page}: {error}"));
}

#[test]
fn only_words_that_vary_may_differ() {
    let agrees = |output| compare("n1 leads, 2 kB ahead.\n[...]\nend", output, &["ahead", "behind"]).is_ok();
    assert!(agrees("n3 leads,   4.1 MB behind.\ntable\nend\n"));
    assert!(!agrees("n1 follows, 2 kB ahead.\nend") && !agrees("end\nn1 leads, 2 kB ahead."));
}
