//! Counts queued jobs by when they were queued, to find the oldest without a scan.

use crate::model::job::{Job, queued_at};
use crate::model::time::Instant;
use alloc::collections::BTreeMap;

const US_PER_S: i64 = 1_000_000;

/// Job counts by Unix second. Whole seconds keep the index far smaller than the backlog.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct QueueAges(BTreeMap<i64, u64>);

impl QueueAges {
    pub(crate) fn add(&mut self, job: &Job) {
        *self.0.entry(second_queued(job)).or_default() += 1;
    }

    pub(crate) fn remove(&mut self, job: &Job) {
        let second = second_queued(job);
        match self.0.get_mut(&second) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                self.0.remove(&second);
            }
        }
    }

    pub(crate) fn oldest(&self) -> Option<Instant> {
        let (second, _) = self.0.first_key_value()?;
        Some(Instant::from_us(second * US_PER_S))
    }
}

fn second_queued(job: &Job) -> i64 {
    let at = job.meta.iter().rev().find_map(queued_at);
    at.unwrap_or(job.launched_at).us() / US_PER_S
}
