//! Handles Raft's requests: votes, leadership transfers, appends and heartbeats.
//!
//! Heartbeats are answered from the vote in memory, so that liveness does not wait for the disk.

use super::lost_writes;
use crate::cluster::failover;
use crate::core::Core;
use crate::format::raft::{NodeId, TypeConfig};
use crate::format::wire::{Answer, Candidacy};
use crate::peer::connection::{PeerError, stopped};
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use std::sync::atomic::Ordering;
use tokio::time::{Instant, sleep, timeout};

type Append = AppendEntriesRequest<TypeConfig>;
type Handled = Result<Answer, PeerError>;

/// Refuses a request once this node has withdrawn. Requests that wait for a hung disk would otherwise
/// pile up, each holding a connection.
async fn unless_withdrawn(core: &Core, handle: impl Future<Output = Handled>) -> Handled {
    let mut withdrawn = core.is_withdrawn.subscribe();
    tokio::select! {
        biased;
        _ = withdrawn.wait_for(|is_withdrawn| *is_withdrawn) => {}
        handled = handle => return handled,
    }
    // The sender retries at once.
    sleep(core.timers.heartbeat()).await;
    Ok(waiting_for_disk())
}

fn waiting_for_disk() -> Answer {
    let why = "this node is waiting for its disk".to_owned();
    Answer::Refused { why }
}

pub(super) async fn vote(core: &Core, candidacy: &Candidacy) -> Handled {
    // The target of a transfer has its leader's whole log.
    if !candidacy.transfer && !core.network.repair_guard.supports(candidacy.last) {
        let why =
            "this node has truncated its log, and waits for the most up-to-date voter".to_owned();
        return Ok(Answer::Refused { why });
    }
    unless_withdrawn(core, async {
        let response = core.raft.vote(vote_request(core, candidacy)).await;
        Ok(voted(&response.map_err(stopped)?))
    })
    .await
}

pub(super) async fn pre_vote(core: &Core, from: NodeId, candidacy: &Candidacy) -> Handled {
    unless_withdrawn(core, async {
        let response = core.raft.pre_vote(vote_request(core, candidacy)).await;
        let mut response = response.map_err(stopped)?;
        if response.vote_granted {
            let tie_breaker = &core.network.tie_breaker;
            response.vote_granted = !failover::is_lease_restored(core, response.vote)
                && core.network.repair_guard.supports(candidacy.last)
                && tie_breaker.may_grant(from, candidacy.last, Instant::now());
        }
        Ok(voted(&response))
    })
    .await
}

pub(super) async fn transfer(core: &Core, request: TransferLeaderRequest<TypeConfig>) -> Handled {
    if *request.to_node_id() == core.node {
        let term = request.from_leader().leader_id.term.saturating_add(1);
        core.network.transfer_term.store(term, Ordering::Relaxed);
    }
    unless_withdrawn(core, async {
        let response = core.raft.handle_transfer_leader(request).await;
        Ok(match response.map_err(stopped)? {
            Ok(()) => Answer::Transferring,
            Err(TransferLeaderError::VoteChanged { actual, .. }) => Answer::TransferVoteChanged {
                vote: (&actual).into(),
            },
            Err(TransferLeaderError::LogNotFlushed { actual, .. }) => Answer::TransferBehind {
                last: actual.map(Into::into),
            },
        })
    })
    .await
}

/// Responds once the entries are durable. The request was sent no earlier than `sent_us`.
pub(super) async fn append(core: &Core, request: Append, sent_us: i64) -> Handled {
    if let Some(committed) = lost_writes::find(core, &request) {
        return Ok(lost_writes::stop(core, committed).await);
    }
    core.record_leader_contact(request.vote);
    let committed = request.leader_commit;
    unless_withdrawn(core, async {
        let answer = match core.raft.append_entries(request).await.map_err(stopped)? {
            // A node accepts all of an append or none of it.
            Ok(_) => Answer::Appended,
            Err(AppendError::Conflict { .. }) => Answer::AppendConflict,
            Err(AppendError::HigherVote(vote)) => {
                return Ok(Answer::AppendHigherVote((&vote).into()));
            }
        };
        core.record_commit_index(committed, sent_us);
        Ok(answer)
    })
    .await
}

/// Responds without waiting for the disk, whereas openraft waits until the preceding entry is synced.
///
/// The leader takes the response only as proof that this node has voted for no successor, and the
/// vote in memory is never older than the one on disk. Only appends advance the commit index.
pub(super) async fn heartbeat(core: &Core, request: Append, sent_us: i64) -> Handled {
    core.network.wakeups.on_heartbeat();
    let (vote, previous, committed) = (request.vote, request.prev_log_id, request.leader_commit);
    let accepted = async {
        let is_accepted = core.raft_state(move |state| {
            *state.vote_ref() == vote && state.log_ids.last() >= previous.as_ref()
        });
        !*core.is_withdrawn.borrow() && is_accepted.await == Some(true)
    };
    let respond = async {
        tokio::select! {
            // The heartbeat must reach Raft first, where it renews the leader's lease.
            biased;
            answer = append(core, request, sent_us) => answer,
            true = accepted => {
                core.record_commit_index(committed, sent_us);
                Ok(Answer::Appended)
            }
        }
    };
    // Raft stands still while it stores a vote. The leader sends its next heartbeat only after a
    // response, and would seem silent.
    let answer = timeout(core.timers.lease() / 2, respond).await;
    answer.unwrap_or_else(|_| Ok(waiting_for_disk()))
}

fn vote_request(core: &Core, candidacy: &Candidacy) -> VoteRequest<TypeConfig> {
    let mut request = VoteRequest::new(candidacy.vote.into(), candidacy.last.map(Into::into));
    // The message does not name the leader that asked for the election, but a term has only one, and
    // its successor campaigns in the next.
    let leader = *core.newest_leader.borrow();
    request.leadership_transfer_from = leader.filter(|leader| {
        candidacy.transfer && leader.leader_id.term.checked_add(1) == Some(candidacy.vote.term)
    });
    request
}

fn voted(response: &VoteResponse<TypeConfig>) -> Answer {
    Answer::Voted {
        vote: (&response.vote).into(),
        last: response.last_log_id.map(Into::into),
        granted: response.vote_granted,
    }
}
