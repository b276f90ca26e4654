//! Kills the leader within a moment of a due time (S199).

use std::time::Duration;

use fermata_api::time::Timestamp;
use fermata_audit::schedules::{ScheduleHistory, ScheduledJob};
use rand::RngExt;
use serde_json::{Value, json};

use super::testbed::Testbed;
use crate::wait::{DEADLINE, now_us, wait_for};
use crate::{Worker, WorkerOptions};

const EVENTS: usize = 30;
const WORKER: &str = "scheduled";
const MINUTE_US: i64 = 60_000_000;
/// Enough to define the events before they are due.
const SETUP_US: i64 = 10_000_000;
/// Longer than the setup and a minute.
const DUE_TIME_DEADLINE: Duration = Duration::from_secs(90);
/// When the leader dies, relative to the due time: before, during or just after its firings.
const KILL_OFFSET_US: std::ops::Range<i64> = -30_000..60_000;

pub(super) async fn kill_at_due_time(testbed: &mut Testbed) {
    let minute = (now_us() + SETUP_US) / MINUTE_US + 1;
    let due_us = minute * MINUTE_US;
    let events = Vec::from_iter((0..EVENTS).map(|number| format!("due-{minute}-{number}")));
    let api = testbed.cluster.api(1);
    // Its filter keeps it from the load's jobs, and the targets keep the load's workers from these.
    let worker_id = json!({"events": events});
    api.must_put(&format!("/v1/servers/{WORKER}"), &worker_id)
        .await;
    let event = json!({"schedule": format!("{} * * * *", minute % 60), "targets": [WORKER]});
    for id in &events {
        api.must_put(&format!("/v1/events/{id}"), &event).await;
    }
    let options = WorkerOptions {
        command: vec!["true".to_owned()],
        has_journal: false,
        ..WorkerOptions::sleeping(WORKER, testbed.cluster.urls())
    };
    let worker = Worker::start(options, testbed.cluster.directory());

    wait_until(due_us - 1_000_000).await;
    let leader = testbed.cluster.leader().await;
    wait_until(due_us + testbed.random.random_range(KILL_OFFSET_US)).await;
    testbed.cluster.kill(leader).await;
    testbed.count_fault("the leader was killed at a due time");
    testbed.wait_for_progress().await;
    testbed.cluster.start_node(leader).await;

    for id in &events {
        let violations = history(testbed, id, due_us).await.check();
        assert!(violations.is_empty(), "{id}: {violations:?}");
        let api = testbed.cluster.api(1);
        api.must_delete(&format!("/v1/events/{id}")).await;
    }
    worker.stop(DEADLINE).await;
}

async fn wait_until(at_us: i64) {
    let has_come = async || (now_us() >= at_us).then_some(());
    wait_for("the due time is near", DUE_TIME_DEADLINE, has_come).await;
}

/// Waits until a job of the event has ended.
async fn history(testbed: &Testbed, event: &str, due_us: i64) -> ScheduleHistory {
    let api = testbed.cluster.api(1);
    let status = wait_for(&format!("{event} has run"), DEADLINE, async || {
        let shown = api
            .get(&format!("/v1/events/{event}?status=true"))
            .await
            .json;
        (shown["last_result"].is_object()).then(|| shown["schedule_status"].clone())
    })
    .await;
    let time_us = |time: &Value| Some(Timestamp::parse(time.as_str()?)?.unix_us());
    let jobs = api.get(&format!("/v1/jobs?event={event}")).await.json;
    let jobs = jobs["items"].as_array().expect("a list of jobs").iter();
    let jobs = jobs.map(|job| ScheduledJob {
        id: job["id"].to_string(),
        due_us: time_us(&job["scheduled_at"]).expect("a due time"),
        submitted_us: time_us(&job["launched_at"]).expect("a launch time"),
        ended_us: time_us(&job["ended_at"]),
    });
    let not_run = ["missed", "skipped", "rejected"].map(|it| status[it].as_u64().expect("a count"));
    ScheduleHistory {
        due_us: [due_us].into(),
        jobs: jobs.collect(),
        not_run: not_run.iter().sum(),
    }
}
