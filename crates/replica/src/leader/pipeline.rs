//! The entries in flight, and when another may join them.
//!
//! Every entry costs messages and a sync on each node, so commands normally collect until the
//! previous entry is applied. A further entry is proposed earlier in two cases:
//!
//! - A large batch waits. The followers then store it while the leader applies its predecessor.
//! - The link is slow. Entries are then spread over the round trip, but never closer together than
//!   the time that the nodes need for one.
//!
//! An entry waits until the results of its predecessor's single commands are received. That takes time only
//! while the HTTP threads are behind, and then smaller entries would take CPU from them and gain nothing.
//!
//! On slow disks, an entry also waits briefly after its predecessor. Otherwise the first client to react
//! would get an entry of its own, and all others would wait for two syncs.
//!
//! Results are taken in the order of proposal, even if openraft rejects a later entry first.

use super::lease_expiry::Renewals;
use crate::core::proposal_queue::{Batcher, Pending};
use crate::format::raft::TypeConfig;
use openraft::raft::ClientWriteResult;
use openraft::type_config::alias::OneshotReceiverOf;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

const ENTRIES_IN_FLIGHT_MAX: u32 = 4;
/// On slow disks, the pause between entries is the sync time divided by this. A pause below
/// [`GAP_MIN`] is skipped, because clients could not react within it.
const GAPS_PER_SYNC: u32 = 10;
const GAP_MIN: Duration = Duration::from_millis(10);
/// The longest that an entry waits for the results of its predecessor to be received.
const READ_WAIT_MAX: Duration = Duration::from_millis(4);

pub(super) type Written = OneshotReceiverOf<TypeConfig, ClientWriteResult<TypeConfig>>;

pub(super) struct InFlight {
    pub(super) written: Written,
    /// The proposers; empty once they have a response.
    pub(super) waiting: Vec<Pending>,
    /// Recorded on apply, even if the proposers are gone.
    pub(super) renewals: Renewals,
    pub(super) proposed_at: Instant,
    /// An entry behind one that sets the time would carry the old time, and restore it.
    pub(super) sets_time: bool,
}

pub(super) struct Pipeline {
    /// Oldest first.
    entries: VecDeque<InFlight>,
    /// How long the last entry took from proposal to result.
    latency: Duration,
    /// The round trip to a quorum, if the link is slow.
    pub(super) slow_round_trip: Option<Duration>,
    /// The earliest time for an entry while none is in flight.
    gap_ends: Option<Instant>,
    /// When the last entry got its result.
    finished_at: Instant,
}

/// When the next entry may be proposed, if commands are waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextEntry {
    Now,
    /// Once the proposers have received the earlier results, or the batch is large, or at this time.
    WhenRead(Instant),
    /// Once the batch is large, or at this time.
    WhenLarge(Option<Instant>),
    /// Not before an entry in flight has its result.
    Later,
}

impl NextEntry {
    /// Waits until there is a batch to propose; `None` at shutdown. Cancel safe.
    pub(super) async fn wait(self, batcher: &mut Batcher) -> Option<()> {
        match self {
            NextEntry::Now => {}
            NextEntry::WhenRead(at) => {
                // First, so that reading a result wakes no one while no command waits.
                batcher.ready().await?;
                tokio::select! {
                    biased;
                    () = batcher.wait_until_read() => {}
                    () = batcher.wait_until_large() => {}
                    () = sleep_until(at) => {}
                }
            }
            NextEntry::WhenLarge(None) => batcher.wait_until_large().await,
            NextEntry::WhenLarge(Some(at)) => tokio::select! {
                biased;
                () = batcher.wait_until_large() => {}
                () = sleep_until(at) => {}
            },
            NextEntry::Later => std::future::pending().await,
        }
        batcher.ready().await
    }
}

impl Pipeline {
    pub(super) fn new() -> Pipeline {
        Pipeline {
            entries: VecDeque::new(),
            latency: Duration::ZERO,
            slow_round_trip: None,
            gap_ends: None,
            finished_at: Instant::now(),
        }
    }

    /// Call when clients get the responses to an entry that `took` this long. The disks' `write_time`
    /// is not enough to go by, because a slow minority delays no commit.
    pub(super) fn begin_gap(&mut self, took: Duration, write_time: Duration) {
        let gap = took.min(write_time / 2) / GAPS_PER_SYNC;
        self.gap_ends = (gap >= GAP_MIN).then(|| Instant::now() + gap);
    }

    pub(super) fn gap_left(&self) -> Duration {
        self.gap_ends.map_or(Duration::ZERO, |at| {
            at.saturating_duration_since(Instant::now())
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn push(&mut self, entry: InFlight) {
        self.entries.push_back(entry);
    }

    /// How long the oldest entry has been in flight.
    pub(super) fn oldest_age(&self) -> Duration {
        self.entries
            .front()
            .map_or(Duration::ZERO, |oldest| oldest.proposed_at.elapsed())
    }

    pub(super) fn newest(&mut self) -> Option<&mut InFlight> {
        self.entries.back_mut()
    }

    pub(super) fn next_entry(&self) -> NextEntry {
        let Some(newest) = self.entries.back() else {
            return match self.gap_ends {
                Some(at) => NextEntry::WhenLarge(Some(at)),
                None => NextEntry::WhenRead(self.finished_at + READ_WAIT_MAX),
            };
        };
        if newest.sets_time || self.entries.len() >= ENTRIES_IN_FLIGHT_MAX as usize {
            return NextEntry::Later;
        }
        NextEntry::WhenLarge(self.slow_round_trip.map(|round_trip| {
            let processing = self.latency.saturating_sub(round_trip);
            newest.proposed_at + processing.max(round_trip / ENTRIES_IN_FLIGHT_MAX)
        }))
    }

    /// Removes the oldest entry once it has a result, which is `None` if Raft has stopped. Pending
    /// forever if there is no entry. Cancel safe.
    pub(super) async fn finished(&mut self) -> (InFlight, Option<ClientWriteResult<TypeConfig>>) {
        let result = match self.entries.front_mut() {
            Some(oldest) => (&mut oldest.written).await.ok(),
            None => None,
        };
        let Some(entry) = self.entries.pop_front() else {
            return std::future::pending().await;
        };
        self.finished_at = Instant::now();
        self.latency = self.finished_at - entry.proposed_at;
        (entry, result)
    }

    /// Takes all proposers. Their entries stay in flight.
    pub(super) fn take_waiting(&mut self) -> Vec<Pending> {
        let entries = self.entries.iter_mut();
        Vec::from_iter(entries.flat_map(|entry| std::mem::take(&mut entry.waiting)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::proposal_queue::Queue;
    use crate::model::request_error::ProposeError;
    use fermata_pool::command::Command;

    #[tokio::test(start_paused = true)]
    async fn entry_waits_briefly_for_unread_results() {
        for (count, is_read, expected) in [
            (1, true, Duration::ZERO),
            (1, false, READ_WAIT_MAX),
            (2, false, Duration::ZERO),
        ] {
            let (queue, mut batcher) = Queue::new();
            let mut replies = queue.enqueue(vec![Command::ResetStats; count]).unwrap();
            let pending = batcher.next_batch().remove(0);
            pending.respond(Err(ProposeError::Unknown));
            let _next = queue.enqueue(vec![Command::ResetStats]).unwrap();
            let (started, next_entry) = (Instant::now(), Pipeline::new().next_entry());
            let read = async {
                if is_read {
                    replies.remove(0).await.unwrap().unwrap_err();
                }
            };
            let (ready, ()) = tokio::join!(biased; next_entry.wait(&mut batcher), read);
            assert_eq!((ready, started.elapsed()), (Some(()), expected));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn entries_wait_only_when_disks_delay_commits() {
        // Slow disks, one slow follower, and a slow network.
        for times_ms in [[2_000, 4_000, 200], [1, 4_000, 0], [200, 2, 0]] {
            let [took, write_time, gap] = times_ms.map(Duration::from_millis);
            let mut pipeline = Pipeline::new();
            pipeline.begin_gap(took, write_time);
            assert_eq!(pipeline.gap_left(), gap);
        }
    }
}
