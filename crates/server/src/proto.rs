//! The API's messages and stubs, from the crate `synod-api`.

pub use synod_api::{authpb, etcdserverpb, health, mvccpb, v3electionpb, v3lockpb};
