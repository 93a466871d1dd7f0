//! Measurements as text, JSON and Markdown.

use serde_json::{Value, json};

use super::fold;
use crate::catalogue;
use crate::entry::Measured;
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
        text += &row(mark(measurement, figure), figure, width);
    }
    let any = |is: fn(&Measured) -> bool| measurement.figures.iter().any(|figure| is(&figure.measured));
    if any(Measured::is_cut_off) {
        text += &fold("  ≥: runs reached the experiment's limit, so this is only a lower bound.", 5);
    }
    if any(|measured| !measured.value.is_finite()) {
        text += &fold("  none: the runs had no case of this; more runs may have one (--runs).", 8);
    }
    if measurement.figures.iter().any(|figure| measurement.verdict(figure) != figure.ok()) {
        let runs = super::number(measurement.runs_needed());
        text +=
            &fold(&format!("  ?: too few runs to judge; the tolerances are meant for {runs} (--runs)."), 5);
    }
    text
}

fn mark(measurement: &Measurement, figure: &Judged) -> &'static str {
    match measurement.verdict(figure) {
        Some(true) => "✓",
        Some(false) => "✗",
        None if figure.expected.is_some() || figure.measured.is_cut_off() => "?",
        None => "·",
    }
}

/// The value of a figure, or its lower bound.
fn value(measured: &Measured) -> String {
    format!("{}{}", if measured.is_cut_off() { "≥ " } else { "" }, short(measured.value))
}

fn interval(measured: &Measured) -> Option<f64> {
    measured.ci95.filter(|half| half.is_finite() && measured.result().is_some())
}

fn row(mark: &str, figure: &Judged, width: usize) -> String {
    let measured = &figure.measured;
    let interval = interval(measured).map_or(String::new(), |half| format!("±{}", short(half)));
    let expected = figure.expected.map_or(String::new(), |expected| {
        format!("expected {} {} [{}]", short(expected.value), expected.tolerance, expected.source)
    });
    let line = format!("  {mark} {:<width$} {:>10} {interval:<10} ", measured.name, value(measured));
    let column = line.chars().count();
    match figure.expected {
        // If it does not fit on the line, it goes below.
        Some(_) if column + expected.chars().count() > super::COLUMNS_MAX => {
            format!("{}\n{}", line.trim_end(), fold(&format!("        {expected}"), 8))
        }
        _ => format!("{line}{expected}").trim_end().to_owned() + "\n",
    }
}

/// A number with its significant digits; `none` if it is not finite.
pub fn short(value: f64) -> String {
    if !value.is_finite() {
        return "none".to_owned();
    }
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
                "measured": figure.measured.result(),
                "at_least": figure.measured.is_cut_off().then_some(figure.measured.value),
                "ci95": interval(&figure.measured),
                "expected": figure.expected.map(|expected| expected.value),
                "tolerance": figure.expected.map(|expected| expected.tolerance.to_string()),
                "source": figure.expected.map(|expected| expected.source),
                "ok": measurement.verdict(figure),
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

const HEADING: &str = "# Numbers\n";
const TABLE: &str =
    "| | figure | measured | ± 95 % | expected | tolerance | source |\n|---|---|--:|--:|--:|---|---|\n";

/// All measurements as a page: first the unexpected results, then a section for each experiment
/// with the figures that have an expected value.
pub fn markdown(measurements: &[Measurement]) -> String {
    page(Vec::new(), measurements)
}

/// A page that [`markdown`] wrote, in which the sections of these measurements' experiments are
/// replaced or added. `None` if the text is not such a page.
pub fn renewed(old: &str, measurements: &[Measurement]) -> Option<String> {
    let sections = old.strip_prefix(HEADING)?.split("\n## ").skip(1);
    let sections = sections.filter_map(|section| section.split_once('\n'));
    Some(page(sections.map(|(name, text)| (name, text.to_owned())).collect(), measurements))
}

/// The page of these sections, each with the name of its experiment, and of new measurements.
fn page(mut sections: Vec<(&str, String)>, measurements: &[Measurement]) -> String {
    for rows in measurements.chunk_by(|one, next| one.experiment == next.experiment) {
        let name = rows[0].experiment;
        let sentence = catalogue::experiment(name).map_or("", |(_, found)| found.sentence);
        let text = rows.iter().fold(format!("\n{sentence}\n"), |text, row| text + &section(row));
        match sections.iter_mut().find(|(old, _)| *old == name) {
            Some((_, old)) => *old = text,
            None => sections.push((name, text)),
        }
    }
    // The summary is read from the sections, because only their text is left of older measurements.
    let tables = sections.iter().flat_map(|(_, text)| text.split("\n`")).filter(|text| text.contains(TABLE));
    let (mut all, mut unexpected) = (0, Vec::new());
    for table in tables {
        all += 1;
        let invocation = table.split('`').next().unwrap_or_default();
        if table.contains("\n| ✗ |") {
            unexpected.push(format!("\n- ✗ `{invocation}` is not as expected\n"));
        } else if table.contains("\n| ? |") {
            unexpected.push(format!("\n- ? `{invocation}` has a figure without a result\n"));
        }
    }
    let head = format!(
        "{HEADING}\n\
         This page compares the laboratory's measurements with the numbers in the literature.\n\
         `synod lab measure --all --markdown docs/reference/numbers.md` generates it from a random seed.\n\
         With the name of an experiment in place of `--all`, the command renews only that section.\n\
         To repeat a measurement, use the parameters and the seed above its table.\n\
         *At most* and *at least* are bounds. Every other result must lie within its tolerance.\n\n\
         {} of {all} measurements are as expected.\n{}",
        all - unexpected.len(),
        unexpected.concat(),
    );
    sections.iter().fold(head, |page, (name, text)| format!("{page}\n## {name}\n{text}"))
}

fn section(measurement: &Measurement) -> String {
    let runs = match measurement.runs {
        1 => "one run".to_owned(),
        runs => format!("{} runs", super::number(runs)),
    };
    let mut text = format!("\n`{}`: {runs}, seed {}\n\n{TABLE}", invocation(measurement), measurement.seed,);
    for figure in &measurement.figures {
        let Some(expected) = figure.expected else { continue };
        text += &format!(
            "| {} | {} | {} | {} | {} | {} | {} |\n",
            mark(measurement, figure),
            cell(&figure.measured.name),
            value(&figure.measured),
            interval(&figure.measured).map_or(String::new(), short),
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
