//! Turns a log into a readable verdict.
//!
//! [`judge`] takes a [`Log`], finds out which kind of object it is about, runs the checker of each
//! requested model, and explains the result. If linearizability is broken, it also finds a small
//! set of operations that is already impossible, and an order of what came before. Operations are
//! named by their numbers, lines and processes in the log.

mod core;
mod initial;
mod linear;
mod names;
mod objects;
mod operations;
mod report;
mod transactions;
mod vacuity;

use crate::format::objects::{Keying, assumed_initial, keying};
use crate::format::{Fault, Log, Object};

use crate::linearizability::Effort;
use crate::model::{AnomalyName, Judgement, Model};

pub use core::Core;
pub use report::{describe, named, report, wrapped};

/// The question to answer about a log.
#[derive(Clone)]
pub struct Question<'a> {
    /// The models to check.
    pub models: Models,
    /// The kind of object; `None` to infer it.
    pub object: Option<Object>,
    /// The limits of the check.
    pub effort: Effort<'a>,
    /// Whether to search for an order that explains the history, for drawing.
    pub wants_order: bool,
}

/// The models to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Models {
    /// The strongest model: linearizability, or strict serializability for transactions.
    Usual,
    /// All models that apply to such a history.
    All,
    /// The listed models.
    These(Vec<Model>),
}

impl Models {
    /// The models, for an object.
    pub fn of(&self, object: Object) -> Vec<Model> {
        match (self, object.is_transactional()) {
            (Self::These(models), is_transactional) => {
                let mut these = Vec::new();
                for model in models.iter().map(|&model| counterpart(model, is_transactional).unwrap_or(model))
                {
                    if !these.contains(&model) {
                        these.push(model);
                    }
                }
                these
            }
            (Self::Usual, false) => vec![Model::Linearizable],
            (Self::Usual, true) => vec![Model::StrictSerializable],
            (Self::All, false) => Model::OPERATIONS.to_vec(),
            (Self::All, true) => Model::TRANSACTIONS.to_vec(),
        }
    }
}

/// The equivalent model of the other family, if there is one: linearizability and strict
/// serializability, sequential consistency and strong session serializability.
fn counterpart(model: Model, is_transactional: bool) -> Option<Model> {
    match (model, is_transactional) {
        (Model::Linearizable, true) => Some(Model::StrictSerializable),
        (Model::Sequential, true) => Some(Model::StrongSessionSerializable),
        (Model::StrictSerializable, false) => Some(Model::Linearizable),
        (Model::StrongSessionSerializable, false) => Some(Model::Sequential),
        _ => None,
    }
}

/// The result of judging a log.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The kind of object.
    pub object: Object,
    /// The finding for each model.
    pub findings: Vec<Explained>,
    /// The anomalies of transactions, by name.
    pub anomalies: Vec<Anomalous>,
    /// Orders that explain the history, or its explainable prefix: one for each part, as indices of
    /// the log.
    pub orders: Vec<Vec<usize>>,
    /// The assumptions that the log does not state, in sentences.
    pub assumptions: Vec<String>,
    /// How the log names its objects.
    pub keying: Keying,
}

/// The finding for one model, in the log's terms: operation ids are indices of the log.
#[derive(Clone, Debug)]
pub struct Explained {
    /// The checker's judgement.
    pub judgement: Judgement,
    /// The operations that are already impossible together, if they were computed.
    pub core: Option<Core>,
}

/// An anomaly of transactions.
#[derive(Clone, Debug)]
pub struct Anomalous {
    /// Its name in the literature, with the order that it needs: `G-single-realtime`.
    pub name: AnomalyName,
    /// The meaning of the name, as a clause.
    pub meaning: &'static str,
    /// The weakest model that it breaks.
    pub breaks: Model,
    /// Its transactions, as indices of the log, in the order of the cycle where there is one.
    pub operations: Vec<usize>,
}

/// Why there is no answer at all.
#[derive(Debug, thiserror::Error)]
pub enum QuestionError {
    /// The log does not fit the expected kind of object.
    #[error("{0}")]
    Object(String),
    /// An operation does not fit the object.
    #[error("this is no history of {} {object}: {fault}", article(.object))]
    Operation {
        /// The object.
        object: Object,
        /// The operation, and what was expected.
        fault: Fault,
    },
}

fn article(object: &Object) -> &'static str {
    if *object == Object::Etcd { "an" } else { "a" }
}

/// Judges a log. If the log leaves open what happened, only verdicts that hold for every course of
/// events count. If almost nothing completed, no model is reported as kept.
///
/// # Errors
/// The kind of object is unknown, or some operation does not fit it.
pub fn judge(log: &Log, question: &Question<'_>) -> Result<Answer, QuestionError> {
    let mut answer = judge_courses(log, question)?;
    let hint = initial::hint(log, question, &answer);
    answer.assumptions.extend(hint);
    answer.assumptions.extend_from_slice(log.remarks());
    Ok(answer)
}

/// Judges every course of events that a log allows.
fn judge_courses(log: &Log, question: &Question<'_>) -> Result<Answer, QuestionError> {
    let mut answer = judge_one(log, question)?;
    for other in log.others() {
        let mut course = other.log.clone();
        course.header = log.header.clone();
        let second = judge_one(&course, question)?;
        vacuity::keep_common(&mut answer, &second, other);
    }
    vacuity::withdraw_incomplete(log, &mut answer);
    vacuity::withdraw_vacuous(log, &mut answer);
    Ok(answer)
}

/// Judges one course of events.
fn judge_one(log: &Log, question: &Question<'_>) -> Result<Answer, QuestionError> {
    let object = match question.object {
        Some(object) => object,
        None => Object::guess(log).map_err(QuestionError::Object)?,
    };
    let at_fault = |fault| QuestionError::Operation { object, fault };
    let mut models = question.models.of(object);
    let lacks_real_time = !log.has_real_time() && models.contains(&Model::StrictSerializable);
    if lacks_real_time {
        models.retain(|model| !matches!(model, Model::StrictSerializable | Model::StrongSessionSerializable));
        models.insert(0, Model::StrongSessionSerializable);
    }
    let assumed = assumed_initial(log, object).map(|initial| {
        format!(
            "{initial} is taken to have been there before the first operation, since it was read before anything \
             wrote it; --initial nil says otherwise."
        )
    });
    let mut assumptions = Vec::from_iter(assumed);
    let begins_empty =
        matches!(object, Object::Queue | Object::Set | Object::Lock | Object::Mutex | Object::ListAppend);
    if begins_empty && log.header.initial.as_ref().is_some_and(|initial| !initial.is_nil()) {
        assumptions.push(format!("The initial value is not used, since a {object} always begins empty."));
    }
    if let Models::These(requested) = &question.models {
        let others = requested
            .iter()
            .filter_map(|model| Some((model, counterpart(*model, object.is_transactional())?)));
        assumptions.extend(others.map(|(requested, judged)| {
            let of = if object.is_transactional() { "transactions" } else { "single operations" };
            format!("For {of}, {} is called {}.", requested.title(), judged.title())
        }));
    }
    let keying =
        if object.is_transactional() || object == Object::Etcd { Keying::Single } else { keying(log) };
    let (findings, anomalies, orders) = Default::default();
    let mut answer = Answer { object, findings, anomalies, orders, assumptions, keying };
    if object.is_transactional() {
        (answer.findings, answer.anomalies) =
            transactions::judge(log, object, question, &models).map_err(at_fault)?;
    } else {
        (answer.findings, answer.orders) =
            operations::judge(log, object, question, &models).map_err(at_fault)?;
    }
    if lacks_real_time {
        vacuity::without_real_time(&question.models, &mut answer);
    }
    names::name_clients(log, &mut answer.findings);
    Ok(answer)
}

impl Answer {
    /// The worst that was found: broken before unknown before kept.
    pub fn worst(&self) -> Worst {
        let judgements = || self.findings.iter().map(|explained| &explained.judgement);
        if judgements().any(Judgement::is_broken) {
            Worst::Broken
        } else if judgements().any(Judgement::is_unknown) {
            Worst::Unknown
        } else {
            Worst::Kept
        }
    }

    /// The prefix of an operation's number: `#7`, or `T7` for a transaction.
    pub fn mark(&self) -> &'static str {
        if self.object.is_transactional() { "T" } else { "#" }
    }

    /// The index in the log of the first operation that is impossible.
    pub fn problem(&self) -> Option<usize> {
        self.findings.iter().find_map(|explained| {
            let breach = explained.judgement.breach()?;
            breach.witness.first().map(|operation| operation.id.0 as usize)
        })
    }
}

/// The overall result of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Worst {
    /// Every model is kept.
    Kept,
    /// A model is broken.
    Broken,
    /// No decided model is broken, but some are undecided.
    Unknown,
}
