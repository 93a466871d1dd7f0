//! Finds out whether a violation is only a store that was not empty at the start.
//!
//! A response with a value that no client had written suggests an initial value. The log is judged
//! again with it, and the value is named only if a broken model is then kept.

use std::collections::BTreeSet;

use super::{Answer, Models, Question, judge_courses};
use crate::format::objects::{Keying, Parts, returned};
use crate::format::{Datum, Log, Object, Operation};
use crate::model::Model;

/// How many of the blamed operations are asked for a value. Each takes a walk over the log.
const BLAMED_MAX: usize = 64;

/// A sentence about the initial value that would explain a violation, if there is such a value.
pub(super) fn hint(log: &Log, question: &Question<'_>, answer: &Answer) -> Option<String> {
    if log.header.initial.is_some() {
        return None;
    }
    let breaches = answer.findings.iter().filter_map(|explained| explained.judgement.breach());
    let blamed = breaches.flat_map(|breach| &breach.witness).map(|operation| operation.id.0 as usize);
    let has_time = |_: &usize| !question.effort.time.is_some_and(|time| time.is_over());
    let value =
        blamed.take(BLAMED_MAX).take_while(has_time).find_map(|index| suggested(log, answer, index))?;
    let argument = as_argument(&value)?;
    // The flag takes digits for a number, which only a store of texts turns into a text.
    if answer.object != Object::KeyValue && value.as_name().is_some_and(|text| text.parse::<i64>().is_ok()) {
        return None;
    }
    let judgements = answer.findings.iter().map(|explained| &explained.judgement);
    let broken = judgements.filter(|judgement| judgement.is_broken()).map(|judgement| judgement.model);
    let models = Models::These(broken.collect());
    let question =
        Question { models, object: Some(answer.object), effort: question.effort, wants_order: false };
    let mut changed = log.clone();
    changed.header.initial = Some(value.clone());
    let second = judge_courses(&changed, &question).ok()?;
    let kept = second.findings.iter().map(|explained| &explained.judgement).filter(|it| it.is_kept());
    let strongest = kept.map(|judgement| judgement.model);
    let strongest = strongest.reduce(|one: Model, other| if other.implies(one) { other } else { one })?;
    Some(format!(
        "The history keeps {} if the store held {value} before the first operation. If it did, check again with \
         --initial {argument}.",
        strongest.title()
    ))
}

/// The value that an operation found, if it cannot stem from an operation of the log.
fn suggested(log: &Log, answer: &Answer, index: usize) -> Option<Datum> {
    let operation = log.operations.get(index)?;
    let position = log.ends().position(|end| end.operation == index && !end.is_invocation)?;
    let before = || log.ends().take(position).map(|end| (&log.operations[end.operation], end.is_invocation));
    let invoked = || before().filter(|(_, is_invocation)| *is_invocation).map(|(other, _)| other);
    match answer.object {
        Object::Register | Object::CasRegister | Object::KeyValue => {
            let Parts { key, argument, answer: result } = answer.keying.split(operation).ok()?;
            let found = match &*operation.function {
                "cas" if result != Some(&Datum::Bool(false)) => argument.as_pair()?.0,
                "read" | "r" | "get" => result?,
                _ => return None,
            };
            let others = invoked().filter(|other| !std::ptr::eq(*other, operation));
            let mut written = others.filter_map(|other| written(answer.keying, other));
            (!written.any(|write| write == (key, found))).then(|| found.clone())
        }
        Object::Counter => {
            let Parts { key, answer: result, .. } = answer.keying.split(operation).ok()?;
            let completed =
                before().filter(|(other, is_invocation)| !is_invocation && returned(other).is_some());
            let added = completed.map(|(other, _)| other).chain([operation]);
            let added = added.filter_map(|other| written(answer.keying, other)).filter(|(at, _)| *at == key);
            let sum = added.filter_map(|(_, amount)| amount.as_integer()).fold(0, i64::wrapping_add);
            Some(Datum::Integer(result?.as_integer()?.wrapping_sub(sum)))
        }
        Object::ReadWrite => {
            let reads = || accesses(operation, "r").filter(|read| !read.1.is_nil());
            let mut unwritten: BTreeSet<_> = reads().collect();
            for write in log.operations.iter().flat_map(|other| accesses(other, "w")) {
                unwritten.remove(&write);
            }
            reads().find(|read| unwritten.contains(read)).map(|(_, value)| value.clone())
        }
        _ => None,
    }
}

/// The key and the value that a single operation tries to write or to add.
fn written(keying: Keying, operation: &Operation) -> Option<(Option<&Datum>, &Datum)> {
    let Parts { key, argument, .. } = keying.split(operation).ok()?;
    match &*operation.function {
        "read" | "r" | "get" => None,
        "cas" => Some((key, argument.as_pair()?.1)),
        _ => Some((key, argument)),
    }
}

/// The keys and values of a transaction's micro-operations whose name begins with `letter`.
fn accesses<'a>(operation: &'a Operation, letter: &'a str) -> impl Iterator<Item = (&'a Datum, &'a Datum)> {
    let parts = returned(operation).filter(|value| !value.is_nil()).unwrap_or(&operation.argument);
    parts.as_list().unwrap_or_default().iter().filter_map(move |part| match part.as_list()? {
        [function, key, value] if function.as_name()?.starts_with(letter) => Some((key, value)),
        _ => None,
    })
}

/// A value as an argument of `--initial` in a shell; `None` if the flag cannot express it.
fn as_argument(value: &Datum) -> Option<String> {
    let text = match value {
        Datum::Integer(number) => return Some(number.to_string()),
        Datum::Text(text) if !matches!(&**text, "nil" | "null") => text,
        _ => return None,
    };
    let is_plain = !text.is_empty() && text.chars().all(char::is_alphanumeric);
    Some(if is_plain { text.to_string() } else { format!("'{}'", text.replace('\'', r"'\''")) })
}
