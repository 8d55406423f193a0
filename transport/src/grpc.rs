//! Makes gRPC calls over an open stream. Callers encode and decode the messages.
//!
//! etcd's JSON gateway is not used, because it can be disabled and cannot authenticate by
//! certificate. Neither are `etcd-client` and tonic's transport, whose connection pools and retries
//! would hide a member that rejects new connections.
//!
//! Replies hold encoded messages, so the simulator answers without HTTP/2. The prost code is
//! generated from an excerpt of etcd's `rpc.proto` and checked in, so the build needs no `protoc`.

use std::error::Error as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Buf as _, Bytes, Incoming};
use hyper::client::conn::http2;
use hyper::http::uri::PathAndQuery;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::bytes::BufMut as _;
use quorate_engine::world::Reply;
use quorate_engine::world::timeout::scaled;
use rustls::ClientConfig;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{IntoRequest, Request, Status, Streaming};

use super::error::chain;
use super::http::{self, Endpoint, HttpError};
use super::machine::Stream;

/// The size of one read from the stream. rustls alone would read a snapshot 4 kB at a time.
const READ_SIZE: usize = 128 << 10;

/// An HTTP/2 connection to a gRPC server. It closes when it and its calls are dropped.
///
/// The error of a call is [`Reply::Rejected`] with the server's status, or [`Reply::Failed`].
#[derive(Clone)]
pub struct Channel(Grpc<Sender>);

impl Channel {
    /// Starts HTTP/2 over a stream, with TLS if `client` is given.
    pub async fn open(
        mut stream: Box<dyn Stream>,
        endpoint: &Endpoint,
        client: Option<Arc<ClientConfig>>,
    ) -> Result<Channel, HttpError> {
        if let Some(mut client) = client {
            Arc::make_mut(&mut client).alpn_protocols = vec![b"h2".to_vec()];
            let buffered = Box::new(BufReader::with_capacity(READ_SIZE, stream));
            let mut secured = http::secure(buffered, endpoint, client).await?;
            // In TLS 1.3, a certificate alert follows the handshake, and the HTTP/2 client would
            // report only a closed connection. Go servers send their settings first, so read those.
            match secured.fill_buf().await {
                Ok([]) => return Err(HttpError::Absent.after_handshake()),
                Ok(_) => stream = Box::new(secured),
                Err(error) => return Err(http::from_io_error(&error).after_handshake()),
            }
        }
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
        let (sender, connection) = handshake.map_err(|error| http::from_hyper_error(&error))?;
        tokio::spawn(connection);
        let scheme = if endpoint.tls { "https" } else { "http" };
        let origin = format!("{scheme}://{}", endpoint.authority()).parse();
        let origin = origin.map_err(|error| HttpError::other(format!("{error}")))?;
        Ok(Channel(Grpc::with_origin(Sender(sender), origin)))
    }

    /// Calls a method that has one response, and returns it as [`Reply::Message`].
    pub async fn unary(
        &self,
        method: &'static str,
        request: impl IntoRequest<Vec<u8>>,
        limit: Duration,
    ) -> Reply {
        let mut grpc = self.0.clone();
        let path = PathAndQuery::from_static(method);
        match within(limit, grpc.unary(request.into_request(), path, Encoded)).await {
            Ok(response) => Reply::Message(response.get_ref()[..].into()),
            Err(failure) => failure,
        }
    }

    /// Calls a method that has a stream of responses. `limit` applies to each of them.
    pub async fn stream(
        self,
        method: &'static str,
        request: Request<Vec<u8>>,
        limit: Duration,
    ) -> Result<Responses, Reply> {
        let mut grpc = self.0.clone();
        let path = PathAndQuery::from_static(method);
        let response = within(limit, grpc.server_streaming(request, path, Encoded)).await?;
        Ok(Responses { messages: response.into_inner(), limit, _channel: self })
    }
}

/// The responses of a streaming call. HTTP/2 flow control bounds how many are buffered.
pub struct Responses {
    messages: Streaming<Bytes>,
    limit: Duration,
    _channel: Channel,
}

impl Responses {
    /// Returns the next message, or `None` once the server has reported success.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Reply> {
        within(self.limit, self.messages.message()).await
    }
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Reply> {
    let result = tokio::time::timeout(scaled(limit), call).await;
    result.map_err(|_| Reply::from(http::timed_out(limit)))?.map_err(|status| {
        // tonic also reports connection errors as a status, and only those have a source.
        match status.source() {
            Some(cause) => Reply::failed(chain(cause)),
            None => Reply::Rejected {
                code: status.code().into(),
                message: status.message().into(),
                user: String::new(),
            },
        }
    })
}

/// Adapts hyper's client to tonic, whose own transport would add many crates to the build.
#[derive(Clone)]
struct Sender(http2::SendRequest<Body>);

impl GrpcService<Body> for Sender {
    type ResponseBody = Incoming;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = hyper::Result<hyper::Response<Incoming>>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: hyper::Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

/// A codec that passes encoded messages through.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Encoded;
    type Decoder = Encoded;

    fn encoder(&mut self) -> Encoded {
        Encoded
    }

    fn decoder(&mut self) -> Encoded {
        Encoded
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
