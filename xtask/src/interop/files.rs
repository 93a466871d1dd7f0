//! Moves a cluster's data from etcd to Synod and back, through the snapshot files of etcd's tools.
//!
//! At each station clients must see the same keys at every revision, the same events and leases.
//! In the end etcd's own hash of all keys and their history must be that of the beginning.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use synod_test_cluster::{Cluster, Program, command};

use super::report;
use super::shards::{self, Boundaries};
use crate::etcdctl::{Etcdctl, Stop};

/// Keys that were written several times, deleted and made anew, some with leases.
const WRITES: &[&str] = &[
    "lease grant 600",
    "put a 1",
    "put a 2",
    "put b 1",
    "put gone 1",
    "put leased 1 --lease={lease}",
    "del gone",
    "put a 3",
    "put f/1 x",
    "put f/2 y",
    "compaction 7",
    "put f/3 z",
    "del --prefix f/",
    "put f/2 again",
    "put b 2",
    "put end over",
];
/// The boundaries for `--shards`.
const BOUNDARIES: Boundaries = "a b c end f/1 f/2 f/3 gone leased";
/// The compacted revision, and the newest.
const REVISIONS: std::ops::RangeInclusive<u32> = 7..=14;

/// Runs the move, prints its steps, and returns the number of those that failed.
pub fn round_trip(
    etcd: &Program,
    synod: &Program,
    is_divided: bool,
    directory: &Path,
) -> anyhow::Result<usize> {
    println!("\nfrom etcd to Synod and back, by snapshots:");
    // Later versions of etcdctl leave files to etcdutl.
    let etcd_tool = if command::find("etcdutl").is_some() { "etcdutl" } else { "etcdctl" };
    let (there, back) = (directory.join("there.db"), directory.join("back.db"));

    let old = Station::start(etcd, 1, None)?;
    let mut lease = String::new();
    for command in WRITES {
        let output = old.ask(&command.replace("{lease}", &lease))?;
        if let Some(granted) = output.strip_prefix("lease ") {
            lease = granted.split(' ').next().unwrap_or_default().to_owned();
        }
    }
    let expected = old.seen(&lease)?;
    let hash = old.hash(0)?;
    // At the compacted revision itself, etcd gives no hash, or one from before the compaction.
    let hashes = REVISIONS.skip(1).map(|revision| old.hash(revision)).collect::<anyhow::Result<Vec<_>>>()?;
    let mut failures = report("synod move check, at etcd", old.check(synod, directory));
    old.save(&there)?;
    drop(old);

    let middle = Station::start(synod, if is_divided { 3 } else { 1 }, Some((&synod.path, &there)))?;
    if is_divided {
        shards::divide(&synod.path, &middle.0.endpoints().join(","), BOUNDARIES)?;
    }
    failures += report("synod snapshot restore, of etcd's snapshot", same(&expected, &middle.seen(&lease)?));
    middle.save(&back)?;
    drop(middle);
    let own_hash = |revision| {
        let mut hashkv = Command::new(&synod.path);
        let output =
            command::output(hashkv.args(["hashkv", "--etcd", &format!("--rev={revision}")]).arg(&back))?;
        Ok(output.split(',').next().unwrap_or_default().to_owned())
    };
    let own = REVISIONS.skip(1).map(own_hash).collect::<anyhow::Result<Vec<_>>>()?;
    failures += report("synod hashkv --etcd, at each revision", same(&hashes, &own));
    let status = snapshot(Path::new(etcd_tool), "status", &back, &[]).map_err(|error| format!("{error:#}"));
    failures += report(&format!("{etcd_tool} snapshot status, of Synod's"), status);
    let new = Station::start(etcd, 1, Some((Path::new(etcd_tool), &back)))?;
    failures +=
        report(&format!("{etcd_tool} snapshot restore, of Synod's"), same(&expected, &new.seen(&lease)?));
    failures += report("etcdctl endpoint hashkv, before and after", same(&[hash], &[new.hash(0)?]));
    new.ask("del --from-key a")?;
    failures += report("synod move check, at an etcd without keys", new.check(synod, directory));
    Ok(failures)
}

/// A cluster that has the data for a while.
struct Station(Cluster);

impl Station {
    /// Starts the members, with the data of a snapshot that a tool restores before.
    fn start(program: &Program, members: usize, restore: Option<(&Path, &Path)>) -> anyhow::Result<Self> {
        let mut cluster = Cluster::temporary(program, members)?;
        for (member, (tool, file)) in cluster.members.iter().filter_map(|member| Some((member, restore?))) {
            let peers = cluster.initial_cluster();
            let own = ["--name", &member.name, "--data-dir", &member.data.to_string_lossy()];
            let urls =
                ["--initial-cluster", &peers, "--initial-advertise-peer-urls", &member.place.peer_url()];
            snapshot(tool, "restore", file, &[own, urls].concat())?;
        }
        cluster.start_all()?;
        Ok(Self(cluster))
    }

    fn ask(&self, command: &str) -> anyhow::Result<String> {
        self.ask_until(command, Stop::Never)
    }

    fn ask_until(&self, command: &str, stop: Stop<'_>) -> anyhow::Result<String> {
        let output = Etcdctl::stock(&self.0.endpoints()[0]).line(command, stop)?;
        ensure!(output.succeeded, "etcdctl {command}: {}", output.error);
        Ok(output.stdout)
    }

    /// The clients' view: keys at each revision, events, and the keys of a lease.
    fn seen(&self, lease: &str) -> anyhow::Result<Vec<String>> {
        let mut seen = Vec::new();
        for revision in REVISIONS {
            let answer = self.ask(&format!("get --from-key a --rev={revision} -w json"))?;
            // The header names the cluster.
            let (_, keys) = answer.split_once("\"kvs\"").context("an answer has keys")?;
            seen.push(format!("revision {revision}: {keys}"));
        }
        // To the end of ASCII: `--from-key` is not known to every version.
        let watch = format!("watch a ~ --prev-kv --rev={}", REVISIONS.start());
        seen.push(self.ask_until(&watch, Stop::AtOutput("end\nover\n"))?);
        let time = self.ask(&format!("lease timetolive {lease} --keys"))?;
        let (_, keys) = time.split_once("attached").context("the lease is there")?;
        seen.push(format!("lease: {keys}"));
        Ok(seen)
    }

    fn hash(&self, revision: u32) -> anyhow::Result<String> {
        let answer = self.ask(&format!("endpoint hashkv --rev={revision}"))?;
        Ok(answer.split(", ").nth(1).context("an answer has a hash")?.trim().to_owned())
    }

    fn check(&self, synod: &Program, directory: &Path) -> Result<(), String> {
        let mut check = Command::new(&synod.path);
        check.args(["move", "check", "--endpoints", &self.0.endpoints()[0], "--directory"]).arg(directory);
        command::output(&mut check).map(drop).map_err(|error| format!("{error:#}"))
    }

    fn save(&self, file: &Path) -> anyhow::Result<()> {
        self.ask(&format!("snapshot save {}", file.display())).map(drop)
    }
}

fn same(expected: &[String], found: &[String]) -> Result<(), String> {
    let difference = expected.iter().zip(found).find(|(expected, found)| expected != found);
    difference.map_or(Ok(()), |(expected, found)| Err(format!("expected {expected:?},\nfound    {found:?}")))
}

/// Runs a `snapshot` command that needs no server.
fn snapshot(tool: &Path, action: &str, file: &Path, flags: &[&str]) -> anyhow::Result<()> {
    let mut tool = Command::new(tool);
    command::output(tool.args(["snapshot", action]).arg(file).args(flags).env("ETCDCTL_API", "3")).map(drop)
}
