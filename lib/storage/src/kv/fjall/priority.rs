//! Lowers the priority of background threads, which no client waits for, so that those that serve
//! clients get the cores.

/// Nice value of the threads that flush and merge. When the cores are busy, threads that serve
/// clients get three times as much time. With a much higher value, a member under full load would
/// flush more slowly than it writes, and writers would have to wait.
#[cfg(target_os = "linux")]
const NICE: i32 = 5;

/// Lowers the priority of the calling thread, and of the threads that it starts from now on.
pub fn lower_priority() {
    // On other systems than Linux this would concern the whole process. If it is not permitted, the
    // priority stays as it is.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::setpriority_process(None, NICE);
}
