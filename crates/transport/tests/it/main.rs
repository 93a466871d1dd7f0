//! Links between nodes and the rules for certificates, on real sockets.

mod certificates;
mod common;
mod greetings;
mod links;
mod strangers;
mod tls;
