//! The routes of `synod lab serve` as a WebAssembly module, for the static site
//! (`docs/teach/site.md`). `lib/web/pages/local/worker.js` is the other side of these functions.

#![cfg(target_family = "wasm")]
#![allow(unsafe_code)]

use std::sync::LazyLock;
use std::time::Duration;

use synod_web::{Request, Site, worker};

#[link(wasm_import_module = "worker")]
unsafe extern "C" {
    /// A monotonic clock, in milliseconds.
    safe fn now() -> f64;
    /// Copies the head of the request (part 0) or its body (part 1) into the memory.
    fn read(part: u32, into: *mut u8);
    /// Takes a part of the response. It only reads the memory, and checks its bounds.
    safe fn post(bytes: *const u8, length: usize);
    /// Takes the message of a panic that ends the module, likewise.
    safe fn complain(bytes: *const u8, length: usize);
    /// Calls [`perform`] with its argument, and returns false if that ends in a trap.
    safe fn attempt(act: *mut ()) -> bool;
}

static SITE: LazyLock<Site> = LazyLock::new(|| {
    std::panic::set_hook(Box::new(|panic| {
        let message = panic.payload_as_str().unwrap_or("no message");
        complain(message.as_ptr(), message.len());
    }));
    // A trap leaves the stack pointer where it was; this closure's own frame restores it. A trap
    // also skips every destructor, which is safe only because the run then ends.
    synod_sim::catch_traps_with(|mut act| attempt((&raw mut act).cast()));
    worker::connect(|| Duration::from_secs_f64(now() / 1e3), |bytes| post(bytes.as_ptr(), bytes.len()));
    synod_check_pages::mount(synod_lab_pages::mount(Site::new()))
});

/// Answers a request, whose head is a line such as `GET /api/laboratory`.
///
/// # Safety
/// The arguments are the lengths of the parts that `read` copies.
#[unsafe(no_mangle)]
unsafe extern "C" fn answer(head_bytes: usize, body_bytes: usize) {
    let site = &*SITE;
    let [head, body] = [(0, head_bytes), (1, body_bytes)].map(|(part, length)| {
        let mut bytes = vec![0; length];
        // SAFETY: the vector is as long as the part.
        unsafe { read(part, bytes.as_mut_ptr()) };
        bytes
    });
    let head = String::from_utf8_lossy(&head);
    let (method, target) = head.split_once(' ').expect("a head has a method and a target");
    let request = Request::new(method.parse().expect("the pages use known methods"), target);
    worker::answer(site, Request { body: body.into(), ..request });
}

/// Runs the closure that was passed to `attempt`.
///
/// # Safety
/// Only `attempt` calls this, with its own argument.
#[unsafe(no_mangle)]
unsafe extern "C" fn perform(act: *mut ()) {
    // SAFETY: the caller of `attempt` keeps the closure, and does not use it meanwhile.
    unsafe { (*act.cast::<&mut dyn FnMut()>())() }
}
