//! The HTTP/2 that gRPC needs, for servers and clients, as a state machine without I/O.
//!
//! General HTTP/2 libraries have a task for each request, a channel for each body, and allocations
//! for each header map. In a database whose responses take a few microseconds, these cost more than
//! the responses. Here a connection is one value that turns received bytes into events, and
//! responses into bytes to send. All events of one read come together, and all responses that are
//! ready leave in one write.
//!
//! - [`frame`]: the frames of RFC 9113; [`hpack`]: the header compression of RFC 7541.
//! - [`head`]: header fields; [`message`]: gRPC's messages in a stream; [`status`]: the end of a
//!   call.
//! - [`connection`]: a connection of either role, with flow control and bounds on the peer
//!   ([`limits`]).
//! - [`wire`]: a small driver for tokio.

pub mod connection;
pub mod frame;
pub mod head;
pub mod hpack;
pub mod limits;
pub mod message;
pub mod status;
pub mod wire;

pub use connection::{CallHead, Connection, Event, Failure, Role, StreamId};
pub use frame::Code;
pub use head::{Request, Response};
pub use limits::Limits;
pub use message::{Encoding, MessageError, Messages};
pub use status::End;
pub use wire::Wire;
