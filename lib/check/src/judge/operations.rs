//! Judges the models of single operations for a log.
//!
//! Linearizability comes first, since most histories keep it, and with it all other models. The
//! rest is decided by the checkers of reads and writes if the log has nothing else, and otherwise
//! by searches for sequential consistency and the weaker models. A verdict that follows from
//! another is not decided again.

use super::names::renamed;
use super::objects::{self, Subject};
use super::{Explained, Question, linear};
use crate::format::objects::{self as convert, Converted, Keying, Typed, keying, typed};
use crate::format::{Datum, Ending, Fault, Log, Object, Operation};
use crate::history::History;
use crate::linearizability::{Effort, TimeLimit};
use crate::model::{Family, Finding, Judgement, Model, implied};
use crate::read_write::{self, Trace, TraceError};
use crate::specification::{CasInput, CasOutput, EntryInput, EntryOutput, RegisterInput, RegisterOutput};
use crate::{sequential, views};

/// Judges a log by some models. Also returns an order of each part of the object, if requested.
pub(super) fn judge(
    log: &Log,
    object: Object,
    question: &Question<'_>,
    models: &[Model],
) -> Result<(Vec<Explained>, Vec<Vec<usize>>), Fault> {
    let (mut core, mut orders, mut judged) = (None, Vec::new(), Vec::new());
    if models.contains(&Model::Linearizable) {
        // At most half of the time, to leave some for the other models.
        let halved = Question { effort: halved(question.effort), ..question.clone() };
        let question = if models.len() > 1 { &halved } else { question };
        let found;
        (found, orders) = linear::judge(log, object, question)?;
        core = found.core;
        judged.push(found.judgement);
    }
    let weaker =
        models.iter().filter(|model| **model != Model::Linearizable && implied(**model, &judged).is_none());
    let needs_times = |model: &&Model| matches!(model, Model::Eventual { .. } | Model::StalenessTime { .. });
    let (timed, others): (Vec<Model>, Vec<Model>) =
        weaker.partition(|model| needs_times(model) && !log.is_timed);
    judged.extend(timed.into_iter().map(|model| Judgement::unknown(model, "the history has no times")));
    if !others.is_empty() {
        judged.extend(weaker_models(log, object, &others, question)?);
    }
    let explained = models.iter().map(|&model| {
        let own = judged.iter().find(|judgement| judgement.model == model);
        // Another verdict may imply what the model's own checker left open.
        let decided = own
            .filter(|own| !own.is_unknown())
            .map(|own| own.finding.clone())
            .or_else(|| implied(model, &judged));
        let finding = decided.unwrap_or_else(|| match own {
            _ if model.family() == Family::Transactions => {
                Finding::Unknown { reason: format!("it is a model of transactions, and a {object} has none") }
            }
            Some(own) => own.finding.clone(),
            None => Finding::Unknown { reason: format!("this model cannot be checked for a {object}") },
        });
        Explained {
            judgement: Judgement { model, finding },
            core: core.clone().filter(|_| model == Model::Linearizable),
        }
    });
    Ok((explained.collect(), orders))
}

fn halved(effort: Effort<'_>) -> Effort<'_> {
    Effort { time: effort.time.map(TimeLimit::halved), ..effort }
}

/// Judges the models that are weaker than linearizability, or equivalent to it.
fn weaker_models(
    log: &Log,
    object: Object,
    models: &[Model],
    question: &Question<'_>,
) -> Result<Vec<Judgement>, Fault> {
    let initial = match object {
        Object::Register | Object::CasRegister => convert::initial_value(log, object),
        Object::KeyValue => convert::entry(log).initial.map_or(Datum::Nil, Datum::Text),
        _ => return searched(log, object, models, question),
    };
    if log.operations.iter().any(|operation| is_read_and_write_at_once(object, operation)) {
        return searched(log, object, models, question);
    }
    let keying = keying(log);
    let access = |operation: &Operation| access(object, keying, operation);
    let judge = |trace: Result<Trace<'_>, TraceError>, sources: &[usize]| match trace {
        Ok(trace) => {
            let judgements = read_write::check_all(models, &trace, question.effort).judgements;
            judgements.into_iter().map(|judgement| renamed(judgement, sources, '#')).collect()
        }
        Err(error) => models.iter().map(|model| Judgement::unknown(*model, error.to_string())).collect(),
    };
    if keying == Keying::Single {
        let Typed { history, sources } = typed(log, access)?;
        return Ok(judge(Trace::of_register(&history, &initial), &sources));
    }
    let Typed { history, sources } = objects::typed_at(log, keying, access)?;
    Ok(judge(Trace::of_keyed(&history, &initial), &sources))
}

/// Whether an operation that may have happened depends on the value that it changes.
fn is_read_and_write_at_once(object: Object, operation: &Operation) -> bool {
    let is_so = match object {
        Object::KeyValue => matches!(&*operation.function, "append" | "cas"),
        _ => &*operation.function == "cas",
    };
    is_so && !matches!(operation.ending, Ending::Failed { error: Some(_), .. })
}

/// An operation as a read or a write.
fn access(
    object: Object,
    keying: Keying,
    operation: &Operation,
) -> Converted<RegisterInput<Datum>, RegisterOutput<Datum>> {
    let text = |text: Option<std::sync::Arc<str>>| text.map_or(Datum::Nil, Datum::Text);
    if object == Object::KeyValue {
        let Some((input, output)) = convert::entries(keying, operation)? else { return Ok(None) };
        let input = match input {
            EntryInput::Put(value) => RegisterInput::Write(Datum::Text(value)),
            EntryInput::Delete => RegisterInput::Write(Datum::Nil),
            _ => RegisterInput::Read,
        };
        let output = output.map(|output| match output {
            EntryOutput::Value(value) => RegisterOutput::Value(text(value)),
            _ => RegisterOutput::Written,
        });
        return Ok(Some((input, output)));
    }
    let converted = convert::cas_register(object, false, keying, operation)?;
    Ok(converted.and_then(|(input, output)| {
        let input = match input {
            CasInput::Read => RegisterInput::Read,
            CasInput::Write(value) => RegisterInput::Write(value),
            // It certainly did not happen.
            CasInput::CompareAndSwap { .. } => return None,
        };
        let output = output.map(|output| match output {
            CasOutput::Value(value) => RegisterOutput::Value(value),
            _ => RegisterOutput::Written,
        });
        Some((input, output))
    }))
}

/// Judges an object of any kind by search.
fn searched(
    log: &Log,
    object: Object,
    models: &[Model],
    question: &Question<'_>,
) -> Result<Vec<Judgement>, Fault> {
    let models: Vec<Model> =
        models.iter().copied().filter(|model| Model::Sequential.implies(*model)).collect();
    if models.is_empty() {
        return Ok(Vec::new());
    }
    let subject = Subject::new(log, object)?;
    let (history, effort) = (&subject.history, question.effort);
    let sequential_effort = if models == [Model::Sequential] { effort } else { halved(effort) };
    let mut judged = vec![sequential::check(&subject.spec(history), history, sequential_effort)];
    let weaker: Vec<Model> = models.into_iter().filter(|model| implied(*model, &judged).is_none()).collect();
    if !weaker.is_empty() {
        // Evidence from all responses together does not hold in models that do not need all of them
        // to be right.
        judged.extend(views::check_all(&weaker, &subject.spec(&History::default()), history, effort));
    }
    Ok(judged.into_iter().map(|judgement| renamed(judgement, &subject.sources, '#')).collect())
}
