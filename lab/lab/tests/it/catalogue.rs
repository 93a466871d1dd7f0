//! Checks every entry of the catalogue: its description, weaknesses, experiments and explorations.

use std::collections::BTreeSet;

use synod_lab::catalogue::{ENTRIES, TOPICS, entry, experiment, experiments, figures, figures_of};
use synod_lab::entry::{Domain, Entry, Family, Origin, Trial};
use synod_lab::hunt::{Campaign, Verdict};
use synod_lab::replay::ReplayOptions;
use synod_lab::report::COLUMNS_MAX;
use synod_lab::scenario::Scenario;
use synod_sim::explore::Explore;
use synod_sim::{Hunt, Shown};

/// The runs of each entry's hunt. Longer campaigns are run by hand.
const RUNS: u64 = 30;

/// All entries except those of the database, which have their own tests.
fn mechanisms() -> impl Iterator<Item = &'static dyn Entry> {
    ENTRIES.iter().copied().filter(|entry| entry.about().family != Family::Database)
}

#[test]
fn every_entry_is_described_in_full() {
    let mut names = BTreeSet::new();
    for entry in ENTRIES {
        let about = entry.about();
        let name = about.name;
        assert!(names.insert(name), "two entries are called {name}");
        assert!(name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'), "{name}");
        assert!(about.question.ends_with('?'), "{name}: {}", about.question);
        assert!(about.essay().lines().count() > 8, "{name} has an essay");
        assert!(!about.survives.is_empty() && !about.papers.is_empty(), "{name}");
        assert!(!about.properties.is_empty() && !about.weaknesses.is_empty(), "{name}");
        for weakness in about.weaknesses {
            assert!(
                weakness.sentence.ends_with('.') && !weakness.violates.is_empty(),
                "{name}: {weakness:?}"
            );
            let settings = entry.settings().showing(weakness);
            for property in weakness.violates {
                let known = about.property(property).is_some();
                assert!(known, "{name}: {} violates `{property}`, which is no property", weakness.name);
            }
            drop(entry.plan(1, &settings));
        }
        for parameter in about.parameters {
            let default = parameter.canonical(&parameter.default());
            assert!(default.is_some(), "{name}: the default of {} is not in its range", parameter.name);
        }
        for cost in about.costs {
            let value = (cost.value)(&entry.settings());
            assert!(value.is_finite(), "{name}: {}", cost.name);
        }
    }
}

#[test]
fn every_figure_is_found_by_its_section_and_told_on_a_screen_s_width() {
    for (entry, figure) in figures() {
        let section = figure.section();
        assert!(section.starts_with(|c: char| c.is_ascii_digit()), "{}: {}", entry.name(), figure.name);
        let of_section = figures_of(section).expect("a figure");
        assert!(of_section.iter().any(|(_, found)| *found == figure), "{section}");
        let told = synod_lab::report::figure::play(entry, figure);
        let is_wide = |line: &&str| line.chars().count() > COLUMNS_MAX;
        assert_eq!(told.lines().find(is_wide), None, "{}", figure.name);
        assert!(told.contains("\n> ") && told.contains("\n  "), "commands and what they lead to: {told}");
    }
    let raft = figures_of("4.3").expect("Raft has a figure");
    assert_eq!(raft.iter().map(|(entry, _)| entry.name()).collect::<Vec<_>>(), ["raft"]);
    assert_eq!(figures_of("consensus").map(|all| all.len()), figures_of("4").map(|all| all.len()));
    assert!(figures_of("4.33").is_err_and(|error| error.contains("synod lab figure")));
}

#[test]
fn every_need_has_a_weakness_that_breaks_it() {
    for entry in mechanisms() {
        let needs = entry.needs();
        for (name, needed) in [
            ("fifo", needs.fifo),
            ("reliable", needs.reliable),
            ("bounded_delay", needs.bounded_delay),
            ("bounded_drift", needs.bounded_drift),
            ("stable_storage", needs.stable_storage),
            ("wall_clock", needs.wall_clock),
        ] {
            let broken =
                entry.about().weaknesses.iter().any(|weakness| weakness.origin == Origin::Need(name));
            assert!(broken || !needed, "{} needs {name}, and no weakness breaks it", entry.name());
        }
    }
}

/// Replays each story with its continuation, and checks that something happened in the story
/// itself.
#[test]
fn every_story_runs_the_same_twice_and_is_judged() {
    none_of(ENTRIES.iter().copied().filter_map(|entry| {
        let (name, settings) = (entry.name(), entry.settings());
        let story = Scenario::new(entry, settings.clone(), entry.story(1, &settings));
        let replayed =
            entry.replay(story.plan.clone(), &settings, &ReplayOptions::default(), None).expect(name);
        let run = replayed.run;
        let shown = entry.about().must_exercise.first().is_none_or(|count| run.exercised.count(count) > 0);
        let longer = story.continued().map_or(story.plan.clone(), |longer| longer.plan);
        let judged = entry.run(longer, &settings).expect(name);
        let unjudged: Vec<(&str, &str)> = story.unjudged(&judged).collect();
        let is_judged = story.is_judged(&judged);
        let fine = replayed.same && run.vacuous.is_none() && judged.found.is_none() && shown && is_judged;
        (!fine).then(|| {
            format!(
                "{name}: same {}, found {:?}, vacuous {:?}, something happened {shown}, not judged {unjudged:?}",
                replayed.same, judged.found, run.vacuous
            )
        })
    }));
}

/// Examines the messages of a story and of a drawn run.
#[test]
fn every_kind_of_message_is_known() {
    none_of(ENTRIES.iter().copied().filter_map(|entry| {
        let (name, settings) = (entry.name(), entry.settings());
        let options = ReplayOptions { moments_max: 100_000, ..ReplayOptions::default() };
        let mut sent = BTreeSet::new();
        for plan in [entry.story(7, &settings), entry.plan(7, &settings)] {
            let replayed = entry.replay(plan, &settings, &options, None).expect(name);
            for event in replayed.timeline().events() {
                if let Shown::Step { sends, .. } = &event.shown {
                    sent.extend(sends.iter().map(|sent| sent.kind));
                }
            }
        }
        let unknown: Vec<&&str> = sent.iter().filter(|kind| !entry.message_kinds().contains(kind)).collect();
        (!unknown.is_empty()).then(|| format!("{name}: MESSAGE_KINDS lacks {unknown:?}"))
    }));
}

/// Reports all mistakes, not only the first.
#[track_caller]
fn none_of(wrong: impl Iterator<Item = String>) {
    let wrong: Vec<String> = wrong.collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

// Guarantee (raft): Multi-Paxos provides one ordered log, and never contradicts an acknowledged
// command or read.
#[test]
fn every_mechanism_survives_the_faults_it_claims_to_survive() {
    none_of(mechanisms().filter_map(|entry| {
        let hunt = Hunt { runs: RUNS, violations_max: 3, ..Hunt::default() };
        let campaign = Campaign { entry, settings: entry.settings(), hunt, findings: None };
        let outcome = campaign.go(&mut |_, _| true).expect("plans can be run");
        let verdict = outcome.verdict(entry.about());
        let exercised = |name: &&&str| outcome.report.exercised.count(name) == 0;
        let never: Vec<&&str> = entry.about().must_exercise.iter().filter(exercised).collect();
        let clean = verdict == Verdict::Clean && never.is_empty();
        (!clean).then(|| {
            format!("{}: {verdict:?}, never {never:?}: {:#?}", entry.name(), outcome.report.violations)
        })
    }));
}

/// Runs each experiment twice with its defaults, and compares the names of figures with those of
/// its rows. `synod lab measure` checks the values.
#[test]
#[ignore = "slow"]
fn every_experiment_measures_what_its_rows_expect() {
    let mut names = BTreeSet::new();
    for (entry, experiment) in experiments() {
        assert!(names.insert(experiment.name), "two experiments are called {}", experiment.name);
        assert!(!experiment.rows.is_empty(), "{}: {} has no known row", entry.name(), experiment.name);
        for row in experiment.rows {
            let mut settings = synod_lab::entry::Settings::of(experiment.parameters);
            for (name, value) in row.assignments() {
                settings.put(name, value).expect(experiment.name);
            }
            assert!(experiment.row(&settings).is_some(), "{}: a row does not fit itself", experiment.name);
        }
        let settings = synod_lab::entry::Settings::of(experiment.parameters);
        if let Some(row) = experiment.row(&settings) {
            let trial = Trial { settings: &settings, runs: 2, seed: 1, threads: 2, progress: &|_, _| true };
            let figures = (experiment.run)(&trial).expect(experiment.name);
            for expected in row.expected {
                let known = figures.iter().any(|figure| figure.name == expected.figure);
                assert!(known, "{}: {} is expected and not measured", experiment.name, expected.figure);
            }
        }
    }
}

#[test]
fn wrong_names_suggest_the_nearest() {
    let message = entry("lamport-mutx").err().expect("no such entry");
    assert_eq!(message, "no such mechanism: lamport-mutx; did you mean lamport-mutex?");
    let message = experiment("lamport-mutex-coast").err().expect("no such experiment");
    assert_eq!(message, "no such experiment: lamport-mutex-coast; did you mean lamport-mutex-cost?");
}

#[test]
fn every_topic_is_listed_once_and_leads_to_its_mechanism() {
    let names: BTreeSet<&str> = TOPICS.iter().map(|row| row.name).collect();
    assert_eq!(names.len(), TOPICS.len(), "a topic is listed twice");
    for row in TOPICS {
        assert_eq!(
            entry(row.name).ok().map(<dyn Entry>::name),
            row.entry().map(<dyn Entry>::name),
            "{}",
            row.name
        );
        if let Some(entry) = row.entry().filter(|entry| entry.name() == row.name) {
            assert_eq!(entry.about().family, row.family, "{}", row.name);
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_exploration_has_its_expected_result() {
    assert_eq!(unfinished_explorations(&Explore::default()), Vec::<String>::new());
}

#[test]
fn every_exploration_begins_as_expected() {
    let unfinished = unfinished_explorations(&Explore { states_max: 3_000, ..Explore::default() });
    let all: usize = ENTRIES.iter().map(|entry| entry.about().explorations.len()).sum();
    assert!(
        unfinished.len() * 3 < all * 2,
        "expected that a third of {all} end, found {unfinished:?} unfinished"
    );
}

/// Asserts the result of each exploration that has one, and names the others.
fn unfinished_explorations(explore: &Explore) -> Vec<String> {
    let mut unfinished = Vec::new();
    for entry in ENTRIES {
        let about = entry.about();
        let mut names = BTreeSet::new();
        for exploration in about.explorations {
            let name = format!("{} {}", about.name, exploration.name);
            assert!(names.insert(exploration.name), "two explorations are called {name}");
            assert!(exploration.sentence.ends_with('.'), "{name}: {}", exploration.sentence);
            let report = (exploration.run)(&exploration.settings(), explore, &mut |_| {});
            match report.violation().map(|found| found.property.as_str()) {
                None if report.exit_code() != 0 => unfinished.push(name),
                found => assert_eq!(found, exploration.violates, "{name}: {report}"),
            }
        }
    }
    unfinished
}

/// The bound on states, because repeated packets cause others without end.
const ATTACK_STATES_MAX: u64 = 20_000;

#[test]
fn no_attack_of_one_kind_breaks_an_access() {
    let about = entry("kerberos").expect("the catalogue has it").about();
    let world = about.explorations.iter().find(|world| world.name == "adversary").expect("it is known");
    let Domain::Word(attacks) = world.parameters[0].domain else { panic!("expected words") };
    for attack in attacks {
        let mut settings = world.settings();
        settings.put("attack", attack).expect("one of its words");
        let explore = Explore { states_max: ATTACK_STATES_MAX, ..Explore::default() };
        let report = (world.run)(&settings, &explore, &mut |_| {});
        assert!(report.violation().is_none(), "{attack}: {report}");
        assert!(report.counts.states > 10, "{attack}: {report}");
    }
}

/// Only one client of Maekawa's algorithm is left, and sends its request long after everything has
/// come to rest.
#[test]
fn a_request_that_has_just_left_is_no_deadlock() {
    let entry = entry("maekawa").expect("the catalogue has it");
    let settings = entry.settings();
    let mut plan = entry.story(1, &settings);
    plan.heal = std::time::Duration::from_secs(30);
    plan.commands_lost = (1..=20).collect();
    let run = entry.run(plan, &settings).expect("it can be run");
    assert!(run.exercised.count("note.mutex.entered") > 0, "{run:?}");
    // No other client sends a request, so the others never enter.
    let property = run.found.map(|found| found.violation.property);
    assert_eq!(property.as_deref(), Some("liveness"));
}

#[test]
fn the_shortest_circular_wait_takes_six_steps() {
    let about = entry("maekawa").expect("the catalogue has it").about();
    let world = about.explorations.iter().find(|world| world.name == "no-handling").expect("it is known");
    let report = (world.run)(&world.settings(), &Explore::default(), &mut |_| {});
    let found = report.assert_violates("no deadlock");
    assert!(found.sentence.contains("circular wait"), "{}", found.sentence);
    assert_eq!(found.path.steps(), 6, "three ask, and each asks the next: {:#?}", found.lines);
}

#[test]
fn three_of_seven_processes_never_violate_a_property() {
    let about = entry("maekawa").expect("the catalogue has it").about();
    let world = about.explorations.iter().find(|world| world.name == "small").expect("it is known");
    let mut settings = world.settings();
    settings.put("order", "2").expect("a plane of seven");
    (world.run)(&settings, &Explore::default(), &mut |_| {}).assert_holds();
}
