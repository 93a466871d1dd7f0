//! The explorer finds every state once, by a shortest path, with any number of threads. Small
//! worlds have all behaviours that they should have, and no others.

mod plain;
mod reduction;
mod symmetry;
mod worlds;
