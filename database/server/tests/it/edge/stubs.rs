//! The table of methods, and the stubs for tonic that are made of it.

use prost_reflect::DescriptorPool;
use synod_api::{DESCRIPTORS, Kind, RpcMethod};
use synod_server::proto::health::health_client::HealthClient;
use synod_server::proto::health::health_server::{Health, HealthServer};
use synod_server::proto::health::{HealthCheckRequest, HealthCheckResponse};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Streaming};

use super::*;

// Guarantee (users): Every method in the `.proto` files has a row, with its access rule, in the
// table of methods.
#[test]
fn the_table_has_the_methods_of_the_protocol_files() {
    let mut described = 0;
    for service in DescriptorPool::decode(DESCRIPTORS).unwrap().services() {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            let kind = RpcMethod::from_path(path.as_bytes()).expect(&path).kind();
            let streams = (method.is_client_streaming(), method.is_server_streaming());
            assert_eq!((kind == Kind::BidiStream, kind != Kind::Unary), streams, "{path}");
            described += 1;
        }
    }
    assert_eq!(RpcMethod::ALL.len(), described);
}

/// A service of another program, whose responses depend on the requests.
struct Echo;

#[tonic::async_trait]
impl Health for Echo {
    type WatchStream = BoxStream<HealthCheckResponse>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        Ok(Response::new(HealthCheckResponse { status: request.get_ref().service.len() as i32 }))
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let response = self.check(request).await?.into_inner();
        Ok(Response::new(Box::pin(tokio_stream::once(Ok(response)))))
    }
}

#[tonic::async_trait]
impl pb::watch_server::Watch for Echo {
    type WatchStream = BoxStream<pb::WatchResponse>;

    async fn watch(
        &self,
        requests: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Ok(Response::new(Box::pin(requests.into_inner().map(|_| Ok(pb::WatchResponse::default())))))
    }
}

#[tokio::test]
async fn a_client_stub_calls_a_server_stub_in_each_kind_of_method() {
    let server = HealthServer::new(Echo).max_decoding_message_size(10);
    let (mut health, request) =
        (HealthClient::new(server.clone()), |bytes| HealthCheckRequest { service: "x".repeat(bytes) });
    assert_eq!(ok(health.check(request(2))).await.status, 2);
    assert_eq!(next(&mut ok(health.watch(request(3))).await).await.status, 3);
    assert_eq!(health.check(request(20)).await.unwrap_err().code(), Code::OutOfRange);
    assert_eq!(
        pb::kv_client::KvClient::new(server).range(get("a")).await.unwrap_err().code(),
        Code::Unimplemented
    );
    let mut watch = WatchClient::new(pb::watch_server::WatchServer::new(Echo));
    let responses = ok(watch.watch(tokio_stream::iter(vec![pb::WatchRequest::default(); 2]))).await;
    assert_eq!(responses.collect::<Result<Vec<_>, _>>().await.unwrap().len(), 2);
}
