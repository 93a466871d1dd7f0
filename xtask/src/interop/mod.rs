//! `cargo xtask interop`: stock clients against Synod, with etcd as the oracle.
//!
//! One script for `etcdctl` runs on three etcd members, on `synod dev`, and on three `synod serve`
//! processes. The output must be equal after [`Names`] has replaced ids, terms and remaining
//! seconds, which differ between clusters. Revisions *are* equal, since all clusters begin empty.
//! Tables about the cluster itself must have the right shape. Then `check` must pass, a cluster's
//! data is moved from etcd to Synod and back ([`files`]), and the test suites of public clients run
//! ([`suites`]). With `--shards` all this runs on a divided keyspace instead ([`shards`]).
//!
//! `etcd` and `etcdctl` are those in `PATH`, of version 3.4 or 3.5; missing ones are Debian's.
//! The time until the servers are ready is printed. Synod has a limit for it.

mod files;
mod normalize;
mod shards;
mod steps;
mod suites;
mod tables;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::ensure;
use clap::Args;
use synod_test_cluster::{Cluster, Process, Program, READY_LINE, READY_WAIT_MAX, ServerKind, command};
use synod_test_support::{Wait, free_ports};

use crate::etcdctl::{COMMAND_MAX, Etcdctl, Output, Stop};
use normalize::Names;
use shards::Revisions;
use steps::{BOUNDARIES, Expected, STEPS, Step};
use suites::Selection;

/// How long Synod may take from its start until it is ready.
const READY_PROMISE: Duration = Duration::from_secs(2);
/// Timeout of `check`, which measures for a minute.
const CHECK_MAX: Duration = Duration::from_secs(120);

/// Drive stock clients against Synod and compare with etcd.
#[derive(Args, Debug)]
pub struct Interop {
    /// Leave out `check perf` and `check datascale`, which take a minute for each cluster
    #[arg(long)]
    short: bool,
    /// Divide Synod's keyspace into ten shards, of which each member lacks most
    #[arg(long, conflicts_with = "server")]
    shards: bool,
    /// Which server is compared with etcd
    #[arg(long, value_enum, default_value_t = ServerKind::Synod)]
    server: ServerKind,
    /// Which test suites of public clients run with both servers
    #[arg(long, value_enum, default_value_t = Selection::Short)]
    suites: Selection,
    /// The server's program, if it is not the one that is built here or installed
    #[arg(long)]
    program: Option<PathBuf>,
}

impl Interop {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        command::install("etcdctl", "etcd-client")?;
        let oracle = Program::find(ServerKind::Etcd, Some(command::install("etcd", "etcd-server")?))?;
        let program = Program::find(self.server, self.program.clone())?;
        let directory = tempfile::Builder::new().prefix("synod-interop-").tempdir()?;
        print!("{}", Etcdctl::stock("").line("version", Stop::Never)?.stdout);
        let expected = Server::serve(&oracle, "etcd")?.run_script();
        let server = Server::serve(&program, "synod serve")?;
        if self.shards {
            shards::divide(&program.path, &server.endpoints, BOUNDARIES)?;
        }
        let mut failures = self.compare(server, &expected)?;
        if self.server == ServerKind::Synod {
            if !self.shards {
                failures += self.compare(Server::dev(&program, directory.path())?, &expected)?;
            }
            failures += files::round_trip(&oracle, &program, self.shards, directory.path())?;
        }
        let folder = directory.path().join("suites");
        failures += suites::compare(self.suites, &oracle, &program, self.shards, &folder)?;
        ensure!(failures == 0, "{failures} checks with stock clients have failed");
        println!("\nStock clients get the same results as from etcd.");
        Ok(())
    }

    /// Runs the script on a server, prints the results, and returns the number of failures.
    fn compare(&self, server: Server, expected: &[Output]) -> anyhow::Result<usize> {
        let mut failures = 0;
        if self.server == ServerKind::Synod && server.ready > READY_PROMISE {
            failures += report("start", Err(format!("expected it to be ready within {READY_PROMISE:?}")));
        }
        let mut revisions = Revisions::default();
        for ((step, expected), mut found) in STEPS.iter().zip(expected).zip(server.run_script()) {
            if self.shards {
                found.stdout = revisions.translate(&found.stdout, &expected.stdout);
            }
            failures += report(step.command, judge(step, expected, &found));
        }
        if !self.short {
            failures += check("perf", &server.endpoints)?;
            // This check reads the memory of one member.
            let first = server.endpoints.split(',').next().unwrap_or_default();
            failures += check("datascale", first)?;
        }
        Ok(failures)
    }
}

/// Prints the result of a check, and returns the number of failures.
fn report(what: &str, result: Result<(), String>) -> usize {
    match &result {
        Ok(()) => println!("  ok    {what}"),
        Err(message) => println!("  FAIL  {what}\n        {}", message.replace('\n', "\n        ")),
    }
    result.is_err().into()
}

/// A running server.
struct Server {
    endpoints: String,
    /// The time from its start until it was ready.
    ready: Duration,
    /// The cluster or the process, which is killed when this is dropped.
    _running: Box<dyn std::any::Any>,
}

impl Server {
    fn started(name: &str, endpoints: String, ready: Duration, running: impl std::any::Any) -> Self {
        println!("\n{name}: ready to serve clients after {:.2} s", ready.as_secs_f32());
        Self { endpoints, ready, _running: Box::new(running) }
    }

    /// Starts three `serve` processes.
    fn serve(program: &Program, name: &str) -> anyhow::Result<Self> {
        let mut cluster = Cluster::temporary(program, 3)?;
        let ready = cluster.start_all()?;
        Ok(Self::started(name, cluster.endpoints().join(","), ready, cluster))
    }

    /// Starts one `dev` process with three members.
    fn dev(program: &Program, directory: &Path) -> anyhow::Result<Self> {
        // Client ports are two apart. The endpoints have no scheme here and `http://` for `serve`:
        // clients send the two forms differently, and users write both.
        // The pages take the port below the first one.
        let ports = free_ports(7)?;
        let endpoints = [1, 3, 5].map(|index| format!("127.0.0.1:{}", ports[index]));
        let (data, log) = (format!("--data={}/dev", directory.display()), directory.join("dev.log"));
        let words = [
            program.path.as_os_str(),
            "dev".as_ref(),
            data.as_ref(),
            "--listen".as_ref(),
            endpoints[0].as_ref(),
        ];
        let (began, mut process) = (Instant::now(), Process::start(&words.map(Into::into), &log)?);
        let mut output = String::new();
        Wait::up_to(READY_WAIT_MAX).until(|| {
            output = std::fs::read_to_string(&log)?;
            anyhow::Ok(output.contains(READY_LINE) || process.exit_status().is_some())
        })?;
        ensure!(
            output.contains(READY_LINE),
            "`dev` did not serve clients within {READY_WAIT_MAX:?}:\n{output}"
        );
        Ok(Self::started("synod dev", endpoints.join(","), began.elapsed(), process))
    }

    /// Runs the script, and returns the normalized output of each step.
    fn run_script(&self) -> Vec<Output> {
        let mut names = Names::new(&self.endpoints);
        let run = |step: &Step| {
            // The default of 2 s includes the check of a password, which a busy machine can exceed.
            let words = ["--dial-timeout=15s"].into_iter().chain(step.command.split(' '));
            let words: Vec<String> = words.map(|word| names.expand(word)).collect();
            let stop = match step.expected {
                Expected::SameUntil(words) => Stop::AtOutput(words),
                Expected::Effect(command, words) => Stop::AtOutputOf(command, words),
                _ => Stop::Never,
            };
            let last = Wait::up_to(COMMAND_MAX).retry(|| {
                // A command that hangs is a failed step, not the end of the run.
                let output = Etcdctl::stock(&self.endpoints).run(&words, step.stdin, stop);
                let output = output
                    .unwrap_or_else(|error| Output { stdout: format!("{error:#}"), ..Output::default() });
                // etcd refuses changes until its members have known the leader for five seconds.
                if output.error.contains("unhealthy cluster") { Err(output) } else { Ok(output) }
            });
            let (Ok(output) | Err(output)) = last;
            names.note(&output.stdout);
            Output {
                stdout: names.normalize(&output.stdout),
                error: names.normalize(&output.error),
                ..output
            }
        };
        STEPS.iter().map(run).collect()
    }
}

/// Checks the result of a step against etcd's.
fn judge(step: &Step, expected: &Output, found: &Output) -> Result<(), String> {
    let differs = |what: &str, expected: &dyn std::fmt::Debug, found: &dyn std::fmt::Debug| {
        Err(format!("{what}: etcd has {expected:?},\n{:width$}  this has {found:?}", "", width = what.len()))
    };
    if let Expected::Shape(right) = step.expected {
        right(&expected.stdout).map_err(|message| format!("etcd itself: {message}\n{}", expected.stdout))?;
        return right(&found.stdout).map_err(|message| format!("{message}\n{}", found.stdout));
    }
    if expected.succeeded != found.succeeded {
        let error = format!("{}\n{}{}", found.succeeded, found.stdout, found.error);
        return differs("success", &expected.succeeded, &error);
    }
    if expected.stdout != found.stdout {
        return differs("output", &expected.stdout, &found.stdout);
    }
    if matches!(step.expected, Expected::SameRefusal) {
        if expected.error != found.error {
            return differs("complaint", &expected.error, &found.error);
        }
        if expected.error.is_empty() {
            return Err("etcd itself does not refuse it".to_owned());
        }
    } else if !expected.succeeded {
        return Err(format!("etcd itself fails: {}", expected.error));
    }
    Ok(())
}

/// Runs `etcdctl check perf` or `datascale`, and returns the number of failures.
fn check(what: &str, endpoints: &str) -> anyhow::Result<usize> {
    let line = format!("check {what} --load=s");
    let output = Etcdctl { time_max: CHECK_MAX, ..Etcdctl::stock(endpoints) }.line(&line, Stop::Never)?;
    // The progress bar is in the same stream.
    let lines = output.stdout.split(['\n', '\r']).map(str::trim);
    let verdicts: Vec<&str> =
        lines.filter(|line| line.starts_with("PASS") || line.starts_with("FAIL")).collect();
    let passed = output.succeeded && verdicts.last().is_some_and(|verdict| verdict.starts_with("PASS"));
    let failures = report(&line, if passed { Ok(()) } else { Err(output.error.clone()) });
    verdicts.iter().for_each(|verdict| println!("        {verdict}"));
    Ok(failures)
}
