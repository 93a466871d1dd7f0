//! The API's messages and stubs, from the crate `synod-api`.

pub use synod_api::{
    authpb, etcdserverpb, health, inspect, moving, mvccpb, observers, shards, summary, v3electionpb, v3lockpb,
};
