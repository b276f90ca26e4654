//! Chooses the node for each request.
//!
//! Requests go to the last reported leader, or else round-robin to the known nodes. These are the
//! configured seeds plus the nodes listed in the leader's responses, so a client survives the loss
//! of its only seed.
//!
//! Advertised URLs may be unreachable from the client or lead elsewhere, for example behind a port
//! forward. Seeds are therefore never dropped and get every second attempt. The client stays bound
//! to the first cluster that responds. If another cluster replaces it, the client eventually
//! returns an error and leaves the decision to the application.
//!
//! Once the client has an `https://` seed or response, it reads advertised `http://` URLs as
//! `https://`, so that no hint can expose its key. A node serves both on one port during a roll-out.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::{HeaderValue, Uri};
use tokio::time::Instant;

use crate::error::ClientError;

/// Maximum size of a node's URL. A host name has at most 253 bytes.
pub(crate) const URL_BYTES_MAX: usize = 1_024;
/// Maximum nodes learned from one response. A cluster has at most 15.
const MEMBERS_MAX: usize = 64;
/// How long to ignore leader hints that point to an unreachable node.
const HINT_COOLDOWN: Duration = Duration::from_secs(10);
/// How long to skip an unreachable learned node, since each attempt can cost a second. Kept short
/// because the cluster may just be starting.
const UNREACHABLE_COOLDOWN: Duration = Duration::from_secs(3);
/// After failing for this long, our cluster counts as replaced if a seed belongs to another one.
const REPLACED_AFTER: Duration = Duration::from_secs(60);
/// A longer gap between failures means that the client was idle, and restarts the count.
const FAILURE_GAP_MAX: Duration = Duration::from_secs(15);

/// The known nodes and the presumed leader.
#[derive(Debug)]
pub(crate) struct Nodes(Mutex<Selection>);

#[derive(Debug)]
struct Selection {
    /// The configured nodes, deduplicated.
    seeds: Ring,
    /// The other nodes of the cluster.
    learned: Ring,
    /// Whether to try a learned node next if no leader is known.
    is_learned_turn: bool,
    /// The last hint, until that node fails.
    leader: Option<String>,
    /// The last members header, to skip unchanged lists.
    members: String,
    /// The cluster id, known after the first response.
    cluster: Option<HeaderValue>,
    /// The first and last time of the current run of failures.
    failure_span: Option<[Instant; 2]>,
    /// Whether advertised URLs are only used with TLS.
    requires_tls: bool,
}

/// The cluster that a response came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Ours,
    /// Another cluster or an unknown service.
    Other,
    /// Another cluster that has replaced ours.
    Replacement,
}

/// A round-robin list of nodes.
#[derive(Debug, Default)]
struct Ring {
    nodes: Vec<Node>,
    /// An index into `nodes`.
    next: usize,
}

#[derive(Clone, Debug)]
struct Node {
    url: String,
    /// The time of the last connection failure; cleared by a response.
    unreached: Option<Instant>,
    has_responded: bool,
}

impl Node {
    fn new(url: String) -> Self {
        Self {
            url,
            unreached: None,
            has_responded: false,
        }
    }

    /// Whether a connection failed within the last `time`.
    fn unreachable_within(&self, time: Duration) -> bool {
        self.unreached.is_some_and(|since| since.elapsed() < time)
    }
}

impl Ring {
    /// Returns the next node that is not in its cooldown.
    fn next_reachable(&mut self) -> Option<&Node> {
        let count = self.nodes.len();
        let mut round = (0..count).map(|step| (self.next + step) % count);
        self.next = round.find(|at| !self.nodes[*at].unreachable_within(UNREACHABLE_COOLDOWN))?;
        self.nodes.get(self.next)
    }

    /// Advances if `url` is the current node, and returns whether it was.
    fn advance_past(&mut self, url: &str) -> bool {
        let was_next = self
            .nodes
            .get(self.next)
            .is_some_and(|node| node.url == url);
        if was_next {
            self.next = (self.next + 1) % self.nodes.len();
        }
        was_next
    }
}

impl Selection {
    /// Returns the URL to use for an advertised one, if that is valid.
    fn advertised(&self, url: &str) -> Option<String> {
        let url = base(url.trim()).ok()?;
        Some(match self.requires_tls {
            true => format!("https://{}", authority(&url)),
            false => url,
        })
    }

    fn of(&mut self, url: &str) -> Option<&mut Node> {
        let all = self.seeds.nodes.iter_mut().chain(&mut self.learned.nodes);
        all.into_iter().find(|node| node.url == url)
    }
}

impl Nodes {
    pub(crate) fn new<I, S>(urls: I) -> Result<Self, ClientError>
    where
        I: IntoIterator<Item = S>,
        S: AsRef<str>,
    {
        let mut seeds = Ring::default();
        for url in urls {
            let url = base(url.as_ref())?;
            if seeds.nodes.iter().all(|node| node.url != url) {
                seeds.nodes.push(Node::new(url));
            }
        }
        if seeds.nodes.is_empty() {
            return Err(ClientError::InvalidUrl {
                url: String::new(),
                reason: "no URL was given",
            });
        }
        // Spread clients with the same list across the nodes.
        seeds.next = rand::random_range(0..seeds.nodes.len());
        Ok(Self(Mutex::new(Selection {
            requires_tls: seeds.nodes.iter().any(|node| is_https(&node.url)),
            seeds,
            learned: Ring::default(),
            is_learned_turn: false,
            leader: None,
            members: String::new(),
            cluster: None,
            failure_span: None,
        })))
    }

    /// The cluster id, known after the first response.
    pub(crate) fn cluster(&self) -> Option<HeaderValue> {
        self.lock().cluster.clone()
    }

    /// Classifies a response by its cluster header. A seed is trusted without the header, which a
    /// proxy may have removed.
    pub(crate) fn origin(&self, url: &str, named: Option<&HeaderValue>) -> Origin {
        let mut selection = self.lock();
        let is_seed = selection.seeds.nodes.iter().any(|node| node.url == url);
        let is_ours = match (&selection.cluster, named) {
            (None, named) => {
                selection.cluster = named.cloned();
                true
            }
            (Some(_), None) => is_seed,
            (Some(ours), Some(named)) => ours == named,
        };
        let failure_span = selection
            .failure_span
            .filter(|[_, last]| last.elapsed() < FAILURE_GAP_MAX);
        let failure_span = failure_span.map(|[since, _]| since.elapsed());
        if is_ours {
            selection.failure_span = None;
            if is_https(url) && !selection.requires_tls {
                selection.requires_tls = true;
                // Makes the next list replace the plain URLs, even if it is unchanged.
                selection.members.clear();
            }
            Origin::Ours
        } else if is_seed && failure_span.is_some_and(|time| time >= REPLACED_AFTER) {
            Origin::Replacement
        } else {
            Origin::Other
        }
    }

    pub(crate) fn is_seed(&self, url: &str) -> bool {
        self.lock().seeds.nodes.iter().any(|node| node.url == url)
    }

    /// Whether every seed failed its TLS handshake and none ever worked, so that retries are futile.
    pub(crate) fn is_misconfigured(&self, untrusted: &BTreeSet<String>) -> bool {
        let never_worked = |node: &Node| !node.has_responded && untrusted.contains(&node.url);
        self.lock().seeds.nodes.iter().all(never_worked)
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        let selection = self.lock();
        let all = selection.seeds.nodes.iter().chain(&selection.learned.nodes);
        all.map(|node| node.url.clone()).collect()
    }

    pub(crate) fn target(&self) -> String {
        let mut selection = self.lock();
        if let Some(leader) = &selection.leader {
            return leader.clone();
        }
        if selection.is_learned_turn
            && let Some(node) = selection.learned.next_reachable()
        {
            return node.url.clone();
        }
        selection.is_learned_turn = false;
        selection.seeds.nodes[selection.seeds.next].url.clone()
    }

    /// Moves on from a failed node, unless a concurrent request has already done so.
    pub(crate) fn failed(&self, url: &str) {
        let mut selection = self.lock();
        let now = Instant::now();
        selection.failure_span = match selection.failure_span {
            Some([since, last]) if now - last < FAILURE_GAP_MAX => Some([since, now]),
            _ => Some([now, now]),
        };
        if selection.leader.as_deref() == Some(url) {
            selection.leader = None;
        }
        if selection.seeds.advance_past(url) {
            selection.is_learned_turn = true;
        } else if selection.learned.advance_past(url) {
            selection.is_learned_turn = false;
        }
    }

    /// Records a connection failure.
    pub(crate) fn unreachable(&self, url: &str) {
        if let Some(node) = self.lock().of(url) {
            node.unreached = Some(Instant::now());
        }
    }

    /// Records a response of any status.
    pub(crate) fn responded(&self, url: &str) {
        if let Some(node) = self.lock().of(url) {
            (node.unreached, node.has_responded) = (None, true);
        }
    }

    pub(crate) fn has_responded(&self, url: &str) -> bool {
        self.lock().of(url).is_some_and(|node| node.has_responded)
    }

    /// Records a leader hint, unless its URL is invalid or recently unreachable.
    pub(crate) fn set_leader_hint(&self, url: &str) {
        let mut selection = self.lock();
        let Some(leader) = selection.advertised(url) else {
            return;
        };
        let has_room = selection.learned.nodes.len() < MEMBERS_MAX;
        match selection.of(&leader) {
            Some(node) if node.unreachable_within(HINT_COOLDOWN) => return,
            None if has_room => {
                selection.learned.nodes.push(Node::new(leader.clone()));
            }
            _ => {}
        }
        selection.leader = Some(leader);
    }

    /// Replaces the learned nodes with a comma-separated list of URLs.
    pub(crate) fn set_members(&self, members: &str) {
        let mut selection = self.lock();
        if selection.members == members {
            return;
        }
        let mut learned: Vec<Node> = Vec::new();
        let urls = members.split(',').take(MEMBERS_MAX);
        let mut urls: Vec<String> = urls.filter_map(|url| selection.advertised(url)).collect();
        if !selection.requires_tls {
            // Keep the plain URL of a node that switched to a certificate that we may not trust.
            for node in &selection.learned.nodes {
                if !is_https(&node.url) && urls.iter().any(|url| is_same_node(url, &node.url)) {
                    urls.push(node.url.clone());
                }
            }
        }
        for url in urls {
            let is_there = |node: &Node| node.url == url;
            if selection.seeds.nodes.iter().chain(&learned).any(is_there) {
                continue;
            }
            let before = selection.of(&url).cloned();
            learned.push(before.unwrap_or_else(|| Node::new(url)));
        }
        selection.learned = Ring {
            next: 0,
            nodes: learned,
        };
        members.clone_into(&mut selection.members);
    }

    fn lock(&self) -> MutexGuard<'_, Selection> {
        // No update can panic halfway, so a poisoned lock is still consistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_https(url: &str) -> bool {
    url.starts_with("https://")
}

fn authority(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest)
}

/// Whether two URLs differ at most in their scheme.
pub(super) fn is_same_node(one: &str, other: &str) -> bool {
    authority(one) == authority(other)
}

/// Validates a URL and normalizes it to `SCHEME://HOST:PORT[/PREFIX]`.
fn base(url: &str) -> Result<String, ClientError> {
    let invalid = |reason| ClientError::InvalidUrl {
        // Someone may have put the key in the URL.
        url: url
            .rsplit_once('@')
            .map_or_else(|| url.to_owned(), |(_, host)| format!("…@{host}")),
        reason,
    };
    if url.len() > URL_BYTES_MAX {
        return Err(invalid("it is too long"));
    }
    let uri: Uri = url.parse().map_err(|_| invalid("it cannot be parsed"))?;
    let Some(scheme @ ("http" | "https")) = uri.scheme_str() else {
        return Err(invalid("its scheme is not http or https"));
    };
    if uri.query().is_some() {
        return Err(invalid("it has a query"));
    }
    let prefix = uri.path().trim_end_matches('/');
    if prefix.ends_with("/v1") {
        return Err(invalid("it ends with /v1, which the client adds"));
    }
    let authority = uri.authority().ok_or_else(|| invalid("it has no host"))?;
    if authority.as_str().contains('@') {
        return Err(invalid("it contains credentials"));
    }
    if authority.host().is_empty() {
        return Err(invalid("it has no host"));
    }
    // hyper would silently connect to the scheme's default port.
    if authority.port().is_none() && authority.as_str().trim_end_matches(':') != authority.host() {
        return Err(invalid("its port is not a number up to 65535"));
    }
    Ok(format!("{scheme}://{authority}{prefix}"))
}
