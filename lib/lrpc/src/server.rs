//! The serving side: one thread that admits clients, and one thread for each of them.

use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::channel::{Channel, Side, status};
use crate::error::Error;
use crate::greeting::Greeting;
use crate::limits::NAP;
use crate::socket::SocketFile;
use crate::stack::Stack;

pub type Procedure = Box<dyn Fn(&[u8], &mut Vec<u8>) -> Result<(), Box<dyn std::error::Error>> + Send + Sync>;

/// An exported [`Interface`](crate::Interface), which threads in the background serve.
///
/// Dropping it removes the socket file and ends all bindings. It does not wait for procedures that
/// are running: they finish on their threads, and their clients may get [`Error::ServerGone`].
#[derive(Debug)]
#[must_use = "the server stops when it is dropped"]
pub struct Server {
    listener: Arc<UnixListener>,
    stopped: Arc<AtomicBool>,
    acceptor: Option<JoinHandle<()>>,
    _file: SocketFile,
}

impl Server {
    /// Serves until the process ends.
    pub fn serve_forever(self) -> ! {
        loop {
            thread::park();
        }
    }

    pub(crate) fn start(
        path: &Path,
        mode: u32,
        settings: Greeting,
        procedures: BTreeMap<u32, Procedure>,
    ) -> Result<Server, Error> {
        let (file, listener) = SocketFile::listen(path, mode)?;
        let (listener, stopped) = (Arc::new(listener), Arc::new(AtomicBool::new(false)));
        let acceptor = Acceptor {
            listener: Arc::clone(&listener),
            stopped: Arc::clone(&stopped),
            procedures: Arc::new(procedures),
            settings,
            clients: Vec::new(),
        };
        let acceptor = thread::Builder::new().name("lrpc-accept".to_owned()).spawn(|| acceptor.run());
        let acceptor = acceptor.map_err(|cause| Error::Export { path: path.to_owned(), cause })?;
        Ok(Server { listener, stopped, acceptor: Some(acceptor), _file: file })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stopped.store(true, SeqCst);
        // This makes `accept` fail.
        if rustix::net::shutdown(&self.listener, rustix::net::Shutdown::Both).is_ok() {
            let _ = self.acceptor.take().map(JoinHandle::join);
        }
    }
}

struct Acceptor {
    listener: Arc<UnixListener>,
    stopped: Arc<AtomicBool>,
    procedures: Arc<BTreeMap<u32, Procedure>>,
    settings: Greeting,
    /// A client's thread owns its socket. However the thread ends, the socket closes, which tells
    /// the client and frees its place.
    clients: Vec<Weak<UnixStream>>,
}

impl Acceptor {
    fn run(mut self) {
        while !self.stopped.load(SeqCst) {
            match self.listener.accept() {
                // On an error the socket closes, and the client reports that.
                Ok((socket, _)) => drop(self.admit(socket)),
                Err(_) if self.stopped.load(SeqCst) => break,
                // The process is out of files or memory, which may pass.
                Err(_) => thread::sleep(NAP),
            }
        }
        for socket in self.clients.iter().filter_map(Weak::upgrade) {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    fn admit(&mut self, socket: UnixStream) -> io::Result<()> {
        if !self.has_room() {
            return self.settings.send(&socket, None);
        }
        let (socket, settings) = (Arc::new(socket), self.settings);
        self.clients.push(Arc::downgrade(&socket));
        let (procedures, stopped) = (Arc::clone(&self.procedures), Arc::clone(&self.stopped));
        thread::Builder::new().name("lrpc-serve".to_owned()).spawn(move || -> io::Result<()> {
            let (stack, file) = Stack::create(settings.stack_bytes)?;
            settings.send(&socket, Some(&file))?;
            drop(file);
            serve(Channel::new(stack, socket, Side::Server, settings.spin), &procedures, &stopped);
            Ok(())
        })?;
        Ok(())
    }

    /// A client that has just left should not keep the next one out, so its thread gets time to
    /// notice. The time is limited, because the thread may be in a procedure.
    fn has_room(&mut self) -> bool {
        let deadline = Instant::now() + 5 * NAP;
        loop {
            let is_leaving = |socket: &Weak<_>| socket.upgrade().is_none_or(|socket| has_hung_up(&socket));
            let is_final = self.clients.len() < self.settings.clients_max
                || !self.clients.iter().any(is_leaving)
                || Instant::now() >= deadline;
            self.clients.retain(|socket| socket.strong_count() > 0);
            let has_room = self.clients.len() < self.settings.clients_max;
            if has_room || is_final {
                return has_room;
            }
            thread::sleep(Duration::from_millis(1));
        }
    }
}

fn has_hung_up(socket: &UnixStream) -> bool {
    // `poll` reports a hang-up without being asked for it.
    poll(&mut [PollFd::new(socket, PollFlags::empty())], Some(&Timespec::default())) == Ok(1)
}

/// Answers the calls of one client, until it leaves or breaks the protocol.
fn serve(mut channel: Channel, procedures: &BTreeMap<u32, Procedure>, stopped: &AtomicBool) {
    let (mut arguments, mut results) = (Vec::new(), Vec::new());
    let capacity = channel.capacity();
    while let Ok(number) = channel.receive(&mut arguments, None)
        && !stopped.load(SeqCst)
    {
        results.clear();
        let run = |procedure: &Procedure| {
            // The results of a panic are not used, and the procedure's own state is its own affair.
            catch_unwind(AssertUnwindSafe(|| {
                procedure(&arguments, &mut results).map_err(|failure| failure.to_string())
            }))
        };
        match procedures.get(&number).map(run) {
            Some(Ok(Ok(()))) if results.len() <= capacity => channel.send(status::RETURNED, &results),
            Some(Ok(Ok(()))) => {
                results = Vec::new();
                channel.send(status::TOO_LARGE, &[]);
            }
            Some(Ok(Err(message))) => {
                channel.send(status::FAILED, &message.as_bytes()[..message.floor_char_boundary(capacity)]);
            }
            Some(Err(_)) => channel.send(status::PANICKED, &[]),
            None => channel.send(status::UNKNOWN_PROCEDURE, &[]),
        }
    }
}
