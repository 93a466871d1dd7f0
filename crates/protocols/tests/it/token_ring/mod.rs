//! The token ring: golden scripts, and losses, copies and crashes at any moment.

mod chance;
mod scripts;
