//! The types that clients, servers and the binder share: ids, messages, commands, replies, events
//! and writes.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::Value;

/// A numbered set of procedures, like programs in ONC RPC (RFC 5531).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Interface(pub u32);

/// Counts the starts of a process. It is durable, so that messages and calls from before a restart
/// can be recognised.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation(pub u64);

/// One incarnation of a client. The calls of an activity are numbered (Birrell and Nelson 1984,
/// section 3.2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Activity {
    /// The node that makes the calls.
    pub client: NodeId,
    /// It rises with each restart of the client, so new calls cannot be taken for old ones.
    pub incarnation: Incarnation,
}

/// Identifies a call. All its repetitions have the same id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CallId {
    /// The client and its incarnation, within which `sequence` is unique.
    pub activity: Activity,
    /// The number of the call, from 1.
    pub sequence: u64,
}

impl fmt::Display for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Activity { client, incarnation } = self.activity;
        write!(f, "{client}.{}#{}", incarnation.0, self.sequence)
    }
}

/// How often a call is executed, even with lost and repeated messages and crashes (Spector 1982,
/// section 2).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Semantics {
    /// Sent once. Executed once or not at all, if the network repeats no messages.
    Maybe,
    /// Repeated until answered. Executed at least once if it was answered, and maybe several times.
    /// This suits procedures that can be repeated without harm.
    AtLeastOnce,
    /// Repeated, and the server recognises repetitions. Executed once if it was answered, otherwise
    /// at most once. Given up if the server restarts.
    AtMostOnce,
    /// Recorded by both sides. Executed once in spite of any crashes, when both have been up long
    /// enough.
    ExactlyOnce,
}

/// The server of an interface.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Binding {
    /// The node to which clients send their calls.
    pub server: NodeId,
    /// Its incarnation, which at-most-once calls are bound to.
    pub incarnation: Incarnation,
}

/// A request to execute a call.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Request {
    /// Each repetition has the same id, by which the server can recognise it.
    pub call: CallId,
    /// How often the call may be executed.
    pub semantics: Semantics,
    /// The incarnation of the server that it is for.
    pub server: Incarnation,
    /// This activity's calls below this number are *closed*: the client needs their results no
    /// more.
    pub closed: u64,
    /// Incarnations of the client before this one have no open calls.
    pub oldest: Incarnation,
    /// The procedure's number within its interface.
    pub procedure: u32,
    /// The marshaled arguments.
    pub arguments: Bytes,
}

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// Asks a server to execute a call.
    Request(Request),
    /// The call was executed.
    Response {
        /// As in the request that this answers.
        call: CallId,
        /// The marshaled results.
        results: Bytes,
    },
    /// The server has not executed the call, as far as it knows.
    Refused {
        /// As in the request that this answers.
        call: CallId,
        /// The reason.
        refusal: Refusal,
    },
    /// The call is being executed, so the client can wait longer.
    Working {
        /// As in the request that this answers.
        call: CallId,
    },
    /// To the binder: asks for the server of an interface.
    Import(Interface),
    /// From the binder: the server, if there is one.
    Imported(Interface, Option<Binding>),
    /// To the binder: the sender serves this interface in this incarnation.
    Export(Interface, Incarnation),
    /// From the binder: the export is recorded durably.
    Exported(Interface, Incarnation),
}

impl Message {
    /// The name of its kind.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

/// Why a server does not execute a call.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Refusal {
    /// The at-most-once call is for another incarnation of the server. Contains the current one.
    Stale(Incarnation),
    /// The server has seen a later incarnation of the client, so the call is an orphan.
    Orphan,
    /// The arguments cannot be unmarshaled.
    Garbage,
    /// There is no such procedure.
    NoSuchProcedure,
    /// The server executes or remembers too many calls.
    Busy,
}

/// A request to a client.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Call a procedure.
    Call {
        /// The procedure's number within its interface.
        procedure: u32,
        /// The client marshals them before it sends the call.
        arguments: Vec<Value>,
        /// How often it may be executed.
        semantics: Semantics,
    },
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The procedure was executed and returned results.
    Returned {
        /// The call that was made.
        call: CallId,
        /// The client has unmarshaled them from the server's response.
        results: Vec<Value>,
    },
    /// There are no results.
    Failed {
        /// The call, if one was made.
        call: Option<CallId>,
        /// The reason.
        failure: Failure,
    },
}

/// Why there are no results.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Failure {
    /// No answer. The call may have been executed or not.
    Unknown,
    /// The server has restarted. The call may have been executed or not, and will not be any more.
    ServerRestarted,
    /// The server refused the call, which was not executed.
    Refused(Refusal),
    /// Nothing was sent: this client has too many open calls ([`super::OPEN_CALLS_MAX`]).
    TooManyOpen,
    /// Nothing was sent: the arguments are too large.
    TooLarge,
    /// Nothing was sent: the interface has no server.
    NotBound,
}

/// A report to the program that embeds the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// A server has executed a call.
    Executed {
        /// An id that is reported twice shows a repeated execution.
        call: CallId,
        /// As in the request. It says whether a second execution of the call is allowed.
        semantics: Semantics,
    },
    /// A server has ended an orphaned call.
    Exterminated {
        /// A call from an earlier incarnation of its client.
        call: CallId,
    },
    /// A server has seen a new incarnation of a client.
    Reincarnated(Activity),
    /// A call from before this client's restart, found in its log, is answered. Nobody waits for
    /// its reply.
    Recovered {
        /// The id that the call got before the restart.
        call: CallId,
    },
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Client: send a call again, or give up.
    Retry(CallId),
    /// Client: ask the binder again. Server: export the interface again.
    Bind,
    /// Server: the execution with this number ends.
    Execute(u64),
    /// Server: an activity was inactive for the retention time.
    Expire(Activity),
}

/// A call in a client's log.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Recorded {
    /// The call keeps this id when the client restarts, so the server recognises a repetition.
    pub call: CallId,
    /// The procedure's number within its interface.
    pub procedure: u32,
    /// The marshaled arguments.
    pub arguments: Bytes,
}

/// An activity of the duplicate table in a server's log.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Remembered {
    /// The client's incarnation that made these calls.
    pub activity: Activity,
    /// The client needs no results of calls below this number.
    pub closed: u64,
    /// The number and the marshaled results of each executed call that is not closed.
    pub results: Vec<(u64, Bytes)>,
}

/// A record of the log, which survives crashes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write {
    /// The current incarnation.
    Incarnation(Incarnation),
    /// Client: an exactly-once call, written before it is sent.
    Called(Recorded),
    /// Client: the call is answered.
    Answered(CallId),
    /// Client: a checkpoint with the incarnation and the open calls.
    Calls(Incarnation, Vec<Recorded>),
    /// Server: an executed exactly-once call. Procedures are deterministic, so this also records
    /// its effect.
    Executed {
        /// A restarted server executes it again, to rebuild its state.
        request: Request,
    },
    /// Server: a checkpoint that replaces all earlier writes.
    Base {
        /// The server's incarnation when it wrote the checkpoint.
        incarnation: Incarnation,
        /// The service's state ([`super::Service::save`]).
        service: Bytes,
        /// The duplicate table.
        table: Vec<Remembered>,
    },
    /// Binder: the server of an interface.
    Bound(Interface, Binding),
}
