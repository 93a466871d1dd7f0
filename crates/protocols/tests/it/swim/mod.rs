//! SWIM and Lifeguard, tested from outside: readable scripts, random worlds.

mod properties;
mod scripts;
