//! Measures how long reading and judging a file take: `cargo run --release --example stages --
//! FILE...`.

use std::error::Error;
use std::time::{Duration, Instant};

use synod_check::format::read;
use synod_check::judge::{Models, Question, judge};
use synod_check::linearizability::Effort;

/// The best of this many runs counts.
const RUNS: usize = 3;

fn main() -> Result<(), Box<dyn Error>> {
    let question =
        Question { models: Models::Usual, object: None, effort: Effort::default(), wants_order: false };
    for path in std::env::args().skip(1) {
        let bytes = std::fs::read(&path)?;
        let (mut reading, mut judging, mut verdict) = (Duration::MAX, Duration::MAX, String::new());
        for _ in 0..RUNS {
            let began = Instant::now();
            let log = read(&bytes[..], |_| {})?;
            reading = reading.min(began.elapsed());
            let began = Instant::now();
            let answer = judge(&log, &question)?;
            judging = judging.min(began.elapsed());
            verdict = format!("{} operations, {:?}", log.operations.len(), answer.worst());
        }
        println!("{path}: {verdict}; read in {reading:.1?}, judged in {judging:.1?}");
    }
    Ok(())
}
