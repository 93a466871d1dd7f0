//! [`Laboratory`]: turns the recipes of links into traces, and exports runs.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::Value;
use synod_lab::export::{Form, export_trace};
use synod_lab::lesson::Lesson;
use synod_lab::recipe::{Base, Recipe};
use synod_lab::scenario::Scenario;
use synod_lab::{report, shrink, suggest};
use synod_web::{Error, File, Simulator, Stopwatch};

use super::bounded::{self, Bounds, IsWanted, Traced};

/// The most shrunk runs that are remembered.
const SHRUNK_MAX: usize = 64;
/// The most searches at a time. Each may use all cores.
const SEARCHES_MAX: usize = 4;
/// The most nodes of a story that is followed by a longer run.
const CONTINUED_NODES_MAX: u64 = 128;
/// The forms that need a scenario.
const SCENARIO_FORMS: [&str; 3] = ["scenario", "command", "test"];

#[derive(Default)]
pub struct Laboratory {
    pub(super) bounds: Bounds,
    /// The latest shrunk runs, so that their branches are quick.
    shrunk: Mutex<VecDeque<(Base, Scenario)>>,
    /// The number of runs that are being searched or shrunk.
    searches: AtomicUsize,
}

/// Checks the form and the names of a recipe, without running it.
pub fn check(recipe: &synod_web::Recipe) -> Result<(), String> {
    if lesson_of(recipe)?.is_none() {
        let parsed = Recipe::parse(recipe.pairs())?;
        if recipe.get("scenario").is_none() {
            parsed.base().settings()?;
        }
    }
    Ok(())
}

fn lesson_of(recipe: &synod_web::Recipe) -> Result<Option<Lesson>, String> {
    let Some(name) = recipe.get("figure") else { return Ok(None) };
    let lesson = Lesson::named(name)?;
    if recipe.pairs().any(|(key, _)| key != "figure") {
        let mechanism = lesson.entry.name();
        return Err(format!(
            "a figure follows its script and cannot be changed; add faults to the story of {mechanism}"
        ));
    }
    Ok(Some(lesson))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Counts a search for as long as it runs.
struct Search<'a> {
    count: &'a AtomicUsize,
    others: usize,
}

impl<'a> Search<'a> {
    fn begin(count: &'a AtomicUsize) -> Self {
        Search { count, others: count.fetch_add(1, Ordering::Relaxed) }
    }
}

impl Drop for Search<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Laboratory {
    fn scenario(&self, recipe: &Recipe, is_wanted: IsWanted<'_>) -> Result<Scenario, String> {
        let base = recipe.base();
        recipe.apply(if base.shrinks() { self.shrunk(base, is_wanted)? } else { base.scenario(is_wanted)? })
    }

    fn shrunk(&self, base: &Base, is_wanted: IsWanted<'_>) -> Result<Scenario, String> {
        if let Some((_, small)) = lock(&self.shrunk).iter().find(|(known, _)| known == base) {
            return Ok(small.clone());
        }
        let search = Search::begin(&self.searches);
        if search.others >= SEARCHES_MAX {
            return Err(format!("{SEARCHES_MAX} other searches are running; try again in a minute"));
        }
        let began = Stopwatch::start();
        let has_time = || began.elapsed() < self.bounds.time && is_wanted();
        let scenario = base.scenario(&has_time)?;
        // The runs of the shrinker have no bounds, but none is much longer than the first. The
        // plans of hunts are short by design.
        if base.is_handwritten() && bounded::trace(&scenario, self.bounds, &|_| {}, is_wanted)?.run.is_none()
        {
            return Err("this run is too long to be shrunk here; use `synod lab shrink`".to_owned());
        }
        bounded::check_size(&scenario)?;
        let small =
            shrink::shrink(&scenario, &mut |_, _, _| has_time()).map_err(|error| error.to_string())?;
        let (_, small) = small.ok_or("the run violates no property in this build, so it cannot be shrunk")?;
        // A partial result would depend on the speed of this machine, and so would its link.
        if !has_time() {
            let seconds = self.bounds.time.as_secs();
            return Err(format!(
                "shrinking takes more than {seconds} s; use `synod lab break` or `synod lab shrink`"
            ));
        }
        let mut shrunk = lock(&self.shrunk);
        shrunk.push_front((base.clone(), small.clone()));
        shrunk.truncate(SHRUNK_MAX);
        Ok(small)
    }

    /// Traces a recipe as `synod lab run` runs it. A story ends too early to show liveness. A
    /// longer run checks that. It replaces the story if it violates a property, and otherwise the
    /// verdict names it beside what it has judged.
    fn trace(
        &self,
        recipe: &Recipe,
        preview: &dyn Fn(&str),
        is_wanted: IsWanted<'_>,
    ) -> Result<Traced, String> {
        let scenario = &self.scenario(recipe, is_wanted)?;
        let mut traced = bounded::trace(scenario, self.bounds, preview, is_wanted)?;
        let is_clean = traced.run.as_ref().is_some_and(|run| run.found.is_none());
        if let Some(mut longer) =
            scenario.continued().filter(|_| is_clean && scenario.plan.nodes <= CONTINUED_NODES_MAX)
        {
            let bound = longer.plan.records_max.min(2 * self.bounds.records);
            let records_max = std::mem::replace(&mut longer.plan.records_max, bound);
            let run =
                longer.entry.run(longer.plan.clone(), &longer.settings).map_err(|error| error.to_string())?;
            longer.plan.records_max = records_max;
            if run.found.is_none() {
                let later: Vec<String> =
                    judged_later(scenario, &traced, &run).into_iter().map(str::to_owned).collect();
                traced.note_judged_later(&later);
            } else if run.records < bound || bound == records_max {
                drop(traced);
                traced = bounded::trace(&longer, self.bounds, preview, is_wanted)?;
            }
        }
        if let Some(late) = scenario.late_fault() {
            traced.remark(&format!("A fault has no effect: {late}."));
        }
        // Many drawn faults have no effect, which matters only if the visitor has asked for them.
        let (added, run) = (recipe.added(), traced.run.clone());
        for fault in run.iter().flat_map(|run| scenario.idle_faults(run)) {
            if added.contains(fault) && fault.at < scenario.plan.safety {
                traced.remark(&format!("The fault `{fault}` never took effect."));
            }
        }
        let fingerprint = traced.run.as_ref().map(|run| run.fingerprint);
        let differs = |saved: u64| saved != 0 && fingerprint.is_some_and(|fingerprint| fingerprint != saved);
        if let Some(saved) = scenario.saved.as_ref().filter(|saved| differs(saved.fingerprint)) {
            let (build, records) = (&saved.build, report::number(saved.records));
            traced.remark(&format!(
                "This run differs from the one of {records} events that build {build} saved."
            ));
        }
        Ok(traced)
    }

    fn export_scenario(&self, form: &str, recipe: &synod_web::Recipe, trace: &str) -> Result<File, String> {
        let recipe = Recipe::parse(recipe.pairs())?;
        let scenario = self.scenario(&recipe, &|| true)?;
        let (extension, content) = match form {
            "scenario" => ("toml", scenario.to_string()),
            "command" => ("sh", recipe.command(&scenario)),
            _ => {
                let verdict = trace.lines().rev().take(8).find(|line| line.starts_with("{\"verdict\""));
                let verdict: Value =
                    verdict.and_then(|line| serde_json::from_str(line).ok()).unwrap_or_default();
                let violated = verdict["verdict"]["violated"][0]["property"].as_str();
                // The violation may come only after the story.
                let is_later = |_: &Scenario| violated.is_some() && trace.contains("\n{\"w\":\"heal\"");
                (
                    "rs",
                    scenario
                        .continued()
                        .filter(is_later)
                        .unwrap_or_else(|| scenario.clone())
                        .rust_test(violated),
                )
            }
        };
        let name = format!("{}-{}.{extension}", scenario.entry.name(), scenario.plan.seed);
        Ok(File { name, media_type: "text/plain; charset=utf-8", content: content.into() })
    }
}

/// The properties that a story leaves unjudged, and its `longer` run judges.
fn judged_later<'a>(scenario: &'a Scenario, story: &'a Traced, longer: &synod_sim::Run) -> Vec<&'a str> {
    let Some(run) = story.run.as_ref().filter(|run| run.vacuous.is_none()) else { return Vec::new() };
    scenario
        .unjudged(run)
        .map(|(name, _)| name)
        .filter(|name| longer.exercised.unjudged(name).is_none())
        .collect()
}

impl Simulator for Laboratory {
    fn simulate(&self, recipe: &synod_web::Recipe) -> Result<String, Error> {
        self.simulate_with_preview(recipe, &|_| {})
    }

    fn simulate_with_preview(
        &self,
        recipe: &synod_web::Recipe,
        preview: &dyn Fn(&str),
    ) -> Result<String, Error> {
        self.simulate_while(recipe, preview, &|| true)
    }

    fn simulate_while(
        &self,
        recipe: &synod_web::Recipe,
        preview: &dyn Fn(&str),
        is_wanted: IsWanted<'_>,
    ) -> Result<String, Error> {
        let simulate = || match lesson_of(recipe)? {
            Some(lesson) => Ok(lesson.trace()),
            None => Ok(self.trace(&Recipe::parse(recipe.pairs())?, preview, is_wanted)?.text),
        };
        simulate().map_err(|problem: String| Error::bad(problem))
    }

    fn forms(&self, recipe: Option<&synod_web::Recipe>) -> Vec<&'static str> {
        let has_scenario = recipe.is_some_and(|recipe| recipe.get("figure").is_none());
        Form::ALL
            .map(Form::name)
            .into_iter()
            .chain(SCENARIO_FORMS.into_iter().filter(|_| has_scenario))
            .collect()
    }

    fn export(
        &self,
        form: &str,
        recipe: Option<&synod_web::Recipe>,
        trace: &str,
        link: &str,
    ) -> Result<File, Error> {
        let forms = self.forms(recipe);
        if !forms.contains(&form) {
            return Err(Error::bad(suggest::unknown("export format for this run", form, forms)));
        }
        if let Some(recipe) = recipe.filter(|_| SCENARIO_FORMS.contains(&form)) {
            return self.export_scenario(form, recipe, trace).map_err(Error::bad);
        }
        let form = Form::named(form).map_err(Error::bad)?;
        let keys = synod_web::Recipe::parse(link.split_once('#').unwrap_or_default().1);
        let around = keys.get("at").and_then(|event| event.trim_start_matches('e').parse().ok());
        let content = export_trace(form, trace, link, around.unwrap_or(0)).map_err(Error::bad)?.into();
        let (extension, media_type) = match form {
            Form::Svg => ("svg", "image/svg+xml"),
            Form::Mermaid => ("mmd", "text/plain; charset=utf-8"),
            Form::Shiviz => ("log", "text/plain; charset=utf-8"),
            Form::Perfetto => ("json", "application/json"),
        };
        let name = recipe.and_then(|recipe| recipe.get("m").or(recipe.get("figure"))).unwrap_or("run");
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        Ok(File { name: format!("{name}.{extension}"), media_type, content })
    }
}
