//! Epidemics, tested from outside.

mod epidemic;
mod exchange;
mod merkle;
mod replica;
