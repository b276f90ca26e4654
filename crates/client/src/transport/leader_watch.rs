//! Learns of elections from a follower, so that requests stop waiting for a frozen leader.
//!
//! A frozen node's kernel keeps its connections open, so its silence looks like an idle long poll.
//! Heartbeats would tell the two apart, but cost the leader work for every idle client. Instead, a
//! client with slow requests keeps one long poll on a follower, which responds after an election.
//!
//! The watch is only a hint. Without it, as with nodes that lack the route, requests time out.
//!
//! The same route serves to probe addresses that have not responded yet.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use fermata_api::leader::{LEADER_WAIT_S, Leader, LeaderView};
use fermata_api::{headers, routes};
use fermata_tls::Connector;
use http::{Method, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use rand::seq::SliceRandom;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::transport::api_key::ApiKey;
use crate::transport::backoff::jitter;
use crate::transport::nodes::{Nodes, PROBE_TIMEOUT};
use crate::transport::request::{ApiRequest, request};
use crate::transport::url::is_same_node;

/// Requests that finish sooner cause no extra traffic.
const WATCH_AFTER: Duration = Duration::from_millis(250);
/// How long the node of the first slow request gets to report its term.
const FIRST_TERM_TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const WAIT: Duration = Duration::from_secs(LEADER_WAIT_S);
/// Maximum nodes queried at once in search of a follower.
const CANDIDATES_MAX: usize = 4;
/// The first delay between searches. It doubles while they fail.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// An election goes unnoticed during the delay, so only a missing route raises it to [`WAIT`].
const PAUSE_MAX: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

#[derive(Debug)]
pub(super) struct LeaderWatch {
    watcher: Arc<Watcher>,
    /// At most one task, which ends with the client.
    task: Mutex<JoinSet<()>>,
}

#[derive(Debug)]
struct Watcher {
    http: Client<Connector, Full<Bytes>>,
    api_key: Arc<ApiKey>,
    nodes: Arc<Nodes>,
    /// Each slow request holds a receiver.
    known: watch::Sender<Known>,
    subscribed: Notify,
    /// Whether a node lacked the route during the current search.
    lacks_route: AtomicBool,
}

#[derive(Debug, Default)]
struct Known {
    /// The term assumed for requests that were sent before the watch began. It is 0 if their node
    /// reported none, so that any leader counts as new.
    first_term: Option<u64>,
    leader: Leader,
}

impl LeaderWatch {
    pub(super) fn new(connector: Connector, nodes: Arc<Nodes>, api_key: Arc<ApiKey>) -> Self {
        // A pool would keep a connection to every node that was queried.
        let http = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(0)
            .build(connector);
        let watcher = Watcher {
            http,
            api_key,
            nodes,
            known: watch::Sender::default(),
            subscribed: Notify::new(),
            lacks_route: AtomicBool::new(false),
        };
        Self {
            watcher: Arc::new(watcher),
            task: Mutex::default(),
        }
    }

    /// The latest known term. Read it before choosing a node, so that no election is missed.
    pub(super) fn term(&self) -> Option<u64> {
        let known = self.watcher.known.borrow();
        known.first_term.map(|_| known.leader.term)
    }

    /// Forgets the terms of a cluster that was replaced.
    pub(super) fn reset(&self) {
        *self.task.lock().unwrap_or_else(PoisonError::into_inner) = JoinSet::new();
        self.watcher.known.send_replace(Known::default());
    }

    /// Finds out in the background whether these addresses respond.
    pub(super) fn probe(&self, urls: impl IntoIterator<Item = String>) {
        for url in urls {
            tokio::spawn(Arc::clone(&self.watcher).probe(url));
        }
    }

    /// Looks for other nodes once a request sent to `url` in `term` is slow. If it may move, returns
    /// the URL of a newer leader.
    pub(super) async fn while_slow(&self, url: &str, term: Option<u64>, may_move: bool) -> String {
        sleep(WATCH_AFTER).await;
        self.probe(self.watcher.nodes.due_probes());
        if !may_move {
            return std::future::pending().await;
        }
        let mut known = self.watcher.known.subscribe();
        self.start(url);
        let is_newer = |known: &Known| {
            term.or(known.first_term)
                .is_some_and(|term| known.leader.term > term)
        };
        // `self` owns the sender, so the channel cannot close.
        let known = known.wait_for(is_newer).await;
        known.map_or_default(|it| it.leader.url.clone())
    }

    fn start(&self, url: &str) {
        let mut task = self.task.lock().unwrap_or_else(PoisonError::into_inner);
        // A client can outlive the runtime that ran its task.
        task.try_join_next();
        if task.is_empty() {
            task.spawn(Arc::clone(&self.watcher).run(url.to_owned()));
        }
        self.watcher.subscribed.notify_one();
    }
}

impl Watcher {
    /// Any status will do, because a proxy may lack the route.
    async fn probe(self: Arc<Self>, url: String) {
        let call = ApiRequest::new(Method::GET, routes::LEADER);
        let key = self.api_key.header();
        let request = request(&call, &url, key.as_ref(), Duration::ZERO, PROBE_TIMEOUT);
        let response = timeout(PROBE_TIMEOUT, self.http.request(request)).await;
        let is_usable = response.ok().and_then(Result::ok).is_some_and(|response| {
            let named = response.headers().get(headers::CLUSTER);
            named.is_none() || self.nodes.cluster().is_none() || self.nodes.is_ours(&url, named)
        });
        self.nodes.probed(&url, is_usable);
    }

    async fn run(self: Arc<Self>, first: String) {
        if self.known.borrow().first_term.is_none() {
            // This also discovers the other nodes if the client's first request is a long poll.
            let view = self.query(&first, None, FIRST_TERM_TIMEOUT).await;
            let leader = view.and_then(|view| view.leader).unwrap_or_default();
            let first_term = Some(leader.term);
            self.known.send_replace(Known { first_term, leader });
        }
        let mut pause = PAUSE_MIN;
        loop {
            self.needed().await;
            let (began, term) = (Instant::now(), self.term());
            self.lacks_route.store(false, Ordering::Relaxed);
            match self.find_follower().await {
                Some(follower) => {
                    self.follow(&follower).await;
                    pause = pause.min(PAUSE_MAX);
                }
                None if self.lacks_route.load(Ordering::Relaxed) => {}
                None => pause = pause.min(PAUSE_MAX),
            }
            if self.term() > term || began.elapsed() >= WAIT / 2 {
                pause = PAUSE_MIN;
            }
            sleep(jitter(pause)).await;
            pause = (pause * 2).min(WAIT);
        }
    }

    fn term(&self) -> u64 {
        self.known.borrow().leader.term
    }

    /// Waits until there is a slow request.
    async fn needed(&self) {
        while self.known.receiver_count() == 0 {
            self.subscribed.notified().await;
        }
    }

    /// Queries several nodes at once, since any of them may be the frozen one.
    async fn find_follower(self: &Arc<Self>) -> Option<String> {
        let mut urls = self.nodes.urls();
        urls.retain(|url| !is_same_node(url, &self.known.borrow().leader.url));
        urls.shuffle(&mut rand::rng());
        let mut queries = JoinSet::new();
        for url in urls.into_iter().take(CANDIDATES_MAX) {
            let watcher = Arc::clone(self);
            queries.spawn(async move { (watcher.query(&url, None, RESPONSE_TIMEOUT).await, url) });
        }
        while let Some(result) = queries.join_next().await {
            if let Ok((Some(view), url)) = result {
                self.record(&url, &view);
                if !view.is_leader {
                    return Some(url);
                }
            }
        }
        None
    }

    /// Long-polls a node for as long as it follows a leader.
    async fn follow(&self, url: &str) {
        while let Some(view) = self
            .query(url, Some(self.term()), WAIT + RESPONSE_TIMEOUT)
            .await
        {
            self.record(url, &view);
            if view.is_leader || view.leader.is_none() {
                return;
            }
            sleep(PAUSE_MIN).await;
            self.needed().await;
        }
    }

    fn record(&self, witness: &str, view: &LeaderView) {
        if let Some(leader) = view.leader.as_ref().filter(|it| it.term > self.term()) {
            // A request that reads the new term must also get the new target.
            self.nodes.elected(&leader.url, witness);
            self.known
                .send_modify(|known| known.leader = leader.clone());
        }
    }

    /// Returns a node's view, or `None` after any failure.
    async fn query(
        &self,
        url: &str,
        after_term: Option<u64>,
        time: Duration,
    ) -> Option<LeaderView> {
        let target = match after_term {
            Some(term) => format!("{}?after_term={term}", routes::LEADER),
            None => routes::LEADER.to_owned(),
        };
        let call = ApiRequest::new(Method::GET, target);
        let exchange = async {
            let key = self.api_key.header();
            let response =
                self.http
                    .request(request(&call, url, key.as_ref(), Duration::ZERO, time));
            let (head, body) = response.await.ok()?.into_parts();
            if head.status == StatusCode::NOT_FOUND {
                self.lacks_route.store(true, Ordering::Relaxed);
            }
            let cluster = head.headers.get(headers::CLUSTER);
            if !head.status.is_success() || !self.nodes.is_ours(url, cluster) {
                return None;
            }
            self.nodes.responded(url);
            let body = Limited::new(body, RESPONSE_BYTES_MAX)
                .collect()
                .await
                .ok()?;
            let view: LeaderView = serde_json::from_slice(&body.to_bytes()).ok()?;
            if view.term() > self.term()
                && let Some(members) = head.headers.get(headers::MEMBERS)
            {
                self.nodes.set_members(members.to_str().ok()?);
            }
            Some(view)
        };
        timeout(time, exchange).await.ok()?
    }
}
