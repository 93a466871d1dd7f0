//! The sentences of a recording: its title, remarks on its limits, and notes on requests.
//!
//! A *remark* is about the whole run, and a *note* belongs to one time. A *part* has the records of
//! one call to a member, and the *horizon* is the end of the trace. Times are nanoseconds since the
//! recording began.

use std::cmp::Reverse;

use synod_api::inspect::departure::Outcome;

use super::gathered::PartEnd;
use super::lanes::{Aligned, Request};

/// If there are at most this many requests, each gets a note.
const NOTED_REQUESTS_MAX: usize = 20;
/// Otherwise only this many of the slowest do.
const SLOWEST_NOTED: usize = 3;
/// A member that begins to record this many nanoseconds after the start is late.
const LATE_AFTER: i64 = 1_000_000_000;

pub fn title(aligned: &Aligned<'_>) -> String {
    match aligned.gathered.members.len() {
        1 => "A recording of one member".to_owned(),
        members => format!("A recording of {members} members"),
    }
}

/// The sentences that say what the trace lacks, and how exact its times are.
pub fn remarks(aligned: &Aligned<'_>) -> Vec<String> {
    let gathered = aligned.gathered;
    let mut remarks = Vec::new();
    if gathered.parts.iter().any(|part| part.end == Some(PartEnd::Full)) {
        remarks.push(format!("Recorded {}: the members are busy.", in_words(aligned.horizon)));
    }

    for (position, member) in gathered.members.iter().enumerate() {
        let name = &member.name;
        let parts: Vec<usize> = gathered.parts_of(position).map(|(number, _)| number).collect();
        let (Some(&first), Some(&last)) = (parts.first(), parts.last()) else {
            let reason = member.refusal.as_ref().map_or("it does not answer", |error| &error.message);
            remarks
                .push(format!("{name} is not recorded: {reason}. The fates of messages to it are unknown."));
            continue;
        };
        if aligned.clocks.offsets[first] > LATE_AFTER {
            remarks.push(format!(
                "{name} is recorded only from {} on.",
                in_words(aligned.clocks.offsets[first])
            ));
        }
        if gathered.parts[last].end.is_none() && aligned.known_until(last) < aligned.horizon {
            remarks
                .push(format!("{name} has sent no records since {}.", in_words(aligned.known_until(last))));
        }
    }

    if let Some(error) = aligned.clocks.error_of_exchanges.map(in_words) {
        remarks.push(format!("The clocks of members that exchange messages are aligned to within {error}."));
    } else if gathered.parts.len() > 1 {
        remarks.push(format!(
            "The clocks of the members are aligned to within {}.",
            in_words(aligned.clocks.error)
        ));
    }
    if aligned.has_crash() {
        remarks.push(
            "A member's last 10 ms before a crash, and its first steps after it, may be missing.".to_owned(),
        );
    }
    if aligned.messages.all.iter().any(|message| matches!(message.departure, Some((_, Outcome::Replaced)))) {
        remarks
            .push("Commit notices that a later message replaced before they left are not shown.".to_owned());
    }
    remarks
}

/// The notes that were added to the recording and those on answered requests, each with its time,
/// in the order of these times.
pub fn notes(aligned: &Aligned<'_>, requests: &[Request<'_>]) -> Vec<(i64, String)> {
    let mut answered: Vec<_> =
        requests.iter().filter_map(|request| Some((request, request.answer?))).collect();
    let are_many = requests.len() > NOTED_REQUESTS_MAX;
    if are_many {
        answered.sort_by_key(|(request, (time, _))| Reverse(time - request.time));
        answered.truncate(SLOWEST_NOTED);
    }

    let mut notes = aligned.gathered.notes.clone();
    notes.retain(|(time, _)| *time <= aligned.horizon);
    for (request, (time, answer)) in answered {
        let name = &aligned.gathered.members[request.member].name;
        let text = &request.call.text;
        let took = in_words(time - request.time);
        let result = &answer.text;
        let mut note = match answer.kind.as_str() {
            "abandoned" => format!("The client gives up “{text}” at {name} after {took}"),
            _ => format!("{name} answers “{text}” after {took}: {result}"),
        };
        if are_many {
            note += " (one of the slowest requests)";
        }
        notes.push((time, note));
    }
    notes.sort_by_key(|(time, _)| *time);
    notes
}

fn in_words(nanos: i64) -> String {
    let millis = nanos as f64 / 1e6;
    match millis {
        ..0.01 => "0.01 ms".to_owned(),
        ..1.0 => format!("{millis:.2} ms"),
        ..10.0 => format!("{millis:.1} ms"),
        ..1_000.0 => format!("{millis:.0} ms"),
        _ => format!("{:.1} s", millis / 1e3),
    }
}
