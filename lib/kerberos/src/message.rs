//! The messages of the AS and TGS exchanges (RFC 4120, section 5.4), for any cipher.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::messages;

use crate::{Cipher, Flags, Refusal};

/// A message to or from the key distribution centre.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Message<C: Cipher> {
    /// KRB_AS_REQ or KRB_TGS_REQ.
    Request(Request<C>),
    /// KRB_AS_REP or KRB_TGS_REP.
    Issued(Issued<C>),
    /// KRB_ERROR.
    Refused(Refused<C>),
}

messages! {
    Message<C: Cipher> {
        Self::Request(Request { credentials: Credentials::Client(client, None), .. }) => "AS-REQ of {client:?}";
        Self::Request(Request { credentials: Credentials::Client(client, _), .. }) => "AS-REQ of {client:?}, with its encrypted time";
        Self::Request(Request { body, .. }) if body.options.has(Flags::RENEW) => "TGS-REQ to renew {:?}", body.server;
        Self::Request(Request { body, .. }) => "TGS-REQ for {:?}", body.server;
        Self::Issued(Issued { key_type: Some(_), server, .. }) => "AS-REP with a ticket for {server:?}";
        Self::Issued(Issued { server, .. }) => "TGS-REP with a ticket for {server:?}";
        Self::Refused(Refused { refusal, .. }) => "error {}: {refusal}", *refusal as u8;
    }
}

/// A request for a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Request<C: Cipher> {
    /// Who asks.
    pub credentials: Credentials<C>,
    /// What is asked for.
    pub body: Body<C>,
}

impl<C: Cipher> Request<C> {
    /// A request of its two parts.
    pub fn new(credentials: Credentials<C>, body: Body<C>) -> Self {
        Request { credentials, body }
    }
}

/// How a request names its client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Credentials<C: Cipher> {
    /// In an AS request: the name, and the time under the client's key if it pre-authenticates.
    Client(C::Name, Option<C::SealedProof>),
    /// In a TGS request: an earlier ticket.
    Ticket(C::SealedTicket, C::SealedAuthenticator),
}

/// The part of a request that is not encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Body<C: Cipher> {
    /// The server that the ticket is for.
    pub server: C::Name,
    /// The requested end.
    pub till: Duration,
    /// The requested limit of renewals, with [`Flags::RENEWABLE`].
    pub renew_till: Duration,
    /// The options.
    pub options: Flags,
    /// The client's encryption types, its favourite first.
    pub types: Vec<i32>,
    /// It is returned in the reply.
    pub nonce: u64,
    /// All of this as it was sent.
    pub signed: C::Signed,
}

impl<C: Cipher> Body<C> {
    /// A body without options.
    pub fn new(server: C::Name, till: Duration, types: Vec<i32>, nonce: u64, signed: C::Signed) -> Self {
        Body { server, till, renew_till: Duration::MAX, options: Flags::default(), types, nonce, signed }
    }
}

/// A new ticket.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Issued<C: Cipher> {
    /// Its client.
    pub client: C::Name,
    /// Its server.
    pub server: C::Name,
    /// The ticket.
    pub ticket: C::SealedTicket,
    /// The client's part.
    pub part: C::SealedPart,
    /// In an AS reply, the type of the client's own key that encrypts its part.
    pub key_type: Option<i32>,
}

/// A refused request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Refused<C: Cipher> {
    /// Why.
    pub refusal: Refusal,
    /// The client of an AS request.
    pub client: Option<C::Name>,
    /// The server that was asked for.
    pub server: C::Name,
    /// The types with which the client may pre-authenticate.
    pub types: Vec<i32>,
    /// The time of the key distribution centre.
    pub time: Duration,
}

impl<C: Cipher> Refused<C> {
    /// A refusal that names no client.
    pub fn new(refusal: Refusal, server: C::Name, time: Duration) -> Self {
        Refused { refusal, client: None, server, types: Vec::new(), time }
    }
}
