//! Transactions: textbook histories by name, and the checker against brute force.

mod generated;
mod golden;
mod names;
mod random;
mod written;
