//! Cristian's and the Berkeley algorithm, tested from outside: readable scripts over clocks that
//! are wrong.

mod berkeley;
mod cristian;
mod times;
