//! The tests of `synod-check`, as one program.

mod corrupted_histories;
mod cross_check;
mod etcd_contradictions;
mod etcd_properties;
mod etcd_skips;
mod examples;
mod formats;
mod golden;
mod informal_histories;
mod judge;
mod large_input;
mod objects;
mod other_checkers;
mod random_objects;
mod read_write_cross_check;
mod read_write_models;
mod support;
mod third_party_histories;
mod time_limits;
mod transactions;
mod views;

/// The program's allocator. These tests spend much of their time in it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
