//! The clients of the services, with the interface that tonic's generator gives them.
//!
//! Unary calls pass through tonic as encoded bytes. So its machinery is compiled once for each
//! transport, and not once more for each pair of messages.

use prost::Message;
use prost::bytes::{Buf as _, BufMut as _, Bytes};
use tonic::client::{Grpc, GrpcService};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body, StdError};
use tonic::{Extensions, GrpcMethod, Request, Response, Status};

use crate::RpcMethod;

/// Defines the client of a service.
macro_rules! client {
    ($(#[$doc:meta])* $Client:ident {$(
        $(#[$method_doc:meta])* $Method:ident $Kind:ident $function:ident($Request:ty) -> $Response:ty;
    )*}) => {
        use tonic::body::Body as RequestBody;
        use tonic::client::{Grpc, GrpcService};
        use tonic::codegen::{Body, Bytes, CompressionEncoding, InterceptedService, Service, StdError, http};

        $(#[$doc])*
        #[derive(Clone, Debug)]
        pub struct $Client<T>(Grpc<T>);

        impl<T> $Client<T>
        where
            T: GrpcService<RequestBody>,
            T::ResponseBody: Body<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
        {
            /// A client on this transport.
            pub fn new(transport: T) -> Self {
                Self(Grpc::new(transport))
            }

            /// A client whose requests have the scheme and the authority of `origin`.
            pub fn with_origin(transport: T, origin: http::Uri) -> Self {
                Self(Grpc::with_origin(transport, origin))
            }

            /// A client whose requests pass through `interceptor`.
            pub fn with_interceptor<F>(transport: T, interceptor: F) -> $Client<InterceptedService<T, F>>
            where
                F: tonic::service::Interceptor,
                T: Service<
                    http::Request<RequestBody>,
                    Response = http::Response<<T as GrpcService<RequestBody>>::ResponseBody>,
                >,
            {
                $Client(Grpc::new(InterceptedService::new(transport, interceptor)))
            }

            /// Compresses requests. The server must support the encoding.
            #[must_use]
            pub fn send_compressed(self, encoding: CompressionEncoding) -> Self {
                Self(self.0.send_compressed(encoding))
            }

            /// Accepts compressed responses.
            #[must_use]
            pub fn accept_compressed(self, encoding: CompressionEncoding) -> Self {
                Self(self.0.accept_compressed(encoding))
            }

            /// Limits the size of a response. The default is 4 MiB.
            #[must_use]
            pub fn max_decoding_message_size(self, limit: usize) -> Self {
                Self(self.0.max_decoding_message_size(limit))
            }

            /// Limits the size of a request. By default there is no limit.
            #[must_use]
            pub fn max_encoding_message_size(self, limit: usize) -> Self {
                Self(self.0.max_encoding_message_size(limit))
            }

            $(crate::rpcs::client::method!($Kind $(#[$method_doc])* $Method $function($Request) -> $Response);)*
        }
    };
}

/// Defines a method of a client.
macro_rules! method {
    (Unary $(#[$doc:meta])* $Method:ident $function:ident($Request:ty) -> $Response:ty) => {
        $(#[$doc])*
        pub async fn $function(
            &mut self,
            request: impl tonic::IntoRequest<$Request>,
        ) -> Result<tonic::Response<$Response>, tonic::Status> {
            let request = crate::rpcs::client::encode(request.into_request());
            crate::rpcs::client::decode(crate::rpcs::client::unary(&mut self.0, crate::RpcMethod::$Method, request).await?)
        }
    };
    (ServerStream $(#[$doc:meta])* $Method:ident $function:ident($Request:ty) -> $Response:ty) => {
        $(#[$doc])*
        pub async fn $function(
            &mut self,
            request: impl tonic::IntoRequest<$Request>,
        ) -> Result<tonic::Response<tonic::Streaming<$Response>>, tonic::Status> {
            let mut request = request.into_request();
            let method = crate::RpcMethod::$Method;
            let path = crate::rpcs::client::begin(&mut self.0, method, request.extensions_mut()).await?;
            self.0.server_streaming(request, path, tonic_prost::ProstCodec::default()).await
        }
    };
    (BidiStream $(#[$doc:meta])* $Method:ident $function:ident($Request:ty) -> $Response:ty) => {
        $(#[$doc])*
        pub async fn $function(
            &mut self,
            request: impl tonic::IntoStreamingRequest<Message = $Request>,
        ) -> Result<tonic::Response<tonic::Streaming<$Response>>, tonic::Status> {
            let mut request = request.into_streaming_request();
            let method = crate::RpcMethod::$Method;
            let path = crate::rpcs::client::begin(&mut self.0, method, request.extensions_mut()).await?;
            self.0.streaming(request, path, tonic_prost::ProstCodec::default()).await
        }
    };
}

pub(crate) use {client, method};

/// Waits until the transport is ready, names the method for interceptors, and returns its path.
pub async fn begin<T: GrpcService<tonic::body::Body>>(
    grpc: &mut Grpc<T>,
    method: RpcMethod,
    extensions: &mut Extensions,
) -> Result<PathAndQuery, Status> {
    let ready = grpc.ready().await;
    ready.map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))?;
    let (service, name) = method.names();
    extensions.insert(GrpcMethod::new(service, name));
    Ok(PathAndQuery::from_static(method.path()))
}

pub async fn unary<T>(
    grpc: &mut Grpc<T>,
    method: RpcMethod,
    mut request: Request<Bytes>,
) -> Result<Response<Bytes>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Body<Error: Into<StdError>> + Send + 'static,
{
    let path = begin(grpc, method, request.extensions_mut()).await?;
    grpc.unary(request, path, Encoded).await
}

pub fn encode(request: Request<impl Message>) -> Request<Bytes> {
    request.map(|message| message.encode_to_vec().into())
}

pub fn decode<M: Message + Default>(response: Response<Bytes>) -> Result<Response<M>, Status> {
    let (metadata, bytes, extensions) = response.into_parts();
    let message = M::decode(bytes).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Response::from_parts(metadata, message, extensions))
}

/// A codec for messages that are encoded and decoded elsewhere.
#[derive(Clone, Copy, Debug)]
pub struct Encoded;

impl Codec for Encoded {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}
