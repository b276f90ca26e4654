//! Records what happens between scrapes: job starts, disk activity and violated invariants.

use std::time::Duration;

use fermata_pool::outcome::{Applied, JobStatus};
use fermata_replica::{CopyEvent, Leadership};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::seconds;
use crate::state::AppState;
use crate::state::notifications::is_follower;
use crate::telemetry::violations;

const DISK_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// Jobs read per acquisition of the state lock, which blocks applying entries.
const JOBS_PER_READ_MAX: usize = 256;

/// Subscribes at once, so that the first request is not missed, and records until dropped.
pub(crate) fn follow(app: AppState) -> impl Future<Output = ()> {
    let events = app.replica.events();
    if let Some(disk) = app.replica.disk_monitor() {
        let histogram = app.metrics.fsync_duration.clone();
        disk.observe_syncs(move |time| histogram.observe(time.as_secs_f64()));
    }
    async move {
        tokio::join!(
            starts(&app, events),
            disk_usage(&app),
            violations::log_first()
        );
    }
}

/// Only the leader records waits, so that the histograms of all nodes can be summed.
async fn starts(app: &AppState, mut events: Receiver<CopyEvent>) {
    let mut leadership = app.replica.leadership();
    loop {
        let event = events.recv().await;
        let is_leader = matches!(*leadership.borrow(), Leadership::Leader { .. });
        match event {
            Ok(CopyEvent::Applied(applied)) if is_leader => record_waits(app, &applied),
            Ok(_) | Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
        // A subscription would wake a follower's HTTP threads for every entry.
        if is_follower(&leadership.borrow()) {
            drop(events);
            if leadership.wait_for(|it| !is_follower(it)).await.is_err() {
                return;
            }
            events = app.replica.events();
        }
    }
}

fn record_waits(app: &AppState, applied: &Applied) {
    let starts = applied
        .moves
        .iter()
        .filter_map(|moved| match moved.standing {
            JobStatus::Starting { attempt, .. } => Some((&*moved.job, attempt)),
            _ => None,
        });
    let mut starts = starts.peekable();
    while starts.peek().is_some() {
        app.replica.read(|pool| {
            for (job, attempt) in starts.by_ref().take(JOBS_PER_READ_MAX) {
                if let Some(wait_us) = pool.queue_wait_us(job, attempt) {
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
