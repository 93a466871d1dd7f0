//! `synod lab list`: lists the mechanisms of the catalogue, and the planned ones.

use synod_cli_support::{Exit, Failure};
use synod_lab::catalogue::{self, ENTRIES, to_come};
use synod_lab::entry::{Entry, Family};
use synod_lab::{report, suggest};

use super::output::{self, Terminal};

const EXAMPLES: &str = "\
Examples:
  synod lab list
  synod lab list --family mutex
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// List only the mechanisms of this family
    #[arg(long, value_name = "F", value_parser = parse_family)]
    family: Option<Family>,
    /// Print JSON (schema synod-lab-list/2)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    out: Terminal,
}

fn parse_family(name: &str) -> Result<Family, String> {
    let found = catalogue::family(name).or_else(|| Some(catalogue::entry(name).ok()?.about().family));
    found.ok_or_else(|| suggest::unknown("family", name, Family::ALL.map(Family::name)))
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let of_family = |family: Family| arguments.family.is_none_or(|wanted| wanted == family);
    let entries: Vec<&'static dyn Entry> =
        ENTRIES.iter().copied().filter(|entry| of_family(entry.about().family)).collect();
    let rows: Vec<_> = to_come().filter(|row| of_family(row.family)).collect();
    if arguments.json {
        let entries: Vec<_> = entries.iter().map(|entry| super::describe::document(*entry)).collect();
        let rows = rows.iter().map(
            |row| serde_json::json!({"name": row.name, "family": row.family.name(), "chapter": row.chapter}),
        );
        output::print_json(&serde_json::json!({
            "schema": "synod-lab-list/2", "mechanisms": entries, "to_come": rows.collect::<Vec<_>>(),
        }))?;
    } else {
        arguments.out.print(&report::entry::list(&entries, &rows))?;
    }
    Ok(Exit::Fine)
}
