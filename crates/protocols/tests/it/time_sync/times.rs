//! Times of day in scripts.

use std::time::Duration;

use synod_protocols::time_sync::ntp::{Offset, Timestamp};

use crate::steered::Outcome;

const DAY: i64 = 86_400_000_000_000;

/// What the wall clocks of scripts show at the beginning.
fn start() -> Timestamp {
    Timestamp::since_epoch(Duration::from_secs(1_000_000))
}

/// `10:54:28.342` or `3:25`, as a time of the day on which scripts begin.
pub fn parse(text: &str) -> Outcome<Timestamp> {
    let mut seconds = 0.0;
    let parts: Vec<&str> = text.split(':').collect();
    for (part, unit) in parts.iter().zip([3_600.0, 60.0, 1.0]) {
        seconds += part.parse::<f64>()? * unit;
    }
    let midnight = start() + Offset::from_nanoseconds(-(start().nanoseconds() % DAY));
    Ok(midnight + Offset::from_seconds(seconds))
}

/// How far a clock that shows this time is ahead when a script begins.
pub fn ahead(time: Timestamp) -> Offset {
    time - start()
}

/// The time of day, without a fraction if it is a whole second.
pub fn show(time: Timestamp) -> String {
    let of_day = time.nanoseconds().rem_euclid(DAY);
    let (seconds, milliseconds) = (of_day / 1_000_000_000, of_day % 1_000_000_000 / 1_000_000);
    let fraction = if milliseconds == 0 { String::new() } else { format!(".{milliseconds:03}") };
    format!("{}:{:02}:{:02}{fraction}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

/// An offset, in minutes if they are whole.
pub fn shift(offset: Offset) -> String {
    let minutes = offset.nanoseconds() / 60_000_000_000;
    if minutes != 0 && offset.nanoseconds() % 60_000_000_000 == 0 {
        return format!("{minutes:+} min");
    }
    offset.to_string()
}

/// `5ms`, `10s` or `1h`.
pub fn duration(text: &str) -> Outcome<Duration> {
    let (number, unit) = text.split_at(text.find(|c: char| c.is_alphabetic()).unwrap_or(text.len()));
    let unit = match unit {
        "ms" => 1e-3,
        "s" => 1.0,
        "h" => 3_600.0,
        _ => return Err(format!("expected a time such as 5ms, 10s or 1h, found {text}").into()),
    };
    Ok(Duration::from_secs_f64(number.parse::<f64>()? * unit))
}
