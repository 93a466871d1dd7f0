//! Prints the result of a measurement.

use std::io::Write as _;

use synod_cli_support::{Failure, note};

use super::Arguments;
use super::run::Measurement;

/// Prints one JSON object, or a line with notes.
pub fn print(arguments: &Arguments, measurement: &Measurement) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    if arguments.json {
        writeln!(out, "{}", json(arguments, measurement))?;
        return Ok(());
    }
    // The histogram has microseconds.
    let milliseconds = |quantile| measurement.latency.value_at_quantile(quantile) as f64 / 1_000.0;
    writeln!(
        out,
        "{:.0}/s   p50 {:.2} ms   p99 {:.2} ms   p99.9 {:.2} ms   max {:.1} ms",
        measurement.rate(),
        milliseconds(0.5),
        milliseconds(0.99),
        milliseconds(0.999),
        measurement.latency.max() as f64 / 1_000.0,
    )?;

    let answers = measurement.latency.len();
    let errors = measurement.errors;
    // Only the workload `watch` counts puts. Its latencies are those of the watchers' events.
    let what = if measurement.puts.is_some() { "events" } else { "answers" };
    note!("{answers} {what} and {errors} errors in {:.1} s", measurement.took.as_secs_f64());
    if let Some(puts) = measurement.puts {
        note!("{puts} puts, each delivered to {} watchers", arguments.in_flight);
    }
    let seconds = measurement.cpu.as_secs_f64();
    let micros = seconds * 1e6 / answers.max(1) as f64;
    note!("This program used {seconds:.1} s of CPU time, or {micros:.0} µs for each of them");
    if let Some(error) = &measurement.first_error {
        note!("The first error: {error}");
    }
    Ok(())
}

fn json(arguments: &Arguments, measurement: &Measurement) -> serde_json::Value {
    let micros = |quantile| measurement.latency.value_at_quantile(quantile);
    serde_json::json!({
        "schema": "synod-bench/1",
        "workload": arguments.name(),
        "in_flight": arguments.in_flight,
        "value_bytes": arguments.value_bytes,
        "keys": arguments.keys,
        "rate": arguments.rate,
        "seconds": measurement.took.as_secs_f64(),
        "answers": measurement.latency.len(),
        "errors": measurement.errors,
        "first_error": measurement.first_error,
        "puts": measurement.puts,
        "per_second": measurement.rate(),
        "p50_us": micros(0.5),
        "p90_us": micros(0.9),
        "p99_us": micros(0.99),
        "p999_us": micros(0.999),
        "max_us": measurement.latency.max(),
        "client_cpu_seconds": measurement.cpu.as_secs_f64(),
    })
}
