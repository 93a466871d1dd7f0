//! What `synod repair` prints in the end.

use serde_json::{Value, json};
use synod_cli_support::Exit;
use synod_client::escape::escape;
use synod_client::words::{self, counted, grouped};
use synod_storage::kv::{Span, successor};

use super::member::{Damage, Repaired};

/// The most lost keys and ranges in the text. The JSON form has all.
const SHOWN_MAX: usize = 20;

pub struct Report {
    pub repaired: Repaired,
    /// The damage that is left after the repair.
    pub damage: Damage,
}

impl Report {
    pub fn exit(&self) -> Exit {
        if !self.damage.lost.is_empty() {
            return Exit::Bad;
        }
        if self.damage.other_problems.is_empty() { Exit::Fine } else { Exit::Partial }
    }

    pub fn text(&self) -> String {
        let Report { repaired, damage } = self;
        let mut lines = Vec::new();
        if let Some(revision) = repaired.revision {
            let keys = counted(repaired.restored as usize, "key");
            lines.push(format!("Restored {keys} from the copy of revision {revision}."));
        }
        if !damage.lost.is_empty() {
            lines.push("Still lost:".to_owned());
            lines.extend(damage.lost.iter().take(SHOWN_MAX).map(|span| format!("  {}", describe(span))));
            if damage.lost.len() > SHOWN_MAX {
                lines.push(format!("  and {} more", grouped((damage.lost.len() - SHOWN_MAX) as u64)));
            }
            lines.extend(self.advice().into_iter().map(str::to_owned));
        } else if damage.other_problems.is_empty() {
            lines.push("The member has all its keys.".to_owned());
        } else {
            lines.push("The member knows of no lost key.".to_owned());
        }
        if !damage.other_problems.is_empty() {
            lines.push("The scrub reports:".to_owned());
            lines.extend(damage.other_problems.iter().map(|problem| format!("  {problem}")));
        }
        // A compaction is advised only when no key is lost, since another repair may need the
        // history.
        if damage.has_lost_history && damage.lost.is_empty() {
            lines.push(
                "Some history is still damaged. Put any key, and compact up to its revision.".to_owned(),
            );
        }
        lines.join("\n")
    }

    fn advice(&self) -> Vec<&'static str> {
        let mut advice = vec![if self.repaired.is_too_old {
            "The member cannot tell what has changed since that revision. Try a newer copy."
        } else {
            "The copy lacks their last versions, but may have older ones. Try a newer copy."
        }];
        if self.damage.lost.iter().any(is_single) {
            advice.push("To give up a single key, put or delete it.");
        }
        if !self.damage.lost.iter().all(is_single) {
            advice.push(
                "To give up a range, delete it with `synod del --escaped`. That also deletes its readable keys, and a \
                 standby then loses the others. So first save both with `synod snapshot save --allow-incomplete`.",
            );
        }
        advice
    }

    pub fn json(&self) -> Value {
        let span =
            |span: &Span| json!({ "start": escape(&span.start), "end": span.end.as_deref().map(escape) });
        json!({
            "restored": self.repaired.restored,
            "copy_revision": self.repaired.revision,
            "lost": Vec::from_iter(self.damage.lost.iter().map(span)),
            "has_lost_history": self.damage.has_lost_history,
            "other_problems": self.damage.other_problems,
        })
    }
}

fn is_single(span: &Span) -> bool {
    span.end == Some(successor(&span.start))
}

fn describe(span: &Span) -> String {
    let Span { start, end } = span;
    match end {
        _ if is_single(span) => words::key(start),
        Some(end) => {
            format!("the keys from \"{}\" to before \"{}\"", start.escape_ascii(), end.escape_ascii())
        }
        None => format!("the keys from \"{}\" on", start.escape_ascii()),
    }
}
