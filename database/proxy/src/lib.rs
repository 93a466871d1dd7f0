//! The proxies of the program `synod`: [`gateway`] for TCP and [`grpc_proxy`] for gRPC. This crate
//! only serves that program, and offers no API.

mod forwarding;
pub mod gateway;
pub mod grpc_proxy;
