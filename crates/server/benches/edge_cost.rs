//! Measures the client port: serializable gets, which need no consensus, and puts per second from
//! gRPC clients to one member in the same process, with a connection for each client.
//! `cargo bench -p synod-server --bench edge_cost`.

#[path = "../tests/it/cluster/support.rs"]
#[allow(dead_code, reason = "tests use the rest")]
mod support;

use std::time::{Duration, Instant};

use bytes::Bytes;
use support::Cluster;
use synod_server::proto::etcdserverpb::{PutRequest, RangeRequest};

const TIME: Duration = Duration::from_secs(3);

#[tokio::main]
async fn main() {
    println!("{:>8} {:>12} {:>12}", "clients", "puts/s", "gets/s");
    for clients in [1, 16, 64] {
        let member = Cluster::start(1).await;
        let puts = measure(&member, clients, true).await;
        let gets = measure(&member, clients, false).await;
        println!("{clients:>8} {puts:>12.0} {gets:>12.0}");
    }
}

/// Calls per second.
async fn measure(member: &Cluster, clients: usize, put: bool) -> f64 {
    let mut tasks = Vec::new();
    let begin = Instant::now();
    for client in 0..clients {
        let mut kv = member.kv(0).await;
        tasks.push(tokio::spawn(async move {
            let key = Bytes::from(format!("key{client:04}"));
            let value = Bytes::from(vec![7; 256]);
            let mut calls = 0_u64;
            while begin.elapsed() < TIME {
                let key = key.clone();
                let answer = if put {
                    kv.put(PutRequest { key, value: value.clone(), ..Default::default() }).await.map(drop)
                } else {
                    kv.range(RangeRequest { key, serializable: true, ..Default::default() }).await.map(drop)
                };
                answer.expect("the edge answers");
                calls += 1;
            }
            calls
        }));
    }
    let mut calls = 0;
    for task in tasks {
        calls += task.await.expect("no client fails");
    }
    calls as f64 / begin.elapsed().as_secs_f64()
}
