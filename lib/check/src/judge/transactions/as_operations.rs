//! Judges transactions on registers as single operations of one object.
//!
//! If two writes wrote the same value, or a dependency graph is too large, the checker of
//! transactions has no answer. But strict serializability is linearizability of an object whose
//! operations are the transactions, and strong session serializability is its sequential
//! consistency. Both are decided by search. That takes long if many transactions are concurrent,
//! but needs nothing from the values.

use super::{expected, parts};
use crate::format::objects::{Converted, Typed, has_failed, typed};
use crate::format::{Datum, Ending, Fault, Log, Object, Operation};
use crate::judge::Question;
use crate::judge::names::renamed;
use crate::linearizability::{Effort, Limits, check_with};
use crate::model::{Finding, Judgement, Model, implied};
use crate::sequential;
use crate::specification::{MultiRegister, RegisterPart};

type Input = Vec<RegisterPart<Datum, Datum>>;
type Output = Vec<Option<Datum>>;

/// The configurations limit; each configuration has a value for every register.
const CONFIGURATIONS_MAX: usize = 100_000;

/// Searches for an order if a judgement is unknown.
pub(super) fn settle(
    log: &Log,
    initial: &Datum,
    question: &Question<'_>,
    judgements: &mut [Judgement],
) -> Result<(), Fault> {
    let is_open = Judgement::is_unknown;
    if !judgements.iter().any(is_open) {
        return Ok(());
    }
    let typed = typed(log, convert)?;
    let spec = MultiRegister::new(initial.clone());
    let wants = |model: Model| judgements.iter().any(|open| is_open(open) && model.implies(open.model));
    let limits = question.effort.limits;
    let configurations_max = limits.configurations_max.min(CONFIGURATIONS_MAX);
    let effort = Effort { limits: Limits { configurations_max, ..limits }, ..question.effort };
    let mut found = Vec::new();
    if wants(Model::StrictSerializable) {
        let verdict = check_with(&spec, &typed.history, effort);
        found.push(in_terms_of_transactions(Judgement::from(verdict), Model::StrictSerializable, &typed));
    }
    if !found.iter().any(Judgement::is_kept) && wants(Model::StrongSessionSerializable) {
        let judgement = sequential::check(&spec, &typed.history, effort);
        found.push(in_terms_of_transactions(judgement, Model::StrongSessionSerializable, &typed));
    }
    for judgement in judgements.iter_mut().filter(|judgement| is_open(judgement)) {
        let own = found.iter().find(|found| found.model == judgement.model && !is_open(found));
        if let Some(finding) = own.map(|own| own.finding.clone()).or_else(|| implied(judgement.model, &found))
        {
            judgement.finding = finding;
        }
    }
    Ok(())
}

/// The same finding for the model of transactions, with the numbers of the log.
fn in_terms_of_transactions(judgement: Judgement, model: Model, typed: &Typed<Input, Output>) -> Judgement {
    let mut finding = renamed(judgement, &typed.sources, 'T').finding;
    if let (Model::StrictSerializable, Finding::Broken(breach)) = (model, &mut finding) {
        let last = breach.witness[0].id.0;
        breach.sentence =
            format!("T{last} cannot have taken effect at any moment between its invocation and its return");
    }
    Judgement { model, finding }
}

/// A transaction that may have happened, and what its reads returned.
fn convert(operation: &Operation) -> Converted<Input, Output> {
    if has_failed(operation) {
        return Ok(None);
    }
    let (parts, was_answered) = parts(Object::ReadWrite, operation)?;
    let mut input = Vec::with_capacity(parts.len());
    let mut output = Vec::new();
    for (part, [function, key, value]) in parts {
        match function.as_name() {
            Some("r" | "read") => {
                input.push(RegisterPart::Read(key.clone()));
                output.push(was_answered.then(|| value.clone()));
            }
            Some("w" | "write") => input.push(RegisterPart::Write(key.clone(), value.clone())),
            _ => return Err(Fault::new(operation.place, expected(Object::ReadWrite), format!("`{part}`"))),
        }
    }
    let is_answered = matches!(operation.ending, Ending::Returned { .. });
    Ok(Some((input, is_answered.then_some(output))))
}
