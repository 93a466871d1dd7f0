//! Calls between real processes, and what each side does when the other fails.

#![cfg(target_os = "linux")]

mod binding;
mod calls;
mod failures;
mod nonsense;
mod processes;
