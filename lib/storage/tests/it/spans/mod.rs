//! Stores that hold changing spans of a divided keyspace, compared with one store that has it all.

mod copies;
mod model;
mod operations;
mod parts;
mod sizes;
