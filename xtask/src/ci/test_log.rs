//! Summarizes the output of `cargo test`.

/// How many of the slowest test programs the summary lists.
const LONGEST: usize = 15;

/// Prints the result lines, and either the slowest test programs or the tests that did not end.
/// The messages of failed tests come last, so that the end of a long output shows them.
pub fn summarize(log: &str, took_seconds: f64) {
    log.lines().filter(|line| line.starts_with("test result:")).for_each(|line| println!("{line}"));
    if let Some((program, tests)) = unfinished(log) {
        println!("\nThis test program did not end: {program}");
        tests.iter().for_each(|test| println!("  {test} was still running"));
        return;
    }
    let mut programs = times(log);
    programs.sort_by(|one, other| other.1.total_cmp(&one.1));
    let ran: f64 = programs.iter().map(|(_, seconds)| seconds).sum();
    println!(
        "\n{ran:.0} s in {} test programs, {:.0} s to build them; the longest:",
        programs.len(),
        took_seconds - ran
    );
    programs.iter().take(LONGEST).for_each(|(name, seconds)| println!("{seconds:>7.1} s  {name}"));
    failures(log).for_each(|failure| println!("\n{failure}"));
}

/// The output of the failed tests of each test program.
fn failures(log: &str) -> impl Iterator<Item = &str> {
    let messages = log.split("  Running ").filter_map(|program| program.split_once("\nfailures:\n"));
    messages.filter_map(|(_, messages)| Some(messages.rsplit_once("\nfailures:\n")?.0.trim()))
}

/// The test program that began and has no result, with its tests that the runner reported as slow
/// and that have no result either.
fn unfinished(log: &str) -> Option<(&str, Vec<&str>)> {
    let (_, last) = log.rsplit_once("  Running ")?;
    let (program, output) = last.split_once('\n')?;
    let slow = output.lines().filter_map(|line| {
        line.strip_prefix("test ")?.split_once(" has been running for over").map(|(test, _)| test)
    });
    let running = slow.filter(|test| !output.contains(&format!("test {test} ... "))).collect();
    (!output.contains("test result:")).then_some((program, running))
}

/// How long each test program ran, in seconds, from the test runner's output.
fn times(log: &str) -> Vec<(&str, f64)> {
    let mut name = "";
    let mut times = Vec::new();
    for line in log.lines() {
        if let Some(begun) = line.trim_start().strip_prefix("Running ") {
            name = begun;
        } else if let Some(begun) = line.trim_start().strip_prefix("Doc-tests ") {
            name = begun;
        } else if let Some((_, time)) =
            line.strip_prefix("test result:").and_then(|rest| rest.split_once("finished in "))
        {
            times.extend(time.trim_end_matches('s').parse().ok().map(|seconds| (name, seconds)));
        }
    }
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_each_test_program_is_found() {
        let log = "   Compiling a\n     Running unittests src/lib.rs (target/debug/deps/a-1)\n\ntest result: ok. 2 passed; 0 \
                   failed; finished in 1.50s\n   Doc-tests b\ntest result: ok. 0 passed; finished in 0.00s\n";
        assert_eq!(times(log), [("unittests src/lib.rs (target/debug/deps/a-1)", 1.5), ("b", 0.0)]);
    }

    #[test]
    fn the_message_of_a_failed_test_is_found() {
        let log = "test x ... FAILED\n\nfailures:\n\n---- x stdout ----\nwhy\n\nfailures:\n    x\n";
        assert_eq!(Vec::from_iter(failures(log)), ["---- x stdout ----\nwhy"]);
    }

    #[test]
    fn a_test_that_hangs_is_named() {
        let done = "     Running a\ntest x has been running for over 60 seconds\ntest result: ok.\n";
        assert_eq!(unfinished(done), None);
        let hung = format!(
            "{done}     Running b\ntest y has been running for over 60 seconds\n\
             test z has been running for over 60 seconds\ntest y ... ok\n"
        );
        assert_eq!(unfinished(&hung), Some(("b", vec!["z"])));
    }
}
