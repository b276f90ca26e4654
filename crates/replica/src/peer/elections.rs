//! Lets elections succeed on disks that are slower than the election timeout.
//!
//! openraft stores a candidate's vote, then requests the others, and gives them one election timeout
//! to store theirs. Every node then stores the vote again to mark the winner, and sends or answers no
//! heartbeat meanwhile. [`ElectionLog`] wraps the log to change that:
//!
//! - If a peer's disk is slow, a candidate requests the votes while it stores its own, and waits for
//!   them. The responses are discarded. openraft's request follows, and is granted without a write.
//! - A node that has voted takes part in no further campaign until the others have had time to vote.
//! - Marking the winner waits for no sync. A node that loses the mark in a crash has still voted.

use super::network::Network;
use crate::format::raft::{LogEntry, LogId, Membership, NodeId, TypeConfig, Vote};
use crate::format::wire::{Answer, Candidacy, Purpose, Request};
use crate::store::Disk;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering;
use tokio::time::{Instant, timeout};

/// Whether `nodes` are a majority of each half of a joint configuration.
pub(crate) fn is_quorum(membership: &Membership, nodes: &BTreeSet<NodeId>) -> bool {
    let mut configs = membership.get_joint_config().iter();
    configs.all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
}

pub(crate) struct ElectionLog<D: Disk> {
    pub(crate) log: D::Log,
    pub(crate) network: Network,
}

impl Network {
    /// Returns once a quorum has stored `vote`, or has had the time to.
    async fn request_votes_early(&self, vote: &Vote, last: Option<LogId>) {
        let (own, timers) = (self.dialer.own.node, self.dialer.timers);
        let is_candidate = !vote.committed && vote.leader_id.voted_for == own;
        if !is_candidate || self.disks.slowest_peer() < timers.heartbeat() {
            return;
        }
        let request = Request::Vote(Candidacy {
            vote: vote.into(),
            last: last.map(Into::into),
            transfer: self.transfer_term.load(Ordering::Relaxed) == vote.leader_id.term,
        });
        let membership = self.membership.borrow().clone();
        let mut responses = FuturesUnordered::new();
        for (&to, node) in membership.nodes() {
            if to != own && membership.voter_ids().any(|voter| voter == to) {
                let (channel, request) = (self.channel(to, node, Purpose::Votes), request.clone());
                responses.push(async move { (to, channel.ask(request, Vec::new()).await) });
            }
        }
        let collect = async {
            let mut granted = BTreeSet::from([own]);
            while !is_quorum(&membership, &granted)
                && let Some((voter, reply)) = responses.next().await
            {
                if reply.is_ok_and(|it| matches!(it.answer, Answer::Voted { granted: true, .. })) {
                    granted.insert(voter);
                }
            }
        };
        // openraft's own request decides, whatever happened here.
        let _ = timeout(self.disks.write_time() + timers.lease(), collect).await;
    }
}

impl<D: Disk> RaftLogStorage<TypeConfig> for ElectionLog<D> {
    type LogReader = <D::Log as RaftLogStorage<TypeConfig>>::LogReader;

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let stored = self.log.get_log_reader().await.read_vote().await?;
        if vote.committed && stored.is_some_and(|it| it.leader_id == vote.leader_id) {
            // openraft now takes all earlier appends as durable. They are, because none can have
            // followed the synced vote while it had no winner.
            D::write_vote(&mut self.log, vote).await?;
        } else {
            let last = self.log.get_log_state().await?.last_log_id;
            let requested = self.network.request_votes_early(vote, last);
            tokio::join!(self.log.save_vote(vote), requested).0?;
        }
        let until = Instant::now() + self.network.disks.write_time();
        self.network
            .tie_breaker
            .abstain_until((!vote.committed).then_some(until));
        Ok(())
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.log.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.log.get_log_reader().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.log.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.log.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.log.append(entries, callback).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.log.truncate_after(last).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.log.purge(upto).await
    }
}
