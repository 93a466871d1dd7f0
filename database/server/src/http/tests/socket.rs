//! A simulated socket. The test decides how many bytes it returns and takes. It wakes a task only
//! if that task had to wait, and only once.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The server and the test each have a clone.
#[derive(Clone, Default)]
pub struct Socket(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    to_server: BytesMut,
    /// The most that one read returns. As with TLS, there is no wake-up for the rest.
    read_bytes_max: usize,
    reader: Option<Waker>,
    /// Bytes that were written and not flushed, which the test cannot read yet.
    unflushed: BytesMut,
    from_server: BytesMut,
    /// How many more bytes it takes.
    room: usize,
    writer: Option<Waker>,
}

impl Socket {
    pub fn new(read_bytes_max: usize) -> Self {
        let socket = Socket::default();
        socket.0.borrow_mut().read_bytes_max = read_bytes_max;
        socket
    }

    /// Sends bytes to the server.
    pub fn send(&self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let mut state = self.0.borrow_mut();
        state.to_server.extend_from_slice(bytes);
        wake(&mut state.reader);
    }

    /// Takes this many more bytes.
    pub fn make_room(&self, bytes: usize) {
        let mut state = self.0.borrow_mut();
        state.room = state.room.saturating_add(bytes);
        wake(&mut state.writer);
    }

    /// Takes nothing more.
    pub fn fill(&self) {
        self.0.borrow_mut().room = 0;
    }

    /// The bytes that the server has written.
    pub fn receive(&self) -> BytesMut {
        self.0.borrow_mut().from_server.split()
    }

    /// Bytes that the server has not read.
    pub fn unread_bytes(&self) -> usize {
        self.0.borrow().to_server.len()
    }

    /// Whether it takes more.
    pub fn has_room(&self) -> bool {
        self.0.borrow().room > 0
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.0.borrow_mut();
        if state.to_server.is_empty() {
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let bytes = state.to_server.len().min(buffer.remaining()).min(state.read_bytes_max);
        buffer.put_slice(&state.to_server[..bytes]);
        state.to_server.advance(bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.0.borrow_mut();
        if state.room == 0 {
            state.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let written = bytes.len().min(state.room);
        state.room -= written;
        state.unflushed.extend_from_slice(&bytes[..written]);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.borrow_mut();
        let flushed = state.unflushed.split();
        state.from_server.extend_from_slice(&flushed);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}
