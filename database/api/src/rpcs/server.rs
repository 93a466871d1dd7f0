//! The traits and servers of the services, with the interface that tonic's generator gives them.
//!
//! They are for programs that offer the API themselves, such as proxies and test doubles. Synod's
//! own server does not use them.

use std::task::{Context, Poll};

use prost::Message;
use tonic::Status;
use tonic::codegen::{BoxFuture, EnabledCompressionEncodings, Service};
use tonic::server::Grpc;
use tonic_prost::ProstCodec;

/// Defines the trait of a service, and its server.
macro_rules! server {
    ($(#[$doc:meta])* $service:literal $Trait:ident $Server:ident {$(
        $(#[$method_doc:meta])*
        $Method:ident $Kind:ident $function:ident($Request:ty) -> $Response:ty [$($Stream:ident)?] $body:tt
    )*}) => {
        use std::sync::Arc;
        use std::task::{Context, Poll};

        use tonic::codegen::{
            Body, BoxFuture, CompressionEncoding, InterceptedService, Service, StdError, http,
        };
        use tonic::{Request, Response, Status};

        use crate::RpcMethod;
        use crate::rpcs::server::{Handler, Settings, by_kind};

        /// The full name of the service.
        pub const SERVICE_NAME: &str = $service;

        $(#[$doc])*
        #[tonic::async_trait]
        pub trait $Trait: Send + Sync + 'static {$(
            $(
                /// The responses of the method with this name.
                type $Stream: tonic::codegen::tokio_stream::Stream<Item = Result<$Response, Status>>
                    + Send
                    + 'static;
            )?

            $(#[$method_doc])*
            #[allow(unused_variables, reason = "a default body ignores the request")]
            async fn $function(
                &self,
                request: Request<by_kind!(request $Kind $Request)>,
            ) -> Result<Response<by_kind!(response $Kind $Response $(, Self::$Stream)?)>, Status> $body
        )*}

        /// Serves an implementation of the trait.
        #[derive(Debug)]
        pub struct $Server<T>(Arc<T>, Settings);

        impl<T> $Server<T> {
            /// A server for this implementation.
            pub fn new(service: T) -> Self {
                Self::from_arc(Arc::new(service))
            }

            /// A server for a shared implementation.
            pub fn from_arc(service: Arc<T>) -> Self {
                Self(service, Settings::default())
            }

            /// A server whose requests pass through `interceptor`.
            pub fn with_interceptor<F>(service: T, interceptor: F) -> InterceptedService<Self, F>
            where
                F: tonic::service::Interceptor,
            {
                InterceptedService::new(Self::new(service), interceptor)
            }

            /// Accepts compressed requests.
            #[must_use]
            pub fn accept_compressed(mut self, encoding: CompressionEncoding) -> Self {
                self.1.accepted.enable(encoding);
                self
            }

            /// Compresses responses for clients that support the encoding.
            #[must_use]
            pub fn send_compressed(mut self, encoding: CompressionEncoding) -> Self {
                self.1.sent.enable(encoding);
                self
            }

            /// Limits the size of a request. The default is 4 MiB.
            #[must_use]
            pub fn max_decoding_message_size(mut self, limit: usize) -> Self {
                self.1.request_bytes_max = Some(limit);
                self
            }

            /// Limits the size of a response. By default there is no limit.
            #[must_use]
            pub fn max_encoding_message_size(mut self, limit: usize) -> Self {
                self.1.response_bytes_max = Some(limit);
                self
            }
        }

        impl<T> Clone for $Server<T> {
            fn clone(&self) -> Self {
                Self(Arc::clone(&self.0), self.1)
            }
        }

        impl<T> tonic::server::NamedService for $Server<T> {
            const NAME: &'static str = SERVICE_NAME;
        }

        impl<T: $Trait, B> Service<http::Request<B>> for $Server<T>
        where
            B: Body<Error: Into<StdError> + Send + 'static> + Send + 'static,
        {
            type Response = http::Response<tonic::body::Body>;
            type Error = std::convert::Infallible;
            type Future = BoxFuture<Self::Response, Self::Error>;

            fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
                Poll::Ready(Ok(()))
            }

            fn call(&mut self, request: http::Request<B>) -> Self::Future {
                let Self(service, settings) = self.clone();
                match RpcMethod::from_path(request.uri().path().as_bytes()) {
                    $(Some(RpcMethod::$Method) => {
                        let handler = Handler(Box::new(move |request| {
                            let service = Arc::clone(&service);
                            Box::pin(async move { service.$function(request).await })
                        }));
                        let mut grpc = settings.grpc::<$Response, $Request>();
                        Box::pin(async move { Ok(by_kind!(serve $Kind grpc(handler, request)).await) })
                    })*
                    _ => Box::pin(async { Ok(Status::unimplemented("").into_http()) }),
                }
            }
        }
    };
}

/// The parts of a method that depend on its kind.
macro_rules! by_kind {
    (request BidiStream $Message:ty) => { tonic::Streaming<$Message> };
    (request $Kind:ident $Message:ty) => { $Message };
    (response Unary $Message:ty) => { $Message };
    (response $Kind:ident $Message:ty) => { tonic::codegen::BoxStream<$Message> };
    (response $Kind:ident $Message:ty, $Stream:ty) => { $Stream };
    (serve Unary $grpc:ident $arguments:tt) => { $grpc.unary $arguments };
    (serve ServerStream $grpc:ident $arguments:tt) => { $grpc.server_streaming $arguments };
    (serve BidiStream $grpc:ident $arguments:tt) => { $grpc.streaming $arguments };
}

pub(crate) use {by_kind, server};

/// The settings of a server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    pub accepted: EnabledCompressionEncodings,
    pub sent: EnabledCompressionEncodings,
    pub request_bytes_max: Option<usize>,
    pub response_bytes_max: Option<usize>,
}

impl Settings {
    pub fn grpc<A, Q>(self) -> Grpc<ProstCodec<A, Q>>
    where
        A: Message + 'static,
        Q: Message + Default + 'static,
    {
        Grpc::new(ProstCodec::default())
            .apply_compression_config(self.accepted, self.sent)
            .apply_max_message_size_config(self.request_bytes_max, self.response_bytes_max)
    }
}

/// A method of a service, in the form that tonic calls.
pub struct Handler<Q, A>(pub Box<dyn Fn(Q) -> BoxFuture<A, Status> + Send>);

impl<Q, A> Service<Q> for Handler<Q, A> {
    type Response = A;
    type Error = Status;
    type Future = BoxFuture<A, Status>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Q) -> Self::Future {
        self.0(request)
    }
}
