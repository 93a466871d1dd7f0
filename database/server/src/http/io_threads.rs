//! The threads that serve client connections. A connection stays on one thread.
//!
//! # Why tasks are not moved between threads
//! Threads that steal tasks from each other wake each other to look for work. Under load that takes
//! time from the work itself, and it adds latency to a single request.
//!
//! # How it works
//! A new connection goes to the thread that has the fewest, and stays there. While few connections
//! are busy, the other threads sleep. The first thread is that of the caller's runtime.
//!
//! # What it costs
//! Busy connections on one thread share its core until one of them closes. Work that may take long
//! runs on other threads (`engine/handle/`), so that it does not delay the connections beside it.

use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// The caller's runtime should name its threads like this, too.
const THREAD_NAME: &str = "synod-io";

/// Dropping this ends the threads that it started, with the connections they still have.
pub struct IoThreads {
    /// The runtime in which [`IoThreads::new`] was called.
    caller: IoThread,
    /// The further threads, each with a runtime of its own.
    started: Vec<IoThread>,
}

struct IoThread {
    runtime: Handle,
    /// The number of its open connections.
    connections: Arc<AtomicUsize>,
    /// Ends the thread when dropped; `None` for the caller's.
    stop: Option<oneshot::Sender<()>>,
}

/// Counts a connection until it is dropped.
struct ConnectionCount(Arc<AtomicUsize>);

impl IoThreads {
    /// `count` threads, the caller's included. If the system refuses one, there are fewer.
    pub fn new(count: NonZeroUsize) -> IoThreads {
        let mut started = Vec::new();
        while started.len() + 1 < count.get() {
            match IoThread::start() {
                Ok(thread) => started.push(thread),
                Err(error) => {
                    tracing::warn!(%error, "cannot start another thread for client connections");
                    break;
                }
            }
        }
        IoThreads { caller: IoThread::new(Handle::current(), None), started }
    }

    /// The runtimes of all threads but the caller's.
    pub fn started(&self) -> impl Iterator<Item = Handle> {
        self.started.iter().map(|thread| thread.runtime.clone())
    }

    /// Spawns `serve` into `connections`, on the thread that has the fewest connections.
    pub fn spawn<F>(
        &self,
        stream: TcpStream,
        connections: &mut JoinSet<()>,
        serve: impl FnOnce(TcpStream) -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send,
    {
        let thread = self.with_fewest_connections();
        let count = thread.count_connection();
        // Only the caller's thread has no `stop`. The socket is registered with its runtime
        // already.
        if thread.stop.is_none() {
            let served = async move {
                serve(stream).await;
                drop(count);
            };
            connections.spawn_on(served, &thread.runtime);
            return;
        }
        // A socket is registered with one runtime, which alone learns of its events. So it leaves
        // this one, and is registered again on the other thread.
        let stream = stream.into_std();
        let served = async move {
            match stream.and_then(TcpStream::from_std) {
                Ok(stream) => serve(stream).await,
                Err(error) => tracing::debug!(%error, "cannot move a connection to another thread"),
            }
            drop(count);
        };
        connections.spawn_on(served, &thread.runtime);
    }

    /// Among equals, the caller's thread comes first.
    fn with_fewest_connections(&self) -> &IoThread {
        let mut fewest = &self.caller;
        for thread in &self.started {
            // A thread that has died has no connections, and would get all new ones.
            if thread.is_alive() && thread.connections() < fewest.connections() {
                fewest = thread;
            }
        }
        fewest
    }
}

impl IoThread {
    fn new(runtime: Handle, stop: Option<oneshot::Sender<()>>) -> IoThread {
        IoThread { runtime, connections: Arc::default(), stop }
    }

    fn start() -> io::Result<IoThread> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        thread::Builder::new().name(THREAD_NAME.to_owned()).spawn(move || {
            // Nothing is ever sent: this ends when the sender is dropped.
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        })?;
        Ok(IoThread::new(handle, Some(stop)))
    }

    fn is_alive(&self) -> bool {
        !self.stop.as_ref().is_some_and(oneshot::Sender::is_closed)
    }

    fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    fn count_connection(&self) -> ConnectionCount {
        self.connections.fetch_add(1, Ordering::Relaxed);
        ConnectionCount(Arc::clone(&self.connections))
    }
}

impl Drop for ConnectionCount {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::thread::ThreadId;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn each_connection_stays_with_the_thread_that_has_the_fewest() {
        let threads = IoThreads::new(NonZeroUsize::new(3).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, mut served) = mpsc::unbounded_channel::<(usize, ThreadId)>();
        let mut connections = JoinSet::new();
        let mut clients = Vec::new();
        for number in 0..6 {
            clients.push(TcpStream::connect(address).await.unwrap());
            let (stream, _) = listener.accept().await.unwrap();
            let sender = sender.clone();
            threads.spawn(stream, &mut connections, move |mut stream| async move {
                let mut byte = [0];
                while stream.read_exact(&mut byte).await.is_ok() {
                    sender.send((number, thread::current().id())).unwrap();
                    stream.write_all(&byte).await.unwrap();
                }
            });
        }
        let mut seen: HashMap<ThreadId, Vec<usize>> = HashMap::new();
        for (number, client) in clients.iter_mut().enumerate() {
            for _ in 0..2 {
                client.write_all(&[1]).await.unwrap();
                client.read_exact(&mut [0]).await.unwrap();
            }
            let first = served.recv().await.unwrap();
            let second = served.recv().await.unwrap();
            assert_eq!(first, second);
            seen.entry(first.1).or_default().push(number);
        }
        assert_eq!(seen.len(), 3);
        assert!(seen.values().all(|served| served.len() == 2));
        assert_eq!(seen[&thread::current().id()], [0, 3], "the caller's thread serves its share");
        drop(clients);
        while connections.join_next().await.is_some() {}
        let counts = threads.started.iter().chain([&threads.caller]).map(IoThread::connections);
        assert_eq!(counts.sum::<usize>(), 0);
    }

    #[tokio::test]
    async fn a_thread_that_has_died_gets_no_connection() {
        let mut threads = IoThreads::new(NonZeroUsize::MIN);
        let runtime = Builder::new_current_thread().build().unwrap();
        let (stop, stopped) = oneshot::channel();
        threads.started.push(IoThread::new(runtime.handle().clone(), Some(stop)));
        let dying = thread::spawn(move || runtime.block_on(async move { panic!("a bug with {stopped:?}") }));
        assert!(dying.join().is_err());
        let _busy = threads.caller.count_connection();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut connections = JoinSet::new();
        threads.spawn(stream, &mut connections, |_| async {});
        assert!(connections.join_next().await.unwrap().is_ok(), "expected it to be served");
    }
}
