//! Judges the models one by one, from the facts and the dependency graph.
//!
//! The strongest order is tried first. If reads, writes, sessions and real time together form no
//! cycle, every model is kept. Otherwise every cycle lies within the strongly connected components
//! found by then, and only these are examined further.

use std::collections::BTreeMap;

use super::anomaly::{Anomaly, Dependency, Witness};
use super::causal::{self, Constraints};
use super::cycles::{self, Allowance, Class, Cycle};
use super::facts::Facts;
use super::graph::{Edge, Graph, Kinds, Label, Points, View};
use super::history::History;
use super::operation::{Kind, TransactionId};
use super::proofs::Prover;
use super::question::{Inferred, Question};
use super::search::{self, Answer};
use super::{Effort, Report, describe, edges, lists, registers};
use crate::history::OperationId;
use crate::linearizability::{Deadline, TimeLimit};
use crate::model::{Breach, Judgement, Model, Step, implied};
use crate::verdict::OperationSummary;

/// The state of an analysis.
struct Analysis<'a> {
    history: &'a History,
    facts: &'a Facts,
    effort: Effort<'a>,
    witnesses: Vec<Witness>,
    broken: Vec<Model>,
    unknown: BTreeMap<Model, String>,
}

/// The view of strict serializability, which has all dependencies.
const STRICT: (Kinds, Points) = (Kinds::DATA.and(Kinds::PROCESS).and(Kinds::REAL_TIME), Points::One);
/// A cycle of certain dependencies rests on no inferred order.
const CERTAIN: &Inferred = &Inferred { known: Vec::new(), rounds: Vec::new() };

/// The view whose acyclicity is equivalent to the model, if there is one.
fn view_of(model: Model) -> Option<(Kinds, Points)> {
    let sessions = Kinds::DATA.and(Kinds::PROCESS);
    match model {
        Model::ReadCommitted => Some((Kinds::WRITES.and(Kinds::READS), Points::One)),
        Model::SnapshotIsolation => Some((Kinds::DATA, Points::Two)),
        Model::StrongSessionSnapshotIsolation => Some((sessions, Points::Two)),
        Model::Serializable => Some((Kinds::DATA, Points::One)),
        Model::StrongSessionSerializable => Some((sessions, Points::One)),
        Model::StrictSerializable => Some(STRICT),
        _ => None,
    }
}

/// The dependencies along which a transaction has seen another, under read atomicity or causality.
fn seen_by(model: Model) -> Kinds {
    Kinds::READS.and(if model == Model::ReadAtomic { Kinds::NO_ORDER } else { Kinds::PROCESS })
}

/// Judges a history by some models, and lists the anomalies that were met on the way.
pub(super) fn judge(history: &History, models: &[Model], effort: Effort<'_>) -> Report {
    let is_register = history.kind() == Some(Kind::Register);
    let facts = &if is_register { registers::facts(history) } else { lists::facts(history) };
    if let Some((key, value)) = facts.ambiguous {
        let reason = format!(
            "{} was written to {} twice, so a read of it does not identify its writer",
            history.value_name(value),
            history.key_name(key)
        );
        let judgements = models.iter().map(|model| Judgement::unknown(*model, reason.clone())).collect();
        return Report { judgements, witnesses: Vec::new() };
    }
    let witnesses: Vec<Witness> =
        facts.direct_anomalies.iter().map(|found| describe::direct_anomaly(history, found)).collect();
    let broken = witnesses.iter().map(|witness| witness.breaks).collect();
    let mut analysis = Analysis { history, facts, effort, witnesses, broken, unknown: BTreeMap::new() };
    if is_register {
        analysis.registers(models)
    } else {
        analysis.lists(models)
    }
    analysis.report(models)
}

impl Analysis<'_> {
    fn is_broken(&self, model: Model) -> bool {
        self.broken.iter().any(|broken| model.implies(*broken))
    }

    fn lists(&mut self, models: &[Model]) {
        let Some(cyclic) = edges::graph(self.history, self.facts).view(STRICT.0, STRICT.1).cyclic() else {
            return;
        };
        self.short_cycles(&cyclic);
        for model in Model::TRANSACTIONS.into_iter().rev() {
            if !self.is_broken(model) && model != Model::ReadAtomic {
                let (kinds, points) =
                    view_of(model).unwrap_or((Kinds::WRITES.and(seen_by(model)), Points::One));
                self.any_cycle(model, &cyclic.view(kinds, points), CERTAIN);
            }
            if !self.is_broken(model)
                && let Some(constraints) = self.constraints(model, models)
            {
                self.skip(model, &constraints);
            }
        }
        // Snapshot isolation does not let two writers of one key run concurrently, even if nobody
        // read what they wrote. Their order is not known and has to be searched for.
        let is_undecided = self.facts.unordered.iter().any(|(_, writers)| writers.len() > 1);
        for (model, stronger) in [
            (Model::StrongSessionSnapshotIsolation, Model::StrongSessionSerializable),
            (Model::SnapshotIsolation, Model::Serializable),
        ] {
            if is_undecided && models.contains(&model) && !self.is_broken(model) && self.is_broken(stronger) {
                self.search(model);
            }
        }
    }

    /// The constraints on the commit order, if the model is defined by them and they exist.
    fn constraints(&mut self, model: Model, models: &[Model]) -> Option<Constraints> {
        let is_search_to_come = models.iter().any(|model| model.implies(Model::SnapshotIsolation));
        let time = self.effort.time;
        let deadline = Deadline::new(if is_search_to_come { time.map(TimeLimit::halved) } else { time });
        let constraints = match model {
            Model::ReadAtomic => causal::read_atomic_constraints(self.history, self.facts, &deadline),
            Model::TransactionalCausal => causal::causal_constraints(self.history, self.facts, &deadline)?,
            _ => return None,
        };
        self.unknown.extend(constraints.limit.clone().map(|reason| (model, reason)));
        Some(constraints)
    }

    /// Reports the short cycles of the edges that are certain.
    fn short_cycles(&mut self, graph: &Graph) {
        for ((_, _, breaks), cycle) in cycles::find(self.history, graph, self.effort.time) {
            self.report_cycle(breaks, Some(cycle), CERTAIN);
        }
    }

    /// Notes that a model is broken. If a cycle shows it, reports it under the class that holds for
    /// every possible version order.
    fn report_cycle(&mut self, model: Model, cycle: Option<Cycle>, inferred: &Inferred) {
        self.broken.push(model);
        let Some(cycle) = cycle else { return };
        let view = view_of(model).filter(|_| !inferred.known.is_empty()).unwrap_or(STRICT);
        let question = Question::new(self.history, self.facts, view);
        let witness = Prover::new(question, inferred, self.effort.time).witness(&cycle, model);
        self.broken.push(witness.breaks);
        self.witnesses.push(witness);
    }

    /// Looks for a cycle that breaks a model.
    fn any_cycle(&mut self, model: Model, view: &View<'_>, inferred: &Inferred) {
        if view.has_cycle() {
            self.report_cycle(model, cycles::any(view), inferred);
        }
    }

    /// Reports a read of a version that the reader had already seen replaced, if there is one.
    fn skip(&mut self, model: Model, constraints: &Constraints) {
        let Some(&(reader, seen, key)) = constraints.skips.first() else { return };
        let graph = edges::graph(self.history, self.facts);
        let edge = Edge { to: seen, label: Label::new(Dependency::ReadWrite, key) };
        let cycle = cycles::Search::new(&graph).cycle(&graph.view(seen_by(model), Points::One), reader, edge);
        self.report_cycle(model, cycle, CERTAIN);
    }

    fn registers(&mut self, models: &[Model]) {
        let graph = edges::graph(self.history, self.facts);
        if let Some(cyclic) = graph.view(Kinds::READS, Points::One).cyclic() {
            self.short_cycles(&cyclic);
            return self.any_cycle(Model::ReadCommitted, &cyclic.view(Kinds::READS, Points::One), CERTAIN);
        }
        for model in [Model::ReadAtomic, Model::TransactionalCausal] {
            if self.is_broken(model) {
                break;
            }
            match self.constraints(model, models) {
                Some(constraints) if constraints.skips.is_empty() => self.constrained(model, &constraints),
                Some(constraints) => self.skip(model, &constraints),
                None => self.any_cycle(model, &graph.view(seen_by(model), Points::One), CERTAIN),
            }
        }
        drop(graph);
        self.searched(models);
    }

    /// Decides the models that need a search for a version order, the strongest first: an order
    /// that explains the history there also explains it for the weaker models.
    fn searched(&mut self, models: &[Model]) {
        let mut kept: Vec<Model> = Vec::new();
        for model in Model::TRANSACTIONS.into_iter().filter(|model| models.contains(model)) {
            let is_implied =
                kept.iter().any(|stronger| stronger.implies(model) && !self.is_broken(*stronger));
            if model.implies(Model::SnapshotIsolation) && !self.is_broken(model) && !is_implied {
                self.search(model);
                kept.extend((!self.unknown.contains_key(&model)).then_some(model));
            }
        }
    }

    /// Decides a model by the constraints that reads put on the commit order.
    fn constrained(&mut self, model: Model, constraints: &Constraints) {
        let mut builder = edges::builder(self.history, self.facts);
        for order in &constraints.orders {
            builder.edge(order.before, order.after, Label::new(Dependency::WriteWrite, order.key));
        }
        let (graph, kinds) = (builder.finish(), Kinds::WRITES.and(seen_by(model)));
        if let Some(cyclic) = graph.view(kinds, Points::One).cyclic() {
            let cycle = self.constraining_reader(model, constraints, &graph);
            self.report_cycle(
                model,
                cycle.or_else(|| cycles::any(&cyclic.view(kinds, Points::One))),
                CERTAIN,
            );
        }
    }

    /// A reader that had seen a newer version than the one it read. The version is known to be
    /// newer because its writer had seen the older one.
    fn constraining_reader(&self, model: Model, constraints: &Constraints, graph: &Graph) -> Option<Cycle> {
        let view = graph.view(seen_by(model), Points::One);
        let (mut search, allowance) = (cycles::Search::new(graph), Allowance::new(self.effort.time));
        let mut cycle = |from, edge| search.may_go_on(&allowance).then(|| search.cycle(&view, from, edge))?;
        let components = view.component_numbers();
        let mut readers: BTreeMap<(u32, u32), Vec<u32>> = BTreeMap::new();
        for read in self.facts.reads.items() {
            if let Some(writer) = self.facts.writer_of(read) {
                readers.entry((writer, read.key)).or_default().push(read.transaction);
            }
        }
        constraints.orders.iter().find_map(|constraint| {
            // The constraint orders `before` first; a path from `after` to `before` contradicts it.
            if components[constraint.after as usize] < components[constraint.before as usize] {
                return None;
            }
            let label = Label::new(Dependency::WriteWrite, constraint.key);
            cycle(constraint.before, Edge { to: constraint.after, label })?;
            let readers = readers.get(&(constraint.after, constraint.key))?;
            readers.iter().filter(|reader| **reader != constraint.before).find_map(|&reader| {
                let label = Label::new(Dependency::ReadWrite, constraint.key);
                cycle(reader, Edge { to: constraint.before, label })
            })
        })
    }

    /// Searches for a version order that explains the history.
    fn search(&mut self, model: Model) {
        let question = Question::new(
            self.history,
            self.facts,
            view_of(model).expect("only models with a view are searched"),
        );
        match search::answer(&question, &self.effort) {
            Answer::Explained => {}
            Answer::Unknown(reason) => {
                self.unknown.insert(model, reason);
            }
            Answer::Impossible(graph, inferred) => {
                let cyclic = question.view(&graph).cyclic().expect("an impossible graph has a cycle");
                // Prefer an anomaly that involves an anti-dependency to a cycle of inferred write
                // orders.
                let telling = |(class, cycle): &(Class, Cycle)| {
                    (matches!(class.0, Anomaly::G0 | Anomaly::G1c), class.1, cycle.len())
                };
                let found = cycles::find(self.history, &cyclic, self.effort.time).into_iter();
                let best = found.filter(|(class, _)| model.implies(class.2)).min_by_key(telling);
                let cycle = best.map(|(_, cycle)| cycle).or_else(|| cycles::any(&question.view(&cyclic)));
                self.report_cycle(model, cycle, &inferred);
            }
            Answer::NoOrder => {
                self.broken.push(model);
                self.witnesses.push(Witness {
                    anomaly: Anomaly::NoVersionOrder,
                    order: question.kinds.order(),
                    breaks: model,
                    transactions: Vec::new(),
                    descriptions: Vec::new(),
                    steps: Vec::new(),
                    sentence: Anomaly::NoVersionOrder.meaning().into(),
                });
            }
        }
    }

    fn report(mut self, models: &[Model]) -> Report {
        // Drop a witness if another one with the same name breaks a weaker model. Report simple
        // anomalies first.
        let all: Vec<Class> =
            self.witnesses.iter().map(|witness| (witness.anomaly, witness.order, witness.breaks)).collect();
        self.witnesses.retain(|witness| {
            !all.iter().any(|&(anomaly, order, weaker)| {
                (anomaly, order) == (witness.anomaly, witness.order)
                    && weaker != witness.breaks
                    && witness.breaks.implies(weaker)
            })
        });
        self.witnesses.sort_by_key(|witness| (witness.order, witness.anomaly, witness.transactions.len()));
        let mut judgements: Vec<Judgement> = models.iter().map(|&model| self.judgement(model)).collect();
        for index in 0..judgements.len() {
            if judgements[index].is_unknown()
                && let Some(finding) = implied(judgements[index].model, &judgements)
            {
                judgements[index].finding = finding;
            }
        }
        Report { judgements, witnesses: self.witnesses }
    }

    fn judgement(&self, model: Model) -> Judgement {
        if self.is_broken(model) {
            let proofs = self.witnesses.iter().filter(|witness| model.implies(witness.breaks));
            let best = proofs.min_by_key(|witness| {
                let weaker =
                    Model::TRANSACTIONS.iter().filter(|other| witness.breaks.implies(**other)).count();
                (weaker, witness.transactions.len())
            });
            let breach = best.map_or_else(|| Breach::plain("its dependencies are in a cycle".into()), breach);
            return Judgement::broken(model, breach);
        }
        // Causality includes read atomicity, which has constraints of its own.
        let included = self.unknown.get(&Model::ReadAtomic).filter(|_| model == Model::TransactionalCausal);
        match self.unknown.get(&model).or(included) {
            Some(reason) => Judgement::unknown(model, reason.clone()),
            None => Judgement::kept(model),
        }
    }
}

/// A witness in the terms that all models share; the id of a transaction is its number.
fn breach(witness: &Witness) -> Breach {
    let id = |transaction: &TransactionId| OperationId(u64::from(transaction.0));
    let described = witness.transactions.iter().zip(&witness.descriptions);
    let steps = witness
        .steps
        .iter()
        .map(|step| Step { text: step.sentence(), operations: vec![id(&step.from), id(&step.to)] });
    Breach {
        anomaly: Some(witness.name()),
        sentence: witness.sentence.clone(),
        witness: described
            .map(|(transaction, text)| OperationSummary { id: id(transaction), text: text.clone() })
            .collect(),
        steps: steps.collect(),
    }
}
