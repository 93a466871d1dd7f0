//! Withdraws verdicts that say nothing.
//!
//! If a file leaves open what happened, a verdict has to hold for every possibility. If almost no
//! operation completed, nearly every history keeps every model, so the result says nothing about
//! the store. A file that lacks some clients' operations proves no violation, and a file without
//! times cannot show that a model of real time is kept.

use super::{Answer, Explained, Models};
use crate::format::objects::{has_failed, is_question, returned};
use crate::format::{Log, Object, Operation, Other};
use crate::model::{Finding, Judgement, Model};

/// Keeps only the verdicts that also hold for another course of events.
pub(super) fn keep_common(answer: &mut Answer, second: &Answer, other: &Other) {
    for Explained { judgement, core } in &mut answer.findings {
        // Models that ignore real time do not depend on its order.
        if other.is_of_time && !depends_on_time(judgement.model) {
            continue;
        }
        let found = second.findings.iter().find(|explained| explained.judgement.model == judgement.model);
        let Some(found) = found.map(|explained| &explained.judgement.finding) else { continue };
        let reason = match (&judgement.finding, found) {
            (Finding::Kept, Finding::Kept) | (Finding::Broken(_), Finding::Broken(_)) => continue,
            (Finding::Unknown { .. }, _) => continue,
            (_, Finding::Unknown { reason }) => reason.clone(),
            _ => format!("the verdict depends on an ambiguity in the file: {}", other.doubt),
        };
        (judgement.finding, *core) = (Finding::Unknown { reason }, None);
    }
}

fn depends_on_time(model: Model) -> bool {
    use Model::{Eventual, Linearizable, StalenessTime, StalenessVersions, StrictSerializable};
    matches!(
        model,
        Linearizable | StrictSerializable | StalenessVersions { .. } | StalenessTime { .. } | Eventual { .. }
    )
}

/// Withdraws the violations of a log that is only a part of a history.
pub(super) fn withdraw_incomplete(log: &Log, answer: &mut Answer) {
    let Some(gap) = log.gap().filter(|_| log.header.initial.is_none()) else { return };
    for Explained { judgement, core } in answer.findings.iter_mut().filter(|it| it.judgement.is_broken()) {
        (judgement.finding, *core) = (Finding::Unknown { reason: gap.to_owned() }, None);
    }
}

/// Completes an answer in which strong session serializability was judged first, in the place of
/// strict serializability.
pub(super) fn without_real_time(requested: &Models, answer: &mut Answer) {
    const NO_TIMES: &str = "the file does not say when its transactions ran";
    if !matches!(requested, Models::These(_)) {
        return answer.assumptions.push(format!("Strict serializability is not judged, since {NO_TIMES}."));
    }
    let finding = match &answer.findings[0].judgement.finding {
        broken @ Finding::Broken(_) => broken.clone(),
        _ => Finding::Unknown { reason: NO_TIMES.to_owned() },
    };
    if !requested.of(answer.object).contains(&Model::StrongSessionSerializable) {
        answer.findings.remove(0);
    }
    let judgement = Judgement { model: Model::StrictSerializable, finding };
    answer.findings.insert(0, Explained { judgement, core: None });
}

/// At least one in this many operations has to complete.
const ANSWERED_ONE_IN: usize = 20;

/// Withdraws the verdict that a model is kept if almost nothing completed. Remarks if no operation
/// could have returned anything wrong.
pub(super) fn withdraw_vacuous(log: &Log, answer: &mut Answer) {
    let is_kept = |explained: &Explained| explained.judgement.finding == Finding::Kept;
    if !answer.findings.iter().any(is_kept) {
        return;
    }
    let count =
        |is_counted: &dyn Fn(&Operation) -> bool| log.operations.iter().filter(|it| is_counted(it)).count();
    let (answered, failed) = (count(&|it| returned(it).is_some()), count(&has_failed));
    // A failed operation did not happen and returned nothing.
    let reads = count(&|it| can_be_wrong(answer.object, it) && !has_failed(it));
    let results = count(&|it| can_be_wrong(answer.object, it) && returned(it).is_some());
    let all = log.operations.len();
    // A failure is a response too, but if every operation failed nothing is known.
    let reason = if answered == 0 || (answered + failed) * ANSWERED_ONE_IN < all {
        format!("of {all} operations {} answered, and so little breaks no model", were(answered))
    } else if results * ANSWERED_ONE_IN * ANSWERED_ONE_IN < reads {
        format!(
            "of {reads} operations with a result {} answered, and the others break no model",
            were(results)
        )
    } else {
        if answered * ANSWERED_ONE_IN < all {
            answer
                .assumptions
                .push(format!("Only {answered} of {all} operations succeeded: that says little."));
        }
        if reads == 0 {
            answer.assumptions.push(
                "Nothing was read, so no answer could have been wrong: whatever the store did, this is kept."
                    .to_owned(),
            );
        }
        return;
    };
    for explained in answer.findings.iter_mut().filter(|explained| is_kept(explained)) {
        explained.judgement.finding = Finding::Unknown { reason: reason.clone() };
    }
}

fn were(count: usize) -> String {
    match count {
        0 => "none was".to_owned(),
        1 => "one was".to_owned(),
        _ => format!("only {count} were"),
    }
}

/// Whether the operation returns something that can be wrong.
fn can_be_wrong(object: Object, operation: &Operation) -> bool {
    match object {
        Object::ListAppend | Object::ReadWrite => {
            let parts = operation.argument.as_list().unwrap_or_default();
            parts.iter().any(|part| {
                let name = part.as_list().and_then(|part| part.first()?.as_name());
                matches!(name, Some("r" | "read"))
            })
        }
        Object::Etcd | Object::Lock | Object::Mutex => true,
        _ => {
            is_question(&operation.function)
                || matches!(&*operation.function, "cas" | "add-and-get" | "contains" | "remove" | "range")
        }
    }
}
