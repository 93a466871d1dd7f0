//! Measures the cost of an entry in the simulator, the sizes of request sets, and deadlocks.

use std::time::Duration;
use synod_protocols::mutex::maekawa::Coterie;

use synod_machine::NodeId;
use synod_sim::World;

use super::*;

const SECTION_5: &str = "Maekawa 1985, section 5";
const MESSAGES: &str = "messages an entry";

pub(super) const COST: Experiment = Experiment {
    name: "maekawa-cost",
    sentence: "Messages per entry, the time from an exit to the next entry, and the rate of entries, with a \
               constant delay of messages.",
    parameters: parameters![
        /// Processes (N).
        integer("nodes", 7, 2..=256),
        COTERIE,
        /// Which processes want to enter: only one, all of them always, or all at random times.
        word("load", &["alone", "saturated", "random"]),
        /// Whether a process's message to itself takes T, as in the papers, or no time. It is never
        /// counted.
        word("own", &["network", "direct"]),
        DELAY,
        HOLD,
        /// The approximate number of entries in a run.
        integer("entries", 2_000, 10..=1_000_000),
    ],
    runs: 5,
    rows: &[
        row(&[("load", "alone"), ("entries", "2000"), ANY], &[exact(MESSAGES, SECTION_5, uncontended)]),
        row(&[("nodes", "7"), ("load", "saturated")], SATURATED),
        row(&[("nodes", "13"), ("load", "saturated")], SATURATED),
        row(&[("nodes", "31"), ("load", "saturated")], SATURATED),
        row(&[("load", "random"), ("entries", "2000"), ANY], &[AT_MOST_PUBLISHED]),
    ],
    run: measure,
};

const AT_MOST_PUBLISHED: Expected = Expected::of(MESSAGES, messages_most, Tolerance::AtMost, SECTION_5);

/// All processes always want to enter, and messages to oneself take time too. The delay is 2T,
/// which determines the rate.
const SATURATED: &[Expected] = &[
    AT_MOST_PUBLISHED,
    Expected::is("synchronization delay / T", 2.0, Tolerance::Relative(0.01), SECTION_5),
    Expected::is("entries per (2T + E)", 1.0, Tolerance::Relative(0.01), RATE),
];
const RATE: &str = "1/(SD + E), Singhal and Shivaratri 1994, section 6.2";

fn uncontended(settings: &Settings) -> f64 {
    cost::messages_uncontended(coterie(settings).set(NodeId(1)).len() as u64) as f64
}

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let settings = trial.settings;
    let (nodes, delay, hold) =
        (settings.integer("nodes"), settings.duration("delay"), settings.duration("hold"));
    let mut setup = settings.config::<Process>(nodes);
    setup.config.own_by_network = settings.word("own") == "network";
    let turn = cost::synchronization_delay(delay) + hold;
    let length = turn * small(settings, "entries");
    // Under random load, each client pauses for about as long as one turn of all processes.
    let (clients, think, length, figures) = match settings.word("load").as_str() {
        "alone" => (1, Duration::ZERO, length, 1),
        "saturated" => (nodes, Duration::ZERO, length, 5),
        _ => (nodes, turn * 2 * nodes as u32, length * 2, 4),
    };
    let results = trial.collect(|run, _| {
        let mut plan = constant_delay(trial.seed_of(run), nodes, delay);
        (plan.network.fifo, plan.safety) = (true, length);
        let subject = EnsembleSubject::new(processes(setup.clone(), Workload::new(1..=clients, hold, think)));
        let mut world = World::new(plan, subject).map_err(|error| error.to_string())?;
        let run = world.run();
        if let Some(found) = &run.found {
            return Err(found.violation.to_string());
        }
        let processes = world.subject().ensemble();
        let contended = processes.handovers.iter().filter(|handover| handover.is_contended);
        let delays: Sample = contended.map(|handover| handover.delay.div_duration_f64(delay)).collect();
        let (exits, messages) = processes.completed;
        let entries = run.exercised.count("note.mutex.entered").max(1) as f64;
        let yields = run.exercised.count("mutex.yields") as f64 / entries;
        let rate = entries * turn.div_duration_f64(run.simulated);
        Ok([messages as f64 / exits.max(1) as f64, delays.mean(), delays.most(), yields, rate])
    });
    let results: Vec<[f64; 5]> = results.into_iter().collect::<Result<_, String>>()?;
    let names = [
        MESSAGES,
        "synchronization delay / T",
        "longest such delay / T",
        "yields an entry",
        "entries per (2T + E)",
    ];
    Ok((0..figures).map(|index| mean(names[index], &results, |run| run[index])).collect())
}

pub(super) const REQUEST_SETS: Experiment = Experiment {
    name: "request-sets",
    sentence: "The sizes, loads and common members of request sets, counted over all pairs. If no projective plane has N points, the sets are cut from the next larger plane, and are not optimal.",
    parameters: &[Parameter::integer("nodes", 7, 2..=1_057, "Processes (N)."), COTERIE],
    runs: 1,
    rows: &[
        row(&[("nodes", "3")], PLANE),
        row(&[("nodes", "7")], PLANE),
        row(&[("nodes", "13")], PLANE),
        row(&[("nodes", "21")], PLANE),
        row(&[("nodes", "31")], PLANE),
        row(&[("nodes", "9"), ("coterie", "grid")], GRID),
        row(&[("nodes", "25"), ("coterie", "grid")], GRID),
    ],
    run: count_sets,
};

const SECTION_4: &str = "Maekawa 1985, section 4";

const PLANE: &[Expected] = &[
    exact("K", SECTION_4, |settings| cost::least_set(settings.integer("nodes")) as f64),
    exact("most common members", SECTION_4, |_| 1.0),
    exact("least common members", SECTION_4, |_| 1.0),
    exact("largest load", SECTION_4, |settings| cost::least_set(settings.integer("nodes")) as f64),
];

const GRID: &[Expected] = &[
    exact("K", SECTION_4, |settings| 2.0 * (settings.integer("nodes") as f64).sqrt() - 1.0),
    exact("least common members", SECTION_4, |_| 2.0),
];

fn count_sets(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let coterie = coterie(trial.settings);
    let (mut most, mut least) = (0, usize::MAX);
    for (node, set) in coterie.iter() {
        for (_, other) in coterie.iter().filter(|(other, _)| *other > node) {
            let common = set.intersection(other).count();
            (most, least) = (most.max(common), least.min(common));
        }
    }
    let loads = coterie.iter().map(|(node, _)| coterie.load(node));
    let mut figures = vec![
        Measured::exact("K", coterie.largest_set() as f64),
        Measured::exact("most common members", most as f64),
        Measured::exact("least common members", least as f64),
        Measured::exact("largest load", loads.max().unwrap_or(0) as f64),
    ];
    // Each plane has K (K - 1) + 1 points, but there is none for some K.
    let nodes = trial.settings.integer("nodes") as usize;
    let points = (1..=nodes as u32)
        .filter_map(|order| Some(Coterie::plane(order).ok()?.iter().count()))
        .find(|points| *points >= nodes);
    if let Some(points) = points.filter(|points| *points > nodes && trial.settings.word("coterie") == "plane")
    {
        figures.push(Measured::exact("cut from a larger plane of N", points as f64));
    }
    Ok(figures)
}

const CIRCLES: &str = "runs with a circular wait";

pub(super) const DEADLOCK: Experiment = Experiment {
    name: "maekawa-deadlock",
    sentence: "The share of runs that end in a circular wait, with requests at random times and random delays.",
    parameters: &[Parameter::integer("nodes", 7, 2..=64, "Processes (N)."), COTERIE, HANDLING, HOLD],
    runs: 100,
    rows: &[
        row(&[("handling", "full"), ANY], &[exact(CIRCLES, SECTION_3_2, |_| 0.0)]),
        row(&[("handling", "none")], &[Expected::is(CIRCLES, 0.5, Tolerance::AtLeast, SECTION_3_2)]),
    ],
    run: deadlocks,
};

fn deadlocks(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (nodes, hold) = (trial.settings.integer("nodes"), trial.settings.duration("hold"));
    let setup = trial.settings.config::<Process>(nodes);
    let results = trial.collect(|run, _| {
        let mut plan = Plan::calm(trial.seed_of(run), nodes);
        (plan.network.fifo, plan.safety, plan.heal) = (true, secs(5), secs(30));
        let run =
            simulate(plan, processes(setup.clone(), Workload::new(1..=nodes, hold, hold * nodes as u32)))?;
        Ok(u64::from(run.found.is_some_and(|found| found.violation.sentence.contains("circular wait"))))
    });
    let runs = results.len() as u64;
    Ok(vec![Measured::share(CIRCLES, results.into_iter().sum::<Result<_, String>>()?, runs)])
}
