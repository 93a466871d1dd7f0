//! A checker's result for a history and a model, as types for programs and as sentences for people.

use std::fmt;

use super::Model;
use crate::history::OperationId;
use crate::verdict::{OperationSummary, Verdict};

/// A checker's result for one model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judgement {
    /// The model that was judged.
    pub model: Model,
    /// The finding.
    pub finding: Finding,
}

/// Whether a history keeps a model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The history keeps the model.
    Kept,
    /// The history breaks the model, for this reason.
    Broken(Box<Breach>),
    /// No answer was found: the history may keep the model or break it.
    Unknown {
        /// The reason, as a clause: "the limit of 1000 steps was reached".
        reason: String,
    },
}

/// The history breaks the model, for this reason.
impl From<Breach> for Finding {
    fn from(breach: Breach) -> Self {
        Self::Broken(Box::new(breach))
    }
}

/// Why a history breaks a model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Breach {
    /// The anomaly's name in the literature, where it has one.
    pub anomaly: Option<AnomalyName>,
    /// The violation, in one sentence.
    pub sentence: String,
    /// The operations (or transactions) that are impossible together, each described once.
    pub witness: Vec<OperationSummary>,
    /// The argument, step by step; each step is justified by operations of the witness.
    pub steps: Vec<Step>,
}

impl Breach {
    /// A breach that has only a sentence.
    pub(crate) fn plain(sentence: String) -> Self {
        Self { anomaly: None, sentence, witness: Vec::new(), steps: Vec::new() }
    }
}

/// The anomaly's name in the literature: `WriteCORead`, `G-single-realtime`,
/// `G-nonadjacent (long fork)`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AnomalyName {
    /// The class: "G-nonadjacent".
    pub class: String,
    /// The name that such a case of it has besides: "long fork".
    pub special: Option<&'static str>,
}

/// A class without special cases.
impl From<&str> for AnomalyName {
    fn from(class: &str) -> Self {
        Self { class: class.to_owned(), special: None }
    }
}

impl fmt::Display for AnomalyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.class)?;
        match self.special {
            Some(special) => write!(f, " ({special})"),
            None => Ok(()),
        }
    }
}

/// A step of an argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The conclusion and its premises, in one sentence.
    pub text: String,
    /// The operations that prove it.
    pub operations: Vec<OperationId>,
}

impl Judgement {
    /// The history keeps the model.
    pub fn kept(model: Model) -> Self {
        Self { model, finding: Finding::Kept }
    }

    /// The history breaks the model.
    pub fn broken(model: Model, breach: Breach) -> Self {
        Self { model, finding: breach.into() }
    }

    /// There is no answer.
    pub fn unknown(model: Model, reason: impl Into<String>) -> Self {
        Self { model, finding: Finding::Unknown { reason: reason.into() } }
    }

    /// Whether the history was shown to keep the model.
    pub fn is_kept(&self) -> bool {
        matches!(self.finding, Finding::Kept)
    }

    /// Whether the history was shown to break the model.
    pub fn is_broken(&self) -> bool {
        matches!(self.finding, Finding::Broken(_))
    }

    /// Whether no answer was found.
    pub fn is_unknown(&self) -> bool {
        matches!(self.finding, Finding::Unknown { .. })
    }

    /// Why the model is broken, if it is.
    pub fn breach(&self) -> Option<&Breach> {
        match &self.finding {
            Finding::Broken(breach) => Some(breach),
            Finding::Kept | Finding::Unknown { .. } => None,
        }
    }
}

/// A verdict of the linearizability checker, in the terms that all models share.
impl From<Verdict> for Judgement {
    fn from(verdict: Verdict) -> Self {
        let model = Model::Linearizable;
        match verdict {
            Verdict::Linearizable => Self::kept(model),
            Verdict::Unknown(unknown) => Self::unknown(model, unknown.to_string()),
            Verdict::Violation(violation) => {
                let mut witness = vec![violation.operation.clone()];
                witness.extend(violation.concurrent.iter().cloned());
                let place =
                    violation.partition.as_ref().map_or_else(String::new, |part| format!(" at {part}"));
                let step = |possibility: &crate::verdict::Possibility| Step {
                    text: match possibility.state.as_str() {
                        "" => format!("{}.", possibility.objection),
                        state => format!("Where the state was {state}, {}.", possibility.objection),
                    },
                    operations: possibility.taken_effect.clone(),
                };
                let breach = Breach {
                    anomaly: None,
                    sentence: format!(
                        "{}{place} cannot be placed anywhere between its invocation and its return",
                        violation.operation.text
                    ),
                    steps: violation.possibilities.iter().map(step).collect(),
                    witness,
                };
                Self::broken(model, breach)
            }
        }
    }
}

impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let title = self.model.title();
        match &self.finding {
            Finding::Kept => write!(f, "The history keeps {title}."),
            Finding::Unknown { reason } => {
                write!(f, "It is unknown whether the history keeps {title}: {reason}.")
            }
            Finding::Broken(breach) => write!(f, "The history breaks {title}: {breach}"),
        }
    }
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.sentence)?;
        if let Some(AnomalyName { class, special }) = &self.anomaly {
            let special = special.map_or_else(String::new, |special| format!(", {special}"));
            write!(f, " ({class}{special})")?;
        }
        f.write_str(".")?;
        for operation in &self.witness {
            write!(f, "\n  {}", operation.text)?;
        }
        for step in &self.steps {
            write!(f, "\n- {}", step.text)?;
        }
        Ok(())
    }
}
