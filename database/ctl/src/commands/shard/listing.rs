//! The output of `synod shard list`: a table of the shards and one of the members, or JSON.
//!
//! A [`Survey`] has the shard map and each member's own answer. A shard's *rank* is its position in
//! the map, from 0; users count from 1. Its *replicas* hold it, and its *target* lists the members
//! that shall: *receivers* are only in the target, and *leavers* only among the replicas.

use synod_cli_support::Failure;
use synod_client::json::{self, Object};
use synod_client::survey::{Figures, Peer, Survey, leavers, receivers};
use synod_client::table::Table;
use synod_client::words::{self, counted, grouped, listed, percent, size, verb};

use crate::format::fields::Fields;
use crate::format::{Answer, Format, Printer};

/// Version of the JSON document. It changes when a field changes its meaning.
const SCHEMA: &str = "synod.shards/1";
/// A member gets a note when it has used this percentage of its quota.
const FULL_PERCENT: u64 = 95;
const WHOLE: &str = "The keyspace is not divided: every member holds all keys.";

impl Answer for Survey {
    fn write(&self, out: &mut Printer<'_>) -> Result<(), Failure> {
        match out.format {
            Format::Json => return out.line(to_json(self)),
            Format::Fields => return out.line(to_fields(self).finish().trim_end()),
            Format::Protobuf => return Err(Failure::unsupported_format("protobuf")),
            Format::Simple | Format::Table => {}
        }
        let mut text = Vec::new();
        for table in [shard_table(self, out.style.is_hexadecimal), member_table(self)] {
            if out.format == Format::Table {
                table.write(&mut text)?;
            } else {
                table.write_plain(&mut text)?;
            }
            text.push(b'\n');
        }
        if !self.map.divided {
            text.extend_from_slice(WHOLE.as_bytes());
        }
        out.line(String::from_utf8_lossy(&text).trim_end())
    }
}

fn shard_table(survey: &Survey, is_hexadecimal: bool) -> Table {
    let rows = (0..survey.map.shards.len()).map(|rank| shard_row(survey, rank, is_hexadecimal));
    Table::new("shard,from,keys,size,changes,held by,note", rows)
}

fn shard_row(survey: &Survey, rank: usize, is_hexadecimal: bool) -> Vec<String> {
    let shard = &survey.map.shards[rank];
    // The first shard begins at the empty key, which has no hexadecimal digits.
    let start = if is_hexadecimal && rank > 0 {
        shard.start.iter().map(|byte| format!("\\x{byte:02x}")).collect()
    } else {
        words::key(&shard.start)
    };
    let [keys, bytes, changes] = match survey.figures(rank) {
        Some(of) => [grouped(of.keys), size(of.bytes), format!("{}/s", grouped(of.changes))],
        None => ["-"; 3].map(str::to_owned),
    };
    let holders = survey.names(&shard.replicas).join(" ");
    let mut notes = vec![shard_note(survey, rank), pin(survey, rank).to_owned()];
    notes.retain(|note| !note.is_empty());
    vec![(rank + 1).to_string(), start, keys, bytes, changes, holders, notes.join("; ")]
}

fn member_table(survey: &Survey) -> Table {
    let rows = survey.peers.iter().map(|peer| member_row(survey, peer));
    Table::new("member,zone,shards,size,used,quota,note", rows)
}

fn member_row(survey: &Survey, peer: &Peer) -> Vec<String> {
    let id = peer.member.id;
    let Holdings { count, bytes } = holdings(survey, id);
    let zone = match survey.zone(id) {
        "" => "-",
        zone => zone,
    };
    let [store, quota] = match &peer.answer {
        Ok(own) if own.quota_bytes == 0 => [size(own.store_bytes), "none".into()],
        Ok(own) => [size(own.store_bytes), size(own.quota_bytes)],
        Err(_) => ["-".into(), "-".into()],
    };
    vec![
        survey.name(id),
        zone.into(),
        count.to_string(),
        size(bytes),
        store,
        quota,
        member_note(survey, peer),
    ]
}

fn member_note(survey: &Survey, peer: &Peer) -> String {
    let id = peer.member.id;
    let mut notes = Vec::new();
    if survey.intents.leaving.contains(&id) {
        notes.push("leaving".to_owned());
    }
    if let Some(seconds) = survey.away_seconds(id) {
        notes.push(format!("away for {}", words::time(seconds)));
    }
    match &peer.answer {
        Ok(_) => {
            if peer.member.is_learner {
                notes.push("learner".to_owned());
            }
            notes.extend(fullness(survey, id));
        }
        Err(reason) if reason.is_empty() => {}
        Err(reason) => notes.push(reason.clone()),
    }
    notes.join("; ")
}

/// Such as `97 % full`, for a member that is at or near its quota.
fn fullness(survey: &Survey, id: u64) -> Option<String> {
    let own = survey.answer(id)?;
    // A member without a quota reports 0, for which the division gives `None`.
    let used_percent = own.store_bytes.saturating_mul(100).checked_div(own.quota_bytes)?;
    (used_percent >= FULL_PERCENT).then(|| format!("{used_percent} % full"))
}

/// The number and the bytes of the shards that a member holds.
struct Holdings {
    count: usize,
    bytes: u64,
}

fn holdings(survey: &Survey, id: u64) -> Holdings {
    let held = (0..survey.map.shards.len()).filter(|rank| survey.map.shards[*rank].replicas.contains(&id));
    let count = held.clone().count();
    let bytes = held.filter_map(|rank| survey.figures(rank)).map(|figures| figures.bytes).sum();
    Holdings { count, bytes }
}

/// The note on what an operator has pinned of a shard; empty if nothing.
fn pin(survey: &Survey, rank: usize) -> &'static str {
    match &survey.map.shards[rank].start {
        start if survey.intents.pinned.contains(start) => "pinned",
        start if survey.intents.boundaries.contains(start) => "first key pinned",
        _ => "",
    }
}

/// Everything about a shard that is not as it shall be.
fn shard_note(survey: &Survey, rank: usize) -> String {
    let mut notes = notes_on_replicas(survey, rank);
    notes.extend(notes_on_target(survey, rank));
    notes.join("; ")
}

/// The notes on replicas that are down, nearly full or catching up.
fn notes_on_replicas(survey: &Survey, rank: usize) -> Vec<String> {
    let shard = &survey.map.shards[rank];
    let mut notes = Vec::new();
    let up = shard.replicas.iter().filter(|id| survey.is_up(**id)).count();
    let silent = survey.names(shard.replicas.iter().filter(|id| survey.answer(**id).is_none()));
    let lacks_majority = 2 * up <= shard.replicas.len();
    if up == 0 {
        notes.push("unavailable".to_owned());
    } else if survey.map.divided && lacks_majority {
        notes.push("takes no changes".to_owned());
    }
    if !silent.is_empty() {
        notes.push(format!("{} {} not answer", listed(&silent), verb(silent.len(), "does", "do")));
    }
    if survey.map.divided {
        for id in &shard.replicas {
            if let Some(fullness) = fullness(survey, *id) {
                notes.push(format!("{} is {fullness}", survey.name(*id)));
            }
        }
    }

    for id in &shard.replicas {
        if survey.shard_at(*id, rank).is_some_and(|own| !own.held) {
            notes.push(survey.name(*id) + " is catching up");
        }
    }
    notes
}

/// The notes on a shard's receivers and leavers, and on a target with too few members.
fn notes_on_target(survey: &Survey, rank: usize) -> Vec<String> {
    let shard = &survey.map.shards[rank];
    let mut notes = Vec::new();
    for id in receivers(shard) {
        let name = survey.name(id);
        if let Some(obstacle) = survey.obstacle(rank, id) {
            notes.push(format!("cannot be copied to {name}: {obstacle}"));
        } else {
            let (part, all) = survey.copied(rank, id);
            notes.push(format!("being copied to {name}: {} %", percent(part, all)));
        }
    }
    let leaving: Vec<u64> = leavers(shard).collect();
    if !leaving.is_empty() {
        notes.push(format!("leaving {}", listed(&survey.names(&leaving))));
    }
    if survey.map.divided && shard.target.len() < survey.map.copies as usize {
        notes.push(format!("lacks {}", counted(survey.map.copies as usize - shard.target.len(), "copy")));
    }
    notes
}

fn to_json(survey: &Survey) -> String {
    Object::new()
        .text("schema", SCHEMA)
        .raw("divided", &survey.map.divided.to_string())
        .raw("settled", &survey.is_settled().to_string())
        .number("copies", survey.map.copies)
        .list("shards", (0..survey.map.shards.len()).map(|rank| shard_json(survey, rank)))
        .list("members", survey.peers.iter().map(|peer| member_json(survey, peer)))
        .finish()
}

fn shard_json(survey: &Survey, rank: usize) -> String {
    let shard = &survey.map.shards[rank];
    let names = |ids: &[u64]| json::list(survey.names(ids).iter().map(|name| json::string(name)));
    let mut object = Object::new().number("shard", rank as u64 + 1).raw("start", &json::bytes(&shard.start));
    if let Some(of) = survey.figures(rank) {
        object = object
            .number_always("keys", of.keys)
            .number_always("bytes", of.bytes)
            .number_always("changes_per_second", of.changes);
    }
    object
        .raw("replicas", &names(&shard.replicas))
        .raw("target", &names(&shard.target))
        .text("note", &shard_note(survey, rank))
        .text("pin", pin(survey, rank))
        .finish()
}

fn member_json(survey: &Survey, peer: &Peer) -> String {
    let id = peer.member.id;
    let Holdings { count, bytes } = holdings(survey, id);
    let object = Object::new()
        .text("id", &format!("{id:x}"))
        .text("name", &survey.name(id))
        .text("zone", survey.zone(id))
        .raw("answers", &peer.answer.is_ok().to_string())
        .raw("leaving", &survey.intents.leaving.contains(&id).to_string())
        .number("away_seconds", survey.away_seconds(id).unwrap_or(0))
        .number_always("shards", count as u64)
        .number_always("bytes", bytes);
    let object = match &peer.answer {
        Ok(own) => object.number("store_bytes", own.store_bytes).number("quota_bytes", own.quota_bytes),
        Err(reason) => object.text("reason", reason),
    };
    object.finish()
}

fn to_fields(survey: &Survey) -> Fields {
    let fields = Fields::new().value("Divided", survey.map.divided).value("Copies", survey.map.copies);
    fields.each(survey.map.shards.iter().enumerate(), |fields, (rank, shard)| {
        let sizes = |fields: Fields, of: Figures| {
            fields.value("Keys", of.keys).value("Bytes", of.bytes).value("ChangesPerSecond", of.changes)
        };
        let fields = fields.gap().value("Shard", rank + 1).quoted("Start", &shard.start);
        let fields =
            fields.each(survey.figures(rank), sizes).names("Replicas", &survey.names(&shard.replicas));
        fields.names("Target", &survey.names(&shard.target)).quoted("Note", shard_note(survey, rank))
    })
}
