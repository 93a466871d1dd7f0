//! The time of a call to another process: over shared memory, a Unix socket, TCP and tonic.
//!
//! Every call is an echo, with its arguments and its results marshalled. docs/build/local-calls.md
//! explains the table.

#[cfg(target_os = "linux")]
mod peers;
#[cfg(target_os = "linux")]
mod table;

#[cfg(target_os = "linux")]
fn main() -> peers::Outcome<()> {
    // Until it has freed a large block, glibc shrinks the heap whenever 128 KiB are free at its
    // end. Large calls would then measure page faults.
    drop(std::hint::black_box(vec![0_u8; 16 << 20]));
    match &std::env::args().collect::<Vec<_>>()[1..] {
        [role, directory] if role == "serve" => peers::serve(directory.as_ref()),
        _ => table::print(),
    }
}

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("this benchmark needs Linux");
}
