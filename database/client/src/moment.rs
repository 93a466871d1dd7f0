//! A point in a cluster's history, which the user gives as a revision or as a time.

use std::str::FromStr;
use std::time::{Duration, SystemTime};

use chrono::{DateTime, NaiveDateTime, NaiveTime, Utc};
use synod_api::backup::{Mark, TimeRequest, TimeResponse};
use synod_cli_support::Failure;
use synod_cli_support::go_syntax::duration;

use crate::{Client, call};

const EXPECTED: &str = "expected a revision, or a time such as '5 min ago', '10:41', '2027-01-10 10:41:07' \
    (both in UTC) or 2027-01-10T11:41:07+01:00";
/// A time may be this far ahead of a member's clock.
const SKEW_MILLIS_MAX: u64 = 2_000;

/// A revision or a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// A revision.
    Revision(i64),
    /// The milliseconds since 1970.
    Time(u64),
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Moment, String> {
        match text.parse() {
            Ok(revision) => Ok(Moment::Revision(revision)),
            Err(_) => parse_time(text, now_millis()).map(Moment::Time).ok_or_else(|| EXPECTED.to_owned()),
        }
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
        Ok(self.revision(client).await? + i64::from(matches!(self, Moment::Time(_))))
    }
}

/// The cluster's last mark at or before a time.
pub async fn mark_at(client: &Client, millis: u64) -> Result<Mark, Failure> {
    let TimeResponse { early, late, now } = ask(client, TimeRequest { millis, revision: i64::MAX }).await?;
    let (asked, now) = (format_time(millis), now.unwrap_or_default().millis);
    let problem = match (early, late) {
        _ if millis > now + SKEW_MILLIS_MAX => {
            format!("{asked} is in the future: the cluster's time is {}", format_time(now))
        }
        (Some(mark), _) => return Ok(mark),
        (None, Some(first)) => {
            format!("{asked} is too early: the cluster knows the times since {}", format_time(first.millis))
        }
        (None, None) => "the cluster records no times: give a revision, and see --revision-times".to_owned(),
    };
    Err(Failure::refused(problem))
}

/// The time of a revision, if the cluster knows it.
pub async fn time_of(client: &Client, revision: i64) -> Option<u64> {
    let TimeResponse { early, late, now } =
        ask(client, TimeRequest { millis: u64::MAX, revision }).await.ok()?;
    early.and(late.or(now)).map(|mark| mark.millis)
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

/// This machine's milliseconds since 1970.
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

/// A time for programs and command lines, in the form of RFC 3339.
pub fn exact_time(millis: u64) -> String {
    date_of(millis).format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

/// Reads a duration in Go's syntax, or a number with a unit such as `7d` or `5 minutes`.
pub fn parse_period(text: &str) -> Result<Duration, String> {
    let (number, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
    let units = [("seconds", 1), ("minutes", 60), ("hours", 3_600), ("days", 86_400), ("weeks", 604_800)];
    let unit = unit.trim();
    let stem = unit.strip_suffix('s').filter(|stem| stem.len() > 2).unwrap_or(unit);
    match (number.parse::<u32>(), units.iter().find(|(name, _)| !stem.is_empty() && name.starts_with(stem))) {
        (Ok(number), Some((_, seconds))) => Ok(Duration::from_secs(*seconds) * number),
        _ => duration::parse(text).map_err(|_| "expected a period such as 500ms, 1h30m or 7d".to_owned()),
    }
}

fn parse_time(text: &str, now: u64) -> Option<u64> {
    let text = text.trim();
    if let Some(period) = text.strip_suffix("ago") {
        return now.checked_sub(u64::try_from(parse_period(period.trim()).ok()?.as_millis()).ok()?);
    }
    let plain = text.trim_end_matches("UTC").trim_end_matches('Z').trim_end().replace('T', " ");
    let in_utc = |form: &str| {
        let today = |time| date_of(now).date_naive().and_time(time);
        let found = NaiveDateTime::parse_from_str(&plain, &format!("%Y-%m-%d {form}"));
        found.or_else(|_| NaiveTime::parse_from_str(&plain, form).map(today)).ok().map(|it| it.and_utc())
    };
    let date = DateTime::parse_from_rfc3339(text).ok().map(|date| date.to_utc());
    date.or_else(|| in_utc("%H:%M:%S%.f")).or_else(|| in_utc("%H:%M"))?.timestamp_millis().try_into().ok()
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
        assert_eq!("-1".parse(), Ok(Moment::Revision(-1)));
    }
}
