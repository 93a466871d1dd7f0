//! The bytes of messages and writes: postcard, derived with serde.

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_machine::Machine;

/// The largest message or write, in encoded bytes. A write must fit into a segment of the log.
pub(crate) const VALUE_BYTES_MAX: usize = 8 << 20;

/// A machine that can run in a real process. This trait is implemented for every machine whose
/// messages and writes have serde's derives.
pub trait Portable:
    Machine<
        Message: Serialize + DeserializeOwned + Send,
        Write: Serialize + DeserializeOwned + Send,
        Command: Send,
        Reply: Send,
        Event: Send,
        Job: Send,
        Done: Send,
    > + Send
    + Sized
    + 'static
{
}

impl<M> Portable for M where
    M: Machine<
            Message: Serialize + DeserializeOwned + Send,
            Write: Serialize + DeserializeOwned + Send,
            Command: Send,
            Reply: Send,
            Event: Send,
            Job: Send,
            Done: Send,
        > + Send
        + 'static
{
}

/// Returns `prefix`, followed by the encoded value.
pub(crate) fn encode(value: &impl Serialize, prefix: Vec<u8>) -> Vec<u8> {
    let mut bytes = prefix;
    postcard::to_extend(value, &mut bytes).expect("expected a value that postcard can encode");
    bytes
}

/// Decodes a value; `None` unless the bytes are exactly one.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes_exact(bytes).ok()
}
