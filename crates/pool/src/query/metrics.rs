//! Measurements for monitoring. None of them scans the backlog.

use crate::engine::ClusterState;
use crate::model::id::ScopeId;
use crate::model::job::{Note, queued_at};
use crate::model::time::Instant;

impl ClusterState {
    /// How long an attempt was queued before it started, in microseconds. `None` if the job's meta
    /// log does not have that start.
    #[must_use]
    pub fn queue_wait_us(&self, job: &str, attempt: u32) -> Option<i64> {
        let mut lines = self.jobs.get(self.jobs.number_of_job(job)?)?.steps().rev();
        let started = lines.find(
            |line| matches!(line.note, Note::Started { attempt: number, .. } if number == attempt),
        )?;
        let queued = lines.next().and_then(queued_at);
        Some(queued.map_or(0, |at| started.at.since_us(at)))
    }

    /// The names of pools and buckets in order, except those that belong to one job or workflow.
    pub fn shared_scopes(&self) -> impl Iterator<Item = &str> {
        let kinds = [ScopeId::Capacity(""), ScopeId::Event(""), ScopeId::Rate("")];
        kinds
            .into_iter()
            .flat_map(|kind| self.windows.names_under(kind.name()))
            .map(|(name, _)| name)
    }

    /// When the longest-waiting queued job entered its queue, rounded down to a second.
    #[must_use]
    pub fn oldest_queued_at(&self) -> Option<Instant> {
        self.waiters.oldest_queued_at()
    }

    /// The number of heads evaluated and segments moved since creation or restore. This measures
    /// scheduler work and is not replicated.
    #[must_use]
    pub fn heads_visited(&self) -> u64 {
        self.waiters.heads_visited()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::command::{Command, Entry, Executor, JobRequest, Term};
    use crate::model::limits::{JobLimit, Limit, LimitKind, QueueLimit};
    use crate::model::time::Stamp;
    use alloc::boxed::Box;
    use alloc::vec;

    fn at(second: i64) -> Instant {
        Instant::from_ms((1_780_000_000 + second) * 1_000)
    }

    fn apply(state: &mut ClusterState, second: i64, command: Command) {
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(at(second)),
            commands: vec![command],
        };
        state.apply(1, &entry).outcomes.unwrap();
    }

    fn submit(id: &str, priority: i8, delay_s: Option<u64>) -> Command {
        let mutex = JobLimit {
            amount: 1,
            cap_key: Some("k".into()),
            ..JobLimit::default()
        };
        let limits = [
            LimitKind::Job(mutex),
            LimitKind::Queue(QueueLimit { amount: 9 }),
        ];
        Command::Submit(Box::new(JobRequest {
            id: id.into(),
            priority: Some(priority),
            delay_s,
            executor: Some(Executor::Caller),
            limits: limits
                .map(|kind| Limit {
                    enabled: true,
                    kind,
                })
                .into(),
            ..JobRequest::default()
        }))
    }

    #[test]
    fn waits_count_from_entering_the_queue() {
        let cancel = |job: &str| Command::Cancel { job: job.into() };
        let mut state = ClusterState::new();
        apply(&mut state, 0, Command::Takeover);
        apply(&mut state, 0, submit("first", 0, None));
        apply(&mut state, 0, submit("delayed", 9, Some(2)));
        assert_eq!(state.queue_wait_us("first", 1), Some(0));
        assert_eq!(state.oldest_queued_at(), None);

        apply(&mut state, 1, submit("oldest", -9, None));
        apply(&mut state, 2, submit("last", 0, None));
        assert_eq!(state.oldest_queued_at(), Some(at(1)));
        apply(&mut state, 3, cancel("oldest"));
        apply(&mut state, 5, cancel("first"));
        assert_eq!(state.queue_wait_us("delayed", 1), Some(3_000_000));
        assert_eq!(state.queue_wait_us("last", 1), None);
        assert_eq!(state.oldest_queued_at(), Some(at(2)));
        apply(&mut state, 5, cancel("last"));
        assert_eq!(state.oldest_queued_at(), None);
    }
}
