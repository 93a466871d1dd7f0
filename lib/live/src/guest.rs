//! A process of a live run.

use std::error::Error;
use std::io::{BufReader, Write, stderr, stdin};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::process::exit;
use std::sync::Arc;
use std::time::Duration;

use synod_run::Config;
use synod_sim::Program;
use synod_sim::live::{Guest, Launch};

use crate::channel::{self, Frame, Welcome, read_frame, write_frame};

/// Runs a node of a live run, in a process that [`Processes`](crate::Processes) has started, until
/// it is killed or its host ends. `boot` gets the host's scenario, and returns the node's program.
///
/// # Errors
/// When the node cannot start, or the process was not started by a host.
pub fn guest(boot: impl FnOnce(Launch, &str) -> Result<Program, String>) -> Result<(), Box<dyn Error>> {
    let host = UnixStream::from(stdin().as_fd().try_clone_to_owned()?);
    host.local_addr().map_err(|_| "only a live run can start this command")?;
    let mut orders = BufReader::new(&host);
    let Welcome { launch, scenario, folder, secret } = read_frame(&mut orders)?;
    let (me, program) = (launch.node(), boot(launch, &scenario)?);
    let mut config = Config::new("live", me).secret(secret).data(channel::data_path(&folder, me));
    if program.needs().reliable || program.needs().fifo {
        config = config.reliable_links();
    }
    let reports = UnixDatagram::unbound()?;
    reports.connect(channel::reports_path(&folder))?;
    // If the host has been killed, its processes clean up.
    let end = move || {
        let _ = std::fs::remove_dir_all(&folder);
        exit(0)
    };
    let end_early = end.clone();
    let report = move |report| channel::send_report(&reports, me, &report).unwrap_or_else(|_| end_early());
    let node = Arc::new(config.start(Guest::new(program, channel::clock, report))?);
    write_frame(&host, &node.address())?;
    let watched = Arc::clone(&node);
    // A guest has no events, so this returns only when the node has failed.
    std::thread::spawn(move || {
        if let Err(failure) = watched.events().wait(Duration::MAX) {
            let _ = writeln!(stderr(), "{me}: {failure}");
        }
        exit(1)
    });
    loop {
        match read_frame(&mut orders) {
            Ok(Frame::Peer(peer, address)) => node.set_peer(peer, address),
            Ok(Frame::Order(order)) => drop(node.send(order)?),
            Err(_) => end(),
        }
    }
}
