//! Three-phase commit, tested from outside: readable scripts, worlds with crashes, costs counted.

mod crashes;
mod scripts;
