//! The messages between processes, and the precedence of requests.

use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

/// A request to enter. Requests are ordered by precedence: lower stamps first, equal ones by
/// process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Request {
    /// The Lamport clock of the process when it made the request.
    pub stamp: u64,
    /// The process.
    pub node: NodeId,
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.node, self.stamp)
    }
}

/// A message with its sender's Lamport clock. The receiver adopts a higher clock, so its next
/// request has a higher stamp than any request that it may know of.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message {
    /// The sender's clock.
    pub clock: u64,
    /// The content.
    pub body: Body,
}

/// The content of a message, with the request that it refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body {
    /// Asks an arbiter for its permission.
    Request(Request),
    /// The arbiter gives its permission (the paper: LOCKED).
    Grant(Request),
    /// Another request precedes this one.
    Failed(Request),
    /// The arbiter asks whether it can have its permission back.
    Inquire(Request),
    /// Returns the permission for now (the paper: RELINQUISH).
    Yield(Request),
    /// Returns the permission for good.
    Release(Request),
}

impl Message {
    /// The name of its kind.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }

    /// The request that it refers to.
    pub fn request(&self) -> Request {
        match self.body {
            Body::Request(request)
            | Body::Grant(request)
            | Body::Failed(request)
            | Body::Inquire(request)
            | Body::Yield(request)
            | Body::Release(request) => request,
        }
    }
}
