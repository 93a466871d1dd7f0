//! The sentences of `synod status` about zones, room, the operators' intents and the planner.

use std::collections::BTreeMap;

use synod_api::summary::{Assessment, Obstacle, Outlook};

use crate::json::Object;
use crate::words::{self, counted, listed, verb};

/// From this share of its quota on, a member is remarked on.
const NOTABLE_PERCENT: u64 = 75;
/// Above this share the cluster is degraded.
pub(super) const NEARLY_FULL_PERCENT: u64 = 90;

/// The sentences for the leader's outlook, each with a space before it.
pub(super) fn sentences(outlook: &Outlook, name: &dyn Fn(u64) -> String) -> String {
    let are = |ids: &[u64]| format!("{} {}", listed(&names(ids, name)), verb(ids.len(), "is", "are"));
    let mut sentences = Vec::new();
    if let Some(assessment) = &outlook.assessment {
        sentences.extend(about_members(assessment, name));
    }
    if !outlook.behind.is_empty() {
        sentences.push(are(&outlook.behind) + " catching up");
    }
    if !outlook.leaving.is_empty() {
        sentences.push(are(&outlook.leaving) + " leaving");
    }

    // The members that are away, grouped by the words for the rest of their absence.
    let mut away = BTreeMap::<String, Vec<u64>>::new();
    for (id, seconds) in &outlook.away_seconds {
        away.entry(words::time(*seconds)).or_default().push(*id);
    }
    for (time, ids) in &away {
        sentences.push(format!("{} announced as away for another {time}", are(ids)));
    }

    if let Some(stopped) = outlook.stopped_by_zone {
        sentences.push(about_loss_of_zone(stopped as usize, outlook.lost_with_zone as usize));
    }
    if outlook.votes_in_one_zone > 0 {
        sentences.push(format!(
            "One zone has {}, so its loss would stop the cluster",
            counted(outlook.votes_in_one_zone as usize, "vote")
        ));
    }

    let (full, fills): (Vec<u64>, Vec<u64>) =
        outlook.fill_percents.iter().filter(|(_, fill)| **fill >= NOTABLE_PERCENT).unzip();
    if let Some(most) = fills.iter().max() {
        sentences.push(format!("{} {}{most} % full", are(&full), verb(full.len(), "", "up to ")));
    }

    sentences.extend(outlook.obstacles.iter().map(obstacle));
    if !outlook.next_step.is_empty() {
        let when = match outlook.next_step_seconds {
            0 => String::new(),
            seconds => format!(", in {}", words::time(seconds)),
        };
        sentences.push(format!("Next step{when}: {}", outlook.next_step));
    }
    sentences.iter().map(|sentence| format!(" {sentence}.")).collect()
}

/// The value of `planner` in the document of `synod status --json`.
pub(super) fn to_json(outlook: &Outlook) -> String {
    let waiting = outlook.obstacles.iter().map(|waiting| {
        Object::new()
            .text("need", &waiting.need)
            .text("reason", &waiting.reason)
            .number("shards", waiting.ranks.len() as u64)
            .text("text", &obstacle(waiting))
            .finish()
    });
    Object::new()
        .text("mode", &outlook.auto)
        .text("next_step", &outlook.next_step)
        .number("next_step_seconds", outlook.next_step_seconds)
        .list("waiting", waiting)
        .finish()
}

/// The names of members, in alphabetical order.
pub(super) fn names(ids: &[u64], name: &dyn Fn(u64) -> String) -> Vec<String> {
    let mut names = Vec::from_iter(ids.iter().copied().map(name));
    names.sort();
    names.dedup();
    names
}

/// Sentences without full stops about absent zones, and about members that keep failing.
fn about_members(assessment: &Assessment, name: &dyn Fn(u64) -> String) -> Vec<String> {
    let mut sentences = Vec::new();
    match &assessment.absent_zones[..] {
        [] if assessment.absent_with_zone.is_empty() => {}
        [] => sentences.push("A whole zone is absent".to_owned()),
        [zone] => sentences.push(format!("Zone {zone} is absent")),
        zones => sentences.push(format!("Zones {} are absent", listed(zones))),
    }
    if !assessment.failing.is_empty() {
        let failing = names(&assessment.failing, name);
        let keeps = verb(failing.len(), "keeps failing, so it gets", "keep failing, so they get");
        sentences.push(format!("{} {keeps} no shards that others can take", listed(&failing)));
    }
    sentences
}

/// A sentence without a full stop about the loss of one zone. That could leave `stopped` shards
/// without a majority, and `lost` shards without a running replica.
fn about_loss_of_zone(stopped: usize, lost: usize) -> String {
    if stopped == 0 {
        "Every shard survives the loss of a zone".to_owned()
    } else if lost == 0 {
        format!(
            "The loss of a zone would lose no key, but could stop changes to {}",
            counted(stopped, "shard")
        )
    } else {
        format!("The loss of a zone could take all running copies of {}", counted(lost, "shard"))
    }
}

/// A sentence without a full stop about shards for which the planner cannot do what they need, such
/// as `9 shards lack a copy: no member has room`.
pub(super) fn obstacle(Obstacle { need, reason, ranks, key, .. }: &Obstacle) -> String {
    let form = |singular, plural| verb(ranks.len(), singular, plural);
    if reason == "single_key" {
        let shards = words::shards(&Vec::from_iter(ranks.iter().map(|rank| *rank as usize)));
        let key = if key.is_empty() { String::new() } else { format!(" ({})", words::key(key)) };
        return format!("The history of a single key{key} fills the members of {shards}; compact it");
    }

    let trouble = match need.as_str() {
        "copy" => form("lacks a copy", "lack a copy"),
        "evacuation" => form("has yet to leave a member", "have yet to leave a member"),
        "room" => form("stays at a member that is filling up", "stay at members that are filling up"),
        "load" => form("gives its members too many changes", "give their members too many changes"),
        _ => form("has two copies in one zone", "have two copies in one zone"),
    };
    let cause = match reason.as_str() {
        "off" if need == "load" => "the planner spreads load only in the mode `on`",
        "off" => "the planner is off",
        "unmeasured" => "the planner waits for the sizes of the shards",
        "away" => "the planner waits for the end of the absence",
        "copying" => "the planner waits for other copies",
        "pinned" => form("it is pinned; see `synod shard unpin`", "they are pinned; see `synod shard unpin`"),
        "suspect" => "the planner waits until a member that has failed proves stable",
        "no_source" => "there is no sound replica to copy from",
        "no_member" => "no other member can take one",
        "no_room" if need == "zone" => "no member of another zone has room to spare",
        "no_room" => "no member has room",
        "zone_out" => "a zone is out, and the others would become too full",
        "indivisible" => "no key divides the changes, as with a single key or a queue",
        "many_shards" => "there are too many shards for a further split",
        "uneven" => "a move would make some members much fuller than others",
        other => other,
    };
    format!("{} {trouble}: {cause}", counted(ranks.len(), "shard"))
}
