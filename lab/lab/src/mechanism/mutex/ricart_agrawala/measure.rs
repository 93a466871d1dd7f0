//! Measures the cost of an entry, and whether processes still enter after a crash.

use synod_machine::NodeId;
use synod_protocols::mutex::ricart_agrawala::messages_with_kept_permissions;
use synod_sim::{FaultKind, Script, World};

use super::*;
use crate::mechanism::mutex::measure::{self, ASKING, DELAY, ENTRIES, HOLD, Load, NODES, asking};

pub(super) const COST: Experiment = Experiment {
    name: "ricart-agrawala-cost",
    parameters: &[NODES, ASKING, PERMISSIONS, DELAY, HOLD, ENTRIES],
    rows: &[
        row(
            &[("permissions", "returned"), ANY],
            &[
                measure::messages("Ricart and Agrawala 1981: 2 (N - 1)", messages),
                measure::entries(RATE, |settings| rate(settings, 2)),
            ],
        ),
        row(
            &[("permissions", "kept"), ANY],
            &[
                measure::messages("Carvalho and Roucairol 1983: 0 to 2 (N - 1), by the load", |settings| {
                    messages_with_kept_permissions(asking(settings)) as f64
                }),
                measure::entries(RATE, |settings| rate(settings, 0)),
            ],
        ),
    ],
    run: |trial| {
        let clients = 1..=asking(trial.settings);
        measure::cost::<Process>(trial, &Load { clients, ..Load::saturated(trial.settings, 1) })
    },
    ..measure::COST
};

const RATE: &str = "heavy load: 1 / (SD + E), SD = T";

/// Entries per second. A single client waits for its own replies instead, which take `alone` T.
fn rate(settings: &Settings, alone: u32) -> f64 {
    let delay = settings.duration("delay");
    measure::rate(settings, if asking(settings) > 1 { synchronization_delay(delay) } else { delay * alone })
}

pub(super) const CRASH: Experiment = Experiment {
    name: "ricart-agrawala-crash",
    sentence: "The share of runs in which processes still enter a second after another one has crashed.",
    parameters: &[NODES, DETECTOR, DELAY, HOLD],
    runs: 20,
    rows: &[
        row(
            &[("detector", "none"), ANY],
            &[exact(GO_ON, "Ricart and Agrawala 1981: all must reply", |_| 0.0)],
        ),
        row(
            &[("detector", "heartbeats"), ANY],
            &[exact(GO_ON, "Chandra and Toueg 1996: completeness", |_| 1.0)],
        ),
    ],
    run: crash,
};

const GO_ON: &str = "runs that go on";

fn crash(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (nodes, delay, hold) =
        (settings.integer("nodes"), settings.duration("delay"), settings.duration("hold"));
    // This is long enough for all processes to start, and for a crash to be detected.
    let phase = secs(1) + (delay + hold) * 20;
    let results = trial.collect(|run, _| {
        let mut plan = Plan::calm(trial.seed_of(run), nodes);
        set_delay(&mut plan, Delay::Constant(delay));
        plan.faults = Script::default().at(phase, FaultKind::Crash(NodeId(nodes)));
        plan.safety = phase * 4;
        let clients = Workload::new(1..=nodes, hold, Duration::ZERO);
        let subject =
            EnsembleSubject::new(Processes::<Process>::new(config(settings, nodes, delay), clients));
        let mut world = World::new(plan, subject).map_err(|error| error.to_string())?;
        let mut entered = |until: Duration| {
            world.run_until(until);
            world.report().exercised.count("note.mutex.entered")
        };
        Ok(u64::from(entered(phase * 2) < entered(phase * 4)))
    });
    let runs = results.len() as u64;
    Ok(vec![Measured::share(GO_ON, results.into_iter().sum::<Result<_, String>>()?, runs)])
}
