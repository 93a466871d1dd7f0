//! Paths of a small world as text and as diagrams.

use std::time::Duration;

use synod_machine::{Fate, Machine, Mono, NodeId, Record, SendId};

use super::choices::ChoiceSequence;
use super::transition::{NoRecorder, Recorder};
use super::{Action, ActionKind, Explorable, History, SmallWorld, State};
use crate::diagram::Facts;
use crate::explore::model::PathStep;
use crate::explore::{Model, Path};
use crate::{Diagram, TraceEvent, display, erased};

/// Records trace events. Time is the number of the action, in milliseconds.
struct TraceRecorder<'a, M: Machine> {
    role: &'a dyn Fn(&M) -> char,
    step: u64,
    records: u64,
    events: Vec<TraceEvent<M>>,
}

impl<M: Machine> TraceRecorder<'_, M> {
    fn now(&self) -> Mono {
        Mono::from_start(Duration::from_millis(self.step))
    }
}

impl<M: Machine> Recorder<M> for TraceRecorder<'_, M> {
    fn records(&self) -> bool {
        true
    }

    fn record(&mut self, mut record: Record<M>, machine: &M) {
        self.records += 1;
        record.time = self.now();
        let kinds = record.sends().map(|_| "").collect();
        let mut state = synod_machine::View::default();
        machine.inspect(&mut state);
        self.events.push(TraceEvent::Record { record, role: (self.role)(machine), kinds, state });
    }

    fn fate(&mut self, id: SendId, from: NodeId, to: NodeId, fate: Fate) {
        self.events.push(TraceEvent::Fate { time: self.now(), id, from, to, fate });
    }

    fn world(&mut self, node: NodeId, kind: &'static str, what: String) {
        self.events.push(TraceEvent::World { time: self.now(), node: Some(node), kind, what });
    }

    fn next_record(&self) -> u64 {
        self.records
    }

    fn action(&mut self, number: u64) {
        self.step = number;
    }
}

impl<M: Explorable, H: History> SmallWorld<M, H> {
    /// The trace events along a path, with the fates of all messages.
    pub fn trace_events(&self, path: &Path) -> Result<Vec<TraceEvent<M>>, String> {
        let role = &*self.role;
        let mut recorder = TraceRecorder { role, step: 0, records: 0, events: Vec::new() };
        let mut last = None;
        self.replay(path, &mut recorder, &mut |_, _, state| last = Some(state.clone()))?;
        let last: State<M, H> = last.ok_or("an empty path does not say where it begins")?;
        for envelope in &last.network {
            recorder.fate(envelope.id, envelope.from, envelope.to, Fate::InFlight);
        }
        Ok(recorder.events)
    }

    /// A path as a space-time diagram; set [`Diagram::steps`], since time is the number of the
    /// action. The error says at which step the world has no such path.
    pub fn drawn(&self, path: &Path, diagram: &Diagram) -> Result<String, String> {
        let facts = Facts { roles: self.role_names, ..Facts::default() };
        Ok(diagram.draw_erased(&mut self.trace_events(path)?.iter().map(erased::event), &facts))
    }

    /// A path as text, one line for each action.
    pub(super) fn path_lines(&self, path: &Path) -> Result<Vec<String>, String> {
        let mut lines: Vec<String> = Vec::new();
        self.replay(path, &mut NoRecorder, &mut |before, taken, _| {
            let Some((action, options)) = taken else { return };
            let mut line = before.map_or(String::new(), |before| self.line(before, *action));
            let options: Vec<String> = options.iter().map(u32::to_string).collect();
            if !options.is_empty() {
                line += &format!(", choosing {}", options.join(" "));
            }
            lines.push(format!("{:>3}  {line}", lines.len() + 1));
        })?;
        Ok(lines)
    }

    /// Replays a path. `each` gets the state before, the action with the options chosen, and the
    /// state after.
    fn replay(
        &self,
        path: &Path,
        recorder: &mut dyn Recorder<M>,
        each: &mut dyn FnMut(Option<&State<M, H>>, Option<(&Action, Vec<u32>)>, &State<M, H>),
    ) -> Result<(), String> {
        let lost = |step: usize| format!("the path is invalid at step {step}");
        let mut choices = ChoiceSequence::default();
        for _ in 0..path.first() {
            self.start(&mut choices, &mut NoRecorder);
            if !choices.advance() {
                return Err(lost(0));
            }
        }
        let mut state = self.start(&mut choices, recorder);
        each(None, None, &state);
        for (number, step) in (1..).zip(path.path_steps()) {
            recorder.action(number as u64);
            let (action, mut choices) = self.action_of(&state, step).ok_or_else(|| lost(number))?;
            let next = self.next_state(&state, action, &mut choices, recorder);
            each(Some(&state), Some((&action, choices.options().collect())), &next);
            state = next;
        }
        Ok(())
    }

    /// The action of a step, and the choices that lead to its outcome.
    fn action_of(&self, state: &State<M, H>, step: PathStep) -> Option<(Action, ChoiceSequence)> {
        let mut actions = Vec::new();
        self.actions(state, &mut actions);
        let action = *actions.get(step.action)?;
        let mut choices = ChoiceSequence::default();
        for _ in 0..step.outcome {
            self.next_state(state, action, &mut choices, &mut NoRecorder);
            if !choices.advance() {
                return None;
            }
        }
        Some((action, choices))
    }

    fn line(&self, state: &State<M, H>, action: Action) -> String {
        let (id, node) = (self.nodes[action.node], &state.nodes[action.node]);
        let message = |index: usize| {
            let envelope = &state.network[index];
            format!("{}→{} {}", envelope.from, envelope.to, display::short(&envelope.message))
        };
        match action.what {
            ActionKind::Deliver(index) if node.up() => format!("{} arrives", message(index)),
            ActionKind::Deliver(index) => format!("{} is LOST: {id} is down", message(index)),
            ActionKind::Drop(index) => format!("{} is LOST", message(index)),
            ActionKind::Duplicate(index) => format!("{} arrives, and a copy stays in flight", message(index)),
            ActionKind::Fire(index) => {
                format!("{id} {}", display::named("timer", &node.runner.timers()[index].0))
            }
            ActionKind::Sync(count) if count == node.unsynced.len() => {
                format!("{id} everything written is durable")
            }
            ActionKind::Sync(count) => format!("{id} {count} of {} writes are durable", node.unsynced.len()),
            ActionKind::Crash(kept) => match node.unsynced.len() - kept.min(node.unsynced.len()) {
                0 => format!("{id} CRASHES"),
                lost => format!("{id} CRASHES and loses {lost} of {} unsynced writes", node.unsynced.len()),
            },
            ActionKind::Wipe => format!("{id} CRASHES and its disk is lost"),
            ActionKind::Restart => format!("{id} restarts with {} writes", node.durable.len()),
            ActionKind::Command => {
                let asked = &self.commands[action.node][node.asked];
                format!("{id} command {}", display::short(&asked.command))
            }
        }
    }
}
