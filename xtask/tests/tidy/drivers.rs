//! Only the runner in `lib/machine` collects effects and decides when they leave. A driver with
//! a sink of its own would have its own copy of that rule, which the simulator does not test.

use crate::source::{Finding, Source};

/// The names that a driver needs in order to bypass the runner.
const SINKS: &[&str] = &["Buffer", "Sink", "Effects::new"];

/// Finds sinks of effects outside the crate `machine`. Tests may step a machine into a buffer.
pub fn own_sinks(source: &Source) -> Vec<Finding> {
    if source.path.starts_with("lib/machine/") || !source.code.contains("synod_machine") {
        return Vec::new();
    }
    let uses = SINKS.iter().flat_map(|name| source.words(name)).filter(|at| !source.is_test(*at));
    uses.map(|at| source.finding(at, "step the machine with synod_machine::Runner")).collect()
}

#[test]
fn a_driver_with_its_own_buffer_is_found() {
    let text = "fn drive() { synod_machine::Buffer::new(choices, next); }";
    assert_eq!(own_sinks(&Source::new("lib/sim/src/a.rs", text)).len(), 1);
    assert_eq!(own_sinks(&Source::new("lib/sim/tests/a.rs", text)), []);
}
