//! Notifies the service manager of the process's state, as etcd does: `sd_notify(3)`.
//!
//! systemd starts a unit of `Type=notify` with `NOTIFY_SOCKET` set, and waits for [`READY`].

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// The process serves clients.
pub const READY: &str = "READY=1";
/// The process is stopping.
pub(crate) const STOPPING: &str = "STOPPING=1";
/// The process is healthy. If the service manager expects this (`WatchdogSec=`) and does not
/// receive it, it restarts the service.
pub(crate) const ALIVE: &str = "WATCHDOG=1";

/// The service manager's socket. An abstract name begins with `@`.
const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";
/// A service manager that does not read must not block the process.
const PATIENCE: Duration = Duration::from_secs(1);

/// Sends a state to the service manager, if there is one.
pub fn tell(state: &str) {
    let Some(socket) = std::env::var_os(SOCKET_VARIABLE).filter(|socket| !socket.is_empty()) else { return };
    if let Err(error) = send(&socket, state) {
        tracing::warn!(%error, socket = %socket.display(), state, "cannot notify the service manager");
    }
}

/// Sets the line that `systemctl status` shows; an empty one removes it.
pub fn status(line: &str) {
    tell(&format!("STATUS={line}"));
}

/// Requests that the service manager waits at least this much longer for [`READY`].
pub(crate) fn extend_timeout(time: Duration) {
    tell(&format!("EXTEND_TIMEOUT_USEC={}", time.as_micros()));
}

/// The interval for [`ALIVE`], if the service manager expects it from this process.
pub(crate) fn alive_interval() -> Option<Duration> {
    let number = |name| std::env::var(name).ok().and_then(|value| value.parse::<u64>().ok());
    let is_for_us = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    // sd_watchdog_enabled(3) recommends half of the timeout.
    number("WATCHDOG_USEC")
        .filter(|time| is_for_us && *time > 0)
        .map(|time| Duration::from_micros(time.div_ceil(2)))
}

fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => without_file(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(PATIENCE))?;
    sender.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(target_os = "linux")]
fn without_file(name: &[u8]) -> io::Result<SocketAddr> {
    <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)
}

#[cfg(not(target_os = "linux"))]
fn without_file(_: &[u8]) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_with_a_file_and_one_without_are_told() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("notify");
        let name = format!("@synod-test-{}", std::process::id());
        let listeners = [
            (path.as_os_str(), SocketAddr::from_pathname(&path)),
            (name.as_ref(), without_file(&name.as_bytes()[1..])),
        ];
        for (socket, address) in listeners {
            let listener = UnixDatagram::bind_addr(&address.expect("an address")).expect("it is free");
            listener.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
            send(socket, READY).expect("somebody listens");
            let mut told = [0; 99];
            let bytes = listener.recv(&mut told).expect("it was told");
            assert_eq!(&told[..bytes], READY.as_bytes());
        }
    }

    #[test]
    fn nobody_listening_is_an_error_and_no_end() {
        send("@synod-nobody".as_ref(), READY).expect_err("nobody listens there");
        send("/nonexistent/notify".as_ref(), READY).expect_err("nor there");
    }
}
