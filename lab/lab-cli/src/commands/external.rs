//! What `test` and `grade` share: the report of a failed run, its link, and its pages.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use flate2::Compression;
use flate2::write::DeflateEncoder;
use serde::{Deserialize, Serialize};
use synod_cli_support::Failure;
use synod_external::{Recording, Trial, Trouble};
use synod_lab::report::fold;
use synod_sim::{FaultError, Plan};
use synod_web::{Error, File, Recipe, Simulator, Site};

use super::serve;

/// The largest trace that a link carries, and the longest such link.
const LINKED_BYTES_MAX: usize = 16 << 20;
const LINK_CHARS_MAX: usize = 1 << 20;

/// Where failed runs can be seen.
#[derive(Debug, clap::Args)]
pub struct Pages {
    /// Then serve the runs to a browser, where faults can be added and removed
    #[arg(long)]
    pub serve: bool,
    /// The address of the pages [default: 127.0.0.1:7070, or a free port if that is taken]
    #[arg(long, value_name = "IP:PORT", requires = "serve", value_parser = serve::parse_address)]
    pub listen: Option<SocketAddr>,
    /// The pages that the links of --json lead to, such as a course's own site
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:7070")]
    pub site: String,
}

/// A failed run, as JSON has it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Failed {
    /// A string, because JSON numbers are exact to only 53 bits.
    pub seed: Option<String>,
    pub property: String,
    pub sentence: String,
    pub details: String,
    pub faults: Vec<String>,
    pub diagram: String,
    pub trace: Option<String>,
    /// It carries the whole trace, so it needs neither the program nor the file.
    pub link: Option<String>,
}

impl Failed {
    /// A program that does not get as far as a run.
    pub fn at_start(trouble: Trouble) -> Failed {
        let (sentence, details) = (format!("the program {}", trouble.clause), trouble.last_lines);
        Failed { property: "protocol".to_owned(), sentence, details, ..Failed::default() }
    }

    /// The failure of a recording, if it has one. Its trace is in `file`.
    pub fn of(recording: &Recording, seed: Option<u64>, file: &Path, pages: &Pages) -> Option<Failed> {
        let violation = recording.violation.clone()?;
        Some(Failed {
            seed: seed.map(|seed| seed.to_string()),
            property: violation.property,
            sentence: violation.sentence,
            details: recording.details.clone(),
            faults: recording.plan.faults.faults.iter().map(ToString::to_string).collect(),
            diagram: recording.diagram.clone(),
            trace: Some(file.display().to_string()),
            link: link(&pages.site, &recording.trace),
        })
    }

    pub fn headline(&self) -> String {
        let seed = self.seed.as_ref().map_or(String::new(), |seed| format!(" (seed {seed})"));
        format!("{}{seed}: {}", self.property, self.sentence)
    }

    pub fn text(&self) -> String {
        let mut text = String::new();
        // The events before a broken protocol say less than the node's last lines.
        if !self.diagram.is_empty() && self.property != "protocol" {
            text += &format!("{}\n\n", self.diagram.trim_end());
        }
        text += &fold(&format!("✗ {}", self.headline()), 2);
        text.extend(self.details.lines().map(|line| format!("  {line}").trim_end().to_owned() + "\n"));
        text
    }
}

fn link(site: &str, trace: &str) -> Option<String> {
    let mut encoder =
        (trace.len() <= LINKED_BYTES_MAX).then(|| DeflateEncoder::new(Vec::new(), Compression::default()))?;
    let packed = encoder
        .write_all(trace.as_bytes())
        .and_then(|()| encoder.finish())
        .expect("memory takes every write");
    Some(format!("{}/lab/run#z={}", site.trim_end_matches('/'), URL_SAFE_NO_PAD.encode(packed)))
        .filter(|link| link.len() <= LINK_CHARS_MAX)
}

/// Writes a file, and the directories above it.
pub fn save(file: &Path, text: &str) -> Result<(), Failure> {
    let written =
        file.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::write(file, text));
    written.map_err(|error| Failure::usage(format!("--out: cannot write {}: {error}", file.display())))
}

/// A word of a command that can be pasted into a shell.
pub fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_alphanumeric() || "/._-+,:@".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// The runs that the pages can repeat and change, each with its label. A link chooses among them by
/// number, so it can never name a program.
#[derive(Default)]
pub struct Served(pub Vec<(String, Trial, Plan)>);

impl Served {
    pub fn serve(self, pages: &Pages) -> Result<(), Failure> {
        let links = self
            .0
            .iter()
            .enumerate()
            .map(|(number, (label, ..))| (label.clone(), format!("/lab/run#test={number}")));
        let links: Vec<_> = links.collect();
        serve::host(pages.listen, Site::new().simulator(Arc::new(self)), &links).map(drop)
    }
}

impl Simulator for Served {
    fn simulate(&self, recipe: &Recipe) -> Result<String, Error> {
        let chosen = recipe.get("test").and_then(|number| self.0.get(number.parse::<usize>().ok()?));
        let (_, trial, plan) =
            chosen.ok_or_else(|| Error::bad("expected one of the links that the command has printed"))?;
        let mut plan = plan.clone();
        for (key, value) in recipe.pairs().filter(|(key, _)| *key != "test") {
            let faults = &mut plan.faults.faults;
            match (key, value.parse::<usize>()) {
                ("f", _) => {
                    faults.push(value.parse().map_err(|error: FaultError| Error::bad(error.to_string()))?)
                }
                ("x", Ok(number)) if number < faults.len() => drop(faults.remove(number)),
                _ => {
                    return Err(Error::bad(format!(
                        "expected a fault to add or to remove, found {key}={value}"
                    )));
                }
            }
        }
        let recording = trial.record(&plan);
        // The processes of a whole class would use up the file descriptors.
        trial.program.end_idle_processes();
        Ok(recording.map_err(|error| Error::bad(error.to_string()))?.trace)
    }

    fn forms(&self, _: Option<&Recipe>) -> Vec<&'static str> {
        Vec::new()
    }

    fn export(&self, form: &str, _: Option<&Recipe>, _: &str, _: &str) -> Result<File, Error> {
        Err(Error::bad(format!("only `synod lab serve` exports a trace as {form}")))
    }
}
