//! Detects diverged state by comparing digests (S37).
//!
//! Each status report carries the peer's applied index and digest, which the receiver checks
//! against its own history. A mismatch means faulty memory, disk or code on one of them.
//!
//! Both nodes then fetch every voter's digest at one index, and each decides for itself
//! ([`verdict`]): it continues if a quorum shares its digest and stops otherwise, even if it is the
//! leader. No node can order another to stop, so a faulty node cannot stop healthy ones.
//!
//! Limitations: polls are two seconds apart, so a transient difference can be missed. Decisions
//! made before detection are not undone.

use crate::core::Core;
use crate::format::raft::NodeId;
use crate::format::wire::Answer;
use crate::model::error::ReplicaError;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How long to poll before concluding that no quorum agrees.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to poll about one index before moving to a later one.
const PER_INDEX_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A node's conclusion about its own state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// A quorum has the same digest.
    Matches,
    /// A quorum has this other digest.
    Differs(u64),
    /// No digest can reach a quorum.
    NoMajority,
    /// The missing responses will decide.
    Undecided,
}

/// `voters` includes this node if it votes; `None` means no response.
fn verdict(own: u64, voters: &[Option<u64>]) -> Verdict {
    let needed = voters.len() / 2 + 1;
    let mut counts = BTreeMap::new();
    for digest in voters.iter().flatten() {
        *counts.entry(*digest).or_insert(0) += 1;
    }
    let (most, count) = counts
        .into_iter()
        .max_by_key(|(_, count)| *count)
        .unwrap_or((own, 0));
    let silent = voters.iter().filter(|digest| digest.is_none()).count();
    if count >= needed {
        match most == own {
            true => Verdict::Matches,
            false => Verdict::Differs(most),
        }
    } else if count + silent >= needed {
        Verdict::Undecided
    } else {
        Verdict::NoMajority
    }
}

/// Checks a peer's reported digest. A mismatch makes both nodes investigate.
pub(crate) async fn compare(core: &Core, node: NodeId, index: u64, digest: u64) {
    let own = check_digest(core, index, digest);
    if let Some(own) = own.filter(|own| *own != digest) {
        // Only alerts the peer; its digest is already known.
        let _ = fetch_digest(core, node, index, own).await;
    }
}

/// Responds to a peer's digest request.
pub(crate) fn handle_request(core: &Core, index: u64, digest: u64) -> Answer {
    Answer::Digested {
        digest: check_digest(core, index, digest),
    }
}

/// Returns the local digest at `index`, and wakes [`watch`] if it differs from `digest`.
fn check_digest(core: &Core, index: u64, digest: u64) -> Option<u64> {
    let own = core.state.digest_at(index);
    if own.is_some_and(|own| own != digest) {
        core.digest_mismatch.notify_one();
    }
    own
}

/// Investigates each mismatch, and stops the node if it diverged.
pub(crate) async fn watch(core: Arc<Core>) {
    loop {
        core.digest_mismatch.notified().await;
        if let Some(cause) = resolve(&core).await {
            core.state.halt(cause);
            // Raft has stopped either way.
            let _ = core.raft.shutdown().await;
            return;
        }
    }
}

/// Polls the voters until there is a verdict. Returns the error if this node must stop.
async fn resolve(core: &Arc<Core>) -> Option<ReplicaError> {
    let until = Instant::now() + RESOLVE_TIMEOUT;
    loop {
        let (index, own) = core.state.last_digest()?;
        let later = Instant::now() + PER_INDEX_TIMEOUT;
        while Instant::now() < later {
            let voters = fetch_voter_digests(core, index, own).await;
            let digests: Vec<Option<u64>> = voters.values().copied().collect();
            match verdict(own, &digests) {
                Verdict::Matches => {
                    let others = voters
                        .iter()
                        .filter(|(_, it)| it.is_some_and(|it| it != own));
                    let nodes: Vec<NodeId> = others.map(|(&node, _)| node).collect();
                    tracing::error!(
                        index,
                        ?nodes,
                        "state of some nodes diverged from the quorum"
                    );
                    return None;
                }
                Verdict::Differs(majority) => {
                    return Some(ReplicaError::Diverged {
                        index,
                        own,
                        majority,
                    });
                }
                Verdict::NoMajority => return Some(ReplicaError::NoMajorityState { index, own }),
                Verdict::Undecided if Instant::now() >= until => {
                    return Some(ReplicaError::NoMajorityState { index, own });
                }
                Verdict::Undecided => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}

/// Each voter's digest at `index`, if available.
async fn fetch_voter_digests(
    core: &Arc<Core>,
    index: u64,
    own: u64,
) -> BTreeMap<NodeId, Option<u64>> {
    let members = core.members();
    let mut digests: BTreeMap<NodeId, Option<u64>> =
        members.voter_ids().map(|node| (node, None)).collect();
    let mut asked = JoinSet::new();
    for &node in digests.keys() {
        let core = Arc::clone(core);
        asked.spawn(async move {
            let digest = match node == core.node {
                true => Some(own),
                false => fetch_digest(&core, node, index, own).await,
            };
            (node, digest)
        });
    }
    while let Some(answered) = asked.join_next().await {
        if let Ok((node, digest)) = answered {
            digests.insert(node, digest);
        }
    }
    digests
}

/// `None` if the peer does not respond or has no digest for `index`.
async fn fetch_digest(core: &Core, node: NodeId, index: u64, own: u64) -> Option<u64> {
    let at = core.member(node)?.to_node();
    core.network.digest(node, &at, index, own).await.ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_is_compared_with_majority() {
        let (a, b, c) = (Some(1), Some(2), Some(3));
        let none = None;
        for (own, voters, expected) in [
            (1, vec![a], Verdict::Matches),
            (1, vec![a, a, b], Verdict::Matches),
            (1, vec![a, a, none], Verdict::Matches),
            (2, vec![b, a, a], Verdict::Differs(1)),
            (1, vec![a, b, none], Verdict::Undecided),
            (1, vec![a, none, none], Verdict::Undecided),
            (1, vec![a, b, c], Verdict::NoMajority),
            (1, vec![a, b], Verdict::NoMajority),
            (1, vec![a, none], Verdict::Undecided),
            (1, vec![a, a, b, b, c], Verdict::NoMajority),
            (1, vec![a, a, b, b, none], Verdict::Undecided),
            (2, vec![a, a, a, b, b], Verdict::Differs(1)),
            // A learner's own digest does not count.
            (9, vec![a, a, none], Verdict::Differs(1)),
            (9, vec![a, none, none], Verdict::Undecided),
        ] {
            assert_eq!(verdict(own, &voters), expected, "{own} among {voters:?}");
        }
    }
}
