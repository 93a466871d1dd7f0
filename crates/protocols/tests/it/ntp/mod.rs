//! NTP, tested from outside: readable scripts over clocks that are wrong and drift.

mod bound;
mod scripts;
mod world;
