//! The program's allocator, and its one setting.

use std::ffi::c_long;

use libmimalloc_sys::{mi_option_get, mi_option_purge_delay, mi_option_set_default};

/// Servers allocate many small objects on one thread and free them on another, which is slow with
/// the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// mimalloc's default. Any other value was set by the user.
const STOCK_PURGE_DELAY_MS: c_long = 1_000;
/// A busy member frees a memtable and a part of its log every few seconds. With the default, these
/// stay resident while their successors grow, which adds 10 to 20 MB to the peak.
const PURGE_DELAY_MS: c_long = 100;

/// Makes the allocator return free memory to the system sooner, unless `MIMALLOC_PURGE_DELAY` is
/// set. Call this before any thread starts.
#[allow(unsafe_code)]
pub fn shorten_purge_delay() {
    // SAFETY: The calls take no pointers, check the option's number, and access one integer. The
    // program has no other thread yet that could read it.
    unsafe {
        if mi_option_get(mi_option_purge_delay) == STOCK_PURGE_DELAY_MS {
            mi_option_set_default(mi_option_purge_delay, PURGE_DELAY_MS);
        }
    }
}
