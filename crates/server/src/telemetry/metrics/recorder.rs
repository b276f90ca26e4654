//! Records what happens between scrapes: job starts, evictions, disk activity and violated invariants.

use std::time::Duration;

use fermata_pool::outcome::{Applied, JobStatus};
use fermata_replica::Leadership;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::seconds;
use crate::state::AppState;
use crate::state::applied_entries::{AppliedEntries, Change};
use crate::telemetry::violations;

const DISK_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// Jobs read per acquisition of the state lock, which blocks applying entries.
const JOBS_PER_READ_MAX: usize = 256;

/// Subscribes at once, so that the first request is not missed, and records until dropped.
pub(crate) fn follow(app: AppState) -> impl Future<Output = ()> {
    let entries = AppliedEntries::subscribe(&app.replica);
    if let Some(disk) = app.replica.disk_monitor() {
        let histogram = app.metrics.fsync_duration.clone();
        disk.observe_syncs(move |time| histogram.observe(time.as_secs_f64()));
    }
    async move {
        tokio::join!(
            applied_entries(&app, entries),
            app.metrics.evictions.log(),
            disk_usage(&app),
            violations::log_first()
        );
    }
}

/// Only the leader records, so that the metrics of all nodes can be summed.
async fn applied_entries(app: &AppState, mut entries: AppliedEntries) {
    let leadership = app.replica.leadership();
    while let Some(change) = entries.next().await {
        let is_leader = matches!(*leadership.borrow(), Leadership::Leader { .. });
        if is_leader && let Change::Applied(applied) = change {
            record_waits(app, &applied);
            (app.metrics.evictions).record(&applied.evictions, app.options.metrics_pools);
        }
    }
}

fn record_waits(app: &AppState, applied: &Applied) {
    let starts = applied.moves.iter().filter_map(|moved| match moved.status {
        JobStatus::Starting { attempt, .. } => Some((&*moved.job, attempt)),
        _ => None,
    });
    let mut starts = starts.peekable();
    while starts.peek().is_some() {
        app.replica.read(|state| {
            for (job, attempt) in starts.by_ref().take(JOBS_PER_READ_MAX) {
                if let Some(wait_us) = state.queue_wait_us(job, attempt) {
                    app.metrics.job_wait.observe(seconds(wait_us));
                }
            }
        });
    }
}

async fn disk_usage(app: &AppState) {
    while let Some(disk) = app.replica.disk_monitor().cloned() {
        if let Ok(usage) = spawn_blocking(move || disk.usage()).await {
            let usage =
                usage.inspect_err(|error| tracing::debug!(%error, "cannot measure disk usage"));
            app.metrics.disk_usage.send_replace(usage.ok());
        }
        sleep(DISK_SAMPLE_INTERVAL).await;
    }
}
