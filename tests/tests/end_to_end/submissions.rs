//! Submissions through any node behave alike, count once and get a timely response.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fermata_api::headers;
use fermata_e2e::http::Response;
use fermata_e2e::{Cluster, ClusterOptions, DEADLINE, Slot, Worker, WorkerOptions, wait_for};
use http::Method;
use serde_json::{Value, json};
use tokio::task::JoinSet;

/// A job that the caller executes.
fn caller_job(id: &str, event: &str) -> Value {
    json!({"id": id, "event": event, "executor": "caller"})
}

/// Removes the fields that differ between otherwise equal jobs.
fn without_identity(job: &Value) -> Value {
    let mut job = job.clone();
    job["meta"][0]["at"] = Value::Null;
    let object = job.as_object_mut().expect("a job is an object");
    for field in [
        "id",
        "launched_at",
        "launch_number",
        "started_at",
        "start_index",
    ] {
        assert!(object.remove(field).is_some(), "{field} in {object:?}");
    }
    job
}

#[tokio::test]
async fn forwarded_submission_matches_direct_submission() {
    let cluster = Cluster::start().await;
    cluster.define_event("mail", json!({"title": "Mail"})).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let http = cluster.http();

    let through = async |node, id| {
        let url = cluster.url(node, "/v1/jobs");
        http.post(&url, &caller_job(id, "mail")).await
    };
    let at_leader = through(leader, "first").await;
    let at_follower = through(follower, "second").await;

    assert_eq!(at_leader.status, 201, "{}", at_leader.json);
    assert_eq!(at_follower.status, 201, "{}", at_follower.json);
    assert_eq!(
        without_identity(&at_follower.json),
        without_identity(&at_leader.json)
    );
    assert_eq!(
        at_follower.header(headers::LEADER),
        cluster.node(leader).url()
    );

    for id in ["first", "second"] {
        let path = format!("/v1/jobs/{id}");
        let one = http.get(&cluster.url(leader, &path)).await;
        let other = http.get(&cluster.url(follower, &path)).await;
        assert_eq!(one.status, 200);
        assert_eq!(one.json["state"], "starting");
        assert_eq!(other.json, one.json);
    }
    let missing = http.get(&cluster.url(follower, "/v1/jobs/third")).await;
    assert_eq!(
        (missing.status.as_u16(), missing.code()),
        (404, "unknown_job")
    );
}

/// F02: ten simultaneous submissions all passed a limit of one.
#[tokio::test]
async fn concurrent_submissions_respect_the_limits() {
    let cluster = Cluster::start().await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 3}]);
    cluster
        .define_event("rebuild", json!({"limits": limits}))
        .await;

    let mut submissions = JoinSet::new();
    for number in 0..50_u64 {
        let http = cluster.http().clone();
        let url = cluster.url(1 + number % 3, "/v1/jobs");
        let body = caller_job(&format!("job-{number}"), "rebuild");
        submissions.spawn(async move { http.post(&url, &body).await });
    }
    let mut outcomes: BTreeMap<String, usize> = BTreeMap::new();
    for response in submissions.join_all().await {
        let state = match response.json["state"].as_str() {
            Some(state) => state.to_owned(),
            None => format!("{} {}", response.status.as_u16(), response.code()),
        };
        *outcomes.entry(state).or_default() += 1;
    }
    let expected = [("429 queue_full", 46), ("queued", 3), ("starting", 1)];
    assert_eq!(
        outcomes,
        expected.map(|(state, n)| (state.to_owned(), n)).into()
    );

    let pool = cluster
        .client()
        .get_pool("event:rebuild")
        .await
        .expect("the pool");
    assert_eq!((pool.running, pool.waiting), (1, 3));
}

/// F07: one idempotency key sent to two nodes at once made two jobs.
#[tokio::test]
async fn same_id_on_two_nodes_makes_one_job() {
    let cluster = Cluster::start().await;
    cluster.define_event("pay", json!({})).await;
    let http = cluster.http();
    let urls = [1, 2].map(|node| cluster.url(node, "/v1/jobs"));

    for round in 0..10 {
        let by_id = caller_job(&format!("pay-{round}"), "pay");
        let (one, other) = tokio::join!(http.post(&urls[0], &by_id), http.post(&urls[1], &by_id));
        assert_same_job(&one, &other);

        let by_key = json!({"event": "pay", "executor": "caller"});
        let key = format!("order {round}, again");
        let keyed = |url: &str| {
            let request = http.request(Method::POST, url).json(&by_key);
            request.header(headers::IDEMPOTENCY_KEY, &key).send()
        };
        let (one, other) = tokio::join!(keyed(&urls[0]), keyed(&urls[1]));
        assert_same_job(&one, &other);
    }
    let pool = cluster
        .client()
        .get_pool("event:pay")
        .await
        .expect("the pool");
    assert_eq!(pool.running, 20);

    let other_content = json!({"id": "pay-0", "event": "pay", "executor": "caller", "priority": 7});
    for url in &urls {
        let response = http.post(url, &other_content).await;
        assert_eq!(
            (response.status.as_u16(), response.code()),
            (409, "id_conflict")
        );
    }
}

fn assert_same_job(one: &Response, other: &Response) {
    assert_eq!(one.status, 201, "{}", one.json);
    assert_eq!(other.status, 201, "{}", other.json);
    for field in ["id", "launched_at", "launch_number", "attempt"] {
        assert_eq!(one.json[field], other.json[field], "{field}");
    }
}

/// F25: without a quorum, requests hung forever.
#[tokio::test]
async fn submission_fails_in_time_without_a_quorum() {
    let mut cluster = Cluster::start().await;
    cluster.define_event("mail", json!({})).await;
    for (round, survivor) in [cluster.leader().await, cluster.follower().await]
        .into_iter()
        .enumerate()
    {
        let lost: Vec<u64> = (1..=3).filter(|node| *node != survivor).collect();
        for node in &lost {
            cluster.kill(*node).await;
        }
        let time = Duration::from_millis(1_500);
        let id = format!("lonely-{round}");
        let started_at = Instant::now();
        let response = cluster
            .http()
            .request(Method::POST, &cluster.url(survivor, "/v1/jobs"))
            .json(&caller_job(&id, "mail"))
            .timeout(time)
            .send()
            .await;
        assert!(started_at.elapsed() < time + Duration::from_millis(500));
        assert_eq!(response.status, 503, "{}", response.json);
        let is_expected = ["no_leader", "not_leader", "unknown_outcome"].contains(&response.code());
        assert!(is_expected, "{}", response.json);
        assert_ne!(response.header(headers::RETRY_AFTER), "");

        for node in lost {
            cluster.start_node(node).await;
        }
        // Reuse the id, in case the first request was committed after all.
        let url = cluster.url(survivor, "/v1/jobs");
        let again = wait_for(
            "a launch after the majority is back",
            DEADLINE,
            async || {
                let response = cluster.http().post(&url, &caller_job(&id, "mail")).await;
                (response.status == 201).then_some(response)
            },
        )
        .await;
        assert_eq!(again.json["id"], *id);
        cluster.leader().await;
    }
}

#[tokio::test]
async fn idle_cluster_writes_nothing() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    cluster.define_event("mail", json!({})).await;
    let worker = WorkerOptions::sleeping("idler", cluster.urls());
    let _worker = Worker::start(worker, cluster.directory());
    wait_for("the worker is online", DEADLINE, async || {
        let worker_id = client.get_server("idler").await.ok()?;
        worker_id.online.then_some(())
    })
    .await;

    let leader = cluster.leader().await;
    let last_index = async || {
        let view = cluster.view(leader).await.expect("the leader responds");
        let node = view.nodes.into_iter().find(|node| node.id == leader);
        (
            view.term,
            node.and_then(|node| node.last_index).expect("a last index"),
        )
    };
    let quiet = Duration::from_secs(3);
    let mut last = (last_index().await, Instant::now());
    wait_for(
        "nothing was written for three seconds",
        DEADLINE,
        async || {
            let index = last_index().await;
            if index != last.0 {
                last = (index, Instant::now());
            }
            (last.1.elapsed() >= quiet).then_some(())
        },
    )
    .await;
    // Heartbeats keep a copy fresh even without writes.
    for node in [leader, cluster.follower().await] {
        let url = cluster.url(node, "/v1/servers?consistency=stale");
        wait_for("the copy is fresh", DEADLINE, async || {
            let response = cluster.http().get(&url).await;
            let age_ms: u128 = response.header(headers::AGE_MS).parse().expect("an age");
            (age_ms < quiet.as_millis()).then_some(())
        })
        .await;
    }
}

/// Queued jobs in one pool.
const BACKLOG: usize = 20_000;
/// Jobs in one request.
const BATCH: usize = 1_000;

/// F36: 200,000 queued jobs slowed every submission, and snapshots caused elections.
///
/// Submission time stays flat as the backlog grows, the term does not change, and a second backlog
/// reuses the memory of the first. The pool's tests count the steps with 1,000,000 queued jobs.
#[tokio::test(flavor = "multi_thread")]
async fn f36_large_backlog_causes_no_slowdown_or_election() {
    let _slot = Slot::exclusive().await;
    // A debug build needs longer than the default lease for an entry that aborts 10,000 jobs, and
    // several times that if the pool is not optimized.
    let is_unoptimized = std::env::var("FERMATA_CARGO_PROFILE").is_ok_and(|name| name == "dev");
    let election_ms = if is_unoptimized { 4_000 } else { 1_000 };
    let cluster = Cluster::start_with(ClusterOptions {
        flags: vec![format!("--election-timeout-ms={election_ms}")],
        ..ClusterOptions::default()
    })
    .await;
    let leader = cluster.leader().await;
    let api = cluster.api(leader);
    let term = cluster.view(leader).await.expect("the node responds").term;
    let settings = json!({"finished_max": 1});
    api.must_put("/v1/settings", &settings).await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 1_000_000}]);
    let event = json!({"limits": limits});
    let request = json!({"event": "backlog", "executor": "caller", "lease_s": 3_600});
    let batch = json!({"jobs": vec![request; BATCH]});
    let process = cluster.node(leader).process().id();
    let mut resident = Vec::new();
    for _ in 0..2 {
        api.must_put("/v1/events/backlog", &event).await;
        let mut took = Vec::new();
        for _ in 0..BACKLOG / BATCH {
            let started_at = Instant::now();
            let response = api.post("/v1/jobs", &batch).await;
            assert_eq!(response.status, 200, "{}", response.json);
            took.push(started_at.elapsed());
        }
        let waiting = api.running_and_waiting("event:backlog").await.1;
        assert_eq!(waiting, BACKLOG as u64 - 1);
        let median = |times: &[Duration]| {
            let mut times = times.to_vec();
            times.sort();
            times[times.len() / 2]
        };
        let (first, last) = took.split_at(took.len() / 2);
        let (first, last) = (median(first), median(last));
        // A scan of the backlog would make the second half three times as slow as the first.
        assert!(last < 2 * first, "{first:?}, then {last:?}");
        resident.push(resident_bytes(process));
        api.must_delete("/v1/events/backlog").await;
        api.must_put("/v1/overrides/event:backlog", &json!({"amount": 2}))
            .await;
        wait_for("the backlog is empty", 2 * DEADLINE, async || {
            let pools = api.get("/v1/pools/event:backlog").await;
            let waiting = pools.json["waiting"].as_u64().unwrap_or(0);
            (waiting == 0).then_some(())
        })
        .await;
        api.must_delete("/v1/overrides/event:backlog").await;
        let jobs = api.get("/v1/jobs?pool=event:backlog").await;
        let left = jobs.json["items"].as_array().expect("a list").clone();
        for job in left {
            let id = job["id"].as_str().expect("an id");
            api.post_job(id, "cancel", &json!({})).await;
        }
    }
    assert!(resident[1] < resident[0] * 5 / 4, "{resident:?}");
    let view = cluster.view(leader).await.expect("the node responds");
    assert_eq!((view.leader, view.term), (Some(leader), term));
}

/// The resident set size of a process.
fn resident_bytes(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/statm"));
    let status = status.expect("a readable /proc");
    let pages = status.split_whitespace().nth(1);
    let pages: u64 = pages.and_then(|it| it.parse().ok()).expect("a number");
    pages * 4_096
}
