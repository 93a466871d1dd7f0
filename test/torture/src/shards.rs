//! The shards of a cluster, which are listed and changed with `synod shard`, as an operator does.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use synod_test_cluster::Program;
use synod_test_cluster::command::checked;
use tokio::process::Command;

use crate::journal::Shared;

/// The number of replicas of each shard.
pub const COPIES: usize = 3;
/// How long a command may take that does not wait for copies, and one that does.
const COMMAND_MAX: Duration = Duration::from_secs(10);
const COPYING_MAX: Duration = Duration::from_secs(300);

/// Runs the commands, through each member in turn.
#[derive(Clone, Debug)]
pub struct Shards {
    program: PathBuf,
    shared: Shared,
    commands: Arc<AtomicUsize>,
}

/// The output of `synod shard list`.
#[derive(Clone, Debug)]
pub struct ShardList {
    pub is_divided: bool,
    /// In the order of their keys.
    pub shards: Vec<Shard>,
    /// The names of all members.
    pub members: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct Shard {
    /// The first key.
    pub start: Vec<u8>,
    /// The names of the members that hold it, sorted.
    pub replicas: Vec<String>,
    /// The names of the members that shall hold it, sorted.
    pub target: Vec<String>,
}

impl Shards {
    pub fn new(program: &Program, shared: Shared) -> Self {
        Self { program: program.path.clone(), shared, commands: Arc::default() }
    }

    pub async fn list(&self) -> anyhow::Result<ShardList> {
        let text = self.run("list -w json", COMMAND_MAX).await?;
        ShardList::parse(&text).with_context(|| format!("expected a list of shards, found {text}"))
    }

    /// Begins a change, such as `merge 2`.
    pub async fn change(&self, arguments: &str) -> anyhow::Result<()> {
        self.run(&format!("{arguments} --yes --no-wait"), COMMAND_MAX).await.map(drop)
    }

    /// Sets the mode of the planner.
    pub async fn set_auto(&self, mode: &str) -> anyhow::Result<()> {
        self.run(&format!("auto {mode}"), COMMAND_MAX).await.map(drop)
    }

    /// Leaves all shards to the planner.
    pub async fn unpin(&self) -> anyhow::Result<()> {
        self.run("unpin --all", COMMAND_MAX).await.map(drop)
    }

    /// Makes a change, and waits until all copies are made.
    pub async fn change_and_wait(&self, arguments: &str) -> anyhow::Result<()> {
        self.run(&format!("{arguments} --yes"), COPYING_MAX).await.map(drop)
    }

    async fn run(&self, arguments: &str, limit: Duration) -> anyhow::Result<String> {
        let endpoints = self.shared.endpoints();
        let endpoint = &endpoints[self.commands.fetch_add(1, Ordering::Relaxed) % endpoints.len()];
        let mut command = Command::new(&self.program);
        command.arg("shard").args(arguments.split_whitespace()).args(["--endpoints", endpoint]);
        command.args(self.shared.login().map(|login| format!("--user={}:{}", login.name, login.password)));
        let output = tokio::time::timeout(limit, command.kill_on_drop(true).output()).await;
        checked(command.as_std(), output.unwrap_or_else(|late| Err(late.into())))
    }
}

impl ShardList {
    pub fn parse(text: &str) -> Option<Self> {
        let name = |name: &Value| name.as_str().map(str::to_owned);
        let names = |names: &Value| {
            let mut names: Vec<String> = names.as_array()?.iter().map(name).collect::<Option<_>>()?;
            names.sort();
            Some(names)
        };
        let shard = |shard: &Value| {
            let start = BASE64_STANDARD.decode(shard["start"].as_str()?).ok()?;
            Some(Shard { start, replicas: names(&shard["replicas"])?, target: names(&shard["target"])? })
        };
        let list: Value = serde_json::from_str(text).ok()?;
        Some(Self {
            is_divided: list["divided"].as_bool()?,
            shards: list["shards"].as_array()?.iter().map(shard).collect::<Option<_>>()?,
            members: list["members"].as_array()?.iter().filter_map(|member| name(&member["name"])).collect(),
        })
    }

    /// The shard of a key.
    pub fn shard_of(&self, key: &str) -> &Shard {
        &self.shards[self.shards.partition_point(|shard| shard.start[..] <= *key.as_bytes()) - 1]
    }

    /// Whether the keyspace is divided, and every shard shall have its copies at present members.
    pub fn is_planned(&self) -> bool {
        let is_member = |name| self.members.contains(name);
        self.is_divided
            && self
                .shards
                .iter()
                .all(|shard| shard.target.len() == COPIES && shard.target.iter().all(is_member))
    }

    /// Whether every shard has those copies, and no others.
    pub fn is_settled(&self) -> bool {
        self.is_planned() && self.shards.iter().all(|shard| shard.replicas == shard.target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_settled_when_present_members_hold_all_copies() {
        let list = |replicas: &str, last_member: &str| {
            let text = format!(
                r#"{{"divided":true,"members":[{{"name":"a"}},{{"name":"b"}},{{"name":"{last_member}"}}],"shards":[
                {{"start":"","replicas":["c","a","b"],"target":["a","b","c"]}},
                {{"start":"aw==","replicas":[{replicas}],"target":["a","b","c"]}}]}}"#
            );
            ShardList::parse(&text).unwrap()
        };
        let (all, two) = (r#""a","b","c""#, r#""a","b""#);
        assert!(list(all, "c").is_settled());
        assert!(list(two, "c").is_planned() && !list(two, "c").is_settled());
        assert!(!list(all, "d").is_planned(), "c was removed");
        assert_eq!(["j", "k"].map(|key| list(two, "c").shard_of(key).replicas.len()), [3, 2]);
    }
}
