//! The tests of `synod-lab`, as one program that is linked once.

mod campaign;
mod catalogue;
mod data_flow;
mod essays;
mod exports;
mod figures;
mod histories;
mod long_runs;
mod moving;
mod names;
mod planted;
mod released;
mod scenes;
mod shrinking;
mod sizes;
mod standalone;
mod stories;
mod template;
mod traces;
mod units;
mod variants;
mod verdicts;

/// The program's allocator. These tests spend much of their time in it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
