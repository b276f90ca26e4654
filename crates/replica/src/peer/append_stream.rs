//! Sends a stream of appends to one follower, and yields their results in order.
//!
//! On a fast link, an append follows the response to the previous one. It carries all entries
//! proposed meanwhile, so they share a sync. On a slow link, a few appends overlap.
//!
//! Reads rely on a response proving leadership only as of its own request. openraft ensures that: of the
//! appends with the same last entry, it credits the earliest.

use super::channel::APPENDS_IN_FLIGHT_MAX;
use super::commit_delay::{Append, next_merged};
use crate::format::raft::{LogId, TypeConfig};
use futures_util::stream::{self, Fuse};
use futures_util::{Stream, StreamExt};
use openraft::error::RPCError;
use openraft::raft::AppendResult;
use std::collections::VecDeque;
use std::pin::Pin;

pub(super) type Rpc<T> = Result<T, RPCError<TypeConfig>>;
/// Resolves with the response to an append that is under way. Its timeout starts when it is first
/// polled, so it excludes the wait for earlier appends.
pub(super) type Response<'a> =
    Pin<Box<dyn Future<Output = Rpc<AppendResult<TypeConfig>>> + Send + 'a>>;

/// The link to a follower. Tests replace it.
pub(super) trait Follower: Sync {
    /// Queues an append behind the earlier ones.
    fn send(&self, append: Append) -> impl Future<Output = Rpc<Response<'_>>> + Send;

    /// Resolves when an entry after `last` should be sent without waiting for a response.
    fn may_overlap(&self, last: Option<LogId>) -> impl Future<Output = ()> + Send;
}

/// Ends after the first append that is not fully accepted.
pub(super) fn stream_appends<'a>(
    follower: &'a impl Follower,
    appends: impl Stream<Item = Append> + Send + Unpin + 'a,
) -> impl Stream<Item = Rpc<AppendResult<TypeConfig>>> + Send + 'a {
    let session = Session {
        follower,
        appends: appends.fuse(),
        in_flight: VecDeque::new(),
        has_ended: false,
    };
    stream::unfold(session, |mut session| async move {
        let result = session.next_result().await.transpose()?;
        session.has_ended |= result.is_err();
        Some((result, session))
    })
}

struct Session<'a, F, S> {
    follower: &'a F,
    appends: Fuse<S>,
    /// Oldest first.
    in_flight: VecDeque<InFlight<'a>>,
    has_ended: bool,
}

struct InFlight<'a> {
    /// The preceding entry if the append is empty.
    last: Option<LogId>,
    response: Response<'a>,
}

impl<F: Follower, S: Stream<Item = Append> + Unpin> Session<'_, F, S> {
    async fn next_result(&mut self) -> Rpc<Option<AppendResult<TypeConfig>>> {
        while !self.has_ended {
            let newest = self.in_flight.back().and_then(|newest| newest.last);
            let has_room = self.in_flight.len() < APPENDS_IN_FLIGHT_MAX;
            let Some(oldest) = self.in_flight.front_mut() else {
                match next_merged(&mut self.appends).await {
                    Some(append) => self.send(append).await?,
                    None => self.has_ended = true,
                }
                continue;
            };
            let last = oldest.last;
            let further = async {
                self.follower.may_overlap(newest).await;
                self.appends.next().await
            };
            let result = tokio::select! {
                biased;
                response = &mut oldest.response => response?,
                Some(append) = further, if has_room => {
                    self.send(append).await?;
                    continue;
                }
            };
            self.in_flight.pop_front();
            self.has_ended = !matches!(result, Ok(matched) if matched == last);
            return Ok(Some(result));
        }
        Ok(None)
    }

    async fn send(&mut self, append: Append) -> Rpc<()> {
        let last = append
            .entries
            .last()
            .map(|it| it.log_id)
            .or(append.prev_log_id);
        let response = self.follower.send(append).await?;
        self.in_flight.push_back(InFlight { last, response });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::raft::{LogEntry, Vote};
    use openraft::entry::RaftEntry;
    use openraft::raft::AppendError;
    use std::time::Duration;
    use tokio::time::{Instant, sleep, sleep_until};

    const ROUND_TRIP: Duration = Duration::from_millis(20);
    /// The time between two overlapping appends.
    const GAP: Duration = Duration::from_millis(2);

    struct Fake {
        is_slow: bool,
        /// Rejects appends that continue from this index or a later one.
        lacks: u64,
    }

    impl Follower for Fake {
        async fn send(&self, append: Append) -> Rpc<Response<'_>> {
            let due = Instant::now() + ROUND_TRIP;
            Ok(Box::pin(async move {
                sleep_until(due).await;
                let log_id = append.prev_log_id.unwrap();
                Ok(if log_id.index < self.lacks {
                    Ok(Some(append.entries.last().map_or(log_id, |it| it.log_id)))
                } else {
                    Err(AppendError::Conflict { log_id, hint: None })
                })
            }))
        }

        async fn may_overlap(&self, _: Option<LogId>) {
            match self.is_slow {
                true => sleep(GAP).await,
                false => std::future::pending().await,
            }
        }
    }

    /// Sends appends with these numbers of entries. Returns each result's index and millisecond.
    async fn results(is_slow: bool, lacks: u64, sizes: &[u64]) -> Vec<(Option<u64>, u128)> {
        let id = |index| LogId::new_term_index(1, index);
        let mut last = 0;
        let appends = Vec::from_iter(sizes.iter().map(|size| {
            let previous = last;
            last += size;
            Append {
                vote: Vote::new_committed(1, 1),
                prev_log_id: Some(id(previous)),
                entries: Vec::from_iter(
                    (previous + 1..=last).map(|it| LogEntry::new_blank(id(it))),
                ),
                leader_commit: None,
            }
        }));
        let (follower, start) = (Fake { is_slow, lacks }, Instant::now());
        let results = stream_appends(&follower, stream::iter(appends)).map(|result| {
            let matched = result.unwrap().ok().flatten();
            (matched.map(|id| id.index), start.elapsed().as_millis())
        });
        results.collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_appends_overlap_and_only_on_a_slow_link() {
        let fast = results(false, u64::MAX, &[1, 1]).await;
        assert_eq!(fast, [(Some(1), 20), (Some(2), 40)]);
        let slow = results(true, u64::MAX, &[1; 5]).await;
        assert_eq!(
            Vec::from_iter(slow.iter().map(|it| it.1))[..4],
            [20, 22, 24, 26]
        );
        assert!(slow[4].1 >= 40, "the fifth waits for the first response");
    }

    #[tokio::test(start_paused = true)]
    async fn a_conflict_ends_the_stream() {
        assert_eq!(
            results(true, 1, &[1, 1, 1]).await,
            [(Some(1), 20), (None, 22)]
        );
    }
}
