//! A minimal gRPC client for etcd's `KV.Put`, so that the load generator takes little CPU.

use std::io;
use std::net::SocketAddr;

use bytes::{BufMut, Bytes, BytesMut};
use h2::client::SendRequest;
use http::{HeaderMap, HeaderValue, Method, Request, Uri, header};
use prost::Message;
use tokio::net::TcpStream;

/// Large enough that flow control never delays a response.
const WINDOW_BYTES: u32 = 16 << 20;
/// A gRPC message starts with a compression flag and its length.
const PREFIX_BYTES: usize = 5;

/// The used fields of `etcdserverpb.PutRequest`.
#[derive(Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// An HTTP/2 connection to one member. Clones share it.
#[derive(Clone, Debug)]
pub struct EtcdClient {
    sender: SendRequest<Bytes>,
    put_uri: Uri,
}

impl EtcdClient {
    /// Connects to a member's client address.
    ///
    /// # Errors
    /// The connection or the handshake failed.
    pub async fn connect(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let handshake = h2::client::Builder::new()
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(stream);
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        // Ends with the last clone. Its errors also reach the requests.
        tokio::spawn(connection);
        let put_uri = format!("http://{address}/etcdserverpb.KV/Put").parse();
        Ok(Self {
            sender,
            put_uri: put_uri.map_err(io::Error::other)?,
        })
    }

    /// Stores a value. The inner error is etcd's reason for rejecting the request.
    ///
    /// # Errors
    /// The connection or the stream failed.
    pub async fn put(
        &mut self,
        key: &[u8],
        value: &'static [u8],
    ) -> Result<Result<(), String>, h2::Error> {
        let message = PutRequest {
            key: key.to_vec(),
            value: Bytes::from_static(value),
        };
        let mut frame = BytesMut::with_capacity(PREFIX_BYTES + message.encoded_len());
        frame.put_u8(0);
        frame.put_u32(message.encoded_len() as u32);
        message.encode(&mut frame).expect("the buffer grows");

        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.put_uri.clone();
        let headers = request.headers_mut();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/grpc"),
        );
        headers.insert(header::TE, HeaderValue::from_static("trailers"));

        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let (response, mut stream) = self.sender.send_request(request, false)?;
        stream.send_data(frame.freeze(), true)?;
        let (head, mut body) = response.await?.into_parts();
        while let Some(data) = body.data().await {
            body.flow_control().release_capacity(data?.len())?;
        }
        // A response without a message has its status in the head.
        Ok(status(&body.trailers().await?.unwrap_or(head.headers)))
    }
}

fn status(trailers: &HeaderMap) -> Result<(), String> {
    let text = |name| trailers.get(name).and_then(|value| value.to_str().ok());
    match text("grpc-status") {
        Some("0") => Ok(()),
        code => Err(format!(
            "gRPC status {}: {}",
            code.unwrap_or("missing"),
            text("grpc-message").unwrap_or_default()
        )),
    }
}
