//! A point in a cluster's history, which the user gives as a revision or as a time.

use std::str::FromStr;
use std::sync::Once;
use std::time::{Duration, SystemTime};

use chrono::{DateTime, FixedOffset, NaiveDateTime, NaiveTime, Utc};
use synod_api::backup::{Mark, TimeRequest, TimeResponse};
use synod_cli_support::go_syntax::duration;
use synod_cli_support::{Failure, note};

use crate::words::{self, counted};
use crate::{Client, call};

const EXPECTED: &str = "expected a revision, or a time such as '5 min ago', '10:41', '2027-01-10 10:41:07' \
    (both in UTC), '2027-01-10 11:41+01:00' or @1799577667";
/// The words in the error for a time before the cluster's first mark.
pub const TOO_EARLY: &str = "is too early";
/// A time may be this far ahead of a member's clock.
const SKEW_MILLIS_MAX: u64 = 2_000;
const DAY_SECONDS: u64 = 86_400;
/// The units of a period with their seconds. Any beginning of a name stands for the unit.
const UNITS: [(&str, u64); 5] =
    [("seconds", 1), ("minutes", 60), ("hours", 3_600), ("days", DAY_SECONDS), ("weeks", 7 * DAY_SECONDS)];

/// A revision or a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// A revision as the user gave it, which may be 0 or negative.
    Revision(i64),
    /// The milliseconds since 1970.
    Time(u64),
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Moment, String> {
        static NOTED: Once = Once::new();
        if let Ok(revision) = text.parse() {
            return Ok(Moment::Revision(revision));
        }
        let millis = parse_time(text, now_millis()).ok_or(EXPECTED)?;
        if may_mean_local_time(text, &std::env::var("TZ").unwrap_or_default()) {
            let time = format_time(millis);
            NOTED.call_once(|| {
                note!("Note: {text} is read as {time}. For local time, add an offset such as +01:00.")
            });
        }
        Ok(Moment::Time(millis))
    }
}

impl Moment {
    /// The revision, or the newest one at the time.
    pub async fn revision(self, client: &Client) -> Result<i64, Failure> {
        match self {
            Moment::Revision(revision) => Ok(revision),
            Moment::Time(millis) => Ok(mark_at(client, millis).await?.revision),
        }
    }

    /// The revision, or the first one after the time.
    pub async fn first_revision(self, client: &Client) -> Result<i64, Failure> {
        let revision = self.revision(client).await?;
        Ok(match self {
            Moment::Revision(_) => revision,
            Moment::Time(_) => revision + 1,
        })
    }
}

/// The cluster's last mark at or before a time.
pub async fn mark_at(client: &Client, millis: u64) -> Result<Mark, Failure> {
    // `early` is the last mark at or before the time, and `late` the first one after it.
    let TimeResponse { early, late, now } = ask(client, TimeRequest { millis, revision: i64::MAX }).await?;
    let asked = format_time(millis);
    let now = now.unwrap_or_default().millis;
    let problem = match (early, late) {
        _ if millis > now + SKEW_MILLIS_MAX => {
            format!("{asked} is in the future: the cluster's time is {}", format_time(now))
        }
        (Some(mark), _) => return Ok(mark),
        (None, Some(first)) => {
            format!("{asked} {TOO_EARLY}: the cluster knows the times since {}", format_time(first.millis))
        }
        (None, None) => "the cluster records no times: give a revision, and see --revision-times".to_owned(),
    };
    Err(Failure::refused(problem))
}

/// The time of a revision, if the cluster knows it.
pub async fn time_of(client: &Client, revision: i64) -> Option<u64> {
    let answer = ask(client, TimeRequest { millis: u64::MAX, revision }).await.ok()?;
    time_in(&answer)
}

/// The time of a revision, from the marks around it: that of the first mark at or after it, or else
/// the member's present time. `None` if no mark is before it, since it may then be of any age.
pub fn time_in(answer: &TimeResponse) -> Option<u64> {
    answer.early.and(answer.late.or(answer.now)).map(|mark| mark.millis)
}

async fn ask(client: &Client, request: TimeRequest) -> Result<TimeResponse, Failure> {
    call!(client, Allowed, backup.time(request)).await.map_err(|failure| match failure {
        failure if is_unknown_service(&failure) => {
            Failure::refused("this server knows no times: give a revision, or use Synod 0.1.4 or later")
        }
        failure => failure,
    })
}

/// Whether the server is an etcd or an earlier version, which lacks the service that was called.
pub fn is_unknown_service(failure: &Failure) -> bool {
    failure.message.as_deref().is_some_and(|text| text.contains("unknown service"))
}

/// This machine's time, in milliseconds since 1970.
pub fn now_millis() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

fn date_of(millis: u64) -> DateTime<Utc> {
    i64::try_from(millis).ok().and_then(DateTime::from_timestamp_millis).unwrap_or(DateTime::<Utc>::MAX_UTC)
}

/// A time for people, such as `2027-01-10 10:41:07 UTC`.
pub fn format_time(millis: u64) -> String {
    date_of(millis).format("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// How long ago a time was by this machine's clock, such as `5 minutes ago`.
pub fn age_words(millis: u64) -> String {
    format!("{} ago", period_words(Duration::from_millis(now_millis().saturating_sub(millis))))
}

/// A period in the largest unit that suits it.
pub fn period_words(period: Duration) -> String {
    let seconds = period.as_secs();
    if seconds < 2 * DAY_SECONDS {
        words::time(seconds)
    } else {
        counted((seconds / DAY_SECONDS) as usize, "day")
    }
}

/// A time for programs and command lines, in the form of RFC 3339.
pub fn exact_time(millis: u64) -> String {
    date_of(millis).format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

/// Reads a duration in Go's syntax, or a number with a unit such as `7d` or `5 minutes`.
pub fn parse_period(text: &str) -> Result<Duration, String> {
    let digits = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let unit = unit.trim();
    // A short unit keeps its `s`, so that `ms` does not mean minutes.
    let stem = unit.strip_suffix('s').filter(|stem| stem.len() > 2).unwrap_or(unit);
    let unit = UNITS.iter().find(|(name, _)| !stem.is_empty() && name.starts_with(stem));
    match (number.parse::<u32>(), unit) {
        (Ok(number), Some((_, seconds))) => Ok(Duration::from_secs(*seconds) * number),
        _ => duration::parse(text).map_err(|_| "expected a period such as 500ms, 1h30m or 7d".to_owned()),
    }
}

/// Reads a time in one of the forms of `EXPECTED`. The result and `now` are in milliseconds since
/// 1970.
fn parse_time(text: &str, now: u64) -> Option<u64> {
    let text = text.trim();
    if let Some(period) = text.strip_suffix("ago") {
        let period = parse_period(period.trim()).ok()?;
        let millis = u64::try_from(period.as_millis()).ok()?;
        return now.checked_sub(millis);
    }
    if let Some(seconds) = text.strip_prefix('@') {
        let seconds: u64 = seconds.parse().ok()?;
        return seconds.checked_mul(1_000);
    }

    let (local, zone) = split_zone(text);
    let offset = parse_offset(zone)?;
    let local = local.trim_end().replace(['T', 't'], " ");
    let today = date_of(now).with_timezone(&offset).date_naive();
    let read = |form: &str| {
        let with_date = NaiveDateTime::parse_from_str(&local, &format!("%Y-%m-%d {form}"));
        with_date.or_else(|_| NaiveTime::parse_from_str(&local, form).map(|time| today.and_time(time))).ok()
    };
    let found = read("%H:%M:%S%.f").or_else(|| read("%H:%M"))?;
    let time = found.and_local_timezone(offset).single()?;
    time.timestamp_millis().try_into().ok()
}

/// Splits a time before its zone, which may be empty.
fn split_zone(text: &str) -> (&str, &str) {
    // The hyphens of a date come before the first colon.
    let clock = text.find(':').unwrap_or(text.len());
    let zone = text[clock..].find(['+', '-', 'Z', 'z', 'U']).map_or(text.len(), |at| clock + at);
    text.split_at(zone)
}

fn parse_offset(zone: &str) -> Option<FixedOffset> {
    match zone {
        "" | "Z" | "z" | "UTC" => FixedOffset::east_opt(0),
        _ if zone.len() == "+01".len() => format!("{zone}:00").parse().ok(),
        // The length is checked here, because the parser ignores what follows an offset.
        _ if zone.replace(':', "").len() == "+0100".len() => zone.parse().ok(),
        _ => None,
    }
}

/// Whether a time names no zone, although the variable `TZ` shows that the user lives in another
/// one than UTC.
fn may_mean_local_time(text: &str, variable: &str) -> bool {
    let zone = variable.trim_start_matches(':').trim_start_matches("Etc/");
    let is_utc = ["", "UTC", "UTC0", "GMT", "GMT0"].contains(&zone);
    let (_, named_zone) = split_zone(text);
    !is_utc && text.contains(':') && named_zone.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_type_them_and_as_they_are_printed() {
        let now = parse_time("2027-01-10T10:46:00Z", 0).unwrap();
        assert_eq!(now, 1_799_577_960_000);
        let then = now - 300_000;
        for text in [
            "5 min ago",
            "5m ago",
            "5 minutes ago",
            "5 mins ago",
            "4m60s ago",
            "300s ago",
            "10:41",
            " 10:41:00 UTC",
            "2027-01-10 10:41",
            "2027-01-10T10:41",
            "2027-01-10T11:41:00+01:00",
            "2027-01-10 12:41+02:00",
            "2027-01-10 12:41:00 +02:00",
            "2027-01-10T12:41:00+0200",
            "2027-01-10 05:11:00 -0530",
            "2027-01-10 12:41:00+02",
            "00:41+14",
            "@1799577660",
            &format_time(then),
            &exact_time(then),
        ] {
            assert_eq!(parse_time(text, now), Some(then), "{text}");
        }
        assert_eq!(parse_time("5ms ago", now), Some(now - 5));
        for text in
            ["", "ago", "5 ago", "5 months ago", "25:00", "9999 weeks ago", "1960-01-01 00:00", "soon"]
        {
            assert_eq!(parse_time(text, now), None, "{text}");
        }
        assert_eq!(parse_time("10:41+02:00:30", now), None);
        assert_eq!("-1".parse(), Ok(Moment::Revision(-1)));
    }

    #[test]
    fn only_a_time_without_a_zone_is_doubtful() {
        assert!(may_mean_local_time("2027-01-10 10:41", "Europe/Berlin"));
        assert!(!may_mean_local_time("2027-01-10 10:41", "Etc/UTC"));
        for text in ["10:41 UTC", "10:41+01", "5 min ago", "@1799577660"] {
            assert!(!may_mean_local_time(text, "Europe/Berlin"), "{text}");
        }
    }
}
