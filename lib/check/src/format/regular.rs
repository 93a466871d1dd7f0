//! Pairs the records of a regular file as they are read.
//!
//! The meaning of values ([`values`]) and the order of events ([`EventOrder`](super::EventOrder))
//! can depend on any line of a file, so in general all records are collected and examined together.
//! That takes more time and memory than parsing them. But most files leave nothing to decide: the
//! values are plain, the lines are in order, and each process waits for its response. Such a file
//! is paired at once. The first irregular record ends the attempt, and the file is read again in
//! the general way.

use std::time::Duration;

use super::Format;
use super::builder::Builder;
use super::datum::Datum;
use super::entry::Entry;
use super::event_order::RUN_MAX;
use super::header::Header;
use super::log::Log;
use super::record::What;
use super::values::{self, Seen};

/// The log of a file that has been regular so far.
#[derive(Debug, Default)]
pub(super) struct Regular {
    builder: Builder,
    seen: Seen,
    /// The index and the time of the previous record.
    previous: Option<(Option<i64>, Option<i64>)>,
    /// The start of the run, subtracted from times that count from 1970.
    began: i64,
}

impl Regular {
    /// Adds the next record; `None` if it is irregular.
    pub fn take(&mut self, mut entry: Entry) -> Option<()> {
        let is_map = matches!(entry.what, What::Client { value: Datum::Map(_), .. });
        if is_map || entry.id.is_some() || entry.time.is_some_and(|time| time.tells_seconds()) {
            return None;
        }
        let (index, time) = (entry.index, entry.time.map(|time| time.nanoseconds(false)));
        let is_in_order = match (self.previous.replace((index, time)), (index, time)) {
            (None, _) => {
                self.began = time.filter(|time| *time > RUN_MAX).unwrap_or_default();
                true
            }
            // With indices, times may go back a little.
            (Some((Some(before), earlier)), (Some(index), _)) => {
                before < index && earlier.is_some() == time.is_some()
            }
            (Some((None, Some(earlier))), (None, Some(time))) => earlier < time,
            (Some(before), _) => before == (None, None) && before == (index, time),
        };
        if !is_in_order || time.is_some_and(|time| time < self.began) {
            return None;
        }
        values::unfold(&mut entry);
        self.seen.see_entry(&entry);
        self.builder.take(entry, time.map(|time| Duration::from_nanos((time - self.began) as u64))).ok()?;
        (self.seen.is_plain() && self.builder.is_orderly()).then_some(())
    }

    /// The log of all records.
    pub fn finish(self, format: Format) -> Option<Log> {
        if self.builder.contradiction().is_some() {
            return None;
        }
        self.builder.finish(format, Header::default()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::super::cursor::Cursor;
    use super::super::{maps, of_maps};
    use super::*;
    use crate::generate::Random;

    /// Up to eight records. Now and then one has a value, a time, an index or a process out of
    /// line.
    fn text(random: &mut Random) -> String {
        let (style, epoch) = (random.below(4), [0, 1_700_000_000_000_000_000][random.below(2) as usize]);
        let mut is_waiting = [false; 3];
        let mut record = |number: u64| {
            let (process, oddity) = (random.below(3), random.below(50));
            is_waiting[process as usize] ^= oddity != 0;
            let kind = if is_waiting[process as usize] { "invoke" } else { "ok" };
            let odd = [
                "\"1\"",
                "\"nil\"",
                "{:key 1 :value 2}",
                "[{:f :r :key 1 :value 2}]",
                "1 :id 3",
                "1 :key \"1\"",
            ];
            let value = odd.get(oddity.wrapping_sub(1) as usize).unwrap_or(&"1");
            let time =
                (epoch + 100 + 10 * number) - [0, 10, 25, 45].get(oddity as usize / 2 % 12).unwrap_or(&0);
            let time = if style & 1 == 1 && oddity != 20 { format!(":time {time}") } else { String::new() };
            let index = number - u64::from(oddity == 21 && number > 0);
            let index =
                if style & 2 == 2 && oddity != 22 { format!(":index {index}") } else { String::new() };
            format!("{{:process {process} :type :{kind} :f :write :value {value} {time} {index}}}\n")
        };
        (0..8).map(&mut record).collect()
    }

    #[test]
    fn a_regular_file_gives_the_log_of_the_general_way() {
        let (mut random, mut counts) = (Random::new(1), [0; 2]);
        for _ in 0..2_000 {
            let (text, mut entries) = (text(&mut random), Vec::new());
            let mut collect = |entry| {
                entries.push(entry);
                true
            };
            maps::read(&mut Cursor::over(text.as_bytes()), false, &mut collect).expect("the text is EDN");
            let mut regular = Regular::default();
            let taken = entries.iter().try_for_each(|entry| regular.take(entry.clone()));
            let log = taken.and_then(|()| regular.finish(Format::Edn));
            counts[usize::from(log.is_some())] += 1;
            assert!(log.is_none() || log == of_maps(Format::Edn, entries).ok(), "{text}");
        }
        assert!(counts.iter().all(|count| *count > 200), "both ways must be exercised: {counts:?}");
    }
}
