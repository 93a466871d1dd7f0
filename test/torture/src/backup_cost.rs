//! `cargo xtask backup-cost`: what a continuous backup costs, how old it gets, and how long its
//! restore takes; and the lag of a standby. docs/operate/performance.md has the figures.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use synod_test_cluster::command::checked;
use synod_test_cluster::{Cluster, Process, Program, ServerKind};

use crate::compare_etcd::{LARGE_QUOTA, Server, cpu_seconds_of};
use crate::moving::figures;
use crate::moving::pair::Setting;

const TURNS: usize = 9;
const STEADY: &str = "put --client plain --rate 5000 --keep-keys --no-fill --seconds 4";
const KEYS: u64 = 1_000_000;
const WAIT_MAX: Duration = Duration::from_secs(900);

/// Measure the cost and the age of a continuous backup, the lag of a standby, and the time of a
/// restore
#[derive(clap::Args)]
pub struct BackupCost {
    /// The program to measure; by default it is built here in release mode
    #[arg(long)]
    program: Option<PathBuf>,
    /// Leave out the restore, which takes five minutes and 12 GB of disk
    #[arg(long)]
    short: bool,
}

impl BackupCost {
    pub async fn run(self) -> anyhow::Result<()> {
        let program = Program::find(ServerKind::Synod, self.program)?;
        measure_cost(&program).await?;
        let directory = tempfile::tempdir()?;
        let (synod, etcd) = (program.clone(), program.clone());
        let setting = Setting { synod, etcd, directory: directory.path().to_owned(), seed: 0 };
        figures::standby(&setting, 5_000, Duration::from_millis(80)).await?;
        drop(directory);
        if self.short { Ok(()) } else { measure_restore(&program).await }
    }
}

async fn synod(server: &Server, words: &str) -> anyhow::Result<String> {
    let mut command = tokio::process::Command::new(&server.cluster.members[0].program.path);
    command.args(words.split(' ')).args(["--endpoints", &server.cluster.endpoints().join(",")]);
    let output = command.output().await;
    checked(command.as_std(), output)
}

fn start_writer(server: &Server, directory: &Path) -> anyhow::Result<Process> {
    let mut words = vec![server.cluster.members[0].program.path.clone().into_os_string()];
    words.extend(["backup", "run", "--endpoints", &server.cluster.endpoints().join(",")].map(OsString::from));
    words.push(directory.join("backup").into());
    Process::start(&words, &directory.join("writer.log"))
}

async fn age(server: &Server) -> anyhow::Result<f64> {
    let status: Value = serde_json::from_str(&synod(server, "backup status -w json").await?)?;
    status["backups"][0]["age_seconds"].as_f64().context("the status has no age")
}

async fn wait_for_backup(server: &Server) -> anyhow::Result<()> {
    let began = Instant::now();
    while !age(server).await.is_ok_and(|age| age == 0.0) {
        ensure!(began.elapsed() < WAIT_MAX, "the backup has not caught up within {WAIT_MAX:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

/// Two clusters take turns, so that a drift in the machine's speed affects both alike.
async fn measure_cost(program: &Program) -> anyhow::Result<()> {
    let (start, directory) =
        (|| Server::start(Cluster::temporary(program, 3)?, &program.path), tempfile::tempdir()?);
    let (plain, backed) = (start()?, start()?);
    let writer = start_writer(&backed, directory.path())?;
    let turn = async |server: &Server| {
        let seconds = || anyhow::Ok([server.cpu_seconds()?, cpu_seconds_of(&writer)?]);
        let (before, report) = (seconds()?, server.bench_report(STEADY).await?);
        wait_for_backup(&backed).await?;
        let (after, answers) = (seconds()?, report["answers"].as_f64().context("there are no answers")?);
        anyhow::Ok([0, 1].map(|part| (after[part] - before[part]) / answers * 1e6))
    };
    let mut turns = Vec::new();
    for _ in 0..TURNS {
        turns.push((turn(&plain).await?[0], turn(&backed).await?));
    }
    let ratio = |(plain, [members, writer]): &(f64, [f64; 2])| (members + writer) / plain;
    turns.sort_by(|one, other| ratio(one).total_cmp(&ratio(other)));
    let [least, median, most] = [0, TURNS / 2, TURNS - 1].map(|at| ratio(&turns[at]));
    let (without, [members, writer]) = turns[TURNS / 2];
    println!(
        "CPU time of a put: {members:.0} us in the members and {writer:.1} in the writer, and {without:.0} without \
         a backup; ratio {median:.2} ({least:.2}-{most:.2})"
    );
    let mut ages = Vec::new();
    let sample = async {
        while let Ok(age) = age(&backed).await {
            ages.push(age);
            tokio::time::sleep(Duration::from_millis(130)).await;
        }
    };
    let longer = format!("{STEADY}0");
    tokio::select! {
        report = backed.bench_report(&longer) => println!("Rate: {:.0} a second", report?["answers"].as_f64().unwrap_or(0.0) / 40.0),
        () = sample => anyhow::bail!("the backup's status has failed"),
    }
    ages.sort_by(f64::total_cmp);
    println!("Age: {:.2} s in the median, at most {:.2} s", ages[ages.len() / 2], ages[ages.len() - 1]);
    Ok(())
}

async fn measure_restore(program: &Program) -> anyhow::Result<()> {
    let (mut cluster, directory) = (Cluster::temporary(program, 1)?, tempfile::tempdir()?);
    cluster.flags = LARGE_QUOTA;
    let (server, path) = (Server::start(cluster, &program.path)?, directory.path().display());
    let keys = format!("--keys {KEYS} --in-flight 512 --keep-keys");
    // Reads write all their keys first.
    server.bench_report(&format!("get {keys} --value-bytes 2000 --seconds 10ms")).await?;
    let writer = start_writer(&server, directory.path())?;
    wait_for_backup(&server).await?;
    let list: Value =
        serde_json::from_str(&synod(&server, &format!("backup list -w json {path}/backup")).await?)?;
    let first = list["lines"][0]["ranges"][0]["first_revision"].as_u64().context("there is no snapshot")?;
    let bytes = list["lines"][0]["snapshot_bytes"].as_u64().unwrap_or(0);
    ensure!(bytes >= 2_000 * KEYS, "expected a snapshot of 2 GB, found {bytes} bytes");
    let mut revisions = 0;
    while revisions < KEYS {
        let report = server.bench_report(&format!("put {keys}")).await?;
        revisions += report["answers"].as_u64().context("there are no answers")?;
    }
    wait_for_backup(&server).await?;
    drop(writer);
    server.wait_until_idle().await?;
    let mut seconds = Vec::new();
    for revision in [first, first + KEYS] {
        let (began, flags) =
            (Instant::now(), format!("--to {revision} --data-dir {path}/member {LARGE_QUOTA}"));
        synod(&server, &format!("snapshot restore {path}/backup {flags}")).await?;
        seconds.push(began.elapsed().as_secs_f64());
        std::fs::remove_dir_all(directory.path().join("member"))?;
    }
    let (alone, whole) = (seconds[0], seconds[1]);
    println!(
        "Restore: {whole:.1} s with a million revisions, and {alone:.1} s without; ratio {:.2}",
        whole / alone
    );
    Ok(())
}
