//! A group of the available store, with one process for each node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_cli_support::Failure;

use super::network::{Network, Place};
use super::process::{PATIENCE, Process, wait_for};
use crate::client::Client;
use crate::protocol::Status;

pub struct Group {
    directory: PathBuf,
    /// By id, from 1. It includes the nodes that do not run.
    nodes: BTreeMap<u64, Node>,
}

#[derive(Default)]
struct Node {
    http: Place,
    peers: Place,
    /// The flags that lead it to its relays.
    routes: String,
    process: Option<Process>,
}

impl Group {
    /// Starts `members` nodes, and prepares one more. With a network, they talk through its relays.
    pub async fn start(directory: &Path, members: u64, network: Option<&Network>) -> Result<Group, Failure> {
        let mut nodes: BTreeMap<_, _> = (1..=members + 1).map(|id| (id, Node::default())).collect();
        let targets: Vec<(u64, Place)> = nodes.iter().map(|(id, node)| (*id, node.peers.clone())).collect();
        if let Some(network) = network {
            for (from, node) in &mut nodes {
                for (to, target) in targets.iter().filter(|(to, _)| to != from) {
                    let relay = network.relay(Some((*from, *to)), target.clone()).await?;
                    node.routes += &format!(" --peer n{to}={relay}");
                }
            }
        }
        let mut group = Group { directory: directory.to_owned(), nodes };
        for id in 1..=members {
            group.run(id, (id > 1).then_some(1)).await?;
        }
        group.wait_for_rest(PATIENCE).await?;
        Ok(group)
    }

    /// Starts a node, which joins through `seed` if it has one, and waits until it is ready.
    pub async fn run(&mut self, id: u64, seed: Option<u64>) -> Result<(), Failure> {
        let join = seed.and_then(|seed| *self.place(seed).borrow()).map(|at| format!("--join {at}"));
        let node = self.nodes.get_mut(&id).expect("the node was prepared");
        let (join, routes) = (join.unwrap_or_default(), &node.routes);
        let arguments =
            format!("available serve --id n{id} --data data/n{id} --listen 127.0.0.1:0 {join} {routes}");
        let process = node.process.insert(Process::start(&self.directory, &format!("n{id}"), &arguments)?);
        let line = process.wait_for_line("listens", PATIENCE).await?;
        let mut addresses = line.split_whitespace().filter_map(|word| word.parse().ok());
        node.http.send_replace(addresses.next());
        node.peers.send_replace(addresses.next());
        process.wait_for_line(&format!("n{id} is "), PATIENCE).await.map(drop)
    }

    /// With SIGKILL. It fails if the process has ended before.
    pub fn kill(&mut self, id: u64) -> Result<(), Failure> {
        let node = self.nodes.get_mut(&id).expect("the node was prepared");
        node.http.send_replace(None);
        node.peers.send_replace(None);
        node.process.take().map_or(Ok(()), |mut process| process.check_alive())
    }

    pub fn running(&self) -> Vec<u64> {
        self.nodes.iter().filter(|(_, node)| node.process.is_some()).map(|(id, _)| *id).collect()
    }

    pub fn process(&self, id: u64) -> &Process {
        self.nodes[&id].process.as_ref().expect("the node runs")
    }

    /// The HTTP address of a node.
    pub fn place(&self, id: u64) -> Place {
        self.nodes[&id].http.clone()
    }

    pub fn client(&self, id: u64) -> Client {
        Client::new(self.place(id).borrow().expect("the node runs"))
    }

    pub fn check_alive(&mut self) -> Result<(), Failure> {
        self.nodes.values_mut().filter_map(|node| node.process.as_mut()).try_for_each(Process::check_alive)
    }

    /// Waits until the nodes that run are the members, and no keys are on their way.
    pub async fn wait_for_rest(&mut self, limit: Duration) -> Result<Vec<Status>, Failure> {
        wait_for("the group to come to rest", limit, async || {
            self.check_alive()?;
            let (running, mut statuses) = (self.running(), Vec::new());
            for id in &running {
                match self.client(*id).status().await {
                    Ok(status) if status.is_at_rest(running.len()) => statuses.push(status),
                    _ => return Ok(None),
                }
            }
            Ok(Some(statuses))
        })
        .await
    }
}
