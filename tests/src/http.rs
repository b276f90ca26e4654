//! A raw HTTP client, for checking statuses and headers and for sending malformed bodies.

use std::time::Duration;

use bytes::Bytes;
use fermata_api::headers;
use fermata_tls::{Connector, Trust};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tokio::time::timeout;

/// Sends each request to exactly the node in its URL.
#[derive(Clone, Debug)]
pub struct Http {
    client: Client<Connector, Full<Bytes>>,
    authorization: Option<HeaderValue>,
}

/// A complete response.
#[derive(Debug)]
pub struct Response {
    /// The status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
    /// The parsed body, or null if it is not JSON.
    pub json: Value,
}

/// A request that has not been sent.
#[derive(Debug)]
pub struct RequestBuilder<'a> {
    http: &'a Http,
    request: Request<Full<Bytes>>,
    deadline: Duration,
}

impl Default for Http {
    fn default() -> Self {
        Self::new(&Trust::system(), None)
    }
}

impl Http {
    /// A client that verifies nodes with `trust` and sends `key` with every request.
    #[must_use]
    pub fn new(trust: &Trust, key: Option<&str>) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let client = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(Duration::from_millis(
                fermata_api::bounds::CLIENT_IDLE_MS_MAX,
            ))
            .build(trust.connector(connector));
        let authorization = key.map(|key| format!("Bearer {key}").parse().expect("a valid key"));
        Self {
            client,
            authorization,
        }
    }

    /// Starts a request without a body.
    #[must_use]
    pub fn request(&self, method: Method, url: &str) -> RequestBuilder<'_> {
        let mut request = Request::new(Full::default());
        *request.method_mut() = method;
        *request.uri_mut() = url.parse().expect("a valid URL");
        if let Some(value) = self.authorization.clone() {
            request.headers_mut().insert(header::AUTHORIZATION, value);
        }
        RequestBuilder {
            http: self,
            request,
            deadline: crate::DEADLINE,
        }
    }

    /// Sends a `GET`.
    pub async fn get(&self, url: &str) -> Response {
        self.request(Method::GET, url).send().await
    }

    /// `POST` of a JSON value.
    pub async fn post(&self, url: &str, body: &Value) -> Response {
        self.request(Method::POST, url).json(body).send().await
    }

    /// `PUT` of a JSON value.
    pub async fn put(&self, url: &str, body: &Value) -> Response {
        self.request(Method::PUT, url).json(body).send().await
    }
}

impl RequestBuilder<'_> {
    /// Sets a JSON body.
    #[must_use]
    pub fn json(self, body: &Value) -> Self {
        self.bytes(body.to_string().into_bytes())
    }

    /// Sets arbitrary bytes as the body, with the JSON content type.
    #[must_use]
    pub fn bytes(mut self, body: Vec<u8>) -> Self {
        *self.request.body_mut() = Full::from(body);
        self.header(header::CONTENT_TYPE.as_str(), headers::JSON)
    }

    /// Sets a header.
    #[must_use]
    pub fn header(mut self, name: &str, value: &str) -> Self {
        let name: header::HeaderName = name.parse().expect("a valid header");
        let value = value.parse().expect("a valid header");
        self.request.headers_mut().insert(name, value);
        self
    }

    /// Sets the timeout, and passes it to the node in a header.
    #[must_use]
    pub fn timeout(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self.header(headers::TIMEOUT_MS, &deadline.as_millis().to_string())
    }

    /// Sends the request. Panics if the connection fails or the response is late.
    pub async fn send(self) -> Response {
        let what = format!("{} {}", self.request.method(), self.request.uri());
        let response = timeout(self.deadline + Duration::from_secs(1), self.try_send()).await;
        match response {
            Ok(Some(response)) => response,
            Ok(None) => panic!("{what}: the connection broke"),
            Err(_) => panic!("{what}: no response one second after the timeout"),
        }
    }

    /// Sends the request. Returns `None` if the connection fails.
    pub async fn try_send(self) -> Option<Response> {
        let response = self.http.client.request(self.request).await.ok()?;
        let (head, body) = response.into_parts();
        let body = body.collect().await.ok()?.to_bytes();
        Some(Response {
            status: head.status,
            headers: head.headers,
            json: serde_json::from_slice(&body).unwrap_or(Value::Null),
            body,
        })
    }
}

impl Response {
    /// The error code, or an empty string.
    #[must_use]
    pub fn code(&self) -> &str {
        self.json["code"].as_str().unwrap_or_default()
    }

    /// A header's value, or an empty string.
    #[must_use]
    pub fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name).and_then(|value| value.to_str().ok());
        value.unwrap_or_default()
    }
}
