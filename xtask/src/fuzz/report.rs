//! Parses libFuzzer's log.

/// Statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunStats {
    /// Instrumented edges; 0 without instrumentation.
    pub counters: u64,
    /// Edges covered by the initial corpus.
    pub coverage_before: u64,
    /// Edges covered at the end.
    pub coverage_after: u64,
    /// Inputs tried.
    pub runs: u64,
}

impl RunStats {
    pub fn parse(log: &str) -> Self {
        let mut stats = Self::default();
        for line in log.lines() {
            let number_after = |word: &str| number(line.split_once(word)?.1);
            if line.contains("inline 8-bit counters") {
                stats.counters += number_after("modules   (").unwrap_or(0);
            }
            if let Some(coverage) = number_after("cov: ") {
                if line.contains("INITED") {
                    stats.coverage_before = coverage;
                }
                stats.coverage_after = stats.coverage_after.max(coverage);
            }
            stats.runs = line.strip_prefix("Done ").and_then(number).unwrap_or(stats.runs);
        }
        stats
    }

    /// Whether the run covered any code.
    pub fn exercised(&self) -> bool {
        self.counters > 0 && self.coverage_after > 1 && self.runs > 0
    }
}

/// The part of a log that describes the failure, without stack frames: from the panic or
/// libFuzzer's report on.
pub fn failure_excerpt(log: &str) -> String {
    let begins = |line: &&str| {
        line.contains("panicked at")
            || line.contains("ERROR: libFuzzer")
            || line.contains("memory allocation")
    };
    let lines: Vec<&str> = log.lines().collect();
    let at = lines.iter().position(begins).unwrap_or(lines.len().saturating_sub(12));
    lines[at..].iter().take(12).copied().collect::<Vec<_>>().join("\n")
}

fn number(text: &str) -> Option<u64> {
    let end = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
    text[..end].parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "\
INFO: Loaded 1 modules   (6625 inline 8-bit counters): 6625 [0x55, 0x56),
#5	INITED cov: 945 ft: 1317 corp: 4/162b exec/s: 0 rss: 27Mb
#262144	pulse  cov: 1357 ft: 4151 corp: 436/29Kb lim: 739 exec/s: 87381 rss: 29Mb
#966069	DONE   cov: 1464 ft: 5799 corp: 732/194Kb lim: 3542 exec/s: 46003 rss: 29Mb
Done 966069 runs in 21 second(s)
";

    #[test]
    fn figures_are_found() {
        let expected = RunStats { counters: 6625, coverage_before: 945, coverage_after: 1464, runs: 966_069 };
        assert_eq!(RunStats::parse(LOG), expected);
        assert!(expected.exercised());
    }

    #[test]
    fn a_run_without_coverage_means_nothing() {
        let log: String = LOG.lines().filter(|line| !line.contains("counters")).collect();
        assert!(!RunStats::parse(&log).exercised());
        assert!(!RunStats::parse("").exercised());
    }

    #[test]
    fn a_complaint_begins_with_the_panic() {
        let log = "#5 NEW cov: 3\nthread '<unnamed>' panicked at src/lib.rs:7:9:\nexpected 1, found 2\nmore";
        assert!(failure_excerpt(log).starts_with("thread"));
        assert_eq!(failure_excerpt("one\ntwo"), "one\ntwo");
    }
}
