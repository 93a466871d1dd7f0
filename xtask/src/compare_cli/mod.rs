//! `cargo xtask compare-cli`: compares `synod` with the programs of etcd 3.5.16.
//!
//! [`help`] checks that it takes their commands and flags. Then one script runs with etcdctl, with
//! `synod`, and with a link to `synod` that is named `etcdctl`. Each gets a fresh etcd on the same
//! ports, so revisions and ids are equal. Standard output, success, and the last line of standard
//! error of refused requests must be equal byte for byte, after lease ids are replaced. The link
//! must also have the same exit codes.

mod help;
mod steps;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_test_cluster::{Cluster, Place, Program, ServerKind, debian};

use crate::etcdctl::{Etcdctl, Output, Stop};
use steps::{STEPS, Step};

/// How long a command that does not exit by itself runs.
const OBSERVATION_TIME: Duration = Duration::from_millis(1200);

/// Compare the commands, flags and output of synod with those of etcd's programs.
#[derive(clap::Args)]
pub struct CompareCli {
    /// The synod to compare; by default the one that is built beside this program
    synod: Option<PathBuf>,
    /// An etcd 3.5.16, with etcdctl and etcdutl in its folder; by default Debian's is fetched
    #[arg(long, value_name = "PATH")]
    etcd: Option<PathBuf>,
}

impl CompareCli {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let synod = match self.synod {
            Some(path) => path,
            None => std::env::current_exe()?.with_file_name("synod"),
        };
        ensure!(synod.exists(), "{} does not exist: build it with `cargo build -p synod`", synod.display());
        let theirs = match &self.etcd {
            Some(etcd) => etcd.canonicalize().context("--etcd")?.with_file_name(""),
            None => debian::folder()?,
        };
        let links = tempfile::Builder::new().prefix("synod-links-").tempdir()?;
        for name in help::PROGRAMS {
            std::os::unix::fs::symlink(synod.canonicalize()?, links.path().join(name))?;
        }
        let (tried, mut differences) = help::compare(&theirs, links.path())?;
        let places = Place::on_loopback(1)?;
        let script = |program: &Path| run_script(program, &theirs.join("etcd"), places.clone());
        let expected = script(&theirs.join("etcdctl"))?;
        for (program, is_link) in [(synod, false), (links.path().join("etcdctl"), true)] {
            for ((step, expected), mut found) in STEPS.iter().zip(&expected).zip(script(&program)?) {
                if !is_link {
                    found.code = expected.code;
                }
                if *expected != found {
                    let (program, words) = (program.display(), step.words.join(" "));
                    differences
                        .push(format!("{program} {words}\n  etcdctl: {expected:?}\n  synod:   {found:?}"));
                }
            }
        }
        differences.iter().for_each(|difference| println!("✗ {difference}"));
        let summary =
            format!("{tried} commands and flags, {} steps, {} differ", STEPS.len(), differences.len());
        ensure!(differences.is_empty(), summary);
        println!("{summary}");
        Ok(())
    }
}

/// Runs all steps with one program on a new etcd.
fn run_script(program: &Path, etcd: &Path, places: Vec<Place>) -> anyhow::Result<Vec<Output>> {
    let directory = tempfile::Builder::new().prefix("synod-compare-").tempdir()?;
    let etcd = Program::find(ServerKind::Etcd, Some(etcd.to_owned()))?;
    let mut cluster = Cluster::new(&etcd, directory.path(), places);
    cluster.flags = "--bcrypt-cost=4";
    cluster.start_all()?;
    let endpoint = &cluster.endpoints()[0];
    let mut lease: Option<String> = None;
    STEPS
        .iter()
        .map(|step| {
            let words =
                step.words.iter().map(|word| word.replace("{lease}", lease.as_deref().unwrap_or("0")));
            let stop = if step.is_endless { Stop::After(OBSERVATION_TIME) } else { Stop::Never };
            let output = Etcdctl { program, ..Etcdctl::stock(endpoint) }.run(
                &words.collect::<Vec<_>>(),
                step.stdin,
                stop,
            )?;
            if step.words.starts_with(&["lease", "grant"]) && output.stdout.starts_with("lease ") {
                lease = output.stdout.split(' ').nth(1).map(ToOwned::to_owned);
            }
            Ok(normalized(output, lease.as_deref(), step))
        })
        .collect()
}

/// Replaces the parts that differ from run to run.
fn normalized(mut output: Output, lease: Option<&str>, step: &Step) -> Output {
    if !step.compares_error {
        output.error.clear();
    }
    if let Some(lease) = lease {
        let decimal = i64::from_str_radix(lease, 16).map(|id| id.to_string()).unwrap_or_default();
        for text in [&mut output.stdout, &mut output.error] {
            *text = text.replace(lease, "LEASE").replace(&decimal, "LEASE");
        }
    }
    // `synod` also prints these fields of later versions.
    output.stdout = output.stdout.replace(",\"CancelReason\":\"\"", "");
    while output.stdout.contains("clientURLS")
        && let Some((before, rest)) = output.stdout.split_once(",\"clientURLs\":")
    {
        output.stdout = format!("{before}{}", &rest[rest.find('}').unwrap_or(rest.len())..]);
    }
    output.stdout =
        without_number_after(&output.stdout, ",\"hash_revision\":").replace(",\"hash_revision\":", "");
    if step.words.contains(&"timetolive") {
        for marker in ["remaining(", "\"ttl\":", "\"TTL\" : "] {
            output.stdout = without_number_after(&output.stdout, marker);
        }
    }
    // The size of etcd's file depends on how its writes fall into batches.
    if let Some((before, after)) = output.stdout.split_once(" kB |") {
        output.stdout = format!("{} kB |{after}", before.trim_end_matches(|it: char| it.is_ascii_digit()));
    }
    if step.words.contains(&"health") {
        output.stdout.truncate(output.stdout.find("took").unwrap_or(output.stdout.len()));
    }
    if step.words.contains(&"grant") && !output.stdout.starts_with("lease LEASE") {
        output.stdout = without_number_after(&output.stdout, "\"ID\" : ");
        output.stdout = without_number_after(&output.stdout, "\"ID\":");
    }
    output
}

/// Removes the digits behind `marker`.
fn without_number_after(text: &str, marker: &str) -> String {
    match text.split_once(marker) {
        Some((before, after)) => {
            format!("{before}{marker}{}", after.trim_start_matches(|c: char| c.is_ascii_digit()))
        }
        None => text.to_owned(),
    }
}
