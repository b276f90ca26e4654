//! Streams response bodies that are too large to buffer.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response, header};
use http_body_util::BodyExt;
use http_body_util::combinators::BoxBody;
use tokio::time::{Instant, timeout};

use super::Client;
use super::request::ApiRequest;
use crate::error::{Cause, ClientError};

/// How long a node may take to produce the head or the next chunk, beyond the client's deadline.
pub(super) const STALL_MAX: Duration = Duration::from_secs(60);

pub(super) type StreamedResponse = Response<BoxBody<Bytes, Box<dyn Error + Send + Sync>>>;

/// A response body that is read in chunks. Dropping it cancels the download.
#[derive(Debug)]
pub struct Download {
    url: String,
    response: StreamedResponse,
    began: Instant,
    timeout: Duration,
}

impl Client {
    /// Retries a `GET` until the head of a successful response arrives.
    pub(crate) async fn download(&self, target: &str) -> Result<Download, ClientError> {
        let began = Instant::now();
        let mut call = ApiRequest::new(Method::GET, target);
        call.is_streamed = true;
        let answer = self.send(&call).await?;
        let Some(response) = answer.stream else {
            return Err(answer.error());
        };
        Ok(Download {
            url: answer.url,
            response: *response,
            began,
            timeout: self.options().deadline + STALL_MAX,
        })
    }
}

impl Download {
    /// Returns a response header.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.response.headers().get(name)?.to_str().ok()
    }

    /// Returns the total size in bytes, if the node announced it.
    #[must_use]
    pub fn content_length(&self) -> Option<u64> {
        self.header(header::CONTENT_LENGTH.as_str())?.parse().ok()
    }

    /// Returns the next chunk, or `None` at the end of the body.
    ///
    /// # Errors
    /// [`ClientError::Unavailable`] if the connection breaks or stalls. Discard what was read and
    /// start a new download.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, ClientError> {
        let cause = match timeout(self.timeout, self.response.body_mut().frame()).await {
            Ok(None) => return Ok(None),
            // Trailers come last, so they also end the body.
            Ok(Some(Ok(frame))) => return Ok(frame.into_data().ok()),
            Ok(Some(Err(source))) => Cause::Broken {
                url: self.url.clone(),
                source,
            },
            Err(_) => Cause::Timeout {
                url: self.url.clone(),
                timeout: self.timeout,
            },
        };
        let waited = self.began.elapsed();
        Err(ClientError::Unavailable { waited, cause })
    }
}
