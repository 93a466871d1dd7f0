//! `synod lab explore`: checks every order of events in small instances of a mechanism.

use serde_json::json;
use synod_cli_support::{Exit, Failure};
use synod_lab::entry::{Entry, Exploration, Settings};
use synod_lab::report::exploration;
use synod_lab::{catalogue, suggest};
use synod_lab_pages::exploration::document;
use synod_sim::explore::Explore;

use super::progress::Progress;
use super::{common, output};

const EXAMPLES: &str = "\
Examples:
  synod lab explore lamport-mutex                   check its small worlds
  synod lab explore lamport-mutex --set nodes=4 --memory-max 8192
  synod lab explore lamport-mutex no-fifo           check a world with a weakness

Exit code: 0 if every property holds in every state, 1 if one is violated,
2 if the search was incomplete or inconclusive.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The mechanism; `synod lab list` lists them
    mechanism: String,
    /// The small world to check [default: all that have no weakness]
    world: Option<String>,
    /// Set a parameter of the world
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// The number of threads, which does not affect the result [default: one per core]
    #[arg(long, value_name = "T", value_parser = clap::value_parser!(u32).range(1..=1_024))]
    threads: Option<u32>,
    /// Give up after this many states. Each state takes 21 to 32 bytes of memory
    #[arg(long, value_name = "N", default_value_t = Explore::default().states_max)]
    states_max: u64,
    /// Give up before using more memory than this
    #[arg(long, value_name = "MIB", default_value_t = Explore::default().bytes_max >> 20)]
    memory_max: u64,
    /// Do not merge states that differ only in the names of interchangeable nodes
    #[arg(long)]
    no_symmetry: bool,
    /// Do not skip orders of actions that lead to the same state
    #[arg(long)]
    all_orders: bool,
    /// Print JSON (schema synod-lab-explore/1)
    #[arg(long)]
    json: bool,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let entry = common::entry_of(&arguments.mechanism)?;
    let explore = Explore {
        threads: arguments.threads.unwrap_or(0) as usize,
        states_max: arguments.states_max,
        bytes_max: arguments.memory_max.saturating_mul(1 << 20),
        symmetry: !arguments.no_symmetry,
        reduce: !arguments.all_orders,
        ..Explore::default()
    };
    let chosen: Vec<(&Exploration, Settings)> = chosen(entry, arguments)?
        .into_iter()
        .map(|world| Ok((world, settings_of(world, &arguments.set)?)))
        .collect::<Result<_, Failure>>()?;
    let (mut worst, mut documents) = (0, Vec::new());
    for (world, settings) in chosen {
        let mut progress = Progress::new(&format!("explore {} {}", entry.name(), world.name), 0, None);
        let report = (world.run)(&settings, &explore, &mut |counts| progress.show_counts(counts));
        progress.clear();
        // A violation is worse than an incomplete search.
        worst = match (worst, report.exit_code()) {
            (1, _) | (_, 1) => 1,
            (known, code) => known.max(code),
        };
        if arguments.json {
            documents.push(document(world, &settings, &report));
        } else {
            output::print(&exploration::text(entry.name(), world, &settings, &report))?;
        }
    }
    if arguments.json {
        output::print_json(&json!({
            "schema": "synod-lab-explore/1", "mechanism": entry.name(), "worlds": documents,
        }))?;
    }
    Ok(match worst {
        0 => Exit::Fine,
        1 => Exit::Bad,
        _ => Exit::Partial,
    })
}

fn chosen(entry: &'static dyn Entry, arguments: &Arguments) -> Result<Vec<&'static Exploration>, Failure> {
    let all = entry.about().explorations;
    if all.is_empty() {
        let name = entry.name();
        let small = catalogue::ENTRIES.iter().filter(|entry| !entry.about().explorations.is_empty());
        let small: Vec<&str> = small.map(|entry| entry.name()).collect();
        return Err(Failure::usage(format!(
            "{name} has no small world; try `synod lab hunt {name}`. These mechanisms have one: {}",
            small.join(", ")
        )));
    }
    match &arguments.world {
        None => Ok(all.iter().filter(|world| world.violates.is_none()).collect()),
        Some(name) => entry.about().exploration(name).map(|world| vec![world]).ok_or_else(|| {
            Failure::usage(suggest::unknown("small world", name, all.iter().map(|world| world.name)))
        }),
    }
}

fn settings_of(world: &Exploration, set: &[String]) -> Result<Settings, Failure> {
    let mut settings = world.settings();
    for assignment in set {
        settings.set(assignment).map_err(|error| {
            Failure::usage(format!("--set {assignment}: {error} (in the world {})", world.name))
        })?;
    }
    Ok(settings)
}
