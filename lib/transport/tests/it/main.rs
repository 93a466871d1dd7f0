//! Links between nodes and the rules for certificates, on real sockets.

mod certificates;
mod common;
mod greetings;
mod lanes;
mod links;
mod panics;
mod strangers;
mod tls;
