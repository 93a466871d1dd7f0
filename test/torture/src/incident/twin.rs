//! Reads the disks of a divided keyspace.
//!
//! No directory has all keys, and none serves without a majority. So copies of all are started as a
//! *twin* of the cluster. They know each other by the addresses of the originals, which they must
//! never reach, so the twin has a network of its own. What a member has set aside is not read.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use synod_test_cluster::command::{output, words};
use synod_test_cluster::{Cluster, POLL, Process};
use tokio::process::Command;
use tokio::time::sleep;

use super::census::copy_without_reserve;
use super::judges::last_copy::Content;
use super::site::{RETRY, STEP_MAX, Site, run};

/// A twin that does not serve by then lacks a majority with its data.
const SERVE_MAX: Duration = Duration::from_secs(40);
const SAVE: &str = "snapshot save twin.db";
/// Until all members have started, a shard may only seem to be lost.
const SAVE_REST: &str = "snapshot save twin.db --without-lost-shards --allow-incomplete";
/// The process that owns the network prints this once it can be entered.
const NETWORK_READY: &str = "isolated";

/// Fails unless this process may make a network.
pub fn check_possible() -> anyhow::Result<()> {
    output(&mut words("unshare --net ip link set lo up"))
        .context("judging the disks of shards needs root, so the members are asked instead")?;
    Ok(())
}

/// A network with only a loopback interface. It ends with the processes in it.
struct Isolation {
    owner: Process,
}

impl Isolation {
    async fn make(log: &Path) -> anyhow::Result<Self> {
        let script = format!("ip link set lo up && echo {NETWORK_READY} && exec sleep infinity");
        let mut owner = Process::start(&["unshare", "--net", "sh", "-c", &script].map(Into::into), log)?;
        let began = Instant::now();
        loop {
            let said = fs::read_to_string(log)?;
            if said.contains(NETWORK_READY) {
                return Ok(Self { owner });
            }
            ensure!(
                owner.exit_status().is_none() && began.elapsed() < STEP_MAX,
                "the network cannot be created: {said}"
            );
            sleep(POLL).await;
        }
    }

    /// The prefix that runs a command in this network.
    fn wrapper(&self) -> Vec<OsString> {
        vec!["nsenter".into(), format!("--net=/proc/{}/ns/net", self.owner.id()).into()]
    }

    fn inside(&self, outer: &Command, directory: &Path) -> Command {
        let wrapper = self.wrapper();
        let mut command = Command::new(&wrapper[0]);
        command.args(&wrapper[1..]).arg(outer.as_std().get_program()).args(outer.as_std().get_args());
        command.current_dir(directory).stdin(Stdio::null()).kill_on_drop(true).process_group(0);
        command
    }
}

impl Site {
    /// The keys that a crash of all members would leave now. `None` if the twin does not serve.
    pub async fn read_twin(&mut self) -> anyhow::Result<Option<Content>> {
        let scratch = tempfile::tempdir_in(&self.directory)?;
        let network = Isolation::make(&scratch.path().join("network.log")).await?;
        self.pause(&self.cluster.running()).await?;
        let twin = self.copy_cluster(scratch.path());
        self.resume_all()?;
        let mut twin = twin?;
        twin.wrapper = network.wrapper();
        for one in twin.present() {
            twin.start(one)?;
        }
        let is_saved = self.save_twin(&twin, &network, scratch.path()).await?;
        drop(twin);
        // The pause may have caused an election.
        self.rounds.clear();
        if !is_saved {
            return Ok(None);
        }
        self.shared.count("last copy: copies of divided keyspaces read");
        self.read_snapshot(&scratch.path().join("twin.db")).await.map(Some)
    }

    fn copy_cluster(&self, scratch: &Path) -> anyhow::Result<Cluster> {
        let places = self.cluster.members.iter().map(|member| member.place.clone()).collect();
        let mut twin = Cluster::new(&self.cluster.members[0].program, scratch, places);
        twin.flags = self.cluster.flags;
        for (copy, original) in twin.members.iter_mut().zip(&self.cluster.members) {
            copy.origin.clone_from(&original.origin);
            copy.arguments.clone_from(&original.arguments);
            copy.is_member = original.is_member && original.data.join("member").exists();
            if copy.is_member {
                copy_without_reserve(&original.data.join("member"), &copy.data.join("member"))?;
            }
        }
        Ok(twin)
    }

    /// Saves `twin.db` from any member that has caught up. Returns whether one has.
    async fn save_twin(
        &mut self,
        twin: &Cluster,
        network: &Isolation,
        scratch: &Path,
    ) -> anyhow::Result<bool> {
        let began = Instant::now();
        let mut obstacle = "no member becomes ready".to_owned();
        while began.elapsed() < SERVE_MAX {
            sleep(RETRY).await;
            for one in twin.running().into_iter().filter(|&one| twin.members[one].is_ready()) {
                let ask = async |line| run(network.inside(&self.client(line, &[one]), scratch)).await;
                // The list is linearizable and needs no shard, so a lost shard shows as lost keys.
                let mut reply = ask("member list").await?;
                if reply.is_success() {
                    let is_patient = began.elapsed() < SERVE_MAX / 2;
                    let save = if is_patient { SAVE } else { SAVE_REST };
                    reply = ask(save).await?;
                }
                if reply.is_success() {
                    return Ok(true);
                }
                obstacle = reply.errors;
            }
        }
        self.timeline.push(format!("copies of the directories do not serve: {obstacle}"));
        Ok(false)
    }
}
