//! Configures a client's credentials and connections.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fermata_api::bounds::CLIENT_IDLE_MS_MAX;
use fermata_tls::Trust;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::sync::Semaphore;

use super::api_key::{ApiKey, KeySource};
use super::combine::Combiner;
use super::job_watch::JobWatch;
use super::leader_watch::LeaderWatch;
use super::nodes::Nodes;
use super::options::{ClientOptions, TIME_MAX};
use super::{Client, Shared};
use crate::error::ClientError;

/// Maximum concurrent lease renewals. They have their own limit, so that a lease cannot expire
/// behind other requests.
const RENEWALS_MAX: usize = 32;
/// Idle time before TCP keepalive starts. It detects a host that loses power during a long poll.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(3);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_RETRIES: u32 = 3;
/// How long an unused connection is kept.
const IDLE_MAX: Duration = Duration::from_millis(CLIENT_IDLE_MS_MAX);

/// Builds a [`Client`] with an API key or a private CA.
///
/// ```no_run
/// use fermata_client::{Client, Trust};
///
/// # fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::builder(["https://n1:7400", "https://n2:7400"])
///     .api_key(std::env::var("FERMATA_API_KEY")?)
///     .trust(Trust::from_file("ca.pem".as_ref())?)
///     .build()?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
#[must_use]
pub struct ClientBuilder {
    urls: Vec<String>,
    options: ClientOptions,
    api_key: Option<KeySource>,
    trust: Trust,
    combines_requests: bool,
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ClientBuilder")
            .field("urls", &self.urls)
            .field("options", &self.options)
            .field("has_api_key", &self.api_key.is_some())
            .finish_non_exhaustive()
    }
}

impl ClientBuilder {
    /// Sets timeouts and connection limits.
    pub fn options(mut self, options: ClientOptions) -> Self {
        self.options = ClientOptions {
            deadline: options.deadline.min(TIME_MAX),
            answer_timeout: options.answer_timeout.min(TIME_MAX),
            connect_timeout: options.connect_timeout.min(TIME_MAX),
            connections_max: options.connections_max.clamp(1, Semaphore::MAX_PERMITS),
        };
        self
    }

    /// Sends this key with every request, unencrypted if you configured `http://` URLs.
    /// Surrounding whitespace is ignored.
    pub fn api_key(mut self, key: impl AsRef<str>) -> Self {
        self.api_key = Some(KeySource::Text(key.as_ref().to_owned()));
        self
    }

    /// Like [`ClientBuilder::api_key`], with the key in a file. After a 401 the client rereads the
    /// file, and retries the request if the key has changed.
    pub fn api_key_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.api_key = Some(KeySource::File(path.into()));
        self
    }

    /// Sets the CAs that verify `https://` nodes, in place of the system's roots.
    pub fn trust(mut self, trust: Trust) -> Self {
        self.trust = trust;
        self
    }

    /// Sets whether concurrent calls [share requests](crate#concurrent-calls). Defaults to true.
    /// If false, each call is one HTTP request on its own route.
    pub fn combine_requests(mut self, combine: bool) -> Self {
        self.combines_requests = combine;
        self
    }

    /// Creates the client. Connections are opened on the first request.
    ///
    /// # Errors
    /// There is no URL, a URL is not `http[s]://HOST:PORT[/PREFIX]`, or the key is unreadable
    /// or malformed.
    pub fn build(self) -> Result<Client, ClientError> {
        let options = self.options;
        let nodes = Arc::new(Nodes::new(self.urls, options.deadline)?);
        let api_key = Arc::new(ApiKey::new(self.api_key)?);
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(options.connect_timeout));
        connector.set_nodelay(true);
        connector.set_keepalive(Some(KEEPALIVE_IDLE));
        connector.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
        connector.set_keepalive_retries(Some(KEEPALIVE_RETRIES));
        let connector = self.trust.connector(connector);
        let http = hyper_util::client::legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .pool_max_idle_per_host(options.connections_max)
            .build(connector.clone());
        let leader_watch = LeaderWatch::new(connector, Arc::clone(&nodes), Arc::clone(&api_key));
        Ok(Client {
            shared: Arc::new(Shared {
                http,
                api_key,
                leader_watch,
                combiner: Combiner::new(self.combines_requests),
                job_watch: JobWatch::new(self.combines_requests),
                format: 0.into(),
                nodes,
                options,
                slots: Semaphore::new(options.connections_max),
                long_poll_slots: Semaphore::new(options.connections_max),
                renewal_slots: Semaphore::new(RENEWALS_MAX),
            }),
            traceparent: None,
            pinned_epoch: None,
        })
    }
}

impl Client {
    /// Like [`Client::connect`], for a cluster that needs an API key or a private CA.
    pub fn builder<I, S>(urls: I) -> ClientBuilder
    where
        I: IntoIterator<Item = S>,
        S: AsRef<str>,
    {
        ClientBuilder {
            urls: urls
                .into_iter()
                .map(|url| url.as_ref().to_owned())
                .collect(),
            options: ClientOptions::default(),
            api_key: None,
            trust: Trust::system(),
            combines_requests: true,
        }
    }

    /// Creates a client from node URLs. One reachable node is enough to discover the others.
    /// Connections are opened on the first request.
    ///
    /// # Errors
    /// The list is empty, or a URL is not `http[s]://HOST:PORT[/PREFIX]`.
    pub fn connect<I, S>(urls: I) -> Result<Self, ClientError>
    where
        I: IntoIterator<Item = S>,
        S: AsRef<str>,
    {
        Self::builder(urls).build()
    }

    /// Like [`Client::connect`], with options.
    ///
    /// # Errors
    /// The list is empty, or a URL is not `http[s]://HOST:PORT[/PREFIX]`.
    pub fn connect_with<I, S>(urls: I, options: ClientOptions) -> Result<Self, ClientError>
    where
        I: IntoIterator<Item = S>,
        S: AsRef<str>,
    {
        Self::builder(urls).options(options).build()
    }
}
