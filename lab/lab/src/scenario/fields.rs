//! The fields of a plan in a scenario file: one table for printing and parsing.

use std::time::Duration;

use synod_sim::{Plan, Seconds, parse_duration, parse_odds};

use super::delay::{DELAY_FORM, delay_of, delay_text};

/// A field of a plan.
pub(super) struct Field {
    /// The TOML table; empty for the start of the file.
    pub table: &'static str,
    /// The key.
    pub name: &'static str,
    /// Whether the value is a string.
    pub quoted: bool,
    /// The expected format, for errors.
    pub form: &'static str,
    /// Prints the value.
    pub get: fn(&Plan) -> String,
    /// Parses the value.
    pub set: fn(&mut Plan, &str) -> Option<()>,
}

const DURATION: &str = "a duration such as 1.25s or 50ms";
const NUMBER: &str = "a whole number";
const SWITCH: &str = "true or false";
const ODDS: &str = "odds such as 12.5%";

macro_rules! field {
    ($table:literal, $name:literal, duration, $($path:ident).+) => {
        Field {
            table: $table, name: $name, quoted: true, form: DURATION,
            get: |plan| seconds(plan.$($path).+),
            set: |plan, text| put(&mut plan.$($path).+, parse_duration(text)),
        }
    };
    ($table:literal, $name:literal, number, $($path:ident).+) => {
        Field {
            table: $table, name: $name, quoted: false, form: NUMBER,
            get: |plan| plan.$($path).+.to_string(),
            set: |plan, text| put(&mut plan.$($path).+, text.parse().ok()),
        }
    };
    ($table:literal, $name:literal, bits, $($path:ident).+) => {
        Field { quoted: true, ..field!($table, $name, number, $($path).+) }
    };
    ($table:literal, $name:literal, switch, $($path:ident).+) => {
        Field { form: SWITCH, ..field!($table, $name, number, $($path).+) }
    };
    ($table:literal, $name:literal, delay, $($path:ident).+) => {
        Field {
            table: $table, name: $name, quoted: true, form: DELAY_FORM,
            get: |plan| delay_text(&plan.$($path).+),
            set: |plan, text| put(&mut plan.$($path).+, delay_of(text)),
        }
    };
    ($table:literal, $name:literal, odds, $($path:ident).+) => {
        Field {
            table: $table, name: $name, quoted: true, form: ODDS,
            get: |plan| plan.$($path).+.to_string(),
            set: |plan, text| put(&mut plan.$($path).+, parse_odds(text)),
        }
    };
    ($table:literal, $name:literal, optional $form:expr, $show:expr, $read:expr, $($path:ident).+) => {
        Field {
            table: $table, name: $name, quoted: true, form: concat!($form, " or none"),
            get: |plan| plan.$($path).+.as_ref().map_or_else(|| "none".to_owned(), $show),
            set: |plan, text| put(&mut plan.$($path).+, optional(text, $read)),
        }
    };
}

/// All fields, by table. `nodes` comes before the fields that name nodes.
pub(super) const FIELDS: &[Field] = &[
    field!("", "seed", bits, seed),
    field!("", "nodes", number, nodes),
    field!("", "safety", duration, safety),
    field!("", "heal", duration, heal),
    field!("", "leave_dead", number, leave_dead),
    field!("", "records_max", number, records_max),
    field!("", "break_assumptions", switch, break_assumptions),
    field!("workload", "bits", bits, workload),
    field!("workload", "client", delay, client),
    field!("workload", "work", delay, work),
    Field {
        table: "workload",
        name: "commands_lost",
        quoted: true,
        form: "command numbers separated by spaces",
        get: |plan| plan.commands_lost.iter().map(u64::to_string).collect::<Vec<_>>().join(" "),
        set: |plan, text| {
            let numbers = text.split_whitespace().map(str::parse).collect::<Result<_, _>>();
            put(&mut plan.commands_lost, numbers.ok())
        },
    },
    field!("network", "delay", delay, network.delay),
    field!("network", "loss", odds, network.loss),
    field!("network", "duplication", odds, network.duplication),
    field!("network", "fifo", switch, network.fifo),
    field!("network", "queue_bytes_max", optional "a number of bytes", usize::to_string, number, network.queue_bytes_max),
    field!("network", "bytes_per_second", optional "a number of bytes", u64::to_string, number, network.bytes_per_second),
    field!("network", "link_notice", optional "a delay such as `uniform 1ms to 5ms`", delay_text, delay_of, network.link_notice),
    field!("network", "delay_bound", optional "a duration", show_duration, parse_duration, network.delay_bound),
    field!("disk", "sync", delay, disk.sync),
    field!("disk", "segment_bytes", number, disk.segment_bytes),
    field!("clocks", "drift_ppm_max", number, clock.drift_ppm_max),
    field!("clocks", "drift_ppm_bound", number, clock.drift_ppm_bound),
    field!("clocks", "wall_offset_max", duration, clock.wall_offset_max),
    field!("clocks", "wall_error", duration, clock.wall_error),
    field!("tolerance", "wipes_max", number, tolerance.wipes_max),
    field!("tolerance", "lost_max", number, tolerance.lost_max),
    field!("sabotage", "leak_held_effects", switch, sabotage.leak_held_effects),
    field!("sabotage", "accept_torn_tail", switch, sabotage.accept_torn_tail),
];

fn seconds(duration: Duration) -> String {
    Seconds(duration).to_string()
}

fn show_duration(duration: &Duration) -> String {
    seconds(*duration)
}

fn number<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.parse().ok()
}

fn optional<T>(text: &str, read: impl FnOnce(&str) -> Option<T>) -> Option<Option<T>> {
    if text == "none" { Some(None) } else { read(text).map(Some) }
}

fn put<T>(field: &mut T, value: Option<T>) -> Option<()> {
    *field = value?;
    Some(())
}
