//! The table of all methods, and what is made of it.

#![allow(missing_docs, reason = "the table has the comments of the protocol files")]

pub(crate) mod client;
pub(crate) mod server;

pub use client::Encoded;

/// Which sides of a call send a stream of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// One request and one response.
    Unary,
    /// One request and a stream of responses.
    ServerStream,
    /// A stream in each direction.
    BidiStream,
}

/// A row ends with the name of its stream's type in the service's trait, and with `;` or the
/// default body of its function there.
macro_rules! rpcs {
    ($(
        $(#[$doc:meta])*
        service $service:literal in $package:ident:
            $Trait:ident, $client:ident::$Client:ident, $server:ident::$Server:ident {$(
            $(#[$method_doc:meta])*
            $Method:ident = $name:literal,
                $Kind:ident $function:ident($Request:ident) -> $Response:ident [$($Stream:ident)?] $body:tt
        )*}
    )*) => {
        /// A method of one of the services.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum RpcMethod {$($(
            $(#[$method_doc])*
            $Method,
        )*)*}

        impl RpcMethod {
            /// All methods, in the order of the variants. The most frequent ones come first.
            pub const ALL: &[RpcMethod] = &[$($(RpcMethod::$Method,)*)*];

            /// The path of its requests, such as `/etcdserverpb.KV/Range`.
            pub const fn path(self) -> &'static str {
                match self {
                    $($(RpcMethod::$Method => concat!("/", $service, "/", $name),)*)*
                }
            }

            /// Which sides send a stream.
            pub const fn kind(self) -> Kind {
                match self {
                    $($(RpcMethod::$Method => Kind::$Kind,)*)*
                }
            }
        }

        $(stubs!($(#[$doc])* $service $package $Trait $client $Client $server $Server {$(
            $(#[$method_doc])* $Method $Kind $function($Request) -> $Response [$($Stream)?] $body
        )*});)*
    };
}

/// Defines the modules with the client and the server of a service.
macro_rules! stubs {
    (
        $(#[$doc:meta])*
        $service:literal $package:ident $Trait:ident $client:ident $Client:ident $server:ident $Server:ident {$(
            $(#[$method_doc:meta])*
            $Method:ident $Kind:ident $function:ident($Request:ident) -> $Response:ident [$($Stream:ident)?] $body:tt
        )*}
    ) => {
        /// The client of the service.
        pub mod $client {
            use crate::$package as pb;

            crate::rpcs::client::client!($(#[$doc])* $Client {$(
                $(#[$method_doc])* $Method $Kind $function(pb::$Request) -> pb::$Response;
            )*});
        }

        /// The trait of the service, and a server for its implementations.
        pub mod $server {
            use crate::$package as pb;

            crate::rpcs::server::server!($(#[$doc])* $service $Trait $Server {$(
                $(#[$method_doc])* $Method $Kind $function(pb::$Request) -> pb::$Response [$($Stream)?] $body
            )*});
        }
    };
}

pub(crate) use stubs;

include!("generated/rpcs.rs");

impl RpcMethod {
    /// The method with this path.
    pub fn from_path(path: &[u8]) -> Option<RpcMethod> {
        RpcMethod::ALL.iter().copied().find(|method| method.path().as_bytes() == path)
    }

    /// The full name of its service, and its own name.
    pub fn names(self) -> (&'static str, &'static str) {
        self.path()[1..].split_once('/').expect("a path has a service and a method")
    }
}
