//! Tests with real nodes. Those in Python and JavaScript are marked as slow, so that the other tests
//! need no interpreter but `sh`.

mod assignments;
mod libraries;
mod misbehaviour;
mod workloads;

use std::fs;
use std::sync::Arc;

use synod_external::{Language, MAELSTROM, Program, Setup, Trial, Trouble};
use synod_sim::Violation;
use tempfile::TempDir;

/// A program in a directory of its own, beside the libraries.
struct Node {
    folder: TempDir,
    program: Arc<Program>,
}

impl Node {
    fn start(file: &str, text: &str, arguments: &[&str]) -> Result<Node, Trouble> {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in [(file, text), Language::Python.library(), Language::JavaScript.library()] {
            fs::write(folder.path().join(name), text).unwrap();
        }
        let (path, arguments) =
            (folder.path().join(file), arguments.iter().map(Into::into).collect::<Vec<_>>());
        let words = match file.ends_with(".sh") {
            true => vec!["sh".into(), path.into(), folder.path().into()],
            false => Program::command(&path, &arguments).unwrap(),
        };
        Ok(Node { program: Arc::new(Program::probe(words, 3, false)?), folder })
    }

    /// Three nodes under a workload, with the usual settings.
    fn under(&self, workload: &str) -> Trial {
        let workload = MAELSTROM.iter().find(|known| known.name == workload).unwrap();
        Trial { program: self.program.clone(), setup: Setup::new(workload, self.program.is_simulated(), 3) }
    }
}

/// The violation of the first of so many seeds that fails. `SEED` chooses other seeds.
fn hunt(trial: &Trial, runs: u64) -> Option<Violation> {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let hunted = trial.hunt(seed, runs, &mut |_| {}).unwrap();
    assert_eq!(hunted.doubt().filter(|_| hunted.failure.is_none()), None);
    hunted.failure.map(|(_, violation)| violation)
}

/// A text with one piece replaced, which must be in it once.
fn changed(text: &str, from: &str, to: &str) -> String {
    assert_eq!(text.matches(from).count(), 1, "{from}");
    text.replace(from, to)
}
