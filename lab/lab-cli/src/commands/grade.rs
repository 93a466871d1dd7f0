//! `synod lab grade`: runs the tests of an assignment, and gives marks.

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_cli_support::{Exit, Failure};
use synod_external::{Assignment, Program, Test, Trial, Trouble};
use synod_lab::report::fold;
use synod_lab::suggest;

use super::external::{Failed, Pages, Served, quoted, save};
use super::progress::Progress;
use super::share::Shares;
use super::{assignment, common, output, serve};

const EXAMPLES: &str = "\
Examples:
  synod lab grade clocks node.py                 mark one solution
  synod lab grade clocks node.py --serve         and see its runs in a browser
  synod lab grade raft-log node.py --test crashes
  synod lab grade clocks class/* --seed 4711 --json > marks.json

The programs run with your rights, so grade those of others in a container.

Exit code: 0 if all programs get full marks, and otherwise 1.
";

#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The assignment; `synod lab assignment` lists them
    #[arg(value_name = "NAME")]
    name: String,
    /// The solutions: programs, or directories with a file node.py, node.js, node.rb or node
    #[arg(value_name = "PROGRAM", default_value = ".")]
    programs: Vec<PathBuf>,
    /// Run only this test
    #[arg(long, value_name = "NAME")]
    test: Option<String>,
    /// The first seed of each test
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// The directory for the traces of failed runs [default: sim-findings/NAME]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Print JSON (schema synod-lab-grade/1)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pages: Pages,
    #[command(flatten)]
    shares: Shares,
}

/// The marks of one program.
#[derive(Serialize, Deserialize)]
pub struct Marks {
    program: String,
    points: u64,
    points_max: u64,
    tests: Vec<Mark>,
}

#[derive(Serialize, Deserialize)]
struct Mark {
    name: String,
    points: u64,
    points_max: u64,
    runs: u64,
    failure: Option<Failed>,
}

struct Grader<'a> {
    arguments: &'a Arguments,
    assignment: &'static Assignment,
    progress: Progress,
    done: u64,
    served: Served,
}

pub fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let assignment = assignment::named(&arguments.name)?;
    let is_chosen = |test: &&Test| arguments.test.as_ref().is_none_or(|name| name == test.name);
    let tests: Vec<&Test> = assignment.tests.iter().filter(is_chosen).collect();
    if let Some(name) = arguments.test.as_ref().filter(|_| tests.is_empty()) {
        return Err(Failure::usage(suggest::unknown(
            "test",
            name,
            assignment.tests.iter().map(|test| test.name),
        )));
    }
    let (share, mut programs) = (arguments.shares.chosen()?, &arguments.programs[..]);
    if let Some(range) = share.map(|share| share.of(programs.len() as u64)) {
        programs = &programs[range.start as usize..range.end as usize];
    }
    // One student's empty directory must not stop the grading of a class.
    for path in programs.iter().filter(|path| arguments.programs.len() == 1 || !path.exists()) {
        Program::command(path, &[]).map_err(common::invalid(path.display()))?;
    }
    let progress =
        Progress::new(&format!("grade {}", assignment.name), (programs.len() * tests.len()) as u64, None);
    let mut grader = Grader { arguments, assignment, progress, done: 0, served: Served::default() };
    let marks = programs.iter().map(|path| grader.grade(path, &tests)).collect::<Result<Vec<_>, _>>();
    grader.progress.clear();
    let names: Vec<_> = arguments.programs.iter().map(|path| path.display().to_string()).collect();
    let given = json!({
        "assignment": assignment.name, "seed": arguments.seed.to_string(), "test": arguments.test,
        "programs": names, "json": arguments.json,
    });
    if let Some(share) = share {
        return share.print("grade", given, json!(marks?));
    }
    let exit = merge(&given, vec![marks?], false)?;
    if !grader.served.0.is_empty() {
        grader.served.serve(&arguments.pages)?;
    }
    Ok(exit)
}

impl Grader<'_> {
    fn grade(&mut self, path: &Path, tests: &[&Test]) -> Result<Marks, Failure> {
        let refused = |clause: String| Trouble { clause, last_lines: String::new() };
        let words =
            Program::command(path, &[]).map_err(|problem| refused(format!("cannot be started: {problem}")));
        let program =
            words.and_then(|words| Program::probe(words, 3, false)).map(Arc::new).and_then(|program| {
                let clause =
                    "runs in real time; an assignment needs a node for simulated time, like its skeleton";
                program.is_simulated().then_some(program).ok_or_else(|| refused(clause.to_owned()))
            });
        let mut marks =
            Marks { program: path.display().to_string(), points: 0, points_max: 0, tests: Vec::new() };
        for test in tests {
            let (runs, failure) = match program.clone() {
                Ok(program) => self.try_test(path, test, Trial { program, setup: test.setup() })?,
                Err(trouble) => (0, Some(Failed::at_start(trouble))),
            };
            let points = if failure.is_none() { test.points } else { 0 };
            (marks.points, marks.points_max, self.done) =
                (marks.points + points, marks.points_max + test.points, self.done + 1);
            marks.tests.push(Mark {
                name: test.name.to_owned(),
                points,
                points_max: test.points,
                runs,
                failure,
            });
        }
        program.iter().for_each(|program| program.end_idle_processes());
        Ok(marks)
    }

    fn try_test(&mut self, path: &Path, test: &Test, trial: Trial) -> Result<(u64, Option<Failed>), Failure> {
        let (arguments, mut show) = (self.arguments, || self.progress.show(self.done, test.name));
        let hunted = trial.hunt(arguments.seed, test.runs, &mut |_| show()).map_err(common::invalid_plan)?;
        let mut file = arguments
            .out
            .clone()
            .unwrap_or_else(|| Path::new(super::hunt::FOLDER).join(self.assignment.name));
        let is_one_of_several =
            |part: &Component<'_>| arguments.programs.len() > 1 && matches!(part, Component::Normal(_));
        file.extend(path.components().filter(is_one_of_several));
        file.push(format!("{}.jsonl", test.name));
        let (plan, failure) = match &hunted.failure {
            Some((seed, violation)) => {
                let recording = trial.explain(*seed, violation, &mut show).map_err(common::invalid_plan)?;
                save(&file, &recording.trace)?;
                (recording.plan.clone(), Failed::of(&recording, Some(*seed), &file, &arguments.pages))
            }
            None => {
                let inconclusive =
                    |sentence| Failed { property: "inconclusive".to_owned(), sentence, ..Failed::default() };
                // The trace of an earlier failure would mislead.
                drop(std::fs::remove_file(&file));
                (trial.setup.plan(arguments.seed), hunted.doubt().map(inconclusive))
            }
        };
        if arguments.pages.serve {
            let sign = if failure.is_none() { '✓' } else { '✗' };
            self.served.0.push((format!("{sign} {} {}: ", path.display(), test.name), trial, plan));
        }
        Ok((hunted.runs, failure))
    }
}

/// Prints the marks of all shares.
pub fn merge(given: &Value, shares: Vec<Vec<Marks>>, is_json: bool) -> Result<Exit, Failure> {
    let all: Vec<Marks> = shares.into_iter().flatten().collect();
    let (assignment, seed) =
        (given["assignment"].as_str().unwrap_or_default(), given["seed"].as_str().unwrap_or_default());
    if is_json || given["json"] == true {
        output::print_json(
            &json!({ "schema": "synod-lab-grade/1", "assignment": assignment, "seed": seed, "programs": all }),
        )?;
    } else {
        let marks: String = all.iter().map(|marks| marks.text(all.len() == 1)).collect();
        output::print(&format!("grade {assignment}, from seed {seed}\n{marks}"))?;
    }
    Ok(if all.iter().all(|marks| marks.points == marks.points_max) { Exit::Fine } else { Exit::Bad })
}

impl Marks {
    /// With `explains`, the first failure is shown in full.
    fn text(&self, explains: bool) -> String {
        let mut text = String::from("\n");
        let first = self.tests.iter().find_map(|mark| mark.failure.as_ref());
        text.extend(first.filter(|_| explains).map(|failed| failed.text() + "\n"));
        text += &format!("{}: {} of {} points\n", self.program, self.points, self.points_max);
        for Mark { name, points, points_max, runs, failure } in &self.tests {
            let sign = if failure.is_none() { '✓' } else { '✗' };
            text += &format!("  {sign} {name:<16}{points:>2} of {points_max}");
            let Some(failed) = failure else {
                text += &format!(", {runs} runs\n");
                continue;
            };
            text += &format!("\n{}", fold(&format!("    {}", failed.headline()), 4));
            text.extend(failed.trace.as_ref().map(|file| format!("    {}", serve::hint(&quoted(file)))));
        }
        text
    }
}
