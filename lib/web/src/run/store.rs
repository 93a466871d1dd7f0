//! [`Runs`]: the runs that are open, and the recipes from which closed ones are made again.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use serde::Serialize;
use serde_json::{Value, json};

use super::index::Run;
use super::turns::{Gate, Simulations, Visitor, left};
use crate::recipe::digest;
use crate::{Error, Recipe, Simulator};

/// The most open runs. The one that was used least recently is closed first.
const OPEN_MAX: usize = 16;
/// The most bytes of trace in open runs. The run in use stays open even if it is larger.
const OPEN_BYTES_MAX: usize = 256 << 20;
/// The most recipes that are remembered.
const RECIPES_MAX: usize = 1_000;
/// The longest recipe, in bytes.
pub(super) const RECIPE_BYTES_MAX: usize = 256 << 10;

/// The origin of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    /// The simulator made it from a recipe.
    Simulated,
    /// It was read from a file.
    Trace,
    /// Real members recorded it.
    Recorded,
}

/// The runs that the Run page can show. The methods compute for up to seconds, so asynchronous code
/// calls them through [`crate::blocking`].
#[derive(Default)]
pub struct Runs {
    simulator: OnceLock<Arc<dyn Simulator>>,
    kept: Mutex<Kept>,
    simulations: Simulations,
}

#[derive(Default)]
struct Kept {
    /// The most recently used is last.
    open: VecDeque<Open>,
    /// A parent comes before its branches.
    recipes: VecDeque<Simulated>,
    /// The runs that are being simulated.
    making: Vec<(String, Arc<Gate>)>,
}

#[derive(Clone)]
pub(super) struct Open {
    pub id: String,
    pub source: Source,
    pub recipe: Option<Recipe>,
    pub is_filling: bool,
    pub run: Arc<Run>,
}

/// A simulated run, open or closed, in its family of branches.
struct Simulated {
    id: String,
    recipe: Recipe,
    events: usize,
    branch: Option<Branch>,
}

struct Branch {
    parent: String,
    change: String,
    same_to: usize,
}

impl Runs {
    /// Adds a run, or replaces the one with this id. The page asks again while `is_filling`.
    ///
    /// # Errors
    /// 400 with the line if the trace is malformed.
    pub fn publish(&self, id: &str, source: Source, trace: String, is_filling: bool) -> Result<(), Error> {
        let run = Arc::new(Run::read(trace)?);
        self.lock().insert(Open { id: id.to_owned(), source, recipe: None, is_filling, run });
        Ok(())
    }

    /// Adds the run of a trace file, and returns its id.
    ///
    /// # Errors
    /// 400 with the line if the trace is malformed.
    pub fn import(&self, trace: String) -> Result<String, Error> {
        let id = digest(trace.as_bytes());
        self.publish(&id, Source::Trace, trace, false).map(|()| id)
    }

    /// Simulates a recipe unless its run is open, and returns the run's id.
    ///
    /// # Errors
    /// The simulator's error, or 404 if the site has no simulator.
    pub fn simulate(&self, recipe: &Recipe) -> Result<String, Error> {
        self.make(recipe, &Visitor::default()).map(|open| open.id)
    }

    /// Like [`Runs::simulate`], but returns as soon as the beginning of a long run can be shown.
    #[cfg(not(target_family = "wasm"))]
    pub(super) fn start(self: &Arc<Self>, recipe: Recipe, visitor: &Visitor) -> Result<String, Error> {
        let id = recipe.id();
        if self.lock().touch(&id).is_some() {
            return Ok(id);
        }
        let (runs, visitor, (sender, receiver)) = (self.clone(), visitor.clone(), std::sync::mpsc::channel());
        tokio::task::spawn_blocking(move || {
            let preview = |lines: &str| {
                let Ok(run) = Run::read(lines.to_owned()) else { return };
                // The page that shows the beginning asks for the rest in later requests.
                runs.lock().gate(&recipe.id()).add(Visitor::default());
                runs.lock().insert(Open::simulated(&recipe, run, true));
                drop(sender.send(Ok(())));
            };
            drop(sender.send(runs.make_with_preview(&recipe, &preview, &visitor).map(drop)));
        });
        receiver.recv().unwrap_or_else(|_| Err(Error::new(500, "the simulation has panicked")))?;
        Ok(id)
    }

    /// Whether the run with this id is open, and needs no more simulation.
    pub(super) fn is_complete(&self, id: &str) -> bool {
        self.lock().open.iter().any(|open| open.id == id && !(open.is_filling && open.recipe.is_some()))
    }

    /// The run with this id, after its simulation has ended.
    pub(super) fn whole(&self, id: &str, visitor: &Visitor) -> Result<Open, Error> {
        let open = self.open(id, visitor)?;
        match &open.recipe {
            Some(recipe) if open.is_filling => self.make(recipe, visitor),
            _ => Ok(open),
        }
    }

    pub(crate) fn set_simulator(&self, simulator: Arc<dyn Simulator>) {
        assert!(self.simulator.set(simulator).is_ok(), "expected one simulator for a site, found two");
    }

    pub(super) fn simulator(&self) -> Result<&dyn Simulator, Error> {
        let advice = "this server has no laboratory: run `synod lab serve`, and open the link there";
        self.simulator.get().map(Arc::as_ref).ok_or_else(|| Error::new(404, advice))
    }

    /// The run with this id. A closed one is simulated again.
    pub(super) fn open(&self, id: &str, visitor: &Visitor) -> Result<Open, Error> {
        let mut kept = self.lock();
        if let Some(open) = kept.touch(id) {
            return Ok(open);
        }
        let recipe = kept.find(id).map(|simulated| simulated.recipe.clone());
        drop(kept);
        let gone = "the server keeps only its latest runs, and none after a restart";
        self.make(&recipe.ok_or_else(|| Error::new(404, format!("there is no run {id}: {gone}")))?, visitor)
    }

    pub(super) fn make(&self, recipe: &Recipe, visitor: &Visitor) -> Result<Open, Error> {
        self.make_with_preview(recipe, &|_| {}, visitor)
    }

    fn make_with_preview(
        &self,
        recipe: &Recipe,
        preview: &dyn Fn(&str),
        visitor: &Visitor,
    ) -> Result<Open, Error> {
        let (id, bytes) = (recipe.id(), recipe.to_string().len());
        if bytes > RECIPE_BYTES_MAX {
            return Err(Error::new(
                413,
                format!("expected a recipe of at most {RECIPE_BYTES_MAX} bytes, found {bytes}"),
            ));
        }
        // A page sends several requests at once, and only the first one should simulate.
        let gate = self.lock().gate(&id);
        let _turn = gate.enter(visitor)?;
        if let Some(open) = self.lock().touch(&id).filter(|open| !open.is_filling) {
            return Ok(open);
        }
        let (_place, is_abandoned) = (self.simulations.begin(|| gate.is_wanted())?, AtomicBool::new(false));
        // A visitor who comes later must not get a run that was cut short.
        let is_wanted = || {
            !is_abandoned.fetch_or(!gate.is_wanted(), Ordering::Relaxed)
                && !is_abandoned.load(Ordering::Relaxed)
        };
        let trace = self.simulator()?.simulate_while(recipe, preview, &is_wanted);
        let run = if is_abandoned.into_inner() { Err(left()) } else { trace.and_then(Run::read) };
        let mut kept = self.lock();
        // The preview of a failed simulation would never end.
        kept.open.retain(|open| open.id != id);
        let run = run?;
        if kept.find(&id).is_none() {
            let simulated =
                Simulated { id: id.clone(), recipe: recipe.clone(), events: run.steps.len(), branch: None };
            kept.recipes.push_back(simulated);
            if kept.recipes.len() > RECIPES_MAX {
                kept.recipes.pop_front();
            }
        }
        let open = Open::simulated(recipe, run, false);
        kept.insert(open.clone());
        Ok(open)
    }

    /// Simulates the parent's recipe with one more pair, and records the run as its branch.
    pub(super) fn branch(
        &self,
        parent: &Open,
        (key, value): (&str, String),
        change: String,
        visitor: &Visitor,
    ) -> Result<Value, Error> {
        let recipe = parent.recipe.clone().ok_or_else(|| Error::bad("only a simulated run can branch"))?;
        let recipe = recipe.with(key, value);
        let child = self.make(&recipe, visitor)?;
        let same_to = parent.run.common_steps(&child.run);
        if let Some(simulated) = self.lock().recipes.iter_mut().find(|simulated| simulated.id == child.id) {
            simulated.branch = Some(Branch { parent: parent.id.clone(), change, same_to });
        }
        Ok(json!({ "run": child.id, "recipe": recipe.to_string(), "same_to": same_to }))
    }

    /// All branches that have the same root as a run; each comes directly before its own branches.
    pub(super) fn family(&self, id: &str) -> Vec<Value> {
        let kept = self.lock();
        let parent = |simulated: &Simulated| kept.find(&simulated.branch.as_ref()?.parent);
        let mut stack: Vec<_> =
            std::iter::successors(kept.find(id), |child| parent(child)).last().into_iter().collect();
        let mut family = Vec::new();
        while let Some(member) = stack.pop() {
            let is_child =
                |other: &&Simulated| other.branch.as_ref().is_some_and(|branch| branch.parent == member.id);
            stack.extend(kept.recipes.iter().rev().filter(is_child));
            let branch = member.branch.as_ref().filter(|_| !family.is_empty());
            family.push(json!({
                "run": member.id, "recipe": member.recipe.to_string(), "events": member.events,
                "parent": branch.map(|branch| &branch.parent), "change": branch.map_or("", |branch| &branch.change),
                "same_to": branch.map_or(0, |branch| branch.same_to),
            }));
        }
        family
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Open {
    fn simulated(recipe: &Recipe, run: Run, is_filling: bool) -> Open {
        Open {
            id: recipe.id(),
            source: Source::Simulated,
            recipe: Some(recipe.clone()),
            is_filling,
            run: Arc::new(run),
        }
    }
}

impl Kept {
    fn find(&self, id: &str) -> Option<&Simulated> {
        self.recipes.iter().find(|simulated| simulated.id == id)
    }

    fn touch(&mut self, id: &str) -> Option<Open> {
        let open = self.open.remove(self.open.iter().position(|open| open.id == id)?)?;
        self.open.push_back(open.clone());
        Some(open)
    }

    fn gate(&mut self, id: &str) -> Arc<Gate> {
        self.making.retain(|(_, gate)| Arc::strong_count(gate) > 1);
        if let Some((_, gate)) = self.making.iter().find(|(other, _)| other == id) {
            return gate.clone();
        }
        let gate = Arc::<Gate>::default();
        self.making.push((id.to_owned(), gate.clone()));
        gate
    }

    fn insert(&mut self, open: Open) {
        self.open.retain(|other| other.id != open.id);
        self.open.push_back(open);
        let bytes = |open: &VecDeque<Open>| open.iter().map(|open| open.run.text.len()).sum::<usize>();
        // A simulated run can be made again, so it gives way before a recording or a file. A large
        // simulated run displaces neither, and stays beside them.
        while self.open.len() > OPEN_MAX || bytes(&self.open) > OPEN_BYTES_MAX {
            let newest = self.open.len() - 1;
            let may_close_any = self.open.len() > OPEN_MAX || self.open[newest].recipe.is_none();
            let simulated = self.open.iter().take(newest).position(|open| open.recipe.is_some());
            let Some(oldest) = simulated.or((may_close_any && newest > 0).then_some(0)) else { break };
            self.open.remove(oldest);
        }
    }
}
