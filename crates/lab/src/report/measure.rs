//! Measurements as text, JSON and Markdown.

use serde_json::{Value, json};

use super::fold;
use crate::catalogue;
use crate::measure::{Judged, Measurement};

/// A measurement as a table.
pub fn measurement(measurement: &Measurement) -> String {
    let settings: Vec<String> =
        measurement.settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let head = format!("{}  {}", measurement.experiment, settings.join(" "));
    let mut text = fold(&head, 2);
    text += &format!("  {} runs from seed {}\n", super::number(measurement.runs), measurement.seed);
    let width =
        measurement.figures.iter().map(|figure| figure.measured.name.chars().count()).max().unwrap_or(0);
    let width = width.clamp(6, 30);
    for figure in &measurement.figures {
        text += &row(figure, width);
    }
    text
}

fn row(figure: &Judged, width: usize) -> String {
    let mark = match figure.ok() {
        Some(true) => "✓",
        Some(false) => "✗",
        None => "·",
    };
    let measured = &figure.measured;
    let interval = measured.ci95.map_or(String::new(), |half| format!("±{}", short(half)));
    let expected = figure.expected.map_or(String::new(), |expected| {
        format!("expected {} {} [{}]", short(expected.value), expected.tolerance, expected.source)
    });
    let line = format!("  {mark} {:<width$} {:>10} {interval:<10} ", measured.name, short(measured.value));
    let column = line.chars().count();
    match figure.expected {
        // If it does not fit on the line, it goes below.
        Some(_) if column + expected.chars().count() > super::COLUMNS_MAX => {
            format!("{}\n{}", line.trim_end(), fold(&format!("        {expected}"), 8))
        }
        _ => format!("{line}{expected}").trim_end().to_owned() + "\n",
    }
}

/// A number with its significant digits.
pub fn short(value: f64) -> String {
    let size = value.abs();
    let digits = match size {
        _ if size == 0.0 || (value.fract() == 0.0 && size < 1e12) => 0,
        _ if size >= 1_000.0 => 1,
        _ if size >= 10.0 => 2,
        _ if size >= 0.1 => 4,
        _ => 6,
    };
    format!("{value:.digits$}")
}

/// A measurement as one JSON object.
pub fn json(measurement: &Measurement) -> Value {
    let figures: Vec<Value> = measurement
        .figures
        .iter()
        .map(|figure| {
            json!({
                "name": figure.measured.name,
                "measured": figure.measured.value,
                "ci95": figure.measured.ci95,
                "expected": figure.expected.map(|expected| expected.value),
                "tolerance": figure.expected.map(|expected| expected.tolerance.to_string()),
                "source": figure.expected.map(|expected| expected.source),
                "ok": figure.ok(),
            })
        })
        .collect();
    let params: serde_json::Map<String, Value> =
        measurement.settings.iter().map(|(name, value)| ((*name).to_owned(), parameter(value))).collect();
    json!({
        "experiment": measurement.experiment,
        "params": params,
        "runs": measurement.runs,
        "seed": measurement.seed,
        "figures": figures,
    })
}

/// Numbers and switches as JSON values, the rest as strings.
fn parameter(text: &str) -> Value {
    if let Ok(whole) = text.parse::<u64>() {
        return json!(whole);
    }
    match (text.parse::<f64>(), text.parse::<bool>()) {
        (Ok(number), _) => json!(number),
        (_, Ok(switch)) => json!(switch),
        _ => json!(text),
    }
}

/// All measurements as a page: first the unexpected results, then a section for each experiment
/// with the figures that have an expected value.
pub fn markdown(measurements: &[Measurement]) -> String {
    let missed = measurements.iter().filter(|measurement| !measurement.ok()).count();
    let mut text = format!(
        "# Numbers\n\n\
         This page compares the laboratory's measurements with the numbers in the literature.\n\
         `synod lab measure --all --markdown docs/numbers.md` generates it from a random seed.\n\
         To repeat a measurement, use the parameters and the seed above its table.\n\
         *At most* and *at least* are bounds. Every other result must lie within its tolerance.\n\n\
         {} of {} measurements are as expected.\n",
        measurements.len() - missed,
        measurements.len(),
    );
    for measurement in measurements.iter().filter(|measurement| !measurement.ok()) {
        text += &format!("\n- ✗ `{}` is not as expected\n", invocation(measurement));
    }
    let mut experiment = "";
    for measurement in measurements {
        if measurement.experiment != experiment {
            experiment = measurement.experiment;
            let sentence = catalogue::experiment(experiment).map_or("", |(_, found)| found.sentence);
            text += &format!("\n## {experiment}\n\n{sentence}\n");
        }
        text += &section(measurement);
    }
    text
}

fn section(measurement: &Measurement) -> String {
    let runs = match measurement.runs {
        1 => "one run".to_owned(),
        runs => format!("{} runs", super::number(runs)),
    };
    let mut text = format!(
        "\n`{}`: {runs}, seed {}\n\n| | figure | measured | ± 95 % | expected | tolerance | source |\n|---|---|--:|--:|--:|---|---|\n",
        invocation(measurement),
        measurement.seed,
    );
    for figure in &measurement.figures {
        let Some(expected) = figure.expected else { continue };
        text += &format!(
            "| {} | {} | {} | {} | {} | {} | {} |\n",
            if figure.ok() == Some(true) { "✓" } else { "✗" },
            cell(&figure.measured.name),
            short(figure.measured.value),
            figure.measured.ci95.map_or(String::new(), short),
            short(expected.value),
            expected.tolerance,
            cell(expected.source),
        );
    }
    text
}

/// The experiment with its parameters, as on the command line.
fn invocation(measurement: &Measurement) -> String {
    measurement
        .settings
        .iter()
        .fold(measurement.experiment.to_owned(), |text, (name, value)| format!("{text} {name}={value}"))
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}
