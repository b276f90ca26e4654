//! The exporter's HTTP client.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use fermata_tls::{Connector, HttpConnector};
use http::HeaderMap;
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::settings::Collector;
use crate::text::error_chain;

const RESPONSE_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct CollectorClient {
    client: Client<Connector, Full<Bytes>>,
    /// The SDK's thread has no runtime of its own.
    runtime: Handle,
    timeout: Duration,
    /// The SDK also reads them, but drops them all if the variable for traces is empty.
    headers: HeaderMap,
    is_failing: AtomicBool,
}

impl CollectorClient {
    pub(super) fn new(settings: &Collector, runtime: Handle) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        Self {
            client: Client::builder(TokioExecutor::new()).build(settings.trust.connector(tcp)),
            runtime,
            timeout: settings.timeout,
            headers: settings.headers.clone(),
            is_failing: AtomicBool::new(false),
        }
    }
}

#[async_trait]
impl HttpClient for CollectorClient {
    async fn send_bytes(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        request.headers_mut().extend(self.headers.clone());
        let (sending, limit) = (send(self.client.clone(), request), self.timeout);
        let task = self
            .runtime
            .spawn(async move { timeout(limit, sending).await? });
        let result = task.await?;
        // The SDK logs each lost batch, but not the cause.
        let was_failing = self.is_failing.swap(result.is_err(), Ordering::Relaxed);
        if !was_failing && let Err(error) = &result {
            let error = error_chain(&**error);
            tracing::warn!(error, "cannot reach the OTLP collector");
        }
        result
    }
}

async fn send(
    client: Client<Connector, Full<Bytes>>,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, HttpError> {
    let (parts, body) = client.request(request.map(Full::new)).await?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
    // The status decides. Retrying after a broken body would duplicate accepted spans.
    let body = body.map_or_default(|body| body.to_bytes());
    Ok(Response::from_parts(parts, body))
}

#[cfg(test)]
mod tests {
    use fermata_tls::Trust;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn truncated_body_does_not_fail_an_export() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert_ne!(stream.read(&mut [0; 1024]).await.unwrap(), 0);
            let response = b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n";
            stream.write_all(response).await.unwrap();
        });
        let settings = Collector {
            timeout: Duration::from_secs(30),
            trust: Trust::system(),
            headers: HeaderMap::new(),
        };
        let client = CollectorClient::new(&settings, Handle::current());
        let request = Request::post(url).body(Bytes::new()).unwrap();
        assert_eq!(client.send_bytes(request).await.unwrap().status(), 200);
    }
}
