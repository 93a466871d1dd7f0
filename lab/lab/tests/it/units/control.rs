//! A violation shows a weakness only if the same run is clean without it.

use std::time::Duration;

use synod_lab::entry::{About, Entry, Parameter, Settings, Weakness};
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_machine::{Mono, Needs};
use synod_sim::{Coverage, Found, Hunt, Phase, Plan, PlanError, Report, Run, Violation};

/// An entry whose runs are judged by a function instead of being made.
struct Suspect(fn(&Plan, &Settings) -> bool);

static ABOUT: About = About {
    parameters: &[
        Parameter::switch("careful", true, "Whether."),
        Parameter::integer("nodes", 3, 1..=9, "How many."),
    ],
    weaknesses: &[
        Weakness {
            name: "careless",
            violates: &["order"],
            settings: &[("careful", "false")],
            ..Weakness::EMPTY
        },
        Weakness {
            name: "crash",
            violates: &["order"],
            settings: &[("nodes", "3")],
            plan: |plan| plan.faults = "at 1s crash n1".parse().expect("a fault line"),
            ..Weakness::EMPTY
        },
    ],
    ..About::EMPTY
};

impl Entry for Suspect {
    fn about(&self) -> &'static About {
        &ABOUT
    }

    fn needs(&self) -> Needs {
        Needs::NONE
    }

    fn plan(&self, seed: u64, settings: &Settings) -> Plan {
        let mut plan = self.story(seed, settings);
        plan.faults = "at 2s pause n2 for 1s".parse().expect("a fault line");
        settings.weakness().into_iter().for_each(|weakness| (weakness.plan)(&mut plan));
        plan
    }

    fn story(&self, seed: u64, _: &Settings) -> Plan {
        Plan::calm(seed, 3)
    }

    fn has_history(&self) -> bool {
        false
    }

    fn run(&self, plan: Plan, settings: &Settings) -> Result<Run, PlanError> {
        let found = (self.0)(&plan, settings).then(|| Found {
            violation: Violation::new("order", [], "one came before the other"),
            time: Mono::ZERO,
            record: 0,
            phase: Phase::Safety,
        });
        Ok(Run {
            seed: plan.seed,
            found,
            vacuous: None,
            exercised: Coverage::default(),
            records: 0,
            simulated: Duration::ZERO,
            fingerprint: 0,
            broken_needs: Vec::new(),
        })
    }

    fn hunt(
        &self,
        _: &Hunt,
        _: &Settings,
        _: &mut (dyn FnMut(&Report, &Run) -> bool + Send),
    ) -> Result<Report, PlanError> {
        unreachable!("nothing is hunted")
    }

    fn replay(
        &self,
        _: Plan,
        _: &Settings,
        _: &ReplayOptions,
        _: Option<Box<dyn std::fmt::Write>>,
    ) -> Result<Replayed, PlanError> {
        unreachable!("nothing is replayed")
    }
}

/// Whether a run under the weakness violates something, and whether it shows the weakness.
fn verdicts(weakness: &str, violates: fn(&Plan, &Settings) -> bool) -> (bool, bool) {
    let suspect: &dyn Entry = &Suspect(violates);
    let settings = suspect.settings().showing(ABOUT.weakness(weakness).expect("it is known"));
    let plan = suspect.plan(1, &settings);
    let run = suspect.run(plan.clone(), &settings).expect("it can be run");
    (run.found.is_some(), suspect.shows_weakness(&plan, &settings, &run))
}

#[test]
fn a_weakness_is_shown_if_the_violation_goes_away_with_it() {
    assert_eq!(verdicts("careless", |_, settings| !settings.switch("careful")), (true, true));
    assert_eq!(verdicts("crash", |plan, _| plan.faults.to_string().contains("crash")), (true, true));
}

#[test]
fn a_weakness_is_not_shown_if_the_mechanism_fails_without_it() {
    assert_eq!(verdicts("careless", |_, _| true), (true, false));
    assert_eq!(verdicts("crash", |_, _| true), (true, false));
    // The other faults of the hunt are not the weakness, and stay.
    assert_eq!(verdicts("careless", |plan, _| plan.faults.to_string().contains("pause")), (true, false));
}

#[test]
fn what_was_set_by_hand_stays_without_the_weakness() {
    let weakness = ABOUT.weakness("careless").expect("it is known");
    let mut settings = Settings::of(ABOUT.parameters);
    settings.put("nodes", "5").expect("it is in its range");
    let sound = settings.showing(weakness).without_weakness();
    assert_eq!(sound.given().collect::<Vec<_>>(), [("nodes", "5")]);
    assert!(sound.weakness().is_none());
}
