//! The words and the JSON of an undo.

use serde_json::{Value, json};
use synod_client::escape::escape;
use synod_client::words::{self, counted, verb};

use super::plan::{Fate, Step};

/// The most keys that the text names for each fate. The JSON has all.
const NAMED_MAX: usize = 10;

/// How a fate is reported.
struct Wording {
    fate: Fate,
    json_name: &'static str,
    /// The rest of a sentence about one key, and of one about several.
    one: &'static str,
    many: &'static str,
}

/// The wording of each fate, in the order of the preview's paragraphs.
const FATES: [Wording; 9] = [
    Wording { fate: Fate::ComesBack, json_name: "comes_back", one: "comes back", many: "come back" },
    Wording {
        fate: Fate::GetsEarlierValue,
        json_name: "gets_earlier_value",
        one: "gets its earlier value",
        many: "get their earlier values",
    },
    Wording { fate: Fate::IsDeleted, json_name: "deleted", one: "is deleted", many: "are deleted" },
    Wording {
        fate: Fate::IsNew,
        json_name: "created_later",
        one: "is left alone, since it was created later (see --delete-new)",
        many: "are left alone, since they were created later (see --delete-new)",
    },
    Wording {
        fate: Fate::HasChangedSince,
        json_name: "changed_since",
        one: "is left alone, since it has changed after --until",
        many: "are left alone, since they have changed after --until",
    },
    Wording {
        fate: Fate::HasLostLease,
        json_name: "lease_ended",
        one: "is left alone, since its lease has ended (see --without-leases)",
        many: "are left alone, since their leases have ended (see --without-leases)",
    },
    Wording {
        fate: Fate::IsOfLock,
        json_name: "lock",
        one: "is left alone, since it belongs to a lock or an election",
        many: "are left alone, since they belong to locks or elections",
    },
    Wording {
        fate: Fate::IsTooLarge,
        json_name: "too_large",
        one: "was left alone, since its value is too large for the cluster's --max-request-bytes",
        many: "were left alone, since their values are too large for the cluster's --max-request-bytes",
    },
    Wording {
        fate: Fate::IsOvertaken,
        json_name: "changed_since_preview",
        one: "was left alone, since it has changed after the preview",
        many: "were left alone, since they have changed after the preview",
    },
];

/// A paragraph about the keys with a fate, if there are any.
fn paragraph(steps: &[Step], Wording { fate, one, many, .. }: Wording) -> String {
    let keys = Vec::from_iter(steps.iter().filter(|step| step.fate == fate));
    if keys.is_empty() {
        return String::new();
    }
    let mut text = format!("  {} {}:\n", counted(keys.len(), "key"), verb(keys.len(), one, many));
    text.extend(keys.iter().take(NAMED_MAX).map(|step| format!("    {}\n", words::key(&step.key))));
    if keys.len() > NAMED_MAX {
        text += &format!("    and {} more, which -w json lists\n", keys.len() - NAMED_MAX);
    }
    text
}

/// The text before the confirmation. `first_deletion` is a sentence about when the first key that
/// comes back was deleted.
pub fn preview(steps: &[Step], first_deletion: Option<String>) -> String {
    let [mut text, others @ ..] = FATES.map(|wording| paragraph(steps, wording));
    // The first paragraph is about the keys that come back.
    if let Some(deletion) = first_deletion {
        text += &format!("    {deletion}\n");
    }
    text.extend(others);
    if !steps.iter().any(|step| step.fate.writes()) {
        text += "There is nothing to change.\n";
    }
    text
}

/// The text after the writes. `reverse` is the command that undoes them, if there were any.
pub fn outcome(steps: &[Step], reverse: Option<String>, is_complete: bool) -> String {
    let failed = FATES.into_iter().filter(|wording| wording.fate.is_failure());
    let mut text = String::from_iter(failed.map(|wording| paragraph(steps, wording)));
    let count = steps.iter().filter(|step| step.fate.writes()).count();
    if is_complete && count > 0 {
        text += &format!("Changed {}.\n", counted(count, "key"));
    }
    if let Some(command) = reverse {
        text += &format!("To undo this: {command}\n");
    }
    text
}

/// The command that undoes the changes after the revision `before`, and up to `last`.
pub fn reverse(prefix: &[u8], before: i64, last: i64) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-:".contains(byte);
    let escaped =
        |byte: &u8| if is_plain(byte) { char::from(*byte).to_string() } else { format!("\\x{byte:02x}") };
    let word: String = prefix.iter().map(escaped).collect();
    // In a shell's `$'…'`, each `\xNN` stands for its byte.
    let word = if prefix.iter().all(is_plain) { word } else { format!("$'{word}'") };
    format!("synod undo --prefix={word} --to {before} --until {last} --delete-new")
}

pub fn json(steps: &[Step], revision: i64, reverse: Option<String>, is_done: bool) -> Value {
    let keys_with = |fate| {
        let steps = steps.iter().filter(|step| step.fate == fate);
        Value::from_iter(steps.map(|step| escape(&step.key)))
    };
    let keys = Value::from_iter(FATES.map(|wording| (wording.json_name, keys_with(wording.fate))));
    json!({ "revision": revision, "keys": keys, "done": is_done, "undo_command": reverse })
}
