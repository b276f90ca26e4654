//! Quotas through the HTTP API: atomic charges, refunds, window expiry and live changes.

use std::collections::BTreeMap;
use std::time::Duration;

use fermata_e2e::{
    Api, Cluster, DEADLINE, RatedPool, Worker, WorkerOptions, job_status, long_window_s, wait_for,
};
use serde_json::{Value, json};

/// F12: a window expired and no queued job woke.
///
/// Ten jobs wait for a rate of 2 per 3 s. With no further requests, each window starts exactly two.
#[tokio::test]
async fn f12_window_expiry_wakes_queued_jobs() {
    const WINDOW_S: u64 = 3;
    const JOBS: usize = 10;
    let cluster = Cluster::with_nodes(1).await;
    let api = cluster.api(1);
    let rated = RatedPool {
        amount: 10,
        starts_per_window: 2,
        window_s: 3,
    };
    cluster.define_event("send", rated.event(None)).await;
    // Queue every job before the first window opens.
    let hold = "/v1/overrides/event:send";
    api.must_put(hold, &json!({"count": 0})).await;
    let submissions: Vec<Value> = (0..JOBS)
        .map(|number| json!({"id": format!("job-{number}"), "event": "send", "params": 0}))
        .collect();
    let response = api.post("/v1/jobs", &json!({"jobs": submissions})).await;
    assert_eq!(response.status, 200, "{}", response.json);
    let options = WorkerOptions::sleeping("w", cluster.urls());
    let worker = Worker::start(options, cluster.directory());
    wait_for("the worker is online", DEADLINE, async || {
        let worker_id = api.get("/v1/servers/w").await;
        (worker_id.json["online"] == true).then_some(())
    })
    .await;
    api.must_delete(hold).await;

    let starts_us = wait_for("all jobs have started", DEADLINE, async || {
        let journal = std::fs::read_to_string(worker.journal()).unwrap_or_default();
        let records = journal.lines().map(serde_json::from_str::<Value>);
        let starts = records.filter_map(|record| record.ok()?["start_us"].as_u64());
        let starts: Vec<u64> = starts.collect();
        (starts.len() == JOBS).then_some(starts)
    })
    .await;
    let mut windows = BTreeMap::new();
    for start_us in starts_us {
        *windows.entry(start_us / 1_000_000 / WINDOW_S).or_insert(0) += 1;
    }
    let first = windows.keys().next().copied().unwrap_or_default();
    let expected = (first..first + 5).map(|window| (window, 2)).collect();
    assert_eq!(windows, expected, "starts per window");
}

/// F14: the first of two limits was charged although the second rejected the job.
///
/// Each of three rates is exhausted in turn, in every order and both modes. Then a job lacks a slot
/// or a worker. A blocked job is never charged.
#[tokio::test]
async fn f14_multiple_limits_are_charged_atomically() {
    const ORDERS: [[usize; 3]; 6] = [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ];
    let cluster = Cluster::with_nodes(1).await;
    let api = cluster.api(1);
    for (at, order) in ORDERS.iter().enumerate() {
        for exhausted in 0..3 {
            for mode in ["skip", "wait"] {
                let key = |number: usize| format!("{at}-{exhausted}-{mode}-{number}");
                check_one_exhausted(&api, order.map(key), exhausted, mode).await;
            }
        }
    }
    // The gates before and after the rates.
    for (name, executor) in [("slot", "caller"), ("server", "server")] {
        let limits = json!([
            {"type": "job", "cap_key": name, "amount": 1, "rate": 5, "window": long_window_s(),
             "align": "utc"},
            {"type": "queue", "amount": 5},
            bucket(name, 5, "skip"),
        ]);
        for number in 0..2 {
            let id = format!("{name}-{number}");
            let request = json!({"id": id, "limits": limits, "executor": executor});
            let response = api.post("/v1/jobs", &request).await;
            assert_eq!(response.status, 201, "{}", response.json);
        }
        let taken = u64::from(executor == "caller");
        let pool = format!("cap:{name}");
        assert_eq!(api.running_and_waiting(&pool).await, (taken, 2 - taken));
        assert_eq!(api.quota_used(&pool).await, taken, "{name}");
        assert_eq!(
            api.quota_used(&format!("rate:{name}")).await,
            taken,
            "{name}"
        );
    }
}

fn bucket(key: &str, count: u64, mode: &str) -> Value {
    json!({"type": "rate", "key": key, "count": count, "per_seconds": long_window_s(), "mode": mode})
}

/// Exhausts one of three rates, and submits a job that needs all of them in the given order.
async fn check_one_exhausted(api: &Api, keys: [String; 3], exhausted: usize, mode: &str) {
    let limits =
        |keys: &[String]| -> Vec<Value> { keys.iter().map(|key| bucket(key, 1, mode)).collect() };
    let first = json!({"executor": "caller", "limits": limits(&keys[exhausted..=exhausted])});
    let response = api.post("/v1/jobs", &first).await;
    assert_eq!(response.status, 201, "{}", response.json);
    let id = format!("job-{}", keys[exhausted]);
    let mut all = limits(&keys);
    let pool = format!("cap:{}", keys[exhausted]);
    all.push(
        json!({"type": "job", "cap_key": keys[exhausted], "rate": 1, "window": long_window_s(),
        "align": "utc"}),
    );
    let request = json!({"id": id, "executor": "caller", "limits": all});
    let response = api.post("/v1/jobs", &request).await;
    let expected = if mode == "skip" { 429 } else { 201 };
    assert_eq!(response.status, expected, "{}", response.json);
    let open: Vec<String> = keys.iter().map(|key| format!("rate:{key}")).collect();
    for (at, window) in open.iter().enumerate() {
        let used = u64::from(at == exhausted);
        assert_eq!(
            api.quota_used(window).await,
            used,
            "{mode}: {window} of {keys:?}"
        );
    }
    assert_eq!(api.quota_used(&pool).await, 0, "{mode}: {pool}");
    if mode == "wait" {
        api.must_delete(&format!("/v1/windows/{}", open[exhausted]))
            .await;
        assert_eq!(api.job_status(&id).await, "starting#1");
        for window in open.iter().chain([&pool]) {
            assert_eq!(api.quota_used(window).await, 1, "{window} of {keys:?}");
        }
    }
}

/// F15: refunds went below zero, happened twice, or exceeded the charge.
///
/// In every window style, an unconfirmed attempt is refunded once, whether it is cancelled or
/// requeued. An active attempt is not refunded, nor is a charge from before a reset.
#[tokio::test]
async fn f15_start_is_refunded_at_most_once() {
    let mut cluster = Cluster::with_nodes(1).await;
    let styles = ["fixed", "sliding", "token_bucket"];
    for style in styles {
        let mut limit =
            json!({"type": "job", "rate": 3, "window": long_window_s(), "style": style});
        if style == "fixed" {
            limit["align"] = json!("utc");
        }
        cluster
            .define_event(style, json!({"limits": [limit]}))
            .await;
    }
    for style in styles {
        let window = format!("event:{style}");
        let api = cluster.api(1);
        let used = async |expected: u64, what: &str| {
            assert_eq!(api.quota_used(&window).await, expected, "{style}: {what}");
        };
        let id = |name: &str| format!("{style}-{name}");
        let submit = async |name: &str| api.submit_by_caller(&id(name), style).await.status;
        let (nothing, attempt) = (json!({}), json!({"attempt": 1}));
        let end = json!({"attempt": 1, "code": 0});

        for name in ["cancelled", "ran"] {
            assert_eq!(submit(name).await, 201);
        }
        used(2, "two have started").await;
        api.must_post_job(&id("cancelled"), "cancel", &nothing)
            .await;
        used(1, "one was cancelled before it was confirmed").await;
        for _ in 0..2 {
            let cancelled = api.post_job(&id("cancelled"), "cancel", &nothing).await;
            assert_eq!(cancelled.code(), "final");
            let started = api.post_job(&id("cancelled"), "started", &attempt).await;
            assert_eq!(started.code(), "final");
            api.post_job(&id("cancelled"), "completed", &end).await;
        }
        used(1, "repeated reports refund nothing").await;
        api.must_post_job(&id("ran"), "started", &attempt).await;
        api.must_post_job(&id("ran"), "cancel", &nothing).await;
        api.must_post_job(&id("ran"), "completed", &end).await;
        used(1, "an active attempt stays counted").await;
        for name in ["second", "third"] {
            assert_eq!(submit(name).await, 201);
        }
        assert_eq!(submit("too-many").await, 429);
    }
    // The takeover requeues and restarts the two starting jobs of each style.
    cluster.kill(1).await;
    cluster.start_node(1).await;
    cluster.leader().await;
    for style in styles {
        let window = format!("event:{style}");
        let api = cluster.api(1);
        let id = |name: &str| format!("{style}-{name}");
        let job_statuses = api.job_statuses(&[&id("second"), &id("third")]).await;
        assert_eq!(job_statuses, ["starting#2", "starting#2"], "{style}");
        assert_eq!(api.quota_used(&window).await, 3, "{style}");

        api.must_delete(&format!("/v1/windows/{window}")).await;
        let fourth = api.submit_by_caller(&id("fourth"), style).await;
        assert_eq!(fourth.status, 201);
        for name in ["second", "third"] {
            api.must_post_job(&id(name), "cancel", &json!({})).await;
        }
        assert_eq!(
            api.quota_used(&window).await,
            1,
            "{style}: charges from before the reset are not refunded"
        );
        for (name, status) in [("fifth", 201), ("sixth", 201), ("seventh", 429)] {
            let submitted = api.submit_by_caller(&id(name), style).await;
            assert_eq!(submitted.status, status, "{style}: {name}");
        }
        // Refunding everything fills the bucket exactly.
        for name in ["fourth", "fifth", "sixth"] {
            api.must_post_job(&id(name), "cancel", &json!({})).await;
        }
        assert_eq!(api.quota_used(&window).await, 0, "{style}");
        for (name, status) in [("a", 201), ("b", 201), ("c", 201), ("d", 429)] {
            let submitted = api.submit_by_caller(&id(name), style).await;
            assert_eq!(submitted.status, status, "{style}: {name}");
        }
    }
}

/// F31: lowering a limit under load killed running jobs, or made a counter negative.
///
/// The limit goes from 5 to 2, 0 and 5. No job is stopped, and none starts until there is room.
#[tokio::test]
async fn f31_lowering_a_limit_stops_no_running_job() {
    let cluster = Cluster::with_nodes(1).await;
    let api = cluster.api(1);
    let limits = json!([{"type": "job", "amount": 5}, {"type": "queue", "amount": 100}]);
    cluster
        .define_event("hold", json!({"limits": limits}))
        .await;
    let jobs: Vec<String> = (0..12).map(|number| format!("job-{number:02}")).collect();
    for job in &jobs {
        let submitted = api.submit_by_caller(job, "hold").await;
        assert_eq!(submitted.status, 201, "{}", submitted.json);
    }
    for job in &jobs[..5] {
        api.must_post_job(job, "started", &json!({"attempt": 1}))
            .await;
    }
    let pool = "event:hold";
    let amount = async |amount: u64| {
        let path = format!("/v1/overrides/{pool}");
        api.must_put(&path, &json!({"amount": amount})).await;
    };
    let assert_none_cancelled = async |running: &[String]| {
        for job in running {
            let heartbeat = api.post_job(job, "heartbeat", &json!({"attempt": 1})).await;
            assert_eq!(
                heartbeat.json["state"], "active",
                "{job}: {}",
                heartbeat.json
            );
            assert_eq!(heartbeat.json["cancel"], false, "{job}: {}", heartbeat.json);
        }
    };
    let end = async |job: &str| {
        let end = json!({"attempt": 1, "code": 0});
        api.must_post_job(job, "completed", &end).await;
    };
    amount(2).await;
    assert_none_cancelled(&jobs[..5]).await;
    for (at, running) in [(0, 4), (1, 3), (2, 2)] {
        end(&jobs[at]).await;
        assert_eq!(api.running_and_waiting(pool).await, (running, 7));
    }
    // At the new limit, each completion frees a slot.
    end(&jobs[3]).await;
    assert_eq!(api.running_and_waiting(pool).await, (2, 6));
    assert_eq!(api.job_status(&jobs[5]).await, "starting#1");
    api.must_post_job(&jobs[5], "started", &json!({"attempt": 1}))
        .await;

    amount(0).await;
    assert_none_cancelled(&jobs[4..6]).await;
    for (at, running) in [(4, 1), (5, 0)] {
        end(&jobs[at]).await;
        assert_eq!(api.running_and_waiting(pool).await, (running, 6));
    }
    amount(5).await;
    assert_eq!(api.running_and_waiting(pool).await, (5, 1));
    let waits = api.job_status(&jobs[11]).await;
    assert_eq!(waits, "queued", "the last job must still be queued");
}

/// F32: queued jobs ignored a changed limit, or a restart undid it.
#[tokio::test]
async fn f32_override_applies_at_once_and_survives_restarts() {
    let mut cluster = Cluster::start().await;
    let limits = json!([
        {"type": "job", "amount": 9, "rate": 2, "window": long_window_s(), "align": "utc"},
        {"type": "queue", "amount": 100},
    ]);
    cluster
        .define_event("hold", json!({"limits": limits}))
        .await;
    let api = cluster.api(cluster.follower().await);
    for number in 0..9 {
        let submitted = api.submit_by_caller(&format!("job-{number}"), "hold").await;
        assert_eq!(submitted.status, 201, "{}", submitted.json);
    }
    let pool = "event:hold";
    let path = "/v1/overrides/event:hold";
    assert_eq!(api.running_and_waiting(pool).await, (2, 7));
    api.must_put(path, &json!({"count": 4, "note": "a quiet day"}))
        .await;
    assert_eq!(api.running_and_waiting(pool).await, (4, 5));
    api.must_put(
        path,
        &json!({"count": 6, "amount": 5, "note": "a quiet day"}),
    )
    .await;
    assert_eq!(api.running_and_waiting(pool).await, (5, 4));
    for number in 0..5 {
        let job = format!("job-{number}");
        api.must_post_job(&job, "started", &json!({"attempt": 1}))
            .await;
    }
    let before = api.get("/v1/overrides").await.json;

    for node in 1..=3 {
        cluster.kill(node).await;
    }
    for node in 1..=3 {
        cluster.start_node(node).await;
    }
    let api = cluster.api(cluster.leader().await);
    assert_eq!(api.get("/v1/overrides").await.json, before);
    assert_eq!(api.running_and_waiting(pool).await, (5, 4));
    let end = json!({"attempt": 1, "code": 0});
    for (job, left) in [("job-0", (5, 3)), ("job-1", (4, 3))] {
        api.must_post_job(job, "completed", &end).await;
        assert_eq!(api.running_and_waiting(pool).await, left, "six may start");
    }
    api.must_put(path, &json!({"count": 8})).await;
    assert_eq!(api.running_and_waiting(pool).await, (6, 1));
    api.must_delete(path).await;
    let (running, waiting) = api.running_and_waiting(pool).await;
    assert_eq!(
        (running, waiting),
        (6, 1),
        "the event's own rate is exhausted"
    );
}

/// F33: deleting an event orphaned its queued jobs.
///
/// An active job finishes normally. Queued, delayed and requeued jobs are aborted, and the pool is
/// removed.
#[tokio::test]
async fn f33_deleting_an_event_aborts_its_waiting_jobs() {
    let cluster = Cluster::with_nodes(1).await;
    let api = cluster.api(1);
    let settings = json!({"start_timeout_s": 1, "max_start_attempts": 9});
    api.must_put("/v1/settings", &settings).await;
    let limits = json!([{"type": "job", "amount": 2}, {"type": "queue", "amount": 100}]);
    cluster
        .define_event("gone", json!({"limits": limits}))
        .await;
    for job in ["runs", "unconfirmed", "waits-1", "waits-2"] {
        let submitted = api.submit_by_caller(job, "gone").await;
        assert_eq!(submitted.status, 201, "{}", submitted.json);
    }
    let delayed = json!({"id": "delayed", "event": "gone", "executor": "caller", "delay_s": 1});
    let delayed = api.post("/v1/jobs", &delayed).await;
    assert_eq!(job_status(&delayed.json), "delayed");
    api.must_post_job("runs", "started", &json!({"attempt": 1}))
        .await;
    api.must_delete("/v1/events/gone").await;
    let orphans = ["unconfirmed", "waits-1", "waits-2", "delayed"];
    wait_for(
        "all waiting jobs are aborted",
        Duration::from_secs(5),
        async || {
            let job_statuses = api.job_statuses(&orphans).await;
            let are_aborted = job_statuses.iter().all(|it| it == "aborted:event_missing");
            are_aborted.then_some(())
        },
    )
    .await;
    assert_eq!(api.job_status("runs").await, "active#1");
    assert_eq!(api.running_and_waiting("event:gone").await, (1, 0));
    let end = json!({"attempt": 1, "code": 0});
    api.must_post_job("runs", "completed", &end).await;
    assert_eq!(api.job_status("runs").await, "complete:0");
    let pools = api.get("/v1/pools").await;
    assert_eq!(pools.json["items"], json!([]), "the pool must be removed");
    let late = api.submit_by_caller("late", "gone").await;
    assert_eq!((late.status.as_u16(), late.code()), (404, "event_missing"));
}
