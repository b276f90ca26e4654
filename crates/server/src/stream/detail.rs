//! The `pool` topic: one row with its queue, running jobs and history.

use std::collections::BTreeMap;

use fermata_api::jobs::JobState;
use fermata_api::quotas::TenantView;
use fermata_api::time::Timestamp;
use fermata_pool::ClusterState;
use fermata_pool::query::JobView;
use fermata_replica::Replica;
use serde::Serialize;

use super::history::Columns;
use super::row::Row;
use super::table::Table;
use crate::convert::visibility::Visibility;
use crate::convert::{costs, pools, to_api};

const TENANTS_MAX: usize = 50;
/// How far a shared pool's jobs are searched for those that the reader sees.
const JOBS_SEARCHED_MAX: usize = 2_000;

#[derive(Default, Serialize)]
pub(super) struct PoolEvent<'a> {
    id: &'a str,
    pub(super) row: Option<Row>,
    queue: Vec<JobSummary>,
    running: Vec<JobSummary>,
    blocked_pools: Vec<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tenant_queues: Vec<TenantView>,
    pub(super) history: Columns,
}

#[derive(Serialize)]
struct JobSummary {
    id: String,
    event: Option<String>,
    state: JobState,
    priority: i8,
    attempt: u32,
    server: Option<String>,
    launched_at: Timestamp,
    started_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    cost: BTreeMap<String, u64>,
}

impl<'a> PoolEvent<'a> {
    pub(super) fn absent(id: &'a str) -> Self {
        Self {
            id,
            ..Self::default()
        }
    }

    pub(super) fn of_pool(
        replica: &Replica,
        id: &'a str,
        limit: usize,
        visibility: &Visibility,
    ) -> Self {
        let at = replica.now();
        replica.read(|state| {
            let sees = |view: &JobView<'_>| visibility.sees_job(state, view);
            let queue = state.queue(id).take(JOBS_SEARCHED_MAX);
            let queue = queue
                .filter_map(|job| state.job(job))
                .filter(sees)
                .take(limit);
            let running = state.running_jobs(id).take(JOBS_SEARCHED_MAX);
            let running = running.filter(sees).take(limit);
            let tenants = state.tenants_by_backlog(id, None).take(JOBS_SEARCHED_MAX);
            let tenants = tenants.filter(|it| visibility.sees_tenant(it.tenant));
            let tenants =
                tenants.map(|it| visibility.redact_tenant(state, pools::tenant(state, id, &it)));
            Self {
                id,
                row: Row::named(state, id, visibility, at, &|at| {
                    replica.boundaries_after(at)
                }),
                queue: queue.map(|view| job(state, &view)).collect(),
                running: running.map(|view| job(state, &view)).collect(),
                tenant_queues: tenants.take(TENANTS_MAX).collect(),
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

fn job(state: &ClusterState, view: &JobView<'_>) -> JobSummary {
    let (job, options) = (view.job, state.job_options(view.number));
    JobSummary {
        id: job.id.to_string(),
        event: view.spec.event.as_deref().map(str::to_owned),
        state: to_api::state(&job.state),
        priority: job.priority,
        attempt: job.attempt,
        server: view.worker.map(str::to_owned),
        launched_at: to_api::time(job.launched_at),
        started_at: job.current().map(|attempt| to_api::time(attempt.at)),
        tenant: options.tenant.as_deref().map(str::to_owned),
        cost: costs::costs_by_window(&options.costs),
    }
}
