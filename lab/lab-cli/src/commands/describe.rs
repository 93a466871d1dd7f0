//! `synod lab describe`: prints the documentation of a mechanism, with its parameters, properties,
//! weaknesses and measured costs.

use serde_json::{Value, json};
use synod_cli_support::{Exit, Failure};
use synod_lab::entry::{Entry, Origin, Parameter};
use synod_lab::{catalogue, report};

use super::output::{self, Terminal};

const EXAMPLES: &str = "\
Example:
  synod lab describe lamport-mutex
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The mechanism, also by a name such as 2pc or "vector clock"; `synod lab list` lists them
    name: String,
    /// Print JSON (schema synod-lab-describe/1)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    out: Terminal,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let entry = super::common::entry_of(&arguments.name)?;
    if arguments.json {
        let mut document = document(entry);
        document["schema"] = json!("synod-lab-describe/1");
        document["essay"] = json!(entry.about().essay());
        output::print_json(&document)?;
    } else {
        arguments.out.print(&report::entry::describe(entry))?;
    }
    Ok(Exit::Fine)
}

/// An entry of the catalogue in JSON.
pub fn document(entry: &'static dyn Entry) -> Value {
    let about = entry.about();
    let parameters = |parameters: &[Parameter]| -> Vec<Value> {
        let parameter = |parameter: &Parameter| {
            json!({
                "name": parameter.name,
                "default": parameter.default(),
                "range": parameter.domain.to_string(),
                "sentence": parameter.sentence,
            })
        };
        parameters.iter().map(parameter).collect()
    };
    let settings = entry.settings();
    json!({
        "name": about.name,
        "aliases": catalogue::aliases(about.name),
        "notation": catalogue::notation(about.name),
        "family": about.family.name(),
        "chapter": about.chapter,
        "question": about.question,
        "survives": about.survives,
        "needs": report::entry::needs(entry.needs()),
        "is_timed": entry.card().is_timed,
        "parameters": parameters(about.parameters),
        "properties": about.properties.iter().map(|property| json!({
            "name": property.name, "sentence": property.sentence, "source": property.source,
        })).collect::<Vec<_>>(),
        "costs": about.costs.iter().map(|cost| json!({
            "name": cost.name, "formula": cost.formula, "value": (cost.value)(&settings), "unit": cost.unit,
        })).collect::<Vec<_>>(),
        "weaknesses": about.weaknesses.iter().map(|weakness| json!({
            "name": weakness.name,
            "sentence": weakness.sentence,
            "violates": weakness.violates,
            "origin": match weakness.origin {
                Origin::Need(need) => format!("need {need}"),
                Origin::Known(source) => source.to_owned(),
                Origin::Planted => "planted".to_owned(),
            },
        })).collect::<Vec<_>>(),
        "experiments": about.experiments.iter().map(|experiment| json!({
            "name": experiment.name,
            "sentence": experiment.sentence,
            "runs": experiment.runs,
            "parameters": parameters(experiment.parameters),
        })).collect::<Vec<_>>(),
        "sources": about.papers,
    })
}
