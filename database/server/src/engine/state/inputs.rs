//! The items in the queues of the core and of the disk.

use bytes::Bytes;
use synod_database::node::{Command, Done, Job, Message};
use synod_machine::{NodeId, Ticket};
use synod_transport::Permit;
use tokio::sync::oneshot;

use super::clients::Waiter;

#[derive(Debug)]
pub enum CoreInput {
    Client(ClientCommand),
    /// A message from a peer.
    Frame {
        from: NodeId,
        message: Message,
        /// Dropped once the message has been handled. It bounds what waits from that peer.
        permit: Permit,
    },
    /// The link to a peer went up or down.
    Link {
        peer: NodeId,
        up: bool,
    },
    /// The log is durable up to this ticket.
    Durable(Ticket),
    /// The replica has finished a job.
    Done(Done),
    /// A job that the core only passes on to the replica, without a step of the node.
    Work(Job),
    /// Asks the core to publish a `LogView` for the service Inspect. It causes no step.
    Inspect,
    /// Asks which member should lead after this one. It causes no step.
    Successor(oneshot::Sender<Option<NodeId>>),
    /// See [`Node::set_unfit`](synod_database::node::Node::set_unfit).
    Unfit(bool),
    /// A recording has begun, and needs the present state.
    RecordState,
}

#[derive(Debug)]
pub struct ClientCommand {
    pub command: Command,
    /// The client that gets the response, if any.
    pub waiter: Option<Waiter>,
}

#[derive(Debug)]
pub enum DiskWork {
    Append {
        /// The ticket of the first write; the others follow it.
        first: Ticket,
        writes: Vec<Bytes>,
    },
    /// Truncate the log's beginning, once all earlier work is durable.
    Forget {
        /// The oldest ticket to keep.
        before: Ticket,
    },
}
