//! The server's integration tests, as one program: it is compiled and linked once.

mod cluster;
mod edge;
mod released;
