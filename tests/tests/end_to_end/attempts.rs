//! Attempts whose worker slept, died or came back as another: each slot and start is counted once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use fermata_api::servers::{AttemptRef, PollRequest};
use fermata_api::settings::Settings;
use fermata_client::Client;
use fermata_e2e::{Api, Cluster, DEADLINE, far_window_s, now_us, wait_for};
use serde_json::{Value, json};

/// A worker of which the test says every word, under its first incarnation.
async fn poll(api: &Api, server: &str, mut said: Value) -> Value {
    let object = said.as_object_mut().expect("a poll of a test");
    object.entry("incarnation").or_insert(json!(1));
    object.entry("wait_ms").or_insert(json!(0));
    let reply = api.poll(server, &said).await;
    assert_eq!(reply.status, 200, "{server}: {}", reply.json);
    reply.json
}

fn attempt(job: &str, number: u32) -> Value {
    json!({"job": job, "attempt": number})
}

/// The server is there, and its worker has polled.
async fn register(api: &Api, server: &str, groups: &[&str]) {
    let path = format!("/v1/servers/{server}");
    api.must_put(&path, &json!({"groups": groups, "max_jobs": 100}))
        .await;
    poll(api, server, json!({})).await;
}

/// Launches a job for the servers.
async fn launch(api: &Api, id: &str, event: &str) -> String {
    let body = json!({"id": id, "event": event});
    let reply = api.post("/v1/jobs", &body).await;
    assert_eq!(reply.status, 201, "{}", reply.json);
    fermata_e2e::standing(&reply.json)
}

/// Waits until a job stands so, while another worker goes on polling.
async fn becomes(api: &Api, job: &str, wanted: &str, alive: &str, holds: &[Value]) {
    wait_for(&format!("{job} is {wanted}"), DEADLINE, async || {
        poll(api, alive, json!({"holds": holds})).await;
        (api.standing(job).await == wanted).then_some(())
    })
    .await;
}

/// F01: a paused worker was written off and its slot reused; when it woke it reported, and the slot
/// was freed again.
///
/// Here it slept over an attempt that it ran, and over one that it had not confirmed. Its late words
/// are `stale_attempt` however often they come, it is told to stop, and one job runs where one may.
#[tokio::test]
async fn f01_a_late_report_frees_no_slot() {
    let cluster = Cluster::of(1).await;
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

    // Asleep over an attempt that runs.
    assert_eq!(launch(&api, "ran", "one").await, "starting#1");
    let ran = attempt("ran", 1);
    poll(&api, "a-sleeper", json!({"holds": [ran], "started": [ran]})).await;
    assert_eq!(launch(&api, "next", "one").await, "queued");
    assert_eq!(launch(&api, "last", "one").await, "queued");
    becomes(&api, "next", "starting#1", "b-awake", &[]).await;
    let next = attempt("next", 1);
    let said = json!({"holds": [next], "started": [next]});
    let answer = poll(&api, "b-awake", said).await;
    assert_eq!(answer["started"][0]["state"], "active", "{answer}");

    let end = json!({"job": "ran", "attempt": 1, "code": 0});
    // While it is delayed, and when it waits for its next attempt.
    for stands in ["delayed", "queued"] {
        becomes(&api, "ran", stands, "b-awake", std::slice::from_ref(&next)).await;
        for _ in 0..3 {
            let said = json!({"holds": [ran], "completed": [end], "started": [ran]});
            let answer = poll(&api, "a-sleeper", said).await;
            for list in ["started", "completed"] {
                let result = &answer[list][0];
                assert_eq!(result["error"], "stale_attempt", "{stands}: {answer}");
            }
            let answer = poll(&api, "a-sleeper", json!({"holds": [ran]})).await;
            let stop = json!([{"job": "ran", "attempt": 1, "reason": "stale"}]);
            assert_eq!(answer["stop"], stop, "it is told to stop");
        }
        assert_eq!(api.running_and_waiting(pool).await.0, 1, "{stands}");
        assert_eq!(api.standing("last").await, "queued");
    }
    let end = json!({"job": "next", "attempt": 1, "code": 0});
    poll(&api, "b-awake", json!({"completed": [end]})).await;
    // Asleep over an attempt that it was given, and has not confirmed.
    assert_eq!(api.standing("ran").await, "starting#2");
    becomes(&api, "ran", "starting#3", "b-awake", &[]).await;
    let late = attempt("ran", 2);
    let answer = poll(
        &api,
        "a-sleeper",
        json!({"holds": [late], "started": [late]}),
    )
    .await;
    assert_eq!(answer["started"][0]["error"], "stale_attempt", "{answer}");
    assert_eq!(api.running_and_waiting(pool).await, (1, 1));
    assert_eq!(api.standing("ran").await, "starting#3");
}

/// F10: a worker died between grant and start; slot and quota stayed taken until a restart.
///
/// Here both are back when the attempt's time is up, once: whether the worker goes on polling, is
/// silent, or uses up all attempts.
#[tokio::test]
async fn f10_what_is_not_confirmed_is_given_back_once() {
    let cluster = Cluster::of(1).await;
    let api = cluster.api(1);
    let settings = |start_s: u64, server_s: u64| {
        json!({"start_timeout_s": start_s, "max_start_attempts": 2,
               "server_timeout_s": server_s, "job_timeout_s": 60})
    };
    api.must_put("/v1/settings", &settings(1, 30)).await;
    let limits = json!([
        {"type": "job", "amount": 1, "rate": 5, "window": far_window_s(), "align": "utc"},
        {"type": "queue", "amount": 10},
        {"type": "rate", "key": "mail", "count": 5, "per_seconds": far_window_s()},
    ]);
    cluster
        .define_event("send", json!({"limits": limits}))
        .await;
    let taken = async || {
        let (running, _) = api.running_and_waiting("event:send").await;
        let window = api.used("event:send").await;
        (running, window, api.used("rate:mail").await)
    };
    register(&api, "w", &[]).await;
    assert_eq!(launch(&api, "first", "send").await, "starting#1");
    assert_eq!(launch(&api, "second", "send").await, "queued");
    assert_eq!(taken().await, (1, 1, 1));
    becomes(&api, "first", "starting#2", "w", &[]).await;
    assert_eq!(taken().await, (1, 1, 1));
    assert_eq!(api.standing("second").await, "queued");
    becomes(&api, "first", "aborted:start_timeout", "w", &[]).await;
    // After a missed start, the server gets no job until it polls again (S55).
    becomes(&api, "second", "starting#1", "w", &[]).await;
    assert_eq!(taken().await, (1, 1, 1));

    // Now the worker is silent, which is no attempt of the job's.
    api.must_put("/v1/settings", &settings(60, 1)).await;
    becomes(&api, "second", "starting#2", "w", &[]).await;
    wait_for("it is put back", DEADLINE, async || {
        (api.standing("second").await == "queued").then_some(())
    })
    .await;
    assert_eq!(taken().await, (0, 0, 0));
    register(&api, "other", &[]).await;
    assert_eq!(api.standing("second").await, "starting#3");
    let attempt = attempt("second", 3);
    let said = json!({"holds": [attempt], "started": [attempt]});
    let answer = poll(&api, "other", said).await;
    assert_eq!(answer["started"][0]["state"], "active", "{answer}");
    assert_eq!(taken().await, (1, 1, 1));
}

/// Polls as a worker that runs one job, until it is told to stop.
async fn live(client: Client, server: &str, held: AttemptRef, is_over: Arc<AtomicBool>) {
    while !is_over.load(Ordering::Relaxed) {
        let poll = PollRequest {
            incarnation: 1,
            holds: vec![held.clone()],
            wait_ms: Some(200),
            ..PollRequest::default()
        };
        // While nobody leads there is no answer.
        let _ = client
            .poll_once(server, &poll, Duration::from_secs(1))
            .await;
    }
}

/// F09: after a failover all leases had expired at once, or none ever did.
///
/// Here the takeover gives a full lease anew to a worker that has been silent for a while, which is
/// then found to be dead though leadership goes on moving every second; one that lives keeps its
/// job through all of it.
#[tokio::test(flavor = "multi_thread")]
async fn f09_moving_leadership_neither_ends_leases_nor_keeps_them() {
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
    for server in ["alive", "dead"] {
        cluster
            .define_event(server, json!({"targets": [server]}))
            .await;
        register(&api, server, &[]).await;
        assert_eq!(launch(&api, server, server).await, "starting#1");
        let attempt = attempt(server, 1);
        poll(
            &api,
            server,
            json!({"holds": [attempt], "started": [attempt]}),
        )
        .await;
    }
    let is_over = Arc::new(AtomicBool::new(false));
    let held = AttemptRef {
        job: "alive".to_owned(),
        attempt: 1,
    };
    let living = live(client.clone(), "alive", held, Arc::clone(&is_over));
    let living = tokio::spawn(living);
    // A third of its lease is over.
    wait_for("the dead one is missed", DEADLINE, async || {
        let server = client.server("dead").await.ok()?;
        (!server.online).then_some(())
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
        let begun = Instant::now();
        let job = wait_for("it is lost, or a second is over", DEADLINE, async || {
            let job = client.job("dead").await.ok()?;
            (job.state.is_final() || begun.elapsed() >= MOVES_EVERY).then_some(job)
        })
        .await;
        if job.state.is_final() {
            break job;
        }
        assert!(
            moves < 15,
            "moving leadership keeps the dead alive: {job:?}"
        );
    };
    is_over.store(true, Ordering::Relaxed);
    living.await.expect("a worker that polls");
    let ended_us = lost.ended_at.expect("it has ended").unix_us();
    let kept = Duration::from_micros(u64::try_from(ended_us - moved_us).unwrap_or_default());
    assert!(kept >= LEASE, "no full lease anew: {kept:?}");
    assert_eq!(api.standing("dead").await, "aborted:server_lost");
    assert_eq!(api.standing("alive").await, "active#1");
}

/// F29: a job that was put back lost its place.
///
/// Here it comes before all that were launched after it, in a queue that is full without it, whether
/// a takeover or a timeout put it back.
#[tokio::test]
async fn f29_a_job_that_is_put_back_keeps_its_place() {
    const JOBS: [&str; 4] = ["j1", "j2", "j3", "j4"];
    let mut cluster = Cluster::start().await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 3}]);
    cluster
        .define_event("hold", json!({"limits": limits}))
        .await;
    let api = cluster.api(cluster.leader().await);
    for job in JOBS {
        assert_eq!(api.launch_by_caller(job, "hold").await.status, 201);
    }
    let hold = "/v1/overrides/event:hold";
    api.must_put(hold, &json!({"amount": 0})).await;
    let leader = cluster.leader().await;
    cluster.kill(leader).await;
    let follower = cluster.follower().await;
    let api = cluster.api(follower);
    assert_eq!(positions(&api, &JOBS).await, [0, 1, 2, 3]);
    let started = api.say("j1", "started", &json!({"attempt": 1})).await;
    assert_eq!(started.code(), "stale_attempt");

    let timeout = json!({"start_timeout_s": 1, "max_start_attempts": 9});
    api.must_put("/v1/settings", &timeout).await;
    api.must_delete(hold).await;
    assert_eq!(
        api.standings(&JOBS).await,
        ["starting#2", "queued", "queued", "queued"]
    );
    api.must_put(hold, &json!({"amount": 0})).await;
    wait_for("its time is up", DEADLINE, async || {
        (api.standing("j1").await == "queued").then_some(())
    })
    .await;
    assert_eq!(positions(&api, &JOBS).await, [0, 1, 2, 3]);
    api.must_delete(hold).await;
    assert_eq!(api.standing("j1").await, "starting#3");
}

async fn positions(api: &Api, jobs: &[&str]) -> Vec<u64> {
    let mut positions = Vec::new();
    for job in jobs {
        let reply = api.get(&format!("/v1/jobs/{job}")).await;
        let position = reply.json["position"].as_u64();
        positions.push(position.unwrap_or_else(|| panic!("{job}: {}", reply.json)));
    }
    positions
}

/// F35: a restarted worker of the same name was taken for the old one, an empty group stopped
/// everything, and of three workers that came at once one got all jobs.
#[tokio::test]
async fn f35_workers_that_come_at_once_come_back_or_are_missing() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let api = cluster.api(leader);
    let limits = json!([{"type": "job", "amount": 100}, {"type": "queue", "amount": 100}]);
    let event = |group: &str| json!({"limits": limits, "targets": [group]});
    cluster.define_event("spread", event("all")).await;
    cluster.define_event("nowhere", event("nobody")).await;

    // Nobody is in the group: the job waits, and no other one for it.
    assert_eq!(launch(&api, "lonely", "nowhere").await, "queued");

    let (one, two, three) = (cluster.api(1), cluster.api(2), cluster.api(3));
    tokio::join!(
        register(&one, "w1", &["all"]),
        register(&two, "w2", &["all"]),
        register(&three, "w3", &["all"])
    );
    for number in 0..9 {
        let job = format!("job-{number}");
        assert_eq!(launch(&api, &job, "spread").await, "starting#1");
    }
    let mut first = Vec::new();
    for server in ["w1", "w2", "w3"] {
        let answer = poll(&api, server, json!({})).await;
        let offers = answer["launches"].as_array().expect("offers").clone();
        assert_eq!(offers.len(), 3, "{server}: {answer}");
        if server == "w1" {
            first = offers;
        }
    }

    // The first one runs one of its three, and is started again under its name.
    let of = |offer: &Value| offer["job"].as_str().expect("a job").to_owned();
    let jobs: Vec<String> = first.iter().map(of).collect();
    let runs = attempt(&jobs[0], 1);
    let said = json!({"holds": [runs], "started": [runs]});
    let answer = poll(&api, "w1", said.clone()).await;
    assert_eq!(answer["started"][0]["state"], "active", "{answer}");
    let answer = poll(&one, "w1", json!({"incarnation": 2})).await;
    assert_eq!(api.standing(&jobs[0]).await, "aborted:server_lost");
    for job in &jobs[1..] {
        assert_eq!(api.standing(job).await, "starting#2", "{answer}");
    }
    // The older one is told through any node, and holds nothing.
    for api in [&one, &two, &three] {
        let mut said = said.clone();
        said["incarnation"] = json!(1);
        said["wait_ms"] = json!(0);
        let reply = api.poll("w1", &said).await;
        assert_eq!((reply.status.as_u16(), reply.code()), (409, "superseded"));
    }
    let poll_again = json!({"incarnation": 2});
    poll(&api, "w1", poll_again).await;
    assert_eq!(api.running_and_waiting("event:spread").await, (8, 0));

    register(&two, "w4", &["nobody"]).await;
    assert_eq!(api.standing("lonely").await, "starting#1");
}
