//! Lets the next entry carry the commit index to a follower.
//!
//! openraft announces each commit with an empty append. A follower handles one request at a time,
//! so under load that doubles the messages and delays the next entry by a round trip.

use crate::format::raft::TypeConfig;
use futures_util::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How much later a follower may learn of a commit. Proposers do not wait for that.
const COMMIT_DELAY: Duration = Duration::from_millis(1);

pub(super) type Append = AppendEntriesRequest<TypeConfig>;

/// The next append to send. Holds back an empty one briefly, and drops it if another follows. That
/// one continues from the same entry and has at least the same commit index.
///
/// `appends` must be fused.
pub(super) async fn next_merged(
    appends: &mut (impl Stream<Item = Append> + Unpin),
) -> Option<Append> {
    let mut append = appends.next().await?;
    let deadline = Instant::now() + COMMIT_DELAY;
    while append.entries.is_empty()
        && let Ok(Some(next)) = timeout_at(deadline, appends.next()).await
    {
        append = next;
    }
    Some(append)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::raft::{LogEntry, LogId, Vote};
    use futures_util::stream;
    use openraft::entry::RaftEntry;

    fn append(committed: u64, entries: u64) -> Append {
        let id = |index| LogId::new_term_index(1, index);
        Append {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(id(9)),
            entries: Vec::from_iter((10..10 + entries).map(|it| LogEntry::new_blank(id(it)))),
            leader_commit: Some(id(committed)),
        }
    }

    /// The commit index, entry count and delay of each append that is sent.
    async fn sent(
        appends: impl Stream<Item = Append> + Send + Unpin,
        count: usize,
    ) -> Vec<(u64, usize, Duration)> {
        let start = Instant::now();
        let summary = |it: Append| {
            (
                it.leader_commit.unwrap().index,
                it.entries.len(),
                start.elapsed(),
            )
        };
        let (mut appends, mut sent) = (appends.fuse(), Vec::new());
        while sent.len() < count
            && let Some(append) = next_merged(&mut appends).await
        {
            sent.push(summary(append));
        }
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_replaces_empty_appends_and_is_never_delayed() {
        let appends = stream::iter([append(7, 0), append(8, 0), append(9, 1), append(9, 2)]);
        let sent = sent(appends.chain(stream::pending()), 2).await;
        assert_eq!(sent, [(9, 1, Duration::ZERO), (9, 2, Duration::ZERO)]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_empty_append_is_sent() {
        let appends = || stream::iter([append(8, 0), append(9, 0)]);
        let idle = appends().chain(stream::pending());
        assert_eq!(sent(idle, 1).await, [(9, 0, COMMIT_DELAY)]);
        assert_eq!(sent(appends(), 2).await, [(9, 0, Duration::ZERO)]);
    }
}
