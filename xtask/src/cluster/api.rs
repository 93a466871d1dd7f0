//! The API's messages and clients.

pub use synod_api::{authpb, etcdserverpb, mvccpb};
