//! Chooses the node for each request.
//!
//! Requests go to the last reported leader, or else round-robin to the known nodes. These are the
//! configured seeds plus the nodes listed in the leader's responses, so a client survives the loss
//! of its only seed.
//!
//! Advertised URLs may be unreachable from the client or lead elsewhere, for example behind a port
//! forward. One therefore gets requests only after it has responded to a probe. Seeds are never
//! dropped and get every second attempt.
//!
//! The client is bound to the first cluster that responds, until that is gone and a seed leads to
//! another, as after a restore.
//!
//! Once the client has an `https://` seed or response, it reads advertised `http://` URLs as
//! `https://`, so that no hint can expose its key. A node serves both on one port during a roll-out.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::HeaderValue;
use tokio::time::Instant;

use super::url::{authority, base, is_https, is_same_node};
use crate::error::ClientError;

/// Maximum nodes learned from one response. A cluster has at most 15.
const MEMBERS_MAX: usize = 64;
/// How long to ignore leader hints that point to an unreachable node.
const HINT_COOLDOWN: Duration = Duration::from_secs(10);
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The least time between probes of one node. It is short because the cluster may just be starting.
const PROBE_PAUSE: Duration = Duration::from_millis(250);
/// How long our cluster gets to respond once a seed has named another.
const REPLACED_AFTER_MAX: Duration = Duration::from_secs(5);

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
    /// A hint that takes effect when its probe succeeds.
    unproven_leader: Option<String>,
    /// The last members header, to skip unchanged lists.
    members: String,
    /// The cluster id, known after the first response.
    cluster: Option<HeaderValue>,
    epoch: u64,
    /// When a seed first named another cluster, if ours has not responded since.
    foreign_since: Option<Instant>,
    replaced_after: Duration,
    /// Whether advertised URLs are only used with TLS.
    requires_tls: bool,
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
    /// Whether its last request or probe got a response.
    is_proven: bool,
    /// A time and not a flag, because a probe ends silently with its runtime.
    next_probe: Option<Instant>,
}

impl Node {
    fn new(url: String) -> Self {
        Self {
            url,
            unreached: None,
            has_responded: false,
            is_proven: false,
            next_probe: None,
        }
    }

    /// Returns the URL if the caller must probe it.
    fn claim_probe(&mut self) -> Option<String> {
        let now = Instant::now();
        if self.is_proven || self.next_probe.is_some_and(|at| now < at) {
            return None;
        }
        self.next_probe = Some(now + PROBE_TIMEOUT);
        Some(self.url.clone())
    }

    /// Whether a connection failed within the last `time`.
    fn unreachable_within(&self, time: Duration) -> bool {
        self.unreached.is_some_and(|since| since.elapsed() < time)
    }
}

impl Ring {
    fn next_proven(&mut self) -> Option<&Node> {
        let count = self.nodes.len();
        let mut round = (0..count).map(|step| (self.next + step) % count);
        self.next = round.find(|at| self.nodes[*at].is_proven)?;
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

    /// The nodes that may get requests.
    fn usable(&self) -> impl Iterator<Item = &Node> {
        let proven = self.learned.nodes.iter().filter(|node| node.is_proven);
        self.seeds.nodes.iter().chain(proven)
    }

    fn of(&mut self, url: &str) -> Option<&mut Node> {
        let all = self.seeds.nodes.iter_mut().chain(&mut self.learned.nodes);
        all.into_iter().find(|node| node.url == url)
    }
}

impl Nodes {
    pub(crate) fn new<I, S>(urls: I, deadline: Duration) -> Result<Self, ClientError>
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
            unproven_leader: None,
            epoch: 0,
            foreign_since: None,
            // The request that finds the replacement has time left to use it.
            replaced_after: REPLACED_AFTER_MAX.min(deadline / 2),
        })))
    }

    /// The cluster id, known after the first response.
    pub(crate) fn cluster(&self) -> Option<HeaderValue> {
        self.lock().cluster.clone()
    }

    /// How many times the cluster was replaced.
    pub(crate) fn epoch(&self) -> u64 {
        self.lock().epoch
    }

    /// Classifies a response by its cluster header. A seed is trusted without the header, which a
    /// proxy may have removed.
    pub(crate) fn is_ours(&self, url: &str, named: Option<&HeaderValue>) -> bool {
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
        if is_ours && named.is_some() {
            selection.foreign_since = None;
        }
        if is_ours && is_https(url) && !selection.requires_tls {
            selection.requires_tls = true;
            // Makes the next list replace the plain URLs, even if it is unchanged.
            selection.members.clear();
        }
        is_ours
    }

    /// Records a response of another cluster. Returns true if that replaces ours.
    pub(crate) fn adopt(&self, url: &str, named: &HeaderValue) -> bool {
        let is_seed = self.is_seed(url);
        let mut selection = self.lock();
        if !is_seed || selection.cluster.as_ref() == Some(named) {
            return false;
        }
        let since = *selection.foreign_since.get_or_insert_with(Instant::now);
        if since.elapsed() < selection.replaced_after {
            return false;
        }
        selection.epoch += 1;
        selection.cluster = Some(named.clone());
        selection.foreign_since = None;
        selection.leader = None;
        selection.unproven_leader = None;
        selection.learned = Ring::default();
        selection.members.clear();
        true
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
            && let Some(node) = selection.learned.next_proven()
        {
            return node.url.clone();
        }
        selection.is_learned_turn = false;
        selection.seeds.nodes[selection.seeds.next].url.clone()
    }

    /// The usable node that follows `url`, which is `url` itself if there is no other.
    pub(crate) fn after(&self, url: &str) -> String {
        let selection = self.lock();
        let later = selection
            .usable()
            .skip_while(|node| node.url != url)
            .skip(1);
        let next = later.chain(selection.usable()).next();
        next.map_or(url, |node| &node.url).to_owned()
    }

    /// Whether the node responded to its last request or probe, or is the only usable one.
    pub(crate) fn is_best_known(&self, url: &str) -> bool {
        let mut selection = self.lock();
        selection.of(url).is_some_and(|node| node.is_proven) || selection.usable().count() == 1
    }

    /// Moves to the node that responded to the copy of a request before `slow` did.
    pub(crate) fn overtaken(&self, slow: &str, faster: &str) {
        if slow != faster {
            self.unreachable(slow);
            self.failed(slow);
            self.lock().leader.get_or_insert_with(|| faster.to_owned());
        }
    }

    /// Moves on from a failed node, unless a concurrent request has already done so.
    pub(crate) fn failed(&self, url: &str) {
        let mut selection = self.lock();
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
            (node.unreached, node.is_proven) = (Some(Instant::now()), false);
        }
    }

    /// Records a response of any status.
    pub(crate) fn responded(&self, url: &str) {
        if let Some(node) = self.lock().of(url) {
            (node.unreached, node.has_responded, node.is_proven) = (None, true, true);
        }
    }

    /// Records a request without a response.
    pub(crate) fn doubt(&self, url: &str) {
        if let Some(node) = self.lock().of(url) {
            node.is_proven = false;
        }
    }

    /// The learned nodes that the caller must probe, because a request may need another node.
    pub(crate) fn due_probes(&self) -> Vec<String> {
        let mut selection = self.lock();
        let learned = selection.learned.nodes.iter_mut();
        learned.filter_map(Node::claim_probe).collect()
    }

    pub(crate) fn probed(&self, url: &str, is_usable: bool) {
        if is_usable {
            self.responded(url);
        } else {
            self.unreachable(url);
        }
        let mut selection = self.lock();
        if let Some(node) = selection.of(url) {
            node.next_probe = Some(Instant::now() + PROBE_PAUSE);
        }
        let hint = selection.unproven_leader.take_if(|hint| hint == url);
        if is_usable && hint.is_some() {
            selection.leader = hint;
        }
    }

    /// Follows a leader hint if its URL is proven. Returns the URL if the caller must probe it.
    pub(crate) fn set_leader_hint(&self, url: &str) -> Option<String> {
        let mut selection = self.lock();
        let leader = selection.advertised(url)?;
        if selection.of(&leader).is_none() && selection.learned.nodes.len() < MEMBERS_MAX {
            selection.learned.nodes.push(Node::new(leader.clone()));
        }
        selection.unproven_leader = None;
        let node = selection.of(&leader)?;
        if node.is_proven {
            selection.leader = Some(leader);
            return None;
        }
        if node.unreachable_within(HINT_COOLDOWN) {
            return None;
        }
        let probe = node.claim_probe();
        selection.unproven_leader = Some(leader);
        probe
    }

    /// Sends further requests to a new leader. If its URL is not known to respond, they go to
    /// `witness`, the node that reported the election.
    pub(crate) fn elected(&self, leader: &str, witness: &str) {
        let mut selection = self.lock();
        let leader = selection.advertised(leader);
        let proven = leader.filter(|url| selection.of(url).is_some_and(|node| node.is_proven));
        selection.leader = proven.or_else(|| Some(witness.to_owned()));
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
