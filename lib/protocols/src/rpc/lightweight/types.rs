//! The types of a domain's interface, and the buffers whose copies are counted.
//!
//! An *A-stack* (argument stack) is memory that a client and the server share. A *binding object*
//! is a client's permission to call the server. The server's domain can end and be replaced, and
//! `life` numbers these domains.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::Fx;

/// How arguments and results get from one domain to the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Transport {
    /// On an A-stack that both domains share.
    Lrpc,
    /// In messages that the kernel copies in and out.
    Messages,
    /// In messages that the kernel copies once, between buffers that it has mapped.
    Restricted,
}

/// The options, which all domains share.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Config {
    /// How arguments and results get from one domain to the other.
    pub transport: Transport,
    /// Whether the server's stub copies the arguments from the A-stack before it calls the
    /// procedure. With messages it always does.
    pub immutable: bool,
    /// The A-stacks of a binding, which limit the concurrent calls of a client.
    pub stacks: u8,
    /// The size of the arguments and of the results. The value takes the first eight bytes.
    pub bytes: u16,
    /// The time from the procedure's check of its argument to the use.
    pub execution: Duration,
    /// Whether the procedure never returns, so that the server keeps the threads of its clients.
    pub captures: bool,
    /// Known bugs.
    pub flaws: Flaws,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            transport: Transport::Lrpc,
            immutable: true,
            stacks: 5,
            bytes: 8,
            execution: Duration::from_millis(5),
            captures: false,
            flaws: Flaws::default(),
        }
    }
}

/// A binding object. The kernel numbers them from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Binding(pub u64);

/// An A-stack, or the buffer of a message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stack {
    /// The binding that it belongs to.
    pub binding: Binding,
    /// Its number within the binding, from 0.
    pub index: u8,
}

/// The number of a call among those of its client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Call(pub u64);

/// A copy operation, with its letter in the paper's table III.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum CopyOperation {
    /// A: from the client's stack to the message or the A-stack.
    FromClient,
    /// B: from the sender's domain to the kernel.
    ToKernel,
    /// C: from the kernel to the receiver's domain.
    FromKernel,
    /// D: from the sender's mapped buffer to the receiver's.
    Across,
    /// E: from the message or the A-stack to the server's stack.
    ToServer,
    /// F: from the message or the A-stack to the client's results.
    ToClient,
}

/// Arguments or results in memory. A clone refers to the same memory, and is no copy.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Payload {
    /// The memory.
    pub bytes: Bytes,
    /// How often the contents have been copied since the call began.
    pub copies: u8,
}

impl Payload {
    /// The arguments on the client's own stack: `value`, padded with zeros to `size` bytes.
    pub(super) fn of(value: u64, size: u16) -> Self {
        let mut bytes = Vec::from(value.to_be_bytes());
        bytes.resize(bytes.len().max(size.into()), 0);
        Payload { bytes: bytes.into(), copies: 0 }
    }

    /// The value in the first eight bytes.
    pub fn value(&self) -> u64 {
        self.bytes.first_chunk().map_or(0, |first| u64::from_be_bytes(*first))
    }

    /// Copies the contents to new memory, and reports the copy.
    pub(super) fn copied(&self, operation: CopyOperation, fx: &mut Fx<'_>) -> Self {
        fx.emit(Event::Copied { operation, bytes: self.bytes.len() });
        fx.note("lrpc.copies", 1);
        Payload { bytes: Bytes::copy_from_slice(&self.bytes), copies: self.copies.saturating_add(1) }
    }
}

/// A transfer of control from one domain to another.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// The server offers its interface. A higher life means that its earlier domain has ended.
    Export {
        /// The number of the server's domain, from 1.
        life: u64,
    },
    /// A client asks the kernel for a binding.
    Import,
    /// The kernel asks the server whether a client may bind.
    Bind {
        /// The domain that wants to call the server.
        client: NodeId,
        /// The server's domain.
        life: u64,
    },
    /// The server allows the binding.
    Accept {
        /// As in the `Bind` that this answers.
        client: NodeId,
        /// The server's domain.
        life: u64,
    },
    /// The kernel gives the client its binding object and A-stacks.
    Bound(Binding),
    /// The client's thread enters the kernel.
    Trap {
        /// The client's number for the call, which comes back with its results.
        call: Call,
        /// The binding object and the A-stack that the client presents.
        stack: Stack,
        /// What the client's stub passes to the procedure.
        arguments: Payload,
    },
    /// The client's thread enters the server.
    Upcall {
        /// The caller.
        client: NodeId,
        /// The server's domain.
        life: u64,
        /// The A-stack of this call, which the thread names again when it returns.
        stack: Stack,
        /// What the server's stub passes to the procedure.
        arguments: Payload,
    },
    /// The thread leaves the server.
    Return {
        /// As in the `Upcall`. It tells the kernel which call has ended.
        stack: Stack,
        /// What the procedure has returned, on its way to the kernel.
        results: Payload,
    },
    /// The thread is back in the client.
    Resume {
        /// As in the `Trap` that began the call.
        call: Call,
        /// What the procedure has returned, on its way to the client's stub.
        results: Payload,
    },
    /// The thread is back in the client, with an exception.
    Raise {
        /// As in the `Trap` that began the call.
        call: Call,
        /// The reason.
        failure: Failure,
    },
    /// Another thread of the client writes to an A-stack. The kernel takes no part in it.
    Store {
        /// The A-stack whose argument is overwritten, possibly during a call.
        stack: Stack,
        /// The new value of the argument.
        value: u64,
    },
}

/// The server's timer, at which the procedure on this A-stack ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timer(pub Stack);

/// A command to a domain.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// To a client: call the procedure, which checks this value and later returns it.
    Call(u64),
    /// To a client: replace the argument of its latest open call with this value.
    Overwrite(u64),
    /// To a client: call with this binding object, which the kernel may have given to another.
    Forge(Binding),
    /// To the server: end its domain, and start a new one.
    Terminate,
}

/// The answer to a command.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The call has returned.
    Returned {
        /// The value that the procedure used.
        value: u64,
        /// The copies of the call and of the return.
        copies: u8,
    },
    /// The command has failed.
    Failed(Failure),
    /// A command other than a call was carried out.
    Done,
}

/// Why a command has failed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Failure {
    /// The binding object is revoked, or belongs to another client. The call was not executed.
    InvalidBinding,
    /// The A-stack does not exist or is in use. The call was not executed.
    InvalidStack,
    /// The server's domain ended during the call, which may have been executed.
    ServerEnded,
    /// [`WAITING_MAX`](super::WAITING_MAX) calls already wait for an A-stack.
    TooManyWaiting,
    /// The client has no open call whose memory it shares with the server.
    NothingShared,
    /// The command is meant for another kind of domain.
    WrongDomain,
}

/// An event of a domain.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// The kernel has made a binding.
    Bound {
        /// The binding object.
        binding: Binding,
        /// Its owner.
        client: NodeId,
    },
    /// Arguments or results were copied.
    Copied {
        /// From where to where.
        operation: CopyOperation,
        /// Their size.
        bytes: usize,
    },
    /// The procedure has begun, and has checked its argument.
    Entered {
        /// The caller.
        client: NodeId,
        /// The binding that the caller presented.
        binding: Binding,
        /// The argument.
        value: u64,
    },
    /// The procedure has used its argument, and ends.
    Executed {
        /// The argument at the check.
        checked: u64,
        /// The argument at the use.
        used: u64,
    },
}

synod_machine::flaws! {
    /// Known bugs.
    pub struct Flaws {
        /// The kernel checks that a binding object exists, and ignores its owner. A client guesses
        /// the binding of another, and enters the server with it.
        any_owner,
    }
}
