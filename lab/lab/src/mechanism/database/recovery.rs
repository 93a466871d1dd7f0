//! [`Recovery`]: checks that the cluster works again after the faults.

use std::time::Duration;

use bytes::Bytes;
use synod_database::change::Change;
use synod_database::node::Command;
use synod_database::{Consistency, Query, raft};
use synod_machine::NodeId;
use synod_storage::mvcc::{KeyRange, Operation, PutRequest, RangeRequest};

use super::clients::ClientPool;
use super::driver::Driver;
use super::nodes::Nodes;
use super::oracle::Oracle;
use super::rot_orders::is_sound;
use super::shards::copies;
use super::watchers::Watchers;

/// The phase after the faults.
pub struct Recovery {
    /// The members at the beginning.
    pub founders: raft::Configuration,
    /// The nodes that the world has restarted.
    pub up: Vec<NodeId>,
    /// The restarted nodes that are running members of the present cluster.
    pub survivors: Vec<NodeId>,
    /// The time by which progress is required.
    pub ends: Duration,
    /// The condition that failed at the last check.
    pub obstacle: String,
}

/// The operations that must succeed at every survivor: a put and a linearizable read.
pub fn probes(node: NodeId) -> Vec<Command> {
    let key = Bytes::from(format!("recovered/{node}"));
    let put = PutRequest { key: key.clone(), value: Bytes::from_static(b"yes"), ..PutRequest::default() };
    let range = RangeRequest { range: KeyRange::key(key), ..RangeRequest::default() };
    vec![
        Command::Propose(Change::Store(Operation::Put(put))),
        Command::Read { query: Query::Range(range), consistency: Consistency::Linearizable },
    ]
}

impl Recovery {
    /// Checks for progress. The error says what is missing.
    pub fn missing(
        &mut self,
        view: &dyn Nodes,
        driver: &Driver,
        pool: &ClientPool,
        oracle: &Oracle,
        watchers: &mut Watchers,
    ) -> Result<(), String> {
        self.find_members(view, driver, oracle)?;
        let mut replicas = self.survivors.iter().filter_map(|node| view.replica(*node));
        if let Some(replica) = replicas.find(|replica| !is_sound(replica)) {
            return Err(format!("{} is not repaired: {:?}", replica.node(), replica.damage()));
        }
        oracle.shard_map().map_or(Ok(()), |map| copies::are_complete(map, view, &self.survivors))?;
        if !pool.probes_done(&self.survivors) {
            return Err("not every survivor has answered a write and a read".to_owned());
        }
        let truth = oracle.view(oracle.applied()).ok_or("the oracle has lost its newest view")?;
        let leases = truth.leases().map_err(|error| error.to_string())?;
        if !leases.is_empty() {
            return Err(format!("the leases {leases:?} have not ended"));
        }
        for node in &self.survivors {
            let applied = view.replica(*node).map(|replica| replica.view().applied_index());
            if applied != Some(oracle.applied()) {
                return Err(format!("{node} has applied {applied:?} of {} entries", oracle.applied()));
            }
        }
        watchers.caught_up(oracle, oracle.revision())
    }

    /// Finds the members by the newest replicas. Consensus must have the same ones.
    fn find_members(&mut self, view: &dyn Nodes, driver: &Driver, oracle: &Oracle) -> Result<(), String> {
        let up = || self.up.iter().copied().filter(|node| driver.is_current(*node));
        let replicas = up().filter_map(|node| view.replica(node));
        let newest = replicas.max_by_key(|replica| replica.view().applied_index());
        if newest.is_none_or(|replica| replica.view().applied_index() < oracle.applied()) {
            let damaged = up().filter_map(|node| view.replica(node)).filter(|replica| replica.is_damaged());
            let reports = damaged.map(|replica| format!("; {} has {:?}", replica.node(), replica.damage()));
            return Err(format!("no survivor has applied all entries{}", String::from_iter(reports)));
        }
        let list = newest.and_then(|replica| replica.member_list());
        let expected = list.map_or_else(|| self.founders.clone(), |list| list.configuration());
        self.survivors = up().filter(|node| expected.members().any(|member| member == *node)).collect();
        list.map_or(Ok(()), |list| driver.has_given_out_votes(list, &self.survivors))?;
        for node in &self.survivors {
            let found = view.node(*node).map(|group| group.raft().configuration());
            if found != Some(&expected) {
                return Err(format!("consensus at {node} has {found:?}, and the members are {expected:?}"));
            }
        }
        Ok(())
    }
}
