//! The program's allocator, and its settings.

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

/// Allows transparent huge pages again, unless `MIMALLOC_ALLOW_THP` is set.
///
/// mimalloc is built not to ask for them, and then also forbids them to the whole process. But the
/// log's buffers need them, and the command under `synod lock` would inherit the ban.
pub fn allow_huge_pages_elsewhere() {
    #[cfg(target_os = "linux")]
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_none() {
        // Without huge pages, writes are only slower.
        let _ = rustix::thread::disable_transparent_huge_pages(false);
    }
}
