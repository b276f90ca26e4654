//! Slots and quota are counted once when workers pause, die or restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use fermata_api::servers::{AttemptRef, WorkerPoll};
use fermata_api::settings::Settings;
use fermata_client::Client;
use fermata_e2e::{Api, Cluster, DEADLINE, long_window_s, now_us, wait_for};
use serde_json::{Value, json};

/// Polls as a worker. By default it is incarnation 1 and does not wait.
async fn poll(api: &Api, worker: &str, mut body: Value) -> Value {
    let object = body.as_object_mut().expect("a JSON object");
    object.entry("incarnation").or_insert(json!(1));
    object.entry("wait_ms").or_insert(json!(0));
    // A start timeout takes the worker offline and fails its open poll, so it polls again.
    let response = wait_for("a poll has a known outcome", DEADLINE, async || {
        let response = api.poll(worker, &body).await;
        (response.json["code"] != "unknown_outcome").then_some(response)
    })
    .await;
    assert_eq!(response.status, 200, "{worker}: {}", response.json);
    response.json
}

fn attempt(job: &str, number: u32) -> Value {
    json!({"job": job, "attempt": number})
}

/// Defines a worker and brings it online.
async fn register(api: &Api, worker: &str, groups: &[&str]) {
    let path = format!("/v1/servers/{worker}");
    api.must_put(&path, &json!({"groups": groups, "max_jobs": 100}))
        .await;
    poll(api, worker, json!({})).await;
}

/// Submits a job for the workers, and returns its status.
async fn submit(api: &Api, id: &str, event: &str) -> String {
    let body = json!({"id": id, "event": event});
    let response = api.post("/v1/jobs", &body).await;
    assert_eq!(response.status, 201, "{}", response.json);
    fermata_e2e::job_status(&response.json)
}

/// Waits for a job status while the worker `alive` keeps polling.
async fn wait_for_status(api: &Api, job: &str, expected: &str, alive: &str, holds: &[Value]) {
    wait_for(&format!("{job} is {expected}"), DEADLINE, async || {
        poll(api, alive, json!({"holds": holds})).await;
        (api.job_status(job).await == expected).then_some(())
    })
    .await;
}

/// F01: a paused worker's slot was reused, and its late report freed the slot again.
///
/// Workers sleep through an active attempt and then an unconfirmed one. Every late report gets
/// `stale_attempt`, the worker is told to stop, and the limit holds.
#[tokio::test]
async fn f01_late_report_frees_no_slot() {
    let cluster = Cluster::with_nodes(1).await;
    let api = cluster.api(1);
    let settings = json!({"server_timeout_s": 1, "job_timeout_s": 1});
    api.must_put("/v1/settings", &settings).await;
    let limits = json!([
        {"type": "job", "amount": 1},
        {"type": "queue", "amount": 10},
        {"type": "retry", "amount": 5, "duration": 1},
    ]);
    let event = json!({"limits": limits, "algo": "prefer_first"});
    cluster.define_event("one", event).await;
    let pool = "event:one";
    register(&api, "a-sleeper", &[]).await;
    register(&api, "b-awake", &[]).await;

    // The worker sleeps through an active attempt.
    assert_eq!(submit(&api, "ran", "one").await, "starting#1");
    let ran = attempt("ran", 1);
    poll(&api, "a-sleeper", json!({"holds": [ran], "started": [ran]})).await;
    assert_eq!(submit(&api, "next", "one").await, "queued");
    assert_eq!(submit(&api, "last", "one").await, "queued");
    wait_for_status(&api, "next", "starting#1", "b-awake", &[]).await;
    let next = attempt("next", 1);
    let body = json!({"holds": [next], "started": [next]});
    let result = poll(&api, "b-awake", body).await;
    assert_eq!(result["started"][0]["state"], "active", "{result}");

    let end = json!({"job": "ran", "attempt": 1, "code": 0});
    // Report late both during the retry delay and while the job is queued.
    for status in ["delayed", "queued"] {
        wait_for_status(&api, "ran", status, "b-awake", std::slice::from_ref(&next)).await;
        for _ in 0..3 {
            let body = json!({"holds": [ran], "completed": [end], "started": [ran]});
            let result = poll(&api, "a-sleeper", body).await;
            for list in ["started", "completed"] {
                let result = &result[list][0];
                assert_eq!(result["error"], "stale_attempt", "{status}: {result}");
            }
            let result = poll(&api, "a-sleeper", json!({"holds": [ran]})).await;
            let stop = json!([{"job": "ran", "attempt": 1, "reason": "stale"}]);
            assert_eq!(result["stop"], stop, "the worker must be told to stop");
        }
        assert_eq!(api.running_and_waiting(pool).await.0, 1, "{status}");
        assert_eq!(api.job_status("last").await, "queued");
    }
    let end = json!({"job": "next", "attempt": 1, "code": 0});
    poll(&api, "b-awake", json!({"completed": [end]})).await;
    // The retry avoids the first worker (S76), and the other sleeps through it unconfirmed.
    assert_eq!(api.job_status("ran").await, "starting#2");
    wait_for_status(&api, "ran", "starting#3", "a-sleeper", &[]).await;
    let late = attempt("ran", 2);
    let result = poll(&api, "b-awake", json!({"holds": [late], "started": [late]})).await;
    assert_eq!(result["started"][0]["error"], "stale_attempt", "{result}");
    assert_eq!(api.running_and_waiting(pool).await, (1, 1));
    assert_eq!(api.job_status("ran").await, "starting#3");
}

/// F10: a worker died before confirming a start, and its slot and quota stayed taken.
///
/// Both are refunded once, whether the worker keeps polling, goes silent, or uses up all attempts.
#[tokio::test]
async fn f10_unconfirmed_start_is_refunded_once() {
    let cluster = Cluster::with_nodes(1).await;
    let api = cluster.api(1);
    let settings = |start_s: u64, worker_s: u64| {
        json!({"start_timeout_s": start_s, "max_start_attempts": 2,
               "server_timeout_s": worker_s, "job_timeout_s": 60})
    };
    api.must_put("/v1/settings", &settings(1, 30)).await;
    let limits = json!([
        {"type": "job", "amount": 1, "rate": 5, "window": long_window_s(), "align": "utc"},
        {"type": "queue", "amount": 10},
        {"type": "rate", "key": "mail", "count": 5, "per_seconds": long_window_s()},
    ]);
    cluster
        .define_event("send", json!({"limits": limits}))
        .await;
    let taken = async || {
        let (running, _) = api.running_and_waiting("event:send").await;
        let window = api.quota_used("event:send").await;
        (running, window, api.quota_used("rate:mail").await)
    };
    register(&api, "w", &[]).await;
    assert_eq!(submit(&api, "first", "send").await, "starting#1");
    assert_eq!(submit(&api, "second", "send").await, "queued");
    assert_eq!(taken().await, (1, 1, 1));
    wait_for_status(&api, "first", "starting#2", "w", &[]).await;
    assert_eq!(taken().await, (1, 1, 1));
    assert_eq!(api.job_status("second").await, "queued");
    wait_for_status(&api, "first", "aborted:start_timeout", "w", &[]).await;
    // After a missed start, the worker gets no job until it polls again (S55).
    wait_for_status(&api, "second", "starting#1", "w", &[]).await;
    assert_eq!(taken().await, (1, 1, 1));

    // Going offline does not count against the job's start attempts.
    api.must_put("/v1/settings", &settings(60, 1)).await;
    wait_for_status(&api, "second", "starting#2", "w", &[]).await;
    wait_for("the job is requeued", DEADLINE, async || {
        (api.job_status("second").await == "queued").then_some(())
    })
    .await;
    assert_eq!(taken().await, (0, 0, 0));
    register(&api, "other", &[]).await;
    assert_eq!(api.job_status("second").await, "starting#3");
    let attempt = attempt("second", 3);
    let body = json!({"holds": [attempt], "started": [attempt]});
    let result = poll(&api, "other", body).await;
    assert_eq!(result["started"][0]["state"], "active", "{result}");
    assert_eq!(taken().await, (1, 1, 1));
}

/// Polls as a worker that holds one job, until `is_done` is set.
async fn keep_polling(client: Client, worker: &str, held: AttemptRef, is_done: Arc<AtomicBool>) {
    while !is_done.load(Ordering::Relaxed) {
        let mut poll = WorkerPoll::new(1);
        poll.holds = vec![held.clone()];
        poll.wait_ms = Some(200);
        // Polls fail while there is no leader.
        let _ = client.poll(worker, &poll, Duration::from_secs(1)).await;
    }
}

/// F09: after a failover, either all leases expired at once or none ever did.
///
/// A takeover gives a silent worker one full lease. It then expires even though leadership moves
/// every second, and a live worker keeps its job.
#[tokio::test(flavor = "multi_thread")]
async fn f09_only_dead_workers_lose_leases_across_transfers() {
    const LEASE: Duration = Duration::from_secs(3);
    const MOVES_EVERY: Duration = Duration::from_secs(1);
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let settings = Settings {
        server_timeout_s: 1,
        job_timeout_s: 2,
        ..Settings::default()
    };
    client.put_settings(&settings).await.expect("settings");
    let leader = cluster.leader().await;
    let api = cluster.api(leader);
    for worker in ["alive", "dead"] {
        cluster
            .define_event(worker, json!({"targets": [worker]}))
            .await;
        register(&api, worker, &[]).await;
        assert_eq!(submit(&api, worker, worker).await, "starting#1");
        let attempt = attempt(worker, 1);
        poll(
            &api,
            worker,
            json!({"holds": [attempt], "started": [attempt]}),
        )
        .await;
    }
    let is_done = Arc::new(AtomicBool::new(false));
    let held = AttemptRef {
        job: "alive".to_owned(),
        attempt: 1,
    };
    let poller = keep_polling(client.clone(), "alive", held, Arc::clone(&is_done));
    let poller = tokio::spawn(poller);
    // Going offline takes a third of the lease.
    wait_for("the dead worker is offline", DEADLINE, async || {
        let worker = client.get_server("dead").await.ok()?;
        (!worker.online).then_some(())
    })
    .await;

    let moved_us = now_us();
    let mut moves = 0;
    let mut leader = leader;
    let lost = loop {
        let to = 1 + leader % 3;
        wait_for("leadership has moved", DEADLINE, async || {
            let _ = client.transfer(Some(to)).await;
            let view = cluster.view(to).await?;
            (view.leader == Some(to)).then_some(())
        })
        .await;
        (leader, moves) = (to, moves + 1);
        let started_at = Instant::now();
        let job = wait_for(
            "the job is lost or a second has passed",
            DEADLINE,
            async || {
                let job = client.get_job("dead").await.ok()?;
                (job.state.is_final() || started_at.elapsed() >= MOVES_EVERY).then_some(job)
            },
        )
        .await;
        if job.state.is_final() {
            break job;
        }
        assert!(
            moves < 15,
            "transfers keep renewing a dead worker's lease: {job:?}"
        );
    };
    is_done.store(true, Ordering::Relaxed);
    poller.await.expect("the polling task");
    let ended_us = lost.ended_at.expect("an end time").unix_us();
    let kept = Duration::from_micros(u64::try_from(ended_us - moved_us).unwrap_or_default());
    assert!(
        kept >= LEASE,
        "the takeover did not give a full lease: {kept:?}"
    );
    assert_eq!(api.job_status("dead").await, "aborted:server_lost");
    assert_eq!(api.job_status("alive").await, "active#1");
}

/// F29: a requeued job lost its position.
///
/// It stays ahead of later jobs, even in a full queue, after both a takeover and a start timeout.
#[tokio::test]
async fn f29_requeued_job_keeps_its_position() {
    const JOBS: [&str; 4] = ["j1", "j2", "j3", "j4"];
    let mut cluster = Cluster::start().await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 3}]);
    cluster
        .define_event("hold", json!({"limits": limits}))
        .await;
    let api = cluster.api(cluster.leader().await);
    for job in JOBS {
        assert_eq!(api.submit_by_caller(job, "hold").await.status, 201);
    }
    let hold = "/v1/overrides/event:hold";
    api.must_put(hold, &json!({"amount": 0})).await;
    let leader = cluster.leader().await;
    cluster.kill(leader).await;
    let follower = cluster.follower().await;
    let api = cluster.api(follower);
    assert_eq!(positions(&api, &JOBS).await, [0, 1, 2, 3]);
    let started = api.post_job("j1", "started", &json!({"attempt": 1})).await;
    assert_eq!(started.code(), "stale_attempt");

    let timeout = json!({"start_timeout_s": 1, "max_start_attempts": 9});
    api.must_put("/v1/settings", &timeout).await;
    api.must_delete(hold).await;
    assert_eq!(
        api.job_statuses(&JOBS).await,
        ["starting#2", "queued", "queued", "queued"]
    );
    api.must_put(hold, &json!({"amount": 0})).await;
    wait_for("the start times out", DEADLINE, async || {
        (api.job_status("j1").await == "queued").then_some(())
    })
    .await;
    assert_eq!(positions(&api, &JOBS).await, [0, 1, 2, 3]);
    api.must_delete(hold).await;
    assert_eq!(api.job_status("j1").await, "starting#3");
}

async fn positions(api: &Api, jobs: &[&str]) -> Vec<u64> {
    let mut positions = Vec::new();
    for job in jobs {
        let response = api.get(&format!("/v1/jobs/{job}")).await;
        let position = response.json["position"].as_u64();
        positions.push(position.unwrap_or_else(|| panic!("{job}: {}", response.json)));
    }
    positions
}

/// F35: a restarted worker was mistaken for the old one, an empty group blocked everything, and one
/// of three new workers got all the jobs.
#[tokio::test]
async fn f35_dispatch_handles_new_restarted_and_missing_workers() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let api = cluster.api(leader);
    let limits = json!([{"type": "job", "amount": 100}, {"type": "queue", "amount": 100}]);
    let event = |group: &str| json!({"limits": limits, "targets": [group]});
    cluster.define_event("spread", event("all")).await;
    cluster.define_event("nowhere", event("nobody")).await;

    // A job for an empty group waits without blocking others.
    assert_eq!(submit(&api, "lonely", "nowhere").await, "queued");

    let (one, two, three) = (cluster.api(1), cluster.api(2), cluster.api(3));
    tokio::join!(
        register(&one, "w1", &["all"]),
        register(&two, "w2", &["all"]),
        register(&three, "w3", &["all"])
    );
    for number in 0..9 {
        let job = format!("job-{number}");
        assert_eq!(submit(&api, &job, "spread").await, "starting#1");
    }
    let mut first = Vec::new();
    for worker in ["w1", "w2", "w3"] {
        let result = poll(&api, worker, json!({})).await;
        let offers = result["launches"].as_array().expect("offers").clone();
        assert_eq!(offers.len(), 3, "{worker}: {result}");
        if worker == "w1" {
            first = offers;
        }
    }

    // The first worker confirms one of its three jobs and restarts.
    let of = |offer: &Value| offer["job"].as_str().expect("a job").to_owned();
    let jobs: Vec<String> = first.iter().map(of).collect();
    let runs = attempt(&jobs[0], 1);
    let body = json!({"holds": [runs], "started": [runs]});
    let result = poll(&api, "w1", body.clone()).await;
    assert_eq!(result["started"][0]["state"], "active", "{result}");
    let result = poll(&one, "w1", json!({"incarnation": 2})).await;
    assert_eq!(api.job_status(&jobs[0]).await, "aborted:server_lost");
    for job in &jobs[1..] {
        assert_eq!(api.job_status(job).await, "starting#2", "{result}");
    }
    // Every node rejects the old incarnation.
    for api in [&one, &two, &three] {
        let mut body = body.clone();
        body["incarnation"] = json!(1);
        body["wait_ms"] = json!(0);
        let response = api.poll("w1", &body).await;
        assert_eq!(
            (response.status.as_u16(), response.code()),
            (409, "superseded")
        );
    }
    let poll_again = json!({"incarnation": 2});
    poll(&api, "w1", poll_again).await;
    assert_eq!(api.running_and_waiting("event:spread").await, (8, 0));

    register(&two, "w4", &["nobody"]).await;
    assert_eq!(api.job_status("lonely").await, "starting#1");
}
