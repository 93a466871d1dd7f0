//! Shared memory: golden scripts of what tells its levels apart, and the costs of each.

mod costs;
mod scripts;
