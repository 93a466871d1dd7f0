//! Programs that were written for the released trait `Backend`.

#![allow(deprecated)]

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_database::auth::{AuthChange, AuthError};
use synod_server::api::errors;
use synod_server::backend::shard_map::ShardError;
use synod_server::backend::*;
use synod_server::http::{self, Listener, Options};
use synod_server::proto::etcdserverpb as pb;
use synod_server::proto::summary::{SummaryClient, SummaryRequest};
use synod_storage::mvcc::{
    KeyRange, KeyValue, LeaseId, Operation, Outcome, PutResponse, RangeRequest, RangeResponse, Revision,
    TxnRequest, TxnResponse,
};
use tokio::sync::mpsc;
use tonic::Code;
use tonic::transport::Endpoint;

use crate::cluster::shards::APART;
use crate::cluster::support::{Cluster, Kv, get, ok, put, soon};

/// A backend with one value for all keys.
#[derive(Default)]
struct Register {
    value: Mutex<Bytes>,
    roles: Mutex<Vec<String>>,
}

/// Defines methods that find no leader.
macro_rules! leaderless {
    ($($name:ident($($type:ty),*) -> $value:ty;)*) => {
        $(async fn $name(&self $(, _: $type)*) -> Result<$value, BackendError> {
            Err(BackendError::NoLeader)
        })*
    };
}

impl Backend for Register {
    fn identity(&self) -> Identity {
        Identity { cluster_id: 7, member_id: 8 }
    }

    fn position(&self) -> Position {
        Position { revision: 1, term: 1, leader: Some(8), is_learner: false }
    }

    async fn propose(&self, operation: Operation) -> Result<Applied, BackendError> {
        let Operation::Put(put) = operation else {
            return Err(AuthError::Shards(ShardError::TooFewReplicas { in_touch: 1, replicas: 3 }).into());
        };
        *self.value.lock().unwrap() = put.value;
        Ok(Applied { revision: 2, outcome: Outcome::Put(PutResponse::default()) })
    }

    async fn range(&self, _: RangeRequest, _: Consistency) -> Result<Read<RangeResponse>, BackendError> {
        let kvs = vec![KeyValue { value: self.value.lock().unwrap().clone(), ..KeyValue::default() }];
        Ok(Read { revision: 2, response: RangeResponse { kvs, more: false, count: 1 } })
    }

    async fn change_users(&self, change: AuthChange) -> Result<(), BackendError> {
        let AuthChange::AddRole(role) = change else { return Err(AuthError::Denied.into()) };
        self.roles.lock().unwrap().push(role);
        Ok(())
    }

    fn copy(&self) -> Result<mpsc::Receiver<Result<Bytes, BackendError>>, BackendError> {
        let (sender, pieces) = mpsc::channel(2);
        sender.try_send(Ok(self.value.lock().unwrap().clone())).unwrap();
        sender.try_send(Err(BackendError::Corrupt)).unwrap();
        Ok(pieces)
    }

    fn watch_stream(&self) -> WatchStream {
        unreachable!("the test opens no watch")
    }

    leaderless! {
        frozen(Consistency) -> Box<dyn Frozen>;
        read_txn(TxnRequest, Consistency) -> Read<TxnResponse>;
        compaction_finished(Revision) -> ();
        lease_keep_alive(LeaseId) -> Option<i64>;
        lease_time_to_live(LeaseId, bool) -> Option<LeaseTimeToLive>;
        leases() -> Vec<LeaseId>;
        members(Consistency) -> Vec<Member>;
        status() -> Status;
        hash() -> Read<u32>;
        hash_kv(Revision) -> HashKv;
    }
}

#[tokio::test]
async fn a_backend_of_a_user_is_served() {
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap(), None).unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", listener.address().unwrap())).unwrap();
    let (register, shutdown) = (Arc::new(Register::default()), std::future::pending());
    tokio::spawn(http::serve(
        vec![listener],
        Arc::clone(&register),
        Arc::default(),
        Options::default(),
        shutdown,
    ));
    let channel = soon(endpoint.connect()).await.unwrap();

    let mut kv = Kv::new(channel.clone());
    assert_eq!(ok(kv.put(put("k", "v"))).await.header.unwrap().member_id, 8);
    assert_eq!(ok(kv.range(get("k"))).await.kvs[0].value, "v");
    let delete = pb::DeleteRangeRequest { key: "k".into(), ..Default::default() };
    let refused = soon(kv.delete_range(delete)).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(refused.message().starts_with("synod: 1 of 3 replicas"), "{refused}");

    let mut auth = pb::auth_client::AuthClient::new(channel.clone());
    ok(auth.role_add(pb::AuthRoleAddRequest { name: "reader".to_owned() })).await;
    assert_eq!(*register.roles.lock().unwrap(), ["reader"]);

    let mut maintenance = pb::maintenance_client::MaintenanceClient::new(channel);
    let copied = async {
        let mut pieces = maintenance.snapshot(pb::SnapshotRequest {}).await?.into_inner();
        while pieces.message().await?.is_some() {}
        Ok::<_, tonic::Status>(())
    };
    assert_eq!(soon(copied).await.unwrap_err().message(), errors::CORRUPT.text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_reports_errors_of_shards_as_those_of_authentication() {
    let cluster = Cluster::start(3).await;
    cluster.divide(APART).await;
    let refused = soon(cluster.running(0).backend().cut_keys(KeyRange::all().span(), 2)).await;
    assert_eq!(refused, Err(BackendError::Auth(AuthError::Shards(ShardError::NotHeld))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_copied_outside_a_runtime() {
    let cluster = Cluster::start(1).await;
    cluster.leader().await;
    cluster.put(0, "k", "a value to copy").await;
    let backend = cluster.running(0).backend();
    let copying = std::thread::spawn(move || {
        let mut pieces = backend.copy().unwrap();
        std::iter::from_fn(|| pieces.blocking_recv()).flat_map(Result::unwrap).collect::<Vec<u8>>()
    });
    let copy = tokio::task::block_in_place(|| copying.join().unwrap());
    assert!(copy.starts_with(b"synod snapshot 1\n"));
    assert_eq!(copy.len() % 512, 32, "it ends with its digest");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_released_stubs_read_a_status() {
    let cluster = Cluster::start(1).await;
    ok(cluster.kv(0).await.put(put("k", "v"))).await;
    let mut maintenance = pb::maintenance_client::MaintenanceClient::new(cluster.channel(0).await);
    let status: pb::StatusResponse = ok(maintenance.status(pb::StatusRequest {})).await;
    assert_eq!(status.leader, status.header.unwrap().member_id);
    let summary = ok(SummaryClient::new(cluster.channel(0).await).summary(SummaryRequest::WANTED)).await;
    assert_eq!(summary.status.unwrap().leader, status.leader);
}
