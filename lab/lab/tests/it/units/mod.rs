//! Unit tests of the laboratory that use its public interface, so that changing them does not
//! recompile the crate.

mod control;
mod disk;
mod exploration;
mod lean_driver;
mod marks;
mod measurement;
mod report;
mod rounds;
mod sample;
mod scenario;
mod settings;
mod suggest;
mod symmetry;
mod trial;
