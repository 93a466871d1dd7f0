//! The words and the JSON of an undo.

use serde_json::{Value, json};
use synod_client::escape::escape;
use synod_client::words::{self, counted, verb};

use super::plan::{Fate, Step};

/// The keys that are named for each fate. The JSON has all.
const NAMED_MAX: usize = 10;

/// Each fate with its name in JSON, and its words for one key and for several.
const FATES: [(Fate, &str, &str, &str); 9] = [
    (Fate::ComesBack, "comes_back", "comes back", "come back"),
    (Fate::GetsEarlierValue, "gets_earlier_value", "gets its earlier value", "get their earlier values"),
    (Fate::IsDeleted, "deleted", "is deleted", "are deleted"),
    (
        Fate::IsNew,
        "created_later",
        "is left alone, since it was created later (see --delete-new)",
        "are left alone, since they were created later (see --delete-new)",
    ),
    (
        Fate::HasChangedSince,
        "changed_since",
        "is left alone, since it has changed after --until",
        "are left alone, since they have changed after --until",
    ),
    (
        Fate::HasLostLease,
        "lease_ended",
        "is left alone, since its lease has ended (see --without-leases)",
        "are left alone, since their leases have ended (see --without-leases)",
    ),
    (
        Fate::IsOfLock,
        "lock",
        "is left alone, since it belongs to a lock or an election",
        "are left alone, since they belong to locks or elections",
    ),
    (
        Fate::IsTooLarge,
        "too_large",
        "was left alone, since its value is too large for the cluster's --max-request-bytes",
        "were left alone, since their values are too large for the cluster's --max-request-bytes",
    ),
    (
        Fate::IsOvertaken,
        "changed_since_preview",
        "was left alone, since it has changed after the preview",
        "were left alone, since they have changed after the preview",
    ),
];

/// A paragraph about the keys with a fate, if there are any.
fn paragraph(steps: &[Step], (fate, _, one, many): (Fate, &str, &str, &str)) -> String {
    let keys = Vec::from_iter(steps.iter().filter(|step| step.fate == fate));
    let mut text = format!("  {} {}:\n", counted(keys.len(), "key"), verb(keys.len(), one, many));
    text.extend(keys.iter().take(NAMED_MAX).map(|step| format!("    {}\n", words::key(&step.key))));
    if keys.len() > NAMED_MAX {
        text += &format!("    and {} more, which -w json lists\n", keys.len() - NAMED_MAX);
    }
    if keys.is_empty() { String::new() } else { text }
}

pub fn preview(steps: &[Step], first_deletion: Option<String>) -> String {
    let [back, others @ ..] = FATES.map(|fate| paragraph(steps, fate));
    let deletion = first_deletion.map(|text| format!("    {text}\n")).unwrap_or_default();
    let has_writes = steps.iter().any(|step| step.fate.writes());
    back + &deletion + &others.concat() + if has_writes { "" } else { "There is nothing to change.\n" }
}

pub fn outcome(steps: &[Step], reverse: Option<String>, is_complete: bool) -> String {
    let failed = FATES.into_iter().filter(|(fate, ..)| fate.is_failure());
    let mut text = String::from_iter(failed.map(|fate| paragraph(steps, fate)));
    let count = steps.iter().filter(|step| step.fate.writes()).count();
    text.extend((is_complete && count > 0).then(|| format!("Changed {}.\n", counted(count, "key"))));
    text + &reverse.map(|command| format!("To undo this: {command}\n")).unwrap_or_default()
}

/// The command that undoes the changes after the revision `before`, and up to `last`.
pub fn reverse(prefix: &[u8], before: i64, last: i64) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-:".contains(byte);
    let escaped =
        |byte: &u8| if is_plain(byte) { char::from(*byte).to_string() } else { format!("\\x{byte:02x}") };
    let word: String = prefix.iter().map(escaped).collect();
    let word = if prefix.iter().all(is_plain) { word } else { format!("$'{word}'") };
    format!("synod undo --prefix={word} --to {before} --until {last} --delete-new")
}

pub fn json(steps: &[Step], revision: i64, reverse: Option<String>, is_done: bool) -> Value {
    let keys = |fate| Value::from_iter(steps.iter().filter(|it| it.fate == fate).map(|it| escape(&it.key)));
    let keys = Value::from_iter(FATES.map(|(fate, name, ..)| (name, keys(fate))));
    json!({ "revision": revision, "keys": keys, "done": is_done, "undo_command": reverse })
}
