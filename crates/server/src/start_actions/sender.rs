//! Sends the HTTP request of a start action.

use std::error::Error;
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use fermata_api::bounds::CLIENT_IDLE_MS_MAX;
use fermata_api::headers;
use fermata_api::servers::StartNotification;
use fermata_pool::command::StartAction;
use fermata_tls::{Connector, handshake_failure};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::time::timeout;

use crate::config::{AllowedHosts, Options};

/// How long an unused connection is kept.
const IDLE_MAX: Duration = Duration::from_millis(CLIENT_IDLE_MS_MAX);
/// Detects a pooled connection whose peer has silently disappeared.
#[cfg(target_os = "linux")]
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum bytes of an error response quoted in the job's description.
const EXCERPT_BYTES_MAX: usize = 1_000;
/// Timeout for reading the excerpt after the response headers.
const EXCERPT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Failure {
    pub(super) cause: String,
    /// The start of the response body.
    pub(super) excerpt: String,
}

impl Failure {
    pub(super) fn new(cause: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            excerpt: String::new(),
        }
    }

    /// Builds the job's description. The cause comes last, because truncation keeps the end.
    pub(super) fn description(&self) -> String {
        let cause = format!("the start action failed: {}", self.cause);
        match &*self.excerpt {
            "" => cause,
            excerpt => format!("{excerpt}\n{cause}"),
        }
    }
}

#[derive(Clone)]
pub(super) struct Http {
    client: Client<Connector, Body>,
    /// Opens a new connection for every request.
    unpooled: Client<Connector, Body>,
    hosts: Arc<AllowedHosts>,
}

impl Http {
    pub(super) fn new(options: &Options) -> Self {
        let mut connector = HttpConnector::new();
        #[cfg(target_os = "linux")]
        connector.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT));
        // Otherwise the request can wait for the acknowledgement of the TLS handshake.
        connector.set_nodelay(true);
        let connector = options.start_action_trust.connector(connector);
        let mut builder = Client::builder(TokioExecutor::new());
        let builder = builder.pool_timer(TokioTimer::new());
        let builder = builder.pool_idle_timeout(IDLE_MAX);
        Self {
            client: builder.build(connector.clone()),
            unpooled: builder.pool_max_idle_per_host(0).build(connector),
            hosts: Arc::new(options.start_action_hosts.clone()),
        }
    }

    /// Sends the request and retries once on a new connection after a transport error.
    async fn request(
        &self,
        request: impl Fn() -> Result<Request<Body>, String>,
    ) -> Result<Response<Incoming>, String> {
        match self.client.request(request()?).await {
            Ok(response) => Ok(response),
            Err(_) => self.unpooled.request(request()?).await.map_err(|error| {
                if let Some(reason) = handshake_failure(&error) {
                    return format!("TLS handshake failed: {reason}");
                }
                let causes = successors(Some(&error as &dyn Error), |&error| error.source());
                let causes: Vec<String> = causes.map(ToString::to_string).collect();
                causes.join(": ")
            }),
        }
    }
}

/// Strips the query, which may contain secrets.
pub(super) fn endpoint(url: &str) -> &str {
    url.split('?').next().unwrap_or_default()
}

pub(super) async fn send(
    http: &Http,
    notice: &StartNotification,
    action: &StartAction,
    time: Duration,
) -> Result<(), Failure> {
    // The action may be older than the list, or saved by a leader with a different one.
    let allowed = http.hosts.check(&action.url);
    allowed.map_err(|problem| Failure::new(problem.detail))?;
    let url = endpoint(&action.url);
    match timeout(time, http.request(|| request(notice, action))).await {
        Ok(Ok(response)) if response.status().is_success() => Ok(()),
        Ok(Ok(response)) => {
            let status = response.status();
            let mut excerpt = Vec::new();
            // On timeout, keep what has arrived.
            let _ = timeout(EXCERPT_TIMEOUT, read(response.into_body(), &mut excerpt)).await;
            Err(Failure {
                cause: format!("{url} returned {status}"),
                excerpt: String::from_utf8_lossy(&excerpt).trim().to_owned(),
            })
        }
        Ok(Err(cause)) => Err(Failure::new(format!("{url}: {cause}"))),
        Err(_) => {
            let cause = format!("{url} did not respond within {time:.1?}");
            Err(Failure::new(cause))
        }
    }
}

/// Reads the start of a response body.
async fn read(mut body: Incoming, excerpt: &mut Vec<u8>) {
    while excerpt.len() < EXCERPT_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        excerpt.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        excerpt.truncate(EXCERPT_BYTES_MAX);
    }
}

/// Builds the request. The action was validated when it was stored, so an error here is a bug.
fn request(notice: &StartNotification, action: &StartAction) -> Result<Request<Body>, String> {
    let key = format!("{}/{}", notice.offer.job, notice.offer.attempt);
    let body = serde_json::to_vec(notice).map_err(|error| error.to_string())?;
    let mut request = Request::builder()
        .method(Method::POST)
        .uri(&*action.url)
        .header(CONTENT_TYPE, HeaderValue::from_static(headers::JSON))
        .header(headers::IDEMPOTENCY_KEY, key);
    for header in &action.headers {
        request = request.header(&*header.name, header.value.as_bytes());
    }
    request
        .body(Body::from(body))
        .map_err(|error| error.to_string())
}
