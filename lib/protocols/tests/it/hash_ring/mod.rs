//! The hash ring against its invariants, its formulas, and a script.

mod bounded;
mod figure;
mod rings;
