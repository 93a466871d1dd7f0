//! [`Recording`]: a finished run with its trace, for people to read.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use serde_json::json;
use synod_sim::{Diagram, Plan, TraceOptions, Violation, World};

use crate::clients::Clients;
use crate::setup::Setup;

/// The largest trace. The pages open none that is much larger.
const TRACE_BYTES_MAX: usize = 256 << 20;
/// The latest events, among which diagrams and the pages look for the steps of a violation.
const KEPT_EVENTS_MAX: usize = 50_000;

/// A finished run.
#[derive(Clone, Debug)]
pub struct Recording {
    /// Its plan.
    pub plan: Plan,
    /// The violation that has ended it.
    pub violation: Option<Violation>,
    /// Why it proves nothing, if so.
    pub doubt: Option<String>,
    /// Lines that explain the violation, and the last lines of nodes that have fallen silent.
    pub details: String,
    /// The events that matter most, as text. A run in real time has none.
    pub diagram: String,
    /// Its measurements, by name.
    pub figures: Vec<(&'static str, f64)>,
    /// Its trace.
    pub trace: String,
    /// The history for `synod check`, if the workload has one.
    pub history: Option<String>,
}

/// A world that writes its trace.
pub struct Recorder {
    pub world: World<Clients>,
    text: Sink,
}

#[derive(Clone, Default)]
struct Sink(Rc<RefCell<String>>);

impl fmt::Write for Sink {
    fn write_str(&mut self, lines: &str) -> fmt::Result {
        let mut text = self.0.borrow_mut();
        if text.len() < TRACE_BYTES_MAX { text.write_str(lines) } else { Ok(()) }
    }
}

impl Recorder {
    pub fn new(mut world: World<Clients>, setup: &Setup) -> Recorder {
        let (text, workload) = (Sink::default(), setup.workload);
        let title = format!("Your node under {}", workload.name);
        let options =
            TraceOptions { machine: workload.name, title: Some(&title), properties: workload.properties };
        world.keep(KEPT_EVENTS_MAX);
        world.trace_with(&options, Box::new(text.clone())).expect("a string takes every write");
        Recorder { world, text }
    }

    /// Handles one event. Returns whether the run continues.
    pub fn advance(&mut self) -> bool {
        self.world.advance_with(&mut |clients, _| clients.witness.clone())
    }

    pub fn finish(self, setup: &Setup) -> Recording {
        let (world, text) = (&self.world, self.text.0.take());
        let (run, clients) = (world.report(), world.subject());
        let (header, steps) = text.split_once('\n').expect("a trace has a header");
        let mut trace = format!("{header}\n");
        if !steps.contains(r#""role":"L""#) {
            // The page would keep saying that no node leads.
            trace = trace.replacen(r#""L":"leader","#, "", 1);
        }
        if setup.has_zero {
            let names = format!(r#""names":{{"{}":"n0"}},"nodes":"#, world.plan().nodes);
            trace = trace.replacen(r#""nodes":"#, &names, 1);
        }
        if !setup.is_simulated {
            // A seed does not repeat this run.
            trace = trace.replacen(&format!(r#""seed":"{}","#, run.seed), "", 1);
        }
        if text.len() >= TRACE_BYTES_MAX {
            trace += &remark(&format!("The trace is cut off after {} MiB.", TRACE_BYTES_MAX >> 20));
        }
        let counts = clients.counts;
        let mut figures = vec![
            ("requests", counts.requests() as f64),
            ("succeeded", counts.succeeded as f64),
            ("failed", counts.failed as f64),
            ("unknown", counts.unknown as f64),
            ("messages", counts.messages as f64),
            ("messages_per_request", counts.messages as f64 / counts.requests().max(1) as f64),
        ];
        figures.extend(clients.judge.figures());
        let diagram = Diagram { lines_max: 24, ..Diagram::default() };
        Recording {
            plan: world.plan().clone(),
            violation: run.found.map(|found| found.violation),
            doubt: clients.doubt().or(run.vacuous),
            details: clients.details.clone(),
            diagram: if setup.is_simulated { world.draw(&diagram) } else { String::new() },
            figures,
            trace: trace + steps,
            history: clients.judge.history().map(str::to_owned),
        }
    }
}

impl Recording {
    /// Reports a violation that the run itself does not show.
    pub(crate) fn blame(&mut self, violation: Violation) {
        let at = self.trace.find('\n').map_or(0, |end| end + 1);
        self.trace.insert_str(at, &remark(&format!("{violation}.")));
        self.violation = Some(violation);
        self.diagram.clear();
        self.details.clear();
    }
}

fn remark(sentence: &str) -> String {
    format!("{}\n", json!({ "remark": sentence }))
}
