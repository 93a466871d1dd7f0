//! The API's messages and stubs, from the crate `synod-api`.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, MethodDescriptor};
use synod_api::{DESCRIPTORS, RpcMethod};
pub use synod_api::{
    authpb, etcdserverpb, health, inspect, moving, mvccpb, observers, shards, summary, v3electionpb, v3lockpb,
};
pub(crate) use synod_api::{backup, load, scrub};

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("the generator wrote valid descriptors"));

/// The types of a method's messages.
pub(crate) fn descriptor(method: RpcMethod) -> MethodDescriptor {
    let (service, name) = method.names();
    let found = POOL
        .get_service_by_name(service)
        .and_then(|service| service.methods().find(|found| found.name() == name));
    found.expect("the table of methods and the descriptors have one source")
}
