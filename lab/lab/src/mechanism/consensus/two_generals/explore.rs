//! The last-message argument, carried out by the model checker.

use synod_protocols::consensus::two_generals::{Command, Event, FIRST, General, Protocol};
use synod_sim::explore::{Budgets, Counts, Explore, Report, SmallWorld, Verdict};

use super::PROTOCOL;
use crate::entry::{Exploration, Parameter, Settings};
use crate::mechanism::shorthand::explorer;

const MESSAGES: Parameter = Parameter::integer("messages", 6, 1..=12, "The most messages of a protocol (k).");

pub static EXPLORATIONS: [Exploration; 3] = [
    Exploration::new("every-protocol", &[MESSAGES], every_protocol)
        .sentence("In every protocol of up to k messages, both attack if no message is lost, and one can attack alone otherwise."),
    Exploration::new("nothing-lost", PROTOCOL, explorer!(|of| world(of.config::<General>(2), 0)))
        .sentence("One protocol runs, and no messenger is caught."),
    Exploration::new("last-message", PROTOCOL, explorer!(|of| world(of.config::<General>(2), Budgets::UNLIMITED)))
        .sentence("One protocol runs, and messengers may be caught: the shortest run in which one attacks alone.")
        .violates("coordination"),
];

fn world(protocol: Protocol, losses: u32) -> SmallWorld<General> {
    SmallWorld::<General>::described(2, protocol)
        .command(FIRST, Command::Attack)
        .budgets(Budgets { losses, timeouts: 2, ..Budgets::NONE })
        // It does not dawn before there is a plan.
        .within(|view| {
            let has_dawned = view.machines().any(|(_, general)| general.done().is_some());
            !has_dawned || view.machine(FIRST).is_some_and(General::has_decided)
        })
        .sometimes("both attack", |view| {
            view.machines().all(|(_, general)| general.done() == Some(Event::Attacks))
        })
}

/// Explores each protocol twice: without losses, where it must work, and with them, where it must
/// not. The report lists the shortest run of each in which one attacks alone.
fn every_protocol(settings: &Settings, explore: &Explore, progress: &mut dyn FnMut(&Counts)) -> Report {
    let mut all: Option<Report> = None;
    for protocol in Protocol::all(settings.integer("messages") as u32) {
        let mut works = explore.run_with(&world(protocol, 0), progress);
        if works.verdict != Verdict::Holds {
            return works;
        }
        let fails = explore.run_with(&world(protocol, Budgets::UNLIMITED), progress);
        let Protocol { messages, first_needs, second_needs, .. } = protocol;
        let name = format!("k = {messages}, they need {first_needs} and {second_needs}: one attacks alone");
        let path = fails.violation().map(|found| found.path.clone());
        if path.is_none() {
            works.verdict = Verdict::Vacuous(format!("never {name}"));
        }
        works.reached = vec![(name, path)];
        works.demanded = vec!["coordination if nothing is lost".to_owned()];
        add(&mut works.counts, &fails.counts);
        works.elapsed += fails.elapsed;
        all = Some(match all {
            Some(all) => merged(all, works),
            None => works,
        });
    }
    all.expect("there is a protocol of one message")
}

fn merged(mut all: Report, one: Report) -> Report {
    add(&mut all.counts, &one.counts);
    all.elapsed += one.elapsed;
    all.reached.extend(one.reached);
    if all.verdict == Verdict::Holds {
        all.verdict = one.verdict;
    }
    all
}

fn add(all: &mut Counts, one: &Counts) {
    all.states += one.states;
    all.represented += one.represented;
    all.transitions += one.transitions;
    all.asleep += one.asleep;
    all.depth = all.depth.max(one.depth);
    all.over += one.over;
    all.cut += one.cut;
    all.set_bytes = all.set_bytes.max(one.set_bytes);
}
