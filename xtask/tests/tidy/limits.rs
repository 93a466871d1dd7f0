//! Generates the values in `docs/operate/limits.md` from the constants and defaults in the code.
//!
//! The last cell of each row links to a name in a file. The second cell gets the value of that
//! name. Many limits are private, so their definitions are evaluated from the source text.

use std::collections::BTreeSet;

use crate::source::Source;

pub fn page(page: &str, sources: &[Source]) -> Result<String, String> {
    let mut text = String::new();
    for line in page.lines() {
        let mut cells: Vec<String> = line.split(" | ").map(str::to_owned).collect();
        if line.starts_with("| ") && !line.starts_with("| limit ") {
            cells[1] =
                cell(line, sources).ok_or(format!("expected a link to a constant or a default: {line}"))?;
        }
        text += &(cells.join(" | ") + "\n");
    }
    Ok(text)
}

/// The value for a row, in the unit that its name or type implies.
fn cell(row: &str, sources: &[Source]) -> Option<String> {
    let (name, path) = row.strip_suffix(") |")?.rsplit_once("| [`")?.1.split_once("`](../../")?;
    let (value, is_duration) = value_of(name, sources.iter().find(|source| source.path == path)?)?;
    let name = name.to_lowercase();
    let in_unit = |(unit, size): (&str, u64)| {
        (value >= size && (2 * value).is_multiple_of(size))
            .then(|| format!("{} {unit}", value as f64 / size as f64))
    };
    Some(if is_duration {
        format!("{} s", value as f64 / 1e3)
    } else if name.contains("seconds") {
        grouped(value) + " s"
    } else if name.contains("bytes") {
        let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
        units.into_iter().find_map(in_unit).unwrap_or_else(|| grouped(value) + " bytes")
    } else {
        grouped(value)
    })
}

fn grouped(value: u64) -> String {
    if value < 1_000 { value.to_string() } else { format!("{},{:03}", grouped(value / 1_000), value % 1_000) }
}

/// The value of a constant, a variable or a field's initializer, if the file gives it exactly one.
/// The flag marks a duration in milliseconds.
fn value_of(name: &str, source: &Source) -> Option<(u64, bool)> {
    let definitions = source.words(name).filter(|at| !source.is_test(*at)).filter_map(|at| {
        let rest = source.code[at + name.len()..].split([',', ';', '}']).next()?;
        let start = if source.code[..at].ends_with("let ") { " =" } else { ":" };
        let expression = rest.strip_prefix(start)?.rsplit('=').next()?;
        Some((evaluate(expression, source)?, expression.contains("Duration")))
    });
    let mut values: BTreeSet<_> = definitions.collect();
    values.pop_first().filter(|_| values.is_empty())
}

fn evaluate(expression: &str, source: &Source) -> Option<u64> {
    let expression = expression.trim();
    // The last operator of the lowest precedence outside parentheses is applied last.
    for operators in [&[" << "][..], &[" + ", " - "], &[" * ", " / "]] {
        let is_outside =
            |at: usize| expression[..at].matches('(').count() == expression[..at].matches(')').count();
        let found = operators.iter().flat_map(|operator| expression.match_indices(operator));
        if let Some((at, operator)) = found.filter(|(at, _)| is_outside(*at)).max() {
            let left = evaluate(&expression[..at], source)?;
            let right = evaluate(&expression[at + operator.len()..], source)?;
            return Some(match operator.trim() {
                "<<" => left << right,
                "+" => left + right,
                "-" => left - right,
                "*" => left * right,
                _ => left / right,
            });
        }
    }
    match expression.strip_suffix(')').and_then(|call| call.split_once('(')) {
        Some(("" | "Duration::from_millis", inner)) => evaluate(inner, source),
        Some(("Duration::from_secs", inner)) => Some(1_000 * evaluate(inner, source)?),
        Some(_) => None,
        None if expression.is_empty() => None,
        None => expression.replace('_', "").parse().ok().or_else(|| Some(value_of(expression, source)?.0)),
    }
}

#[test]
fn values_come_from_the_code() {
    let code = "const A_BYTES: usize = (16 << 20) - (64 << 10); struct L { b_bytes: usize, wait: Duration }
        fn l() -> L { let mib = 1024 * 1024; L { b_bytes: mib * 3 / 2, wait: Duration::from_secs(7), n: 1_005 } }
        fn m() { M { twice: 1 }; M { twice: 2 } }";
    let row = |name: &str, value: &str| format!("| It | {value} | fails | [`{name}`](../../a.rs) |\n");
    let of = |name: &str| page(&row(name, "stale"), &[Source::new("a.rs", code)]);
    for (name, value) in [("A_BYTES", "16320 KiB"), ("b_bytes", "1.5 MiB"), ("wait", "7 s"), ("n", "1,005")] {
        assert_eq!(of(name), Ok(row(name, value)));
    }
    assert!(of("gone").is_err() && of("twice").is_err());
}
