//! Sends all unary admin calls through one instance of tonic's generic code.
//!
//! tonic is otherwise compiled again for each pair of request and response types, in every crate that makes or serves
//! a call. `build.rs` points the generated client and server here. The bytes on the wire must stay the same.

use std::any::Any;

use prost::Message;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{BoxFuture, StdError};
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};

/// A message of any type.
pub(crate) trait AnyMessage: Any + Send + Sync {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>);
}

impl<M: Message + 'static> AnyMessage for M {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode(buffer).expect("the buffer grows");
    }
}

type Boxed = Box<dyn AnyMessage>;

fn erase(message: impl Message + 'static) -> Boxed {
    Box::new(message)
}

fn restore<M: 'static>(message: Boxed) -> M {
    let message: Box<dyn Any> = message;
    *message.downcast().expect("the codec decodes this type")
}

/// Encodes any message, and decodes messages of one type.
#[derive(Clone, Copy)]
pub(crate) struct AnyCodec(fn(&mut DecodeBuf<'_>) -> Result<Boxed, prost::DecodeError>);

impl AnyCodec {
    fn decoding<M: Message + Default + 'static>() -> Self {
        Self(|buffer| M::decode(buffer).map(erase))
    }
}

impl Codec for AnyCodec {
    type Encode = Boxed;
    type Decode = Boxed;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for AnyCodec {
    type Item = Boxed;
    type Error = Status;

    fn encode(&mut self, message: Boxed, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        AnyMessage::encode_into(&*message, buffer);
        Ok(())
    }
}

impl Decoder for AnyCodec {
    type Item = Boxed;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Boxed>, Status> {
        match self.0(buffer) {
            Ok(message) => Ok(Some(message)),
            // The gRPC specification prescribes this code for a message that cannot be parsed.
            Err(error) => Err(Status::internal(error.to_string())),
        }
    }
}

/// The client's side of a call.
pub(crate) async fn call<T, Q, A>(
    client: &mut Grpc<T>,
    request: Request<Q>,
    path: PathAndQuery,
) -> Result<Response<A>, Status>
where
    T: GrpcService<Body>,
    T::ResponseBody: tonic::codegen::Body + Send + 'static,
    <T::ResponseBody as tonic::codegen::Body>::Error: Into<StdError>,
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let response = client.unary(request.map(erase), path, AnyCodec::decoding::<A>());
    Ok(response.await?.map(restore))
}

type Answer = BoxFuture<Response<Boxed>, Status>;

/// The server's side of a call.
pub(crate) struct AnyMethod(Box<dyn FnMut(Request<Boxed>) -> Answer + Send>);

impl UnaryService<Boxed> for AnyMethod {
    type Response = Boxed;
    type Future = Answer;

    fn call(&mut self, request: Request<Boxed>) -> Answer {
        self.0(request)
    }
}

pub(crate) fn serve<S, Q>(mut method: S) -> (AnyCodec, AnyMethod)
where
    S: UnaryService<Q, Response: Message + 'static, Future: Send + 'static> + Send + 'static,
    Q: Message + Default + 'static,
{
    let method = AnyMethod(Box::new(move |request| {
        let response = method.call(request.map(restore));
        Box::pin(async { Ok(response.await?.map(erase)) })
    }));
    (AnyCodec::decoding::<Q>(), method)
}
