//! Summarizes the judgements of several models.

use std::fmt;

use super::{Finding, Judgement, Model};

/// Judgements about one history, and the strongest and weakest among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// All judgements, in the order in which they were given.
    pub judgements: Vec<Judgement>,
    /// Models that are kept, and that no other kept model implies.
    pub strongest_kept: Vec<Model>,
    /// Models that are broken, and that imply no other broken model.
    pub weakest_broken: Vec<Model>,
    /// Models about which there is no answer.
    pub unknown: Vec<Model>,
}

impl Summary {
    /// Makes the summary. Among equivalent models (three names of linearizability) the first is
    /// named.
    pub fn new(judgements: Vec<Judgement>) -> Self {
        let models = |wanted: fn(&Judgement) -> bool| -> Vec<Model> {
            judgements.iter().filter(|judgement| wanted(judgement)).map(|judgement| judgement.model).collect()
        };
        let (kept, broken) = (models(Judgement::is_kept), models(Judgement::is_broken));
        let strongest_kept = extremes(&kept, |model, other| other.implies(model));
        let weakest_broken = extremes(&broken, |model, other| model.implies(other));
        let unknown = models(Judgement::is_unknown);
        Self { judgements, strongest_kept, weakest_broken, unknown }
    }

    /// Finds two models where the first is kept and the second broken although the first implies
    /// the second; this indicates a bug in a checker.
    pub fn contradiction(&self) -> Option<(Model, Model)> {
        let kept = self.judgements.iter().filter(|judgement| judgement.is_kept());
        kept.flat_map(|kept| {
            let broken = self.judgements.iter().filter(|judgement| judgement.is_broken());
            broken.map(move |broken| (kept.model, broken.model))
        })
        .find(|(kept, broken)| kept.implies(*broken))
    }

    /// The clause that explains why a model with a weak name is broken although one with a strong
    /// name is kept. It is empty if the summary needs none.
    fn session_clause(&self) -> String {
        let kept = self
            .strongest_kept
            .iter()
            .find(|model| matches!(model, Model::Serializable | Model::SnapshotIsolation));
        let broken = self.weakest_broken.iter().find(|model| model.implies(Model::TransactionalCausal));
        let (Some(kept), Some(broken)) = (kept, broken) else { return String::new() };
        let subject = match self.weakest_broken.len() {
            1 => ", which".to_owned(),
            _ => format!("; {}", broken.title()),
        };
        format!("{subject} counts the order within each session, unlike {}", kept.title())
    }
}

/// Derives a finding for another model from some judgements: a model that a kept one implies is
/// kept, and a model that implies a broken one is broken, for the same reason.
pub(crate) fn implied(model: Model, judged: &[Judgement]) -> Option<Finding> {
    let settles = |judgement: &&Judgement| {
        (judgement.is_kept() && judgement.model.implies(model))
            || (judgement.is_broken() && model.implies(judgement.model))
    };
    judged.iter().find(settles).map(|judgement| judgement.finding.clone())
}

/// Judges models in this order. What follows from another verdict is not decided by `find`.
pub(crate) fn judge_each(
    models: impl IntoIterator<Item = Model>,
    mut find: impl FnMut(Model) -> Finding,
) -> Vec<Judgement> {
    let mut judged: Vec<Judgement> = Vec::new();
    for model in models {
        let finding = implied(model, &judged).unwrap_or_else(|| find(model));
        judged.push(Judgement { model, finding });
    }
    // A later verdict may settle an earlier unknown.
    for index in 0..judged.len() {
        if judged[index].is_unknown()
            && let Some(finding) = implied(judged[index].model, &judged)
        {
            judged[index].finding = finding;
        }
    }
    judged
}

/// The models that no other makes superfluous; `beyond(model, other)` says that `other` makes
/// `model` superfluous.
fn extremes(models: &[Model], beyond: impl Fn(Model, Model) -> bool) -> Vec<Model> {
    let superfluous = |(index, model): (usize, Model)| {
        models.iter().enumerate().any(|(place, &other)| {
            place != index && beyond(model, other) && (place < index || !beyond(other, model))
        })
    };
    let all = models.iter().copied().enumerate();
    all.filter(|&each| !superfluous(each)).map(|(_, model)| model).collect()
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |models: &[Model]| {
            let names: Vec<_> = models.iter().map(|model| model.title()).collect();
            names.join(", ")
        };
        let lines = [
            ("Strongest kept", &self.strongest_kept, String::new()),
            ("Weakest broken", &self.weakest_broken, self.session_clause()),
            ("Unknown", &self.unknown, String::new()),
        ];
        let lines = lines.iter().filter(|(_, models, _)| !models.is_empty());
        let lines: Vec<String> =
            lines.map(|(head, models, clause)| format!("{head}: {}{clause}.", list(models))).collect();
        f.write_str(&lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Breach;

    fn broken(model: Model) -> Judgement {
        Judgement::broken(model, Breach::plain("so".into()))
    }

    #[test]
    fn only_the_edge_of_what_is_kept_and_broken_is_named() {
        let summary = Summary::new(vec![
            broken(Model::Linearizable),
            broken(Model::StalenessVersions { versions: 1 }),
            broken(Model::Sequential),
            broken(Model::CausalConvergence),
            Judgement::kept(Model::CausalMemory),
            Judgement::kept(Model::Causal),
            Judgement::kept(Model::Pram),
            Judgement::unknown(Model::StalenessVersions { versions: 2 }, "too much"),
        ]);
        assert_eq!(summary.strongest_kept, [Model::CausalMemory]);
        assert_eq!(summary.weakest_broken, [Model::CausalConvergence]);
        assert_eq!(summary.contradiction(), None);
        assert_eq!(
            summary.to_string(),
            "Strongest kept: causal memory.\nWeakest broken: causal convergence.\nUnknown: bounded staleness (2 versions)."
        );
    }

    #[test]
    fn models_that_are_the_same_are_named_once() {
        let summary = Summary::new(vec![
            Judgement::kept(Model::Linearizable),
            Judgement::kept(Model::StalenessVersions { versions: 1 }),
        ]);
        assert_eq!(summary.strongest_kept, [Model::Linearizable]);
    }

    #[test]
    fn a_serializable_history_that_breaks_causality_is_explained() {
        let summary =
            Summary::new(vec![Judgement::kept(Model::Serializable), broken(Model::TransactionalCausal)]);
        assert_eq!(
            summary.to_string(),
            "Strongest kept: serializability.\nWeakest broken: transactional causal consistency, which counts the order \
             within each session, unlike serializability."
        );
    }

    #[test]
    fn a_contradiction_is_noticed() {
        let summary = Summary::new(vec![broken(Model::Causal), Judgement::kept(Model::Sequential)]);
        assert_eq!(summary.contradiction(), Some((Model::Sequential, Model::Causal)));
    }
}
