//! The leader's main loop: takeover, command batching and deadline ticks.
//!
//! A new leader's first entry is a *takeover*, which records its term in the state (S39). After
//! that, commands that arrive while an entry is in flight are batched into the next one,
//! timestamped (S36) and proposed for this term only. A pool deadline or a [`sweep`] also triggers
//! an entry, empty if necessary. Otherwise an idle cluster writes nothing.
//!
//! When leadership ends, all proposals fail at once: queued commands were not applied, and in-flight
//! commands have an unknown outcome. Losing the quorum does the same, but the leader resumes if the
//! quorum returns.
//!
//! Invariants: entries are proposed and completed in queue order ([`Pipeline`]). Timestamps never
//! decrease. Nothing is proposed before the takeover is applied.
//!
//! `state == Leader` can be stale. The state's term check decides whether an entry takes effect.

use super::lease_expiry::{self, Renewals};
use super::pipeline::{InFlight, NextEntry, Pipeline, Written};
use super::{calendars, handover, quorum_loss, sweep};
use crate::cluster::upgrade::{self, TakeoverPlan};
use crate::cluster::{membership, peer_status};
use crate::core::proposal_queue::{Batcher, Pending, Proposed};
use crate::core::{Core, TransferRequest};
use crate::format::raft::{NodeId, Proposal, Response, ServerMetrics, TypeConfig};
use crate::model::request_error::ProposeError;
use crate::model::status::Leadership;
use crate::platform::blocking::long_work;
use crate::platform::time::from_us;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::outcome::{Applied, Outcome};
use openraft::async_runtime::WatchReceiver;
use openraft::error::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use openraft::{ReadPolicy, ServerState};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Heartbeats do not wait for disks, so only a commit proves that a quorum can write.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Driver {
    core: Arc<Core>,
    metrics: ServerMetrics,
    batcher: Batcher,
    transfer_requests: mpsc::Receiver<TransferRequest>,
    /// Set once Raft has stopped.
    stopped: bool,
}

impl Driver {
    pub(crate) fn new(
        core: Arc<Core>,
        batcher: Batcher,
        transfer_requests: mpsc::Receiver<TransferRequest>,
    ) -> Driver {
        Driver {
            metrics: core.role.clone(),
            core,
            batcher,
            transfer_requests,
            stopped: false,
        }
    }

    /// Runs until the node or Raft stops.
    pub(crate) async fn run(mut self) {
        let core = Arc::clone(&self.core);
        core.tasks.run(self.lead_or_follow()).await;
        self.publish(Leadership::Unknown);
        self.reject_queued();
    }

    async fn lead_or_follow(&mut self) {
        while !self.stopped {
            match self.elected() {
                Some(term) => {
                    let core = Arc::clone(&self.core);
                    tokio::select! {
                        () = self.lead(term) => {}
                        () = quorum_loss::pause_heartbeats(&core) => {}
                    }
                    core.network.pause_heartbeats(false);
                }
                None => self.follow().await,
            }
        }
    }

    async fn follow(&mut self) {
        self.publish_other_leader();
        self.reject_queued();
        tokio::select! {
            changed = self.metrics.changed() => self.stopped = changed.is_err(),
            ready = self.batcher.ready() => self.stopped = ready.is_none(),
            () = self.core.leader_is_back.notified() => {}
            // A leader timeout raises no event, so poll for it.
            () = self.core.network.wakeups.sleep_at_most(self.core.timers.lease()) => {}
            Some(transfer) = self.transfer_requests.recv() => {
                // The receiver may have been dropped.
                let _ = transfer.tried.send(false);
            }
        }
    }

    /// The term in which this node believes it is leader.
    fn elected(&self) -> Option<u64> {
        let metrics = self.metrics.borrow_watched();
        let vote = &metrics.vote;
        let leads = metrics.state == ServerState::Leader
            && vote.committed
            && vote.leader_id.voted_for == self.core.node
            && *self.core.newest_leader.borrow() <= Some(*vote);
        leads.then_some(vote.leader_id.term)
    }

    fn publish_other_leader(&self) {
        let leadership = match self.core.other_leader() {
            Some(leader) => Leadership::Follower { leader },
            None => Leadership::Unknown,
        };
        self.publish(leadership);
    }

    fn publish(&self, leadership: Leadership) {
        self.core.leadership.send_if_modified(|published| {
            let changes = *published != leadership;
            *published = leadership;
            changes
        });
    }

    /// Rejects all queued commands; none of them was proposed.
    fn reject_queued(&mut self) {
        loop {
            let refused = self.batcher.next_batch();
            if refused.is_empty() {
                return;
            }
            reject(refused, &self.not_leader());
        }
    }

    fn not_leader(&self) -> ProposeError {
        ProposeError::NotLeader {
            leader: self.core.other_leader(),
        }
    }

    /// Runs one term, from the takeover until leadership is lost.
    async fn lead(&mut self, term: u64) {
        let (leader_term, elected_at) = (Term(term), Instant::now());
        let mut newest = self.core.newest_leader.subscribe();
        tokio::select! {
            biased;
            // With a hung disk, Raft would never fail the takeover.
            _ = newest.wait_for(|it| it.is_some_and(|vote| vote.leader_id.term > term)) => return,
            has_taken_over = self.take_over(leader_term) => if !has_taken_over {
                return;
            },
        }
        tracing::info!(node = self.core.node, term, "became leader");
        self.publish(Leadership::Leader { term: leader_term });
        let core = Arc::clone(&self.core);
        let mut state = TermState {
            term: leader_term,
            pipeline: Pipeline::new(),
            transfer: None,
            quorum_lost: false,
            backing_off: false,
        };
        state
            .pipeline
            .begin_gap(elected_at.elapsed(), core.network.disks.write_time());
        tokio::select! {
            () = self.drive(&mut state) => {}
            () = lease_expiry::expire_leases(&core) => {}
            () = peer_status::poll_periodically(&core) => {}
            () = membership::finish_changes(&core) => {}
            () = calendars::keep_fresh(&core) => {}
            () = handover::when_unfit(&core) => {}
        }
        self.publish_other_leader();
        state.abandon();
        *core.leases() = None;
        if let Some(transfer) = state.transfer {
            // The receiver may have been dropped.
            let _ = transfer.tried.send(false);
        }
    }

    /// Retries the takeover until it is applied. Returns false if leadership is lost first.
    async fn take_over(&mut self, term: Term) -> bool {
        let pause = self.core.timers.heartbeat() / 4;
        while !self.stopped && self.elected() == Some(term.0) {
            // Apply the previous leader's entries first, to learn its last timestamp.
            let confirmed = self.core.raft.ensure_linearizable(ReadPolicy::ReadIndex);
            if confirmed.await.is_ok() {
                peer_status::sample_clocks(&self.core).await;
                let raise = match upgrade::plan_takeover(&self.core).await {
                    TakeoverPlan::Keep => None,
                    TakeoverPlan::RaiseTo(to) => Some(Command::RaiseFormat { to }),
                    TakeoverPlan::Delay { successor } => {
                        self.delay_takeover(term, successor).await;
                        continue;
                    }
                };
                // The takeover precedes the raise, so an old format must be able to decode it.
                let named = Command::Takeover.with(vec![Attribute::Leader(self.core.node)]);
                let is_known = named.format() <= self.core.state.summary().format;
                let mut takeover = vec![if is_known { named } else { Command::Takeover }];
                takeover.extend(raise);
                if let Some(written) = self.write(term, takeover).await
                    && let Ok(Ok(response)) = written.await
                    && let Response(Some(applied)) = response.data
                    && applied.outcomes.is_ok()
                {
                    long_work(|| lease_expiry::load_leases(&self.core, applied.at));
                    return true;
                }
            }
            if let Ok(changed) = tokio::time::timeout(pause, self.metrics.changed()).await {
                self.stopped = changed.is_err();
            }
        }
        false
    }

    /// Leaves the cluster to a node that can serve it, if there is one.
    async fn delay_takeover(&mut self, term: Term, successor: Option<NodeId>) {
        if let Some(successor) = successor
            && self.transfer_leadership(term, successor).await
        {
            return;
        }
        self.publish(Leadership::Unknown);
        tokio::time::sleep(upgrade::UNSERVED_INTERVAL).await;
    }

    /// Submits an entry for this term only. `None` if encoding fails or Raft has stopped.
    async fn write(&self, term: Term, commands: Vec<Command>) -> Option<Written> {
        let entry = Entry {
            term,
            stamp: self.core.stamp(),
            commands,
        };
        let proposal = Proposal::new(entry)
            .inspect_err(|error| tracing::error!(%error, "cannot encode log entry"))
            .ok()?;
        let (responder, written) = ProgressResponder::complete_only();
        let request = self.core.raft.write(proposal);
        let request = request.with_leader(term.0).responder(responder);
        request.await.ok()?;
        Some(written)
    }

    async fn drive(&mut self, state: &mut TermState) {
        let wakeups = self.core.network.wakeups.clone();
        let mut tick = pin!(wakeups.sleep_at_most(Duration::ZERO));
        while !self.stopped && self.elected() == Some(state.term.0) {
            let is_idle = state.pipeline.is_empty();
            if let Some(transfer) = state.transfer.take_if(|_| is_idle) {
                let gone = self.transfer_leadership(state.term, transfer.to).await;
                // The receiver may have been dropped.
                let _ = transfer.tried.send(gone);
                continue;
            }
            // An in-flight entry already advances time, and a tick needs a quorum.
            let may_tick = is_idle && !state.quorum_lost && !state.backing_off;
            let due = may_tick.then(|| self.due_in()).flatten();
            let due = due.map(|due| due.max(state.pipeline.gap_left()));
            let next_entry = state.next_entry();
            tokio::select! {
                changed = self.metrics.changed() => self.stopped = changed.is_err(),
                (entry, written) = state.pipeline.finished() => self.written(state, entry, written),
                ready = next_entry.wait(&mut self.batcher) => match ready {
                    Some(()) if state.quorum_lost => self.reject_queued(),
                    Some(()) => self.propose(state).await,
                    None => self.stopped = true,
                },
                () = sleep_for(due) => if self.due_in() == Some(Duration::ZERO) {
                    self.propose(state).await;
                },
                Some(transfer) = self.transfer_requests.recv(), if state.transfer.is_none() => {
                    state.transfer = Some(transfer);
                }
                () = &mut tick => {
                    // With some slack, so that the next heartbeat comes before the timer.
                    tick.set(wakeups.sleep_at_most(self.core.timers.heartbeat() * 5 / 4));
                    // Read the clock even when idle: a step is timed from when it is first seen.
                    self.core.clock_us();
                    state.backing_off = false;
                    state.pipeline.slow_round_trip = self.slow_round_trip();
                    self.check_quorum(state);
                }
            }
        }
    }

    /// The round trip to the nearest quorum, if the link is slow.
    fn slow_round_trip(&self) -> Option<Duration> {
        let members = self.core.members();
        let others = members.voter_ids().filter(|&node| node != self.core.node);
        let mut times = Vec::from_iter(others.map(|node| self.core.network.slow_round_trip(node)));
        times.sort_unstable();
        times[times.len().checked_sub(1)? / 2]
    }

    /// Time until the state's next deadline or sweep, if there is one.
    fn due_in(&self) -> Option<Duration> {
        let due = self.core.state.read(sweep::next_entry)?;
        // Recomputed each time, because the clock may have stepped.
        Some(from_us(due.us() - self.core.clock_us()))
    }

    /// Proposes the next batch, or an empty entry that advances time.
    async fn propose(&mut self, state: &mut TermState) {
        let mut waiting = self.batcher.next_batch();
        let mut commands = Vec::with_capacity(waiting.len());
        for one in &mut waiting {
            commands.append(&mut one.take());
        }
        if commands.is_empty() && !waiting.is_empty() {
            // Barriers alone need no entry.
            match state.pipeline.newest() {
                Some(newest) => newest.waiting.append(&mut waiting),
                None => respond(waiting, self.core.state.applied_index(), &[]),
            }
            return;
        }
        let proposed_at = Instant::now();
        let renewals = Renewals::among(&commands, self.core.time.monotonic_us());
        let sets_time = commands.iter().any(sets_time);
        match self.write(state.term, commands).await {
            Some(written) => state.pipeline.push(InFlight {
                written,
                waiting,
                renewals,
                proposed_at,
                sets_time,
            }),
            None => reject(waiting, &ProposeError::Unknown),
        }
    }

    /// Responds to the proposers of an entry.
    fn written(
        &self,
        state: &mut TermState,
        entry: InFlight,
        written: Option<ClientWriteResult<TypeConfig>>,
    ) {
        state.pipeline.begin_gap(
            entry.proposed_at.elapsed(),
            self.core.network.disks.write_time(),
        );
        match written {
            Some(Ok(response)) => match response.data {
                Response(Some(applied)) => self.applied(&applied, entry),
                Response(None) => reject(entry.waiting, &ProposeError::Unknown),
            },
            // It was not appended, and never will be.
            Some(Err(ClientWriteError::ForwardToLeader(_))) => {
                state.backing_off = true;
                reject(entry.waiting, &self.not_leader());
            }
            // Another node may have appended it before it was discarded here.
            Some(Err(_)) | None => reject(entry.waiting, &ProposeError::Unknown),
        }
    }

    fn applied(&self, applied: &Applied, entry: InFlight) {
        let Ok(outcomes) = &applied.outcomes else {
            return reject(entry.waiting, &self.not_leader());
        };
        lease_expiry::update_caller_leases(&self.core, outcomes, &applied.moves);
        entry.renewals.record(&self.core, outcomes);
        respond(entry.waiting, applied.index, outcomes);
    }

    /// Fails all waiters when the quorum is lost, and resumes when it returns.
    fn check_quorum(&mut self, state: &mut TermState) {
        let silent = self.core.quorum_ack_age();
        if let Some(silent) = silent {
            self.core.record_quorum_ack(silent);
        }
        // openraft rejects writes once the leader lease has expired.
        let gone = silent.is_none_or(|silent| silent >= self.core.timers.lease())
            || state.pipeline.oldest_age() >= COMMIT_TIMEOUT;
        if gone == state.quorum_lost {
            return;
        }
        state.quorum_lost = gone;
        if !gone {
            tracing::info!(node = self.core.node, "quorum restored");
            self.publish(Leadership::Leader { term: state.term });
        } else {
            tracing::warn!(node = self.core.node, "quorum lost");
            self.publish(Leadership::Unknown);
            state.abandon();
            self.reject_queued();
        }
    }

    /// Requires that no entry is in flight. Returns true once this node has stepped down.
    async fn transfer_leadership(&mut self, term: Term, to: NodeId) -> bool {
        let wait = self.core.timers.lease() * 2 + self.core.network.disks.write_time();
        if tokio::time::timeout(wait, self.wait_until_caught_up(to))
            .await
            .is_err()
        {
            return false;
        }
        if self.core.raft.trigger().transfer_leader(to).await.is_err() {
            return false;
        }
        let gone = async {
            while self.elected() == Some(term.0) {
                tokio::select! {
                    () = self.core.leader_is_back.notified() => {}
                    changed = self.metrics.changed() => if changed.is_err() {
                        return;
                    },
                }
            }
        };
        tokio::time::timeout(wait, gone).await.is_ok()
    }

    /// Waits until `to` has the entire log.
    async fn wait_until_caught_up(&self, to: NodeId) {
        let mut metrics = self.core.raft.data_metrics();
        loop {
            let there = {
                let metrics = metrics.borrow_watched();
                let matched = metrics.replication.as_ref().and_then(|all| all.get(&to));
                matched.copied().flatten() >= metrics.last_log
            };
            if there || metrics.changed().await.is_err() {
                return;
            }
        }
    }
}

/// The driver's state in one term.
struct TermState {
    term: Term,
    pipeline: Pipeline,
    /// Waits for the entries in flight, and holds back new ones.
    transfer: Option<TransferRequest>,
    /// While set, proposals are rejected.
    quorum_lost: bool,
    /// openraft rejected an entry although the metrics still show this node as leader: it was just
    /// deposed, or a transfer is pending. Deadlines wait for the next tick, to avoid a busy loop.
    backing_off: bool,
}

impl TermState {
    fn next_entry(&self) -> NextEntry {
        match (self.quorum_lost, &self.transfer) {
            // The commands are rejected, so they need no room in the pipeline.
            (true, _) => NextEntry::Now,
            (false, Some(_)) => NextEntry::Later,
            (false, None) => self.pipeline.next_entry(),
        }
    }

    /// Tells in-flight proposers that their outcome is unknown.
    fn abandon(&mut self) {
        reject(self.pipeline.take_waiting(), &ProposeError::Unknown);
    }
}

fn sets_time(command: &Command) -> bool {
    match command {
        Command::By { command, .. } => sets_time(command),
        other => matches!(other, Command::SetTime(_)),
    }
}

/// Gives each proposer its share of an entry's outcomes.
fn respond(waiting: Vec<Pending>, index: u64, outcomes: &[Outcome]) {
    let mut outcomes = outcomes.iter().cloned();
    for one in waiting {
        let outcomes = outcomes.by_ref().take(one.count()).collect();
        one.respond(Ok(Proposed { index, outcomes }));
    }
}

fn reject(waiting: Vec<Pending>, error: &ProposeError) {
    for one in waiting {
        one.respond(Err(error.clone()));
    }
}

/// Sleeps for `due`, or forever if it is `None`.
async fn sleep_for(due: Option<Duration>) {
    match due {
        Some(due) => tokio::time::sleep(due).await,
        None => std::future::pending().await,
    }
}
