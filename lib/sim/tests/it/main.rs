//! The tests of `synod-sim`, as one program that is linked once.

mod agreement;
mod encoding;
mod exploring;
mod faults;
mod forgetting;
mod hunts;
mod interventions;
mod ledger;
mod pictures;
mod trace_example;
mod verdicts;
