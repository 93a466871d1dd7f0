//! The output of `synod shard list`: a table of the shards and one of the members, or JSON.

use std::fmt::Write as _;

use synod_cli_support::Failure;
use synod_client::json::{self, Object};
use synod_client::survey::{Figures, Peer, Survey, leavers, receivers};
use synod_client::table::Table;
use synod_client::words::{self, counted, grouped, listed, percent, size, verb};

use crate::format::fields::Fields;
use crate::format::{Answer, Format, Printer};

/// Version of the JSON document. It changes when a field changes its meaning.
const SCHEMA: &str = "synod.shards/1";
/// From this share of its quota on, a member is remarked on.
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
            if out.format == Format::Table { table.write(&mut text) } else { table.write_plain(&mut text) }?;
            text.push(b'\n');
        }
        text.extend_from_slice(if self.map.divided { b"" } else { WHOLE.as_bytes() });
        out.line(String::from_utf8_lossy(&text).trim_end())
    }
}

fn shard_table(survey: &Survey, is_hexadecimal: bool) -> Table {
    let row = |rank: usize| {
        let shard = &survey.map.shards[rank];
        let mut start = words::key(&shard.start);
        if is_hexadecimal && rank > 0 {
            start.clear();
            shard.start.iter().for_each(|byte| write!(start, "\\x{byte:02x}").unwrap_or_default());
        }
        let figures = survey.figures(rank).map_or_else(
            || ["-"; 3].map(str::to_owned),
            |of| [grouped(of.keys), size(of.bytes), format!("{}/s", grouped(of.changes))],
        );
        let notes =
            [note(survey, rank), pin(survey, rank).to_owned()].into_iter().filter(|note| !note.is_empty());
        let place = [survey.names(&shard.replicas).join(" "), Vec::from_iter(notes).join("; ")];
        [(rank + 1).to_string(), start].into_iter().chain(figures).chain(place).collect()
    };
    Table::new("shard,from,keys,size,changes,held by,note", (0..survey.map.shards.len()).map(row))
}

fn member_table(survey: &Survey) -> Table {
    let row = |peer: &Peer| {
        let id = peer.member.id;
        let (count, bytes) = share(survey, id);
        let zone = Some(survey.zone(id)).filter(|zone| !zone.is_empty()).unwrap_or("-");
        let (store, quota, note) = match &peer.answer {
            Ok(answer) => {
                let quota = if answer.quota_bytes == 0 { "none".into() } else { size(answer.quota_bytes) };
                let notes = peer
                    .member
                    .is_learner
                    .then(|| "learner".to_owned())
                    .into_iter()
                    .chain(fullness(survey, id));
                (size(answer.store_bytes), quota, notes.collect::<Vec<_>>().join("; "))
            }
            Err(reason) => ("-".into(), "-".into(), reason.clone()),
        };
        let leaving = survey.intents.leaving.contains(&id).then(|| "leaving".to_owned());
        let away = survey.away_seconds(id).map(|seconds| format!("away for {}", words::time(seconds)));
        let note =
            Vec::from_iter(leaving.into_iter().chain(away).chain(Some(note).filter(|note| !note.is_empty())))
                .join("; ");
        vec![survey.name(id), zone.into(), count.to_string(), size(bytes), store, quota, note]
    };
    Table::new("member,zone,shards,size,used,quota,note", survey.peers.iter().map(row))
}

/// Such as `97 % full`, for a member that is at or near its quota.
fn fullness(survey: &Survey, id: u64) -> Option<String> {
    let own = survey.answer(id)?;
    let share = own.store_bytes.saturating_mul(100).checked_div(own.quota_bytes)?;
    (share >= FULL_PERCENT).then(|| format!("{share} % full"))
}

/// The number and the bytes of the shards that a member holds.
fn share(survey: &Survey, id: u64) -> (usize, u64) {
    let held = (0..survey.map.shards.len()).filter(|rank| survey.map.shards[*rank].replicas.contains(&id));
    (held.clone().count(), held.filter_map(|rank| survey.figures(rank)).map(|of| of.bytes).sum())
}

fn pin(survey: &Survey, rank: usize) -> &'static str {
    match &survey.map.shards[rank].start {
        start if survey.intents.pinned.contains(start) => "pinned",
        start if survey.intents.boundaries.contains(start) => "first key pinned",
        _ => "",
    }
}

/// Everything about a shard that is not as it shall be.
fn note(survey: &Survey, rank: usize) -> String {
    let shard = &survey.map.shards[rank];
    let mut notes = Vec::new();
    let up = shard.replicas.iter().filter(|id| survey.is_up(**id)).count();
    let silent = survey.names(shard.replicas.iter().filter(|id| survey.answer(**id).is_none()));
    match up {
        0 => notes.push("unavailable".to_owned()),
        _ if survey.map.divided && 2 * up <= shard.replicas.len() => {
            notes.push("takes no changes".to_owned())
        }
        _ => {}
    }
    if !silent.is_empty() {
        notes.push(format!("{} {} not answer", listed(&silent), verb(silent.len(), "does", "do")));
    }
    let full = shard.replicas.iter().filter(|_| survey.map.divided);
    notes.extend(full.filter_map(|id| Some(format!("{} is {}", survey.name(*id), fullness(survey, *id)?))));
    let is_behind = |id: &&u64| survey.shard_at(**id, rank).is_some_and(|own| !own.held);
    notes.extend(shard.replicas.iter().filter(is_behind).map(|id| survey.name(*id) + " is catching up"));
    notes.extend(receivers(shard).map(|id| match (survey.obstacle(rank, id), survey.copied(rank, id)) {
        (Some(obstacle), _) => format!("cannot be copied to {}: {obstacle}", survey.name(id)),
        (None, (part, all)) => format!("being copied to {}: {} %", survey.name(id), percent(part, all)),
    }));
    let leaving: Vec<u64> = leavers(shard).collect();
    if !leaving.is_empty() {
        notes.push(format!("leaving {}", listed(&survey.names(&leaving))));
    }
    if survey.map.divided && shard.target.len() < survey.map.copies as usize {
        notes.push(format!("lacks {}", counted(survey.map.copies as usize - shard.target.len(), "copy")));
    }
    notes.join("; ")
}

fn to_json(survey: &Survey) -> String {
    let names = |ids: &[u64]| json::list(survey.names(ids).iter().map(|name| json::string(name)));
    let shards = survey.map.shards.iter().enumerate().map(|(rank, shard)| {
        let mut object =
            Object::new().number("shard", rank as u64 + 1).raw("start", &json::bytes(&shard.start));
        if let Some(of) = survey.figures(rank) {
            object = object.number_always("keys", of.keys).number_always("bytes", of.bytes);
            object = object.number_always("changes_per_second", of.changes);
        }
        let object = object.raw("replicas", &names(&shard.replicas)).raw("target", &names(&shard.target));
        object.text("note", &note(survey, rank)).text("pin", pin(survey, rank)).finish()
    });
    let members = survey.peers.iter().map(|peer| {
        let id = peer.member.id;
        let (count, bytes) = share(survey, id);
        let object = Object::new()
            .text("id", &format!("{id:x}"))
            .text("name", &survey.name(id))
            .text("zone", survey.zone(id))
            .raw("answers", &peer.answer.is_ok().to_string())
            .raw("leaving", &survey.intents.leaving.contains(&id).to_string())
            .number("away_seconds", survey.away_seconds(id).unwrap_or(0))
            .number_always("shards", count as u64)
            .number_always("bytes", bytes);
        match &peer.answer {
            Ok(own) => object.number("store_bytes", own.store_bytes).number("quota_bytes", own.quota_bytes),
            Err(reason) => object.text("reason", reason),
        }
        .finish()
    });
    Object::new()
        .text("schema", SCHEMA)
        .raw("divided", &survey.map.divided.to_string())
        .raw("settled", &survey.is_settled().to_string())
        .number("copies", survey.map.copies)
        .list("shards", shards)
        .list("members", members)
        .finish()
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
        fields.names("Target", &survey.names(&shard.target)).quoted("Note", note(survey, rank))
    })
}
