//! The attributes that members publish about themselves.

use bytes::{BufMut, Bytes};
use synod_machine::NodeId;

use crate::codec::{Codec, decode, record, urls};

/// The most client URLs that a member may publish.
pub const CLIENT_URLS_MAX: usize = urls::MAX;

/// The attributes that a member publishes when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attributes {
    /// The member that publishes them.
    pub member: NodeId,
    /// The id of its data directory, by which peers notice that the member was started on another
    /// one.
    pub home: u64,
    /// The name that the operator has given it, as lists of members show it.
    pub name: String,
    /// Its client URLs, at most [`CLIENT_URLS_MAX`].
    pub client_urls: Vec<String>,
}

record!(Attributes { member, home, name as short_text, client_urls as urls });

impl Attributes {
    /// Appends the binary form. Lengths come before texts.
    pub fn encode(&self, out: &mut impl BufMut) {
        Codec::encode(self, out);
    }

    /// Decodes one from the front of `bytes`.
    pub fn decode(bytes: &mut Bytes) -> Option<Attributes> {
        decode(bytes)
    }
}
