//! A keep-alive HTTP/1.1 connection that sends pre-encoded requests and parses as little as it can.

use std::io;
use std::net::SocketAddr;

use httparse::Status;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const HEADERS_MAX: usize = 32;
const READ_BYTES_MIN: usize = 4096;

pub(crate) struct Connection {
    stream: TcpStream,
    /// The current response as received.
    buffer: Vec<u8>,
    /// Its decoded body, if it is chunked.
    chunks: Vec<u8>,
}

pub(crate) struct Response<'a> {
    pub(crate) status: u16,
    pub(crate) head: &'a [u8],
    pub(crate) body: &'a [u8],
}

struct Head {
    status: u16,
    bytes: usize,
    /// `None` if the body is chunked.
    content_length: Option<usize>,
}

impl Connection {
    pub(crate) async fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            buffer: Vec::new(),
            chunks: Vec::new(),
        })
    }

    pub(crate) async fn send(&mut self, request: &[u8]) -> io::Result<Response<'_>> {
        self.stream.write_all(request).await?;
        self.buffer.clear();
        let head = loop {
            self.read_to(self.buffer.len() + 1).await?;
            if let Some(head) = parse_head(&self.buffer)? {
                break head;
            }
        };
        let body = match head.content_length {
            Some(length) => {
                self.read_to(head.bytes + length).await?;
                &self.buffer[head.bytes..]
            }
            None => {
                self.read_chunks(head.bytes).await?;
                &self.chunks
            }
        };
        Ok(Response {
            status: head.status,
            head: &self.buffer[..head.bytes],
            body,
        })
    }

    /// Reads until the buffer holds at least `length` bytes.
    async fn read_to(&mut self, length: usize) -> io::Result<()> {
        while self.buffer.len() < length {
            self.buffer
                .reserve(READ_BYTES_MIN.max(length - self.buffer.len()));
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }

    async fn read_chunks(&mut self, mut offset: usize) -> io::Result<()> {
        self.chunks.clear();
        loop {
            let line = httparse::parse_chunk_size(&self.buffer[offset..]);
            let line = line.map_err(|_| io::Error::other("invalid chunk size"))?;
            let Status::Complete((line_bytes, size)) = line else {
                self.read_to(self.buffer.len() + 1).await?;
                continue;
            };
            let data = offset + line_bytes..offset + line_bytes + size as usize;
            offset = data.end + "\r\n".len();
            self.read_to(offset).await?;
            if data.is_empty() {
                return Ok(());
            }
            self.chunks.extend_from_slice(&self.buffer[data]);
        }
    }
}

/// Encodes a request with a JSON body. Each of the further `headers` ends with CRLF.
pub(crate) fn encode_post(address: SocketAddr, path: &str, headers: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!(
        "POST {path} HTTP/1.1\r\nhost: {address}\r\ncontent-type: application/json\r\n\
         content-length: {length}\r\n{headers}\r\n{body}"
    )
    .into_bytes()
}

fn parse_head(buffer: &[u8]) -> io::Result<Option<Head>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let Status::Complete(bytes) = response.parse(buffer).map_err(io::Error::other)? else {
        return Ok(None);
    };
    let mut headers = response.headers.iter();
    let length = headers.find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let length = length.map(|header| String::from_utf8_lossy(header.value).parse());
    Ok(Some(Head {
        status: response.code.unwrap_or_default(),
        bytes,
        content_length: length.transpose().map_err(io::Error::other)?,
    }))
}
