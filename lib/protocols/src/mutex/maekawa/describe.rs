//! The description of Maekawa's algorithm: its options, texts and invariants.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};

use synod_machine::*;

use super::*;
use crate::mutex::describe as shared;
use crate::words::few;

/// The configuration of the processes `n1` to `nN`.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The request sets.
    pub coterie: Coterie,
    /// The options of every process. Its request set is taken from the coterie.
    pub config: Config,
}

impl Describe for Maekawa {
    type Config = Setup;
    /// The counts for the check of fairness, and the latest state of each process. That check needs
    /// all processes, but `observe` gets only one at a time.
    type History = (invariants::Fairness, BTreeMap<NodeId, Maekawa>);

    const INVARIANTS: &'static [StateInvariant<Self>] = &[
        shared::exclusion(),
        StateInvariant {
            property: "waiting requests have failed",
            holds: |all| {
                // Only rule 6 of `mod.rs` ensures this invariant, and only full handling has it.
                let with_rule_6 = |(_, one): &(_, &Maekawa)| one.config.handling == DeadlockHandling::Full;
                invariants::waiting_were_sent_failed(all.iter().copied().filter(with_rule_6))
            },
        },
    ];
    const ROLES: &'static [(char, &'static str)] = shared::ROLES;

    fn default_config(nodes: &[NodeId]) -> Setup {
        let coterie = Coterie::folded_plane(nodes.len() as u32).expect("expected 1 to 1,057 processes");
        Setup { config: Config::of(&coterie, NodeId(1)), coterie }
    }

    fn set_option(Setup { coterie, config }: &mut Setup, name: &str, value: &str) -> Result<(), TextError> {
        let valid =
            |sets: Result<_, CoterieError>| sets.map_err(|error| TextError::Invalid(error.to_string()));
        match (name, value) {
            ("coterie", "plane") => *coterie = valid(Coterie::folded_plane(coterie.processes() as u32))?,
            ("coterie", "grid") => *coterie = valid(Coterie::grid(coterie.processes() as u32))?,
            ("sets", _) => {
                let sets = value.split(' ').map(parse).collect::<Result<_, _>>()?;
                *coterie = valid(Coterie::of(sets))?;
            }
            ("handling", "full") => config.handling = DeadlockHandling::Full,
            ("handling", "as-published") => config.handling = DeadlockHandling::AsPublished,
            ("handling", "none") => config.handling = DeadlockHandling::None,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(setup: &Setup, node: NodeId) -> Self {
        Maekawa::new(node, Config { request_set: setup.coterie.set(node), ..setup.config.clone() })
    }

    fn parse_command(name: &str, _: &Arguments<'_>) -> Result<Command, TextError> {
        shared::parse_command(name)
    }

    fn role_letter(&self) -> char {
        shared::role_letter(self.is_inside(), self.attempt.is_some())
    }

    fn summary(&self) -> String {
        let attempt = match self.attempt() {
            None => "idle".into(),
            Some(attempt) if attempt.inside => format!("INSIDE by {}", attempt.request),
            Some(Attempt { request, grants, failed, .. }) => {
                let grants = shared::list(grants);
                let failed = shared::list(failed);
                format!("waits by {request}, granted by {grants}, failed by {failed}")
            }
        };
        let lock = self.granted().map_or("free".into(), |request| format!("locked by {request}"));
        let set = shared::list(self.request_set());
        let queue = self.queue().collect::<Vec<_>>();
        format!("set {set} | {attempt} | arbiter {lock}, queue [{}]", few(&queue, usize::MAX))
    }

    fn observe(
        (fairness, processes): &mut Self::History,
        node: NodeId,
        seen: Observed<'_, Self>,
    ) -> Result<(), BrokenInvariant> {
        let Observed::Step(process) = seen else { return Ok(()) };
        processes.insert(node, process.clone());
        let processes = processes.iter().map(|(node, process)| (*node, process)).collect();
        fairness.observe(&processes).map_err(|sentence| BrokenInvariant::new("fairness", sentence))
    }
}

// These tables define the `Debug` texts that traces and diagrams show.
messages! {
    Message {
        Self { body: Body::Request(request), .. } => "request {request}";
        Self { body: Body::Grant(request), .. } => "grant {request}";
        Self { body: Body::Failed(request), .. } => "failed {request}";
        Self { body: Body::Inquire(request), .. } => "inquire {request}";
        Self { body: Body::Yield(request), .. } => "yield {request}";
        Self { body: Body::Release(request), .. } => "release {request}";
    }
}

words! {
    Request { request => "{request}"; }
    Event { Self::Entered(request) => "enters by {request}"; Self::Left(request) => "leaves by {request}"; }
    Timer { Self::Leave => "leave"; }
}
