//! The server's only message on the socket, which admits a client or refuses it.
//!
//! It has five words of 32 bits in the machine's byte order: `LRPC`, the version, the limit on
//! clients, the bytes of the stack, and the nanoseconds of a spin. The file of the stack comes with
//! it. A refusal has no file and a stack of no bytes. The client says nothing, so a silent client
//! cannot hold up the server.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::net::{
    self, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags,
};

use crate::limits::{SPIN_MAX, STACK_BYTES_MAX};

const MAGIC: u32 = u32::from_ne_bytes(*b"LRPC");
/// The version of the greeting and of the stack's layout.
const VERSION: u32 = 1;

/// The settings of a server, which it tells each client.
#[derive(Clone, Copy, Debug)]
pub struct Greeting {
    pub clients_max: usize,
    pub stack_bytes: usize,
    pub spin: Duration,
}

impl Greeting {
    /// Admits the client to `stack`, or refuses it if there is none.
    pub fn send(self, socket: &UnixStream, stack: Option<&OwnedFd>) -> io::Result<()> {
        let clients_max = u32::try_from(self.clients_max).unwrap_or(u32::MAX);
        let stack_bytes = stack.map_or(0, |_| self.stack_bytes as u32);
        let words =
            [MAGIC, VERSION, clients_max, stack_bytes, self.spin.subsec_nanos()].map(u32::to_ne_bytes);
        let files = stack.map(AsFd::as_fd);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        assert!(control.push(SendAncillaryMessage::ScmRights(files.as_slice())), "one file has room");
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        net::sendmsg(socket, &[IoSlice::new(words.as_flattened())], &mut control, flags)?;
        Ok(())
    }

    /// Returns the greeting, and the stack unless the client is refused. A malformed greeting is
    /// `InvalidData`.
    pub fn receive(socket: &UnixStream) -> io::Result<(Greeting, Option<OwnedFd>)> {
        let mut words = [[0; 4]; 5];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let buffers = &mut [IoSliceMut::new(words.as_flattened_mut())];
        let received =
            retry_on_intr(|| net::recvmsg(socket, buffers, &mut control, RecvFlags::CMSG_CLOEXEC))?;
        let stack = control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut files) => files.next(),
            _ => None,
        });
        let [magic, version, clients_max, stack_bytes, spin] = words.map(u32::from_ne_bytes);
        let (stack_bytes, spin) = (stack_bytes as usize, Duration::from_nanos(spin.into()));
        let invalid = |problem: String| Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        if received.bytes == 0 {
            Err(io::Error::other("the server hung up, because it is stopping or lacks threads or files"))
        } else if magic != MAGIC || received.bytes != size_of_val(&words) {
            invalid("expected the greeting of an LRPC server, found other bytes".to_owned())
        } else if version != VERSION {
            invalid(format!("expected version {VERSION}, found {version}"))
        } else if stack_bytes > STACK_BYTES_MAX || spin > SPIN_MAX {
            invalid(format!("expected settings within the limits, found {stack_bytes} bytes and {spin:?}"))
        } else if stack_bytes > 0 && stack.is_none() {
            Err(io::Error::other("the stack did not arrive, perhaps because too many files are open"))
        } else {
            Ok((Greeting { clients_max: clients_max as usize, stack_bytes, spin }, stack))
        }
    }
}
