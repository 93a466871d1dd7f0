//! Parses times: integers, seconds with a fraction, or a date with a time of day.
//!
//! Integers are nanoseconds, as in Jepsen, unless other times in the file have a fraction. Then all
//! of them are seconds.

use super::datum::Datum;

/// A time before the unit of the file's integers is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Timestamp {
    number: i64,
    /// Whether it was an integer; otherwise it is in nanoseconds.
    is_whole: bool,
}

const NANOSECONDS: i64 = 1_000_000_000;

impl Timestamp {
    /// The time in a value, if it is one.
    pub fn read(value: &Datum) -> Option<Self> {
        match value {
            Datum::Integer(number) => Some(Self { number: *number, is_whole: true }),
            Datum::Word(word) => fraction(word),
            Datum::Text(text) => text
                .parse()
                .ok()
                .map(|number| Self { number, is_whole: true })
                .or_else(|| fraction(text))
                .or_else(|| date(text).map(|number| Self { number, is_whole: false })),
            _ => None,
        }
    }

    /// Whether it shows that integers are seconds.
    pub fn tells_seconds(self) -> bool {
        !self.is_whole
    }

    /// Nanoseconds, where whole numbers are seconds or not.
    pub fn nanoseconds(self, are_seconds: bool) -> i64 {
        if self.is_whole && are_seconds { self.number.saturating_mul(NANOSECONDS) } else { self.number }
    }
}

/// Seconds with a fraction, to the nanosecond: `1700000000.123456`.
fn fraction(text: &str) -> Option<Timestamp> {
    let (whole, rest) = text.split_once('.').or_else(|| text.contains(['e', 'E']).then_some((text, "")))?;
    let (is_negative, whole) = whole.strip_prefix('-').map_or((false, whole), |whole| (true, whole));
    if rest.is_empty() || !rest.bytes().all(|byte| byte.is_ascii_digit()) {
        let seconds: f64 = text.parse().ok().filter(|seconds: &f64| seconds.is_finite())?;
        return Some(Timestamp { number: (seconds * NANOSECONDS as f64) as i64, is_whole: false });
    }
    let seconds: i64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let digits: String = rest.chars().chain("000000000".chars()).take(9).collect();
    let number = seconds.checked_mul(NANOSECONDS)?.checked_add(digits.parse().ok()?)?;
    Some(Timestamp { number: if is_negative { -number } else { number }, is_whole: false })
}

/// Nanoseconds since 1970 of `2024-05-01T12:00:00.5Z`, also with a blank before the time, an offset
/// behind it, or neither.
fn date(text: &str) -> Option<i64> {
    let (day, time) = text.split_once(['T', ' '])?;
    let mut parts = day.splitn(3, '-').map(|part| part.parse::<i64>().ok());
    let (year, month, day) = (parts.next()??, parts.next()??, parts.next()??);
    let (time, offset) = match time.find(['Z', '+', '-']) {
        Some(at) => (&time[..at], offset(&time[at..])?),
        None => (time, 0),
    };
    let mut parts = time.trim_end().splitn(3, ':');
    let (hour, minute): (i64, i64) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let second = parts.next().unwrap_or("0").replace(',', ".");
    let second = second
        .parse()
        .map(|second: i64| second * NANOSECONDS)
        .ok()
        .or_else(|| Some(fraction(&second)?.number))?;
    // Days since 1970 in the Gregorian calendar. Years start in March, so that a leap day is the
    // last day of its year.
    let (years, months) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = 365 * years + years.div_euclid(4) - years.div_euclid(100)
        + years.div_euclid(400)
        + (153 * months + 2) / 5
        + day
        - 719_469;
    let minutes = (days * 24 + hour) * 60 + minute - offset;
    minutes.checked_mul(60)?.checked_mul(NANOSECONDS)?.checked_add(second)
}

/// Minutes ahead of UTC: `Z`, `+02:00`, `-0330`.
fn offset(text: &str) -> Option<i64> {
    let digits: String = text[1..].chars().filter(|character| *character != ':').collect();
    let sign = if text.starts_with('-') { -1 } else { 1 };
    match digits.len() {
        0 => Some(0),
        2 => Some(sign * 60 * digits.parse::<i64>().ok()?),
        4 => Some(sign * (60 * digits[..2].parse::<i64>().ok()? + digits[2..].parse::<i64>().ok()?)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nanoseconds(text: &str) -> Option<i64> {
        Timestamp::read(&Datum::text(text)).map(|stamp| stamp.nanoseconds(true))
    }

    #[test]
    fn times_are_read_to_the_nanosecond() {
        for (text, expected) in [
            ("12", 12_000_000_000),
            ("1700000000.123456", 1_700_000_000_123_456_000),
            ("0.5", 500_000_000),
            ("-1.25", -1_250_000_000),
            ("1.5e3", 1_500_000_000_000),
            ("1970-01-01T00:00:00Z", 0),
            ("2000-03-01 00:00:00", 951_868_800_000_000_000),
            ("2024-02-29T12:30:15.25+02:00", 1_709_202_615_250_000_000),
            ("2024-02-29 10:30:15,25", 1_709_202_615_250_000_000),
        ] {
            assert_eq!(nanoseconds(text), Some(expected), "{text}");
        }
        assert_eq!(Timestamp::read(&Datum::Integer(12)).map(|stamp| stamp.nanoseconds(false)), Some(12));
        for text in ["", "noon", "1.x", "2024-02", "n-1 x:y"] {
            assert_eq!(nanoseconds(text), None, "{text}");
        }
    }
}
