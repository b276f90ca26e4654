//! Sends appends and heartbeats to a peer, and interprets the responses.

use super::append_stream::{Follower, Response, Rpc};
use super::commit_delay::Append;
use super::connection::PeerError;
use super::network::{PeerClient, to_rpc, unexpected};
use crate::format::raft::{LogId, TypeConfig, Vote};
use crate::format::wire::{Answer, Purpose, Request};
use crate::store::sync_tracker::STALL_TIME;
use openraft::async_runtime::WatchReceiver;
use openraft::error::{NetworkError, RPCError};
use openraft::network::RPCTypes;
use openraft::raft::{AppendError, AppendResult};
use std::time::Duration;

/// The slowest supported link: 1 MiB per second.
const BYTES_PER_MS_MIN: u64 = 1_049;

impl Follower for PeerClient {
    async fn send(&self, append: Append) -> Rpc<Response<'_>> {
        let (request, tail) =
            Request::append(&append).map_err(|error| to_rpc(&PeerError::Format(error)))?;
        let timers = self.network.dialer.timers;
        // Appends get more than the heartbeat interval, or a slow disk would cause endless resends.
        let timeout = if self.purpose == Purpose::Heartbeats {
            self.network.wakeups.on_heartbeat();
            if self.network.are_heartbeats_paused() {
                let why = std::io::Error::other("heartbeats are paused to allow an election");
                return Err(RPCError::Network(NetworkError::new(&why)));
            }
            timers.heartbeat()
        } else {
            let transfer = Duration::from_millis(tail.len() as u64 / BYTES_PER_MS_MIN);
            STALL_TIME + timers.request_timeout() + transfer
        };
        let (vote, previous) = (append.vote, append.prev_log_id);
        let last = append.entries.last().map(|it| it.log_id).or(previous);
        let (route, action) = (&self.bulk, RPCTypes::AppendEntries);
        let queued = route.channel.send(request, tail);
        let mut pending = route.within(action, timeout, queued).await?;
        Ok(Box::pin(async move {
            let reply = route.within(action, timeout, pending.receive()).await?;
            self.interpret(reply.answer, &vote, previous, last).await
        }))
    }

    async fn may_overlap(&self, last: Option<LogId>) {
        if self.purpose == Purpose::Appends
            && self.votes.channel.slow_round_trip().is_some()
            && let Some(mut metrics) = self.network.metrics.get().cloned()
        {
            loop {
                if metrics.borrow_watched().last_log > last {
                    return;
                }
                if metrics.changed().await.is_err() {
                    break;
                }
            }
        }
        std::future::pending::<()>().await;
    }
}

impl PeerClient {
    async fn interpret(
        &self,
        answer: Answer,
        vote: &Vote,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Rpc<AppendResult<TypeConfig>> {
        let (acknowledged, peer) = (&self.network.acknowledged, self.bulk.to);
        match answer {
            Answer::Appended => {
                acknowledged.record(peer, vote, last);
                Ok(Ok(last))
            }
            Answer::AppendedUpTo(last) => {
                let last = last.map(Into::into);
                acknowledged.record(peer, vote, last);
                Ok(Ok(last))
            }
            Answer::AppendConflict => {
                if let Err(error) = acknowledged.check_conflict(peer, vote, previous) {
                    self.notify_rollback(vote, &error).await;
                    return Err(to_rpc(&error));
                }
                // An append at the start of the log cannot conflict.
                let log_id = previous.ok_or_else(|| unexpected(&Answer::AppendConflict))?;
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            Answer::AppendHigherVote(vote) => Ok(Err(AppendError::HigherVote(vote.into()))),
            other => Err(unexpected(&other)),
        }
    }

    /// Tells a peer that it lost acknowledged entries. Best effort: the next append repeats it.
    async fn notify_rollback(&self, vote: &Vote, error: &PeerError) {
        if let PeerError::RolledBack {
            acknowledged,
            lacks,
            ..
        } = *error
        {
            let request = Request::Rollback {
                vote: vote.into(),
                acknowledged,
                lacks,
            };
            let asking = self.votes.channel.ask(request, Vec::new());
            let timeout = self.network.dialer.timers.request_timeout();
            let _ = tokio::time::timeout(timeout, asking).await;
        }
    }
}
