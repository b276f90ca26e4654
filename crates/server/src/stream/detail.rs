//! The `pool` topic: one row with its queue, running jobs and history.

use fermata_api::jobs::JobState;
use fermata_api::time::Timestamp;
use fermata_pool::query::JobView;
use fermata_replica::Replica;
use serde::Serialize;

use super::history::Columns;
use super::row::Row;
use super::table::Table;
use crate::convert::to_api;

#[derive(Default, Serialize)]
pub(super) struct PoolEvent<'a> {
    id: &'a str,
    pub(super) row: Option<Row>,
    queue: Vec<Job>,
    running: Vec<Job>,
    blocked_pools: Vec<&'a str>,
    pub(super) history: Columns,
}

#[derive(Serialize)]
struct Job {
    id: String,
    event: Option<String>,
    state: JobState,
    priority: i8,
    attempt: u32,
    server: Option<String>,
    launched_at: Timestamp,
    started_at: Option<Timestamp>,
}

impl<'a> PoolEvent<'a> {
    pub(super) fn of_pool(replica: &Replica, id: &'a str, limit: usize) -> Self {
        let at = replica.now();
        replica.read(|pool| {
            let queue = pool.queue(id).take(limit).filter_map(|job| pool.job(job));
            Self {
                id,
                row: pool
                    .scope_view(id, at)
                    .and_then(|it| Row::new(pool, it, at)),
                queue: queue.map(job).collect(),
                running: pool.running_jobs(id).take(limit).map(job).collect(),
                ..Self::default()
            }
        })
    }

    pub(super) fn of_bucket(table: &'a Table, id: &'a str, limit: usize) -> Self {
        Self {
            id,
            row: table.get(id).cloned(),
            blocked_pools: table.blocked_by(id, limit),
            ..Self::default()
        }
    }
}

fn job(view: JobView<'_>) -> Job {
    let job = view.job;
    Job {
        id: job.id.to_string(),
        event: view.terms.event.as_deref().map(str::to_owned),
        state: to_api::state(&job.state),
        priority: job.priority,
        attempt: job.attempt,
        server: view.server.map(str::to_owned),
        launched_at: to_api::time(job.launched_at),
        started_at: job.current().map(|attempt| to_api::time(attempt.at)),
    }
}
