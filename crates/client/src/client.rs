//! One call: which node, how long, how often, and what its answer means.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fermata_api::bounds::DURATION_S_MAX;
use fermata_api::headers as names;
use fermata_api::problem::ErrorCode;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{debug, warn};

use crate::error::{Cause, ClientError};
use crate::nodes::{Nodes, Origin, URL_BYTES_MAX};
use crate::response::{decode, decode_problem, exact_code};

/// Most bytes of an answer that the client reads.
const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Most bytes of a call's path and query. With a node's URL they are still an address that HTTP
/// libraries take: 65,534 bytes.
const TARGET_BYTES_MAX: usize = 60 * 1024;
const _: () = assert!(URL_BYTES_MAX + TARGET_BYTES_MAX < 65_000);
/// The longest time that is reckoned with (S3); what is longer counts as that.
const TIME_MAX: Duration = Duration::from_secs(DURATION_S_MAX);
/// Most bytes of an answer that is quoted in an error.
const QUOTE_BYTES_MAX: usize = 256;
/// The first pause before a repetition; it doubles from one to the next.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The longest pause before a repetition. A new leader takes over within a second, and clients
/// that wait for it should not sleep through much of it.
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// The least time that a node has for an answer, however short the lease that hangs on it.
pub(crate) const ANSWER_TIMEOUT_MIN: Duration = Duration::from_millis(100);
/// Most renewals of leases at once. They do not wait behind other calls, because a lease would lapse
/// meanwhile.
const RENEWALS_MAX: usize = 32;
/// After how long a silent machine is asked whether it is there: one that lost its power says nothing,
/// while an answer is held at it.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Between two such questions.
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// How many go unanswered before the connection counts as broken.
const PROBES: u32 = 3;
/// How long an unused connection is kept.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// How a client goes about its calls. Times above 366 days count as that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// How long a call may take in all, repetitions included. Waiting for a job comes on top: a long wait is
    /// made of calls that are held for 10 s each, and fails once no node has answered for 10 s and this.
    pub deadline: Duration,
    /// How long one node has for one answer before another is asked.
    pub answer_timeout: Duration,
    /// How long one node has to accept a connection.
    pub connect_timeout: Duration,
    /// Most calls at once, at least 1, each on a connection of its own; others wait for their turn.
    ///
    /// Calls that wait for a job or a permit are counted apart, up to the same number, so that no other call
    /// waits behind them. Where there are more, they take turns of a second, and hear a little later of what
    /// they wait for. Not counted are renewals of permits (at most 32 at once) and a worker's two polls.
    pub connections_max: usize,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            deadline: Duration::from_secs(10),
            answer_timeout: Duration::from_secs(3),
            connect_timeout: Duration::from_secs(1),
            connections_max: 256,
        }
    }
}

/// A handle to a cluster. Clones share connections and what is known of the leader.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    http: hyper_util::client::legacy::Client<HttpConnector, Full<Bytes>>,
    nodes: Nodes,
    options: ClientOptions,
    turns: Semaphore,
    held_turns: Semaphore,
    renewal_turns: Semaphore,
}

/// Whether a call whose outcome is unknown may be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// The second has no effect of its own.
    Harmless,
    /// The second could act on what happened since the first.
    OnceOnly,
}

/// Behind which others a call waits for its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    /// Those that are answered at once.
    Ordinary,
    /// Those whose answer may be held.
    Held,
    /// Those on which a lease hangs.
    Renewal,
    /// None: whoever sends it has a bound of its own.
    Free,
}

/// A call, ready to be sent to any node.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) method: Method,
    /// Path and query.
    pub(crate) target: String,
    pub(crate) body: Option<Bytes>,
    pub(crate) repeat: Repeat,
    /// How long nodes may hold the answer because the call asks for it.
    pub(crate) hold: Duration,
    /// What a held answer waits for, as the query says it; `timeout_s` stands before it.
    pub(crate) waits_for: Option<String>,
    turn: Turn,
    /// Whether the first attempt that settles nothing is told, and not only the last.
    pub(crate) is_watched: bool,
}

/// By when what must have happened.
#[derive(Clone, Copy, Debug)]
struct Deadlines {
    /// No node holds the answer for longer, whichever it is: one that takes the call over from
    /// another holds it for the rest.
    held: Instant,
    /// The call is settled or given up.
    all: Instant,
}

/// An answer that settles the call, whatever it says.
#[derive(Debug)]
pub(crate) struct Answer {
    url: String,
    status: StatusCode,
    pub(crate) body: Bytes,
}

/// One attempt that did not settle the call.
struct Setback {
    cause: Cause,
    /// Whether the request may have been acted upon all the same.
    is_unknown: bool,
}

impl Call {
    pub(crate) fn new(method: Method, target: impl Into<String>) -> Self {
        Self {
            method,
            target: target.into(),
            body: None,
            repeat: Repeat::Harmless,
            hold: Duration::ZERO,
            waits_for: None,
            turn: Turn::Ordinary,
            is_watched: false,
        }
    }

    pub(crate) fn json<T: Serialize>(mut self, body: &T) -> Result<Self, ClientError> {
        let json = serde_json::to_vec(body)
            .map_err(|error| ClientError::InvalidRequest(error.to_string()))?;
        self.body = Some(Bytes::from(json));
        Ok(self)
    }

    pub(crate) fn once_only(mut self) -> Self {
        self.repeat = Repeat::OnceOnly;
        self
    }

    pub(crate) fn renewal(mut self) -> Self {
        self.turn = Turn::Renewal;
        self
    }

    /// Sent at once, however many others are on their way.
    pub(crate) fn free(mut self) -> Self {
        self.turn = Turn::Free;
        self
    }

    pub(crate) fn watched(mut self) -> Self {
        self.is_watched = true;
        self
    }

    pub(crate) fn held(mut self, hold: Duration) -> Self {
        self.hold = hold.min(TIME_MAX);
        if !hold.is_zero() {
            self.turn = Turn::Held;
        }
        self
    }

    /// Refuses what no address has room for: an id or a place in a list that is none of the cluster's.
    fn checked(&self) -> Result<(), ClientError> {
        let bytes = self.target.len();
        if bytes <= TARGET_BYTES_MAX {
            return Ok(());
        }
        let what = format!(
            "its path and query have {bytes} bytes, at most {TARGET_BYTES_MAX} are allowed"
        );
        Err(ClientError::InvalidRequest(what))
    }
}

impl Shared {
    /// Waits for its turn; none where that does not come in time.
    async fn turn(&self, turn: Turn, ends: Instant) -> Option<Option<SemaphorePermit<'_>>> {
        let turns = match turn {
            Turn::Ordinary => &self.turns,
            Turn::Held => &self.held_turns,
            Turn::Renewal => &self.renewal_turns,
            Turn::Free => return Some(None),
        };
        let taken = timeout_at(ends, turns.acquire()).await.ok()?;
        taken.ok().map(Some)
    }
}

impl Deadlines {
    fn new(call: &Call, deadline: Duration) -> Self {
        let held = Instant::now() + call.hold;
        Self {
            held,
            all: held + deadline.min(TIME_MAX),
        }
    }
}

impl Answer {
    fn is_of_another_cluster(&self) -> bool {
        self.status == StatusCode::MISDIRECTED_REQUEST
    }

    /// The answer's value, or its refusal.
    pub(crate) fn value<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        self.accepted()?;
        decode(&self.body).map_err(|error| self.unexpected(&error))
    }

    /// Only whether it was done.
    pub(crate) fn accepted(&self) -> Result<(), ClientError> {
        if self.status.is_success() {
            return Ok(());
        }
        match decode_problem(self.status, &self.body) {
            Ok(problem) => Err(ClientError::Refused(Box::new(problem))),
            Err(error) => Err(self.unexpected(&error)),
        }
    }

    fn unexpected(&self, error: &serde_json::Error) -> ClientError {
        let start = &self.body[..self.body.len().min(QUOTE_BYTES_MAX)];
        ClientError::Unexpected {
            url: self.url.clone(),
            status: self.status.as_u16(),
            detail: format!("{error}, in {:?}", String::from_utf8_lossy(start)),
        }
    }
}

impl Client {
    /// A client for the cluster that has these nodes. One that answers is enough: the others are learned
    /// from it. Nothing is sent before the first call.
    ///
    /// # Errors
    /// A URL is not `http://HOST:PORT`, or there is none.
    pub fn connect<I, S>(urls: I) -> Result<Self, ClientError>
    where
        I: IntoIterator<Item = S>,
        S: AsRef<str>,
    {
        Self::connect_with(urls, ClientOptions::default())
    }

    /// As [`Client::connect`], with options.
    ///
    /// # Errors
    /// A URL is not `http://HOST:PORT`, or there is none.
    pub fn connect_with<I, S>(urls: I, options: ClientOptions) -> Result<Self, ClientError>
    where
        I: IntoIterator<Item = S>,
        S: AsRef<str>,
    {
        let options = ClientOptions {
            deadline: options.deadline.min(TIME_MAX),
            answer_timeout: options.answer_timeout.min(TIME_MAX),
            connect_timeout: options.connect_timeout.min(TIME_MAX),
            connections_max: options.connections_max.clamp(1, Semaphore::MAX_PERMITS),
        };
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(options.connect_timeout));
        connector.set_nodelay(true);
        connector.set_keepalive(Some(SILENCE_MAX));
        connector.set_keepalive_interval(Some(PROBE_EVERY));
        connector.set_keepalive_retries(Some(PROBES));
        let http = hyper_util::client::legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .pool_max_idle_per_host(options.connections_max)
            .build(connector);
        Ok(Self {
            shared: Arc::new(Shared {
                http,
                nodes: Nodes::new(urls)?,
                options,
                turns: Semaphore::new(options.connections_max),
                held_turns: Semaphore::new(options.connections_max),
                renewal_turns: Semaphore::new(RENEWALS_MAX),
            }),
        })
    }

    /// The options, as they count.
    #[must_use]
    pub fn options(&self) -> ClientOptions {
        self.shared.options
    }

    /// Whether as many calls are held as may be.
    pub(crate) fn holds_all_it_may(&self) -> bool {
        self.shared.held_turns.available_permits() == 0
    }

    /// Sends the call until an answer settles it or the deadline ends.
    pub(crate) async fn send(&self, call: &Call) -> Result<Answer, ClientError> {
        call.checked()?;
        let began = Instant::now();
        let ends = Deadlines::new(call, self.shared.options.deadline);
        let mut pause = PAUSE_MIN;
        let mut is_unknown = false;
        let mut is_told = !call.is_watched;
        let mut before: Option<Cause> = None;
        loop {
            let setback = match self.attempt(call, ends).await {
                // That another cluster does not do it says nothing about what ours has done.
                Ok(answer) if is_unknown && answer.is_of_another_cluster() => Setback {
                    cause: Cause::OtherCluster { url: answer.url },
                    is_unknown,
                },
                Ok(answer) => return Ok(answer),
                Err(setback) => setback,
            };
            is_unknown |= setback.is_unknown;
            let is_over = Instant::now() + pause >= ends.all
                || (is_unknown && call.repeat == Repeat::OnceOnly);
            let cause = match (setback.cause, before) {
                // What a node did or did not do says more than that there was no other turn.
                (Cause::Busy, Some(before)) => before,
                // It was at work on it, and there was no time left for it to say so again.
                (Cause::Timeout { .. }, Some(before)) if before.is_start_action_pending() => before,
                (cause, _) => cause,
            };
            if is_over {
                return Err(unsettled(cause, is_unknown, began.elapsed()));
            }
            if is_told {
                debug!(%cause, target = call.target, "repeating a call");
            } else {
                is_told = true;
                warn!(%cause, "the cluster is not reached; trying on");
            }
            before = Some(cause);
            sleep(varied(pause)).await;
            pause = longer(pause);
        }
    }

    /// Sends the call once, to the node that is believed to lead.
    ///
    /// An unknown error code gets no fallback here: a refused poll or renewal stops running jobs.
    pub(crate) async fn send_once(
        &self,
        call: &Call,
        answer_timeout: Duration,
    ) -> Result<Answer, ClientError> {
        call.checked()?;
        let began = Instant::now();
        let ends = Deadlines::new(call, answer_timeout);
        let attempt = self.attempt(call, ends).await;
        let answer = attempt
            .map_err(|setback| unsettled(setback.cause, setback.is_unknown, began.elapsed()))?;
        if !answer.status.is_success() {
            exact_code(&answer.body).map_err(|error| answer.unexpected(&error))?;
        }
        Ok(answer)
    }

    async fn attempt(&self, call: &Call, ends: Deadlines) -> Result<Answer, Setback> {
        let shared = &*self.shared;
        let Some(_turn) = shared.turn(call.turn, ends.all).await else {
            return Err(Setback {
                cause: Cause::Busy,
                is_unknown: false,
            });
        };
        // Not before: another call may have learnt meanwhile who leads.
        let url = shared.nodes.target();
        let now = Instant::now();
        // However much of the hold is left, beyond it a node has as long as for any answer.
        let hold = ends.held.saturating_duration_since(now);
        let left = ends.all.saturating_duration_since(now);
        let time = left.min(shared.options.answer_timeout + hold);
        let mut request = request(call, &url, hold, time);
        // So that no other cluster does what is meant for ours.
        if let Some(cluster) = shared.nodes.cluster() {
            request.headers_mut().insert(names::CLUSTER, cluster);
        }
        let result = match timeout(time, self.exchange(request, &url)).await {
            Ok(result) => result,
            Err(_) => Err(Setback {
                cause: Cause::Timeout {
                    url: url.clone(),
                    timeout: time,
                },
                is_unknown: true,
            }),
        };
        // A node that answered 503 has given its hint before it counts as failed: see `exchange`.
        if let Err(setback) = &result
            && !matches!(setback.cause, Cause::Answered { .. })
        {
            let is_nowhere = match setback.cause {
                Cause::Connect { .. } | Cause::OtherCluster { .. } => true,
                // Where there was less time than a connection may take.
                Cause::Timeout { .. } => !shared.nodes.was_heard(&url),
                _ => false,
            };
            if is_nowhere {
                shared.nodes.unreachable(&url);
            }
            shared.nodes.failed(&url);
        }
        result
    }

    async fn exchange(&self, request: Request<Full<Bytes>>, url: &str) -> Result<Answer, Setback> {
        let shared = &*self.shared;
        let response = shared.http.request(request).await.map_err(|source| {
            let url = url.to_owned();
            let is_unknown = !source.is_connect();
            let source = source.into();
            let cause = match is_unknown {
                true => Cause::Broken { url, source },
                false => Cause::Connect { url, source },
            };
            Setback { cause, is_unknown }
        })?;
        let header = |name| response.headers().get(name)?.to_str().ok();
        let status = response.status();
        // As a node does with a call for another cluster. Of anything else that is not known.
        let is_refused = status == StatusCode::MISDIRECTED_REQUEST;
        let origin = shared
            .nodes
            .origin(url, response.headers().get(names::CLUSTER));
        let leader = match origin {
            Origin::Ours => {
                shared.nodes.answered(url);
                if let Some(members) = header(names::MEMBERS) {
                    shared.nodes.named(members);
                }
                header(names::LEADER).map(str::to_owned)
            }
            Origin::InOurPlace if is_refused => {
                // That is told, and ours may answer elsewhere the next time.
                shared.nodes.failed(url);
                None
            }
            Origin::InOurPlace | Origin::Other => {
                return Err(Setback {
                    cause: Cause::OtherCluster {
                        url: url.to_owned(),
                    },
                    is_unknown: !is_refused,
                });
            }
        };
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX)
            .collect()
            .await
            .map_err(|source| Setback {
                cause: Cause::Broken {
                    url: url.to_owned(),
                    source,
                },
                is_unknown: true,
            })?
            .to_bytes();
        let answer = Answer {
            url: url.to_owned(),
            status,
            body,
        };
        let setback = setback(&answer);
        if setback.is_some() {
            shared.nodes.failed(url);
        }
        match leader {
            // The node that just failed is not believed to lead, whoever says so.
            Some(leader) if setback.is_none() || leader != url => shared.nodes.hinted(&leader),
            _ => {}
        }
        setback.map_or(Ok(answer), Err)
    }
}

/// The error of a call that no answer settled.
fn unsettled(cause: Cause, is_unknown: bool, waited: Duration) -> ClientError {
    if is_unknown {
        ClientError::Unknown {
            launched: Vec::new(),
            waited,
            cause,
        }
    } else {
        ClientError::Unavailable { waited, cause }
    }
}

fn request(call: &Call, url: &str, hold: Duration, time: Duration) -> Request<Full<Bytes>> {
    let mut request = Request::new(Full::new(call.body.clone().unwrap_or_default()));
    *request.method_mut() = call.method.clone();
    let mut uri = format!("{url}{}", call.target);
    if let Some(waits_for) = &call.waits_for {
        let timeout_s = whole_seconds(hold);
        uri = format!("{uri}?timeout_s={timeout_s}&{waits_for}");
    }
    #[expect(
        clippy::expect_used,
        reason = "the base URL was parsed, the path percent-encoded, and their lengths are bounded"
    )]
    let uri = uri.parse().expect("a checked base and an encoded path");
    *request.uri_mut() = uri;
    let headers = request.headers_mut();
    let time_ms = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
    headers.insert(names::TIMEOUT_MS, time_ms.into());
    if call.body.is_some() {
        let json = http::HeaderValue::from_static(names::JSON);
        headers.insert(header::CONTENT_TYPE, json);
    }
    request
}

/// A hold as the contract counts it: the nearest whole number of seconds.
pub(crate) fn whole_seconds(hold: Duration) -> u64 {
    (hold + Duration::from_millis(500)).as_secs()
}

/// Whether the answer leaves the call unsettled, so that another node or moment may do it.
fn setback(answer: &Answer) -> Option<Setback> {
    if !answer.status.is_server_error() {
        return None;
    }
    let problem = decode_problem(answer.status, &answer.body).ok();
    let code = problem.as_ref().and(exact_code(&answer.body).ok());
    let is_unknown = match code {
        Some(
            ErrorCode::NotLeader
            | ErrorCode::NoLeader
            | ErrorCode::Overloaded
            | ErrorCode::StartActionPending,
        ) => false,
        // A 503 that the contract does not know, or a fault: it may have come after the commit.
        Some(ErrorCode::UnknownOutcome | ErrorCode::Internal) | None => true,
        // The cluster's own no: `no_server`, `cluster_full`.
        Some(_) => return None,
    };
    let cause = Cause::Answered {
        url: answer.url.clone(),
        status: answer.status.as_u16(),
        code,
        detail: problem.map_or_else(String::new, |problem| problem.to_string()),
    };
    Some(Setback { cause, is_unknown })
}

/// A pause between the half and the whole of it, so that clients do not come back together.
pub(crate) fn varied(pause: Duration) -> Duration {
    pause.mul_f64(rand::random_range(0.5..=1.0))
}

/// The next longer pause.
pub(crate) fn longer(pause: Duration) -> Duration {
    (pause * 2).clamp(PAUSE_MIN, PAUSE_MAX)
}
