//! Submissions: responses, retries, batches and long polls.

use std::time::Duration;

use crate::harness::{self, JSON, Node};
use axum::body::Body;
use fermata_api::time::Timestamp;
use fermata_server::Options;
use http::Method;
use serde_json::{Value, json};
use tokio::time::Instant;

/// Adds the online worker `s1`, so that jobs can start.
async fn with_worker(node: &Node) {
    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    let response = poll(node, json!({"incarnation": 1, "wait_ms": 0})).await;
    assert_eq!(response["launches"], json!([]));
}

async fn poll(node: &Node, body: Value) -> Value {
    let response = node.post("/v1/servers/s1/poll", body).await;
    assert_eq!(response.status, 200, "{:?}", response.json());
    response.json()
}

async fn started(node: &Node, job: &str, attempt: u32) {
    let path = format!("/v1/jobs/{job}/started");
    let response = node.post(&path, json!({"attempt": attempt})).await;
    assert_eq!(response.status, 200, "{:?}", response.json());
}

async fn completed(node: &Node, job: &str, attempt: u32, code: i32) -> Value {
    let path = format!("/v1/jobs/{job}/completed");
    let response = node
        .post(
            &path,
            json!({"attempt": attempt, "code": code, "description": "bye"}),
        )
        .await;
    assert_eq!(response.status, 200, "{:?}", response.json());
    response.json()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_lifecycle() {
    let node = harness::single_node().await;
    with_worker(&node).await;
    let event = json!({"title": "Mail", "limits": [{"type": "job", "amount": 1}, {"type": "queue", "amount": 1}]});
    assert_eq!(node.put("/v1/events/mail", event).await.status, 200);

    let response = node
        .post(
            "/v1/jobs",
            json!({"id": "j1", "event": "mail", "params": {"to": [1]}}),
        )
        .await;
    assert_eq!(response.status, 201);
    let job = response.json();
    assert_eq!(job["state"], "starting");
    assert_eq!(job["pool"], "event:mail");
    assert_eq!(job["server"], "s1");
    assert_eq!(job["params"], json!({"to": [1]}));
    assert!(response.header("fermata-applied-index").is_some());

    let response = node
        .post("/v1/jobs", json!({"id": "j2", "event": "mail"}))
        .await;
    assert_eq!(
        (response.status, &response.json()["state"]),
        (201, &json!("queued"))
    );
    assert_eq!(response.json()["position"], 0);
    let response = node
        .post("/v1/jobs", json!({"id": "j3", "event": "mail"}))
        .await;
    assert_eq!(response.outcome(), (429, "queue_full".to_owned()));
    assert_eq!(response.json()["retry_with"], "new_id");
    assert_eq!(response.json()["job"]["reason"], "queue_full");
    assert_eq!(response.header("retry-after"), None, "the time is unknown");

    started(&node, "j1", 1).await;
    let stale = node
        .post("/v1/jobs/j1/started", json!({"attempt": 2}))
        .await;
    assert_eq!(stale.outcome(), (409, "stale_attempt".to_owned()));
    assert_eq!(
        stale.json()["job"]["attempt"],
        1,
        "the error has the current attempt"
    );
    assert_eq!(completed(&node, "j1", 1, 3).await["code"], 3);
    assert_eq!(
        completed(&node, "j1", 1, 0).await["code"],
        3,
        "the first result is kept"
    );

    let job = node.get("/v1/jobs/j2").await.json();
    assert_eq!(job["state"], "starting", "the next one is released");
    let response = node
        .send(Method::POST, "/v1/jobs/j2/cancel", &[], Body::empty())
        .await;
    assert_eq!(response.json()["reason"], "cancelled");
    let response = node
        .send(Method::POST, "/v1/jobs/j2/cancel", &[], Body::empty())
        .await;
    assert_eq!(response.outcome(), (409, "final".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retried_submission_is_idempotent() {
    let node = harness::single_node().await;
    let key = [("idempotency-key", "order 7 / é")];
    let body = json!({"delay_s": 60, "params": [1]});
    let first = node
        .json(Method::POST, "/v1/jobs", &key, body.clone())
        .await;
    let again = node
        .json(Method::POST, "/v1/jobs", &key, body.clone())
        .await;
    assert_eq!((first.status, again.status), (201, 201));
    assert_eq!(first.json()["id"], again.json()["id"]);

    let other = node
        .json(Method::POST, "/v1/jobs", &key, json!({"delay_s": 61}))
        .await;
    assert_eq!(other.outcome(), (409, "id_conflict".to_owned()));
    let own = json!({"id": "own", "delay_s": 60});
    let response = node.json(Method::POST, "/v1/jobs", &key, own).await;
    assert_eq!(
        response.json()["id"],
        "own",
        "an explicit id takes precedence"
    );

    // A key identifies one request, whether a single submission or a batch.
    let batch = json!({"jobs": [{"delay_s": 60}, body.clone()]});
    let response = node.json(Method::POST, "/v1/jobs", &key, batch).await;
    assert_eq!(response.outcome(), (409, "id_conflict".to_owned()));
    assert_eq!(response.json()["field"], "idempotency-key");
    assert_eq!(node.get("/v1/stats").await.json()["launched"], 2);

    let key = [("idempotency-key", "order 8")];
    let batch = json!({"jobs": [body, body, {"id": "mine", "delay_s": 60}]});
    let ids = |response: &Value| -> Vec<Value> {
        let results = response["results"].as_array().expect("results");
        results
            .iter()
            .map(|result| result["job"]["id"].clone())
            .collect()
    };
    let first_batch = node
        .json(Method::POST, "/v1/jobs", &key, batch.clone())
        .await
        .json();
    let again = node
        .json(Method::POST, "/v1/jobs", &key, batch)
        .await
        .json();
    assert_eq!(ids(&first_batch), ids(&again));
    let mut distinct = ids(&first_batch);
    distinct.push(first.json()["id"].clone());
    let alone = node
        .json(Method::POST, "/v1/jobs", &key, body.clone())
        .await;
    assert_eq!(alone.outcome(), (409, "id_conflict".to_owned()));
    let longer = json!({"jobs": [body, body, {"id": "mine", "delay_s": 60}, body]});
    let longer = node.json(Method::POST, "/v1/jobs", &key, longer).await;
    assert_eq!(longer.outcome(), (409, "id_conflict".to_owned()));
    distinct.sort_by_key(Value::to_string);
    distinct.dedup();
    assert_eq!(distinct.len(), 4, "each batch item is a separate job");
    assert_eq!(node.get("/v1/stats").await.json()["launched"], 5);
}

/// Requests are compared as parsed, before defaults are applied (S40).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explicit_default_changes_the_fingerprint() {
    let node = harness::single_node().await;
    let body = |limit: Value| json!({"id": "j", "delay_s": 60, "limits": [limit]});
    let first = node.post("/v1/jobs", body(json!({"type": "job"}))).await;
    assert_eq!(first.status, 201);
    let again = node.post("/v1/jobs", body(json!({"type": "job"}))).await;
    assert_eq!(again.status, 201);
    let given = body(json!({"type": "job", "enabled": true}));
    let other = node.post("/v1/jobs", given).await;
    assert_eq!(other.outcome(), (409, "id_conflict".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_results_are_in_request_order() {
    let node = harness::single_node().await;
    let event = json!({"limits": [{"type": "job", "amount": 1}]});
    assert_eq!(node.put("/v1/events/e", event).await.status, 200);
    let jobs = json!({"jobs": [
        {"id": "a", "delay_s": 5},
        {"id": "b", "event": "nobody"},
        {"id": "c", "limits": [{"type": "job", "rate": 1, "window": 2}]},
        {"id": "d", "event": "e"},
        {"id": "a", "delay_s": 6},
        {"id": "f", "priority": 101},
        {"id": "g", "limits": [{"type": "job", "amount": -1}]},
        {"id": "h", "event": "e", "colour": 1},
        7,
        {"id": "a", "delay_s": 5},
    ]});
    let response = node.post("/v1/jobs", jobs).await;
    assert_eq!(response.status, 200);
    let results = response.json()["results"].clone();
    let seen: Vec<(u64, String, Value)> = results
        .as_array()
        .expect("results")
        .iter()
        .map(|result| {
            let code = result["problem"]["code"].as_str().unwrap_or("").to_owned();
            (
                result["status"].as_u64().expect("a status"),
                code,
                result["problem"]["field"].clone(),
            )
        })
        .collect();
    assert_eq!(
        seen,
        [
            (201, String::new(), Value::Null),
            (404, "event_missing".to_owned(), json!("jobs[1].event")),
            (
                400,
                "invalid_request".to_owned(),
                json!("jobs[2].limits[0].window")
            ),
            (503, "no_server".to_owned(), Value::Null),
            (409, "id_conflict".to_owned(), json!("jobs[4].id")),
            (400, "invalid_request".to_owned(), json!("jobs[5].priority")),
            (
                400,
                "invalid_request".to_owned(),
                json!("jobs[6].limits[0].amount")
            ),
            (400, "unknown_field".to_owned(), json!("jobs[7].colour")),
            (400, "invalid_request".to_owned(), json!("jobs[8]")),
            (201, String::new(), Value::Null),
        ]
    );
    assert_eq!(results[0]["job"]["state"], "delayed");
    let empty = node.post("/v1/jobs", json!({"jobs": []})).await;
    assert_eq!((empty.status, empty.json()), (200, json!({"results": []})));
    let thousand: Vec<Value> = (0..1_000).map(|_| json!({"delay_s": 60})).collect();
    let response = node.post("/v1/jobs", json!({"jobs": thousand})).await;
    assert_eq!(
        response.json()["results"].as_array().map(Vec::len),
        Some(1_000)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exhausted_rate_sets_retry_after() {
    let node = harness::single_node().await;
    with_worker(&node).await;
    let limit = json!([{"type": "rate", "key": "mail", "count": 1, "per_seconds": 604_800,
                        "style": "sliding"}]);
    let submit = |id: &str| json!({"id": id, "limits": limit});
    let response = node.post("/v1/jobs", submit("a")).await;
    assert_eq!(response.status, 201);
    assert_eq!(
        response.header("ratelimit-policy"),
        Some("\"rate:mail\";q=1;w=604800")
    );
    assert_eq!(
        response.header("ratelimit"),
        Some("\"rate:mail\";r=0;t=604800")
    );
    let response = node.post("/v1/jobs", submit("b")).await;
    assert_eq!(response.outcome(), (429, "rate_limited".to_owned()));
    let after: u64 = response
        .header("retry-after")
        .and_then(|seconds| seconds.parse().ok())
        .expect("a retry time");
    let started = node.get("/v1/jobs/a").await.json();
    let rejected = response.json();
    assert_eq!(
        rejected["detail"],
        "job \"b\" was aborted: rate_limited; rate:mail has used its 1 start per 604800 s"
    );
    assert!((604_000..=604_800).contains(&after), "{after}");
    assert!(
        rejected["retry_after_ms"]
            .as_u64()
            .is_some_and(|ms| ms <= after * 1_000)
    );
    assert_eq!(started["state"], "starting");
    let free = node.post("/v1/jobs", json!({"delay_s": 1})).await;
    assert_eq!(free.header("ratelimit"), None, "it has no rate");
}

/// A client that submits `q` jobs per `w` seconds is never rejected, whatever the burst.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_bucket_policy_header_gives_the_sustained_rate() {
    let node = harness::single_node().await;
    with_worker(&node).await;
    let submit = |burst: u32| {
        json!({"limits": [{"type": "job", "rate": 2, "window": 3_601, "burst": burst,
                           "style": "token_bucket", "cap_key": format!("k{burst}")}]})
    };
    // `w` is the time to refill the bucket, rounded up to seconds.
    for (burst, w) in [(5, 9_003), (2, 3_601), (1, 1_801)] {
        let response = node.post("/v1/jobs", submit(burst)).await;
        let policy = format!("\"cap:k{burst}\";q={burst};w={w}");
        assert_eq!(response.header("ratelimit-policy"), Some(policy.as_str()));
    }
    let rejected = node.post("/v1/jobs", submit(1)).await;
    let policy = rejected.header("ratelimit-policy");
    assert_eq!(policy, Some("\"cap:k1\";q=1;w=1801"));
    let detail = rejected.json()["detail"].to_string();
    let says = "cap:k1 has used all 2 starts per 3601 s, burst 1";
    assert!(detail.contains(says), "{detail}");

    let held = json!({"count": 0});
    assert_eq!(node.put("/v1/overrides/cap:k5", held).await.status, 200);
    let rejected = node.post("/v1/jobs", submit(5)).await;
    let policy = rejected.header("ratelimit-policy");
    assert_eq!(policy, Some("\"cap:k5\";q=0;w=3601"));
}

/// The status of each job of a batch, in order.
fn statuses(batch: &harness::Response) -> Vec<u64> {
    batch.json()["results"]
        .as_array()
        .unwrap_or_else(|| panic!("no results"))
        .iter()
        .filter_map(|result| result["status"].as_u64())
        .collect()
}

/// The headers give the tightest rate of all jobs, including aborted ones, with or without `wait`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_headers_report_the_tightest_rate() {
    let node = harness::single_node().await;
    with_worker(&node).await;
    let job = |key: &str, count: u32| {
        json!({"limits": [{"type": "rate", "key": key, "count": count, "per_seconds": 3_600,
                           "style": "sliding"}]})
    };
    for (path, key) in [("/v1/jobs", "told"), ("/v1/jobs?wait=start", "held")] {
        let roomy = format!("{key}-roomy");
        let jobs = json!({"jobs": [job(&roomy, 9), job(key, 1), job(key, 1), {"priority": 101}]});
        let response = node.post(path, jobs).await;
        let policy = format!("\"rate:{key}\";q=1;w=3600");
        assert_eq!(response.header("ratelimit-policy"), Some(policy.as_str()));
        let limit = format!("\"rate:{key}\";r=0;t=3600");
        assert_eq!(response.header("ratelimit"), Some(limit.as_str()));
        assert_eq!(statuses(&response), [201, 201, 429, 400]);
    }
    let free = json!({"jobs": [{"delay_s": 1}, {"priority": 101}]});
    let free = node.post("/v1/jobs", free).await;
    assert_eq!(free.header("ratelimit"), None, "no job has a rate");
}

/// Ignoring the expiry of an override would make the retry time too early, too late or unknown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_after_accounts_for_override_expiry() {
    let node = harness::single_node().await;
    const HOUR: u64 = 3_600;
    const WEEK: u64 = 604_800;
    let rate = |per_seconds: u64, style: &str| json!([{"type": "rate", "key": "KEY", "count": 1, "per_seconds": per_seconds, "style": style}]);
    // Scope, limits, override, its lifetime in seconds, the error code, and the seconds until the
    // next start.
    let table = [
        (
            "rate:",
            rate(WEEK, "sliding"),
            json!({"window_s": 40}),
            20,
            "rate_limited",
            WEEK,
        ),
        (
            "rate:",
            rate(10, "sliding"),
            json!({"window_s": WEEK}),
            60,
            "rate_limited",
            60,
        ),
        (
            "rate:",
            rate(10, "token_bucket"),
            json!({"window_s": WEEK}),
            60,
            "rate_limited",
            70,
        ),
        (
            "rate:",
            rate(HOUR, "sliding"),
            json!({"count": 0}),
            60,
            "rate_limited",
            HOUR,
        ),
        (
            "rate:",
            rate(10, "sliding"),
            json!({"count": 0}),
            60,
            "rate_limited",
            60,
        ),
        (
            "cap:",
            json!([{"type": "job", "amount": 9, "cap_key": "KEY"}]),
            json!({"amount": 0}),
            60,
            "concurrency_limited",
            60,
        ),
    ];
    for (nth, (scope, limits, sizes, ends_s, code, opens_s)) in table.into_iter().enumerate() {
        let key = format!("ends-{nth}");
        let limits: Value =
            serde_json::from_str(&limits.to_string().replace("KEY", &key)).expect("limits");
        let request = json!({"executor": "caller", "limits": limits});
        let first = node.post("/v1/jobs", request.clone()).await;
        assert_eq!(first.status, 201, "{key}");
        let started = first.json()["started_at"].as_str().map(str::to_owned);
        let started = started.and_then(|text| Timestamp::parse(&text));
        let ends_ms = started.expect("an instant").unix_ms() + ends_s * 1_000;
        let mut sizes = sizes;
        sizes["expires_at"] = json!(Timestamp::from_unix_ms(ends_ms).to_string());
        let target = format!("/v1/overrides/{scope}{key}");
        assert!(node.put(&target, sizes).await.status < 300, "{key}");
        let rejected = node.post("/v1/jobs", request).await;
        assert_eq!(rejected.outcome(), (429, code.to_owned()), "{key}");
        // Less than 30 s have passed since the first start.
        let expected = opens_s - 30..=opens_s + 1;
        let after = rejected
            .header("retry-after")
            .and_then(|it| it.parse().ok());
        assert!(
            after.is_some_and(|after: u64| expected.contains(&after)),
            "{key}: {after:?}"
        );
        if scope == "rate:" {
            let limit = rejected.header("ratelimit").expect("a rate");
            let left = limit.split_once(";t=").and_then(|(_, t)| t.parse().ok());
            assert!(
                left.is_some_and(|left: u64| expected.contains(&left)),
                "{key}: {limit}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tightest_rate_is_shown() {
    let node = harness::single_node().await;
    let limits = json!([
        {"type": "job", "rate": 9, "window": 604_800, "align": "utc", "cap_key": "a/b é"},
        {"type": "rate", "key": "mail", "count": 5, "per_seconds": 600, "style": "token_bucket", "burst": 3},
    ]);
    let body = json!({"executor": "caller", "limits": limits});
    let response = node.post("/v1/jobs", body.clone()).await;
    assert_eq!(response.status, 201);
    let policy = response.header("ratelimit-policy");
    assert_eq!(policy, Some("\"rate:mail\";q=3;w=360"));
    assert!(
        response
            .header("ratelimit")
            .is_some_and(|left| left.starts_with("\"rate:mail\";r=2;t="))
    );
    let own = json!({"executor": "caller", "limits": [limits[0]]});
    let response = node.post("/v1/jobs", own).await;
    let left = response.header("ratelimit").expect("a rate");
    assert!(left.starts_with("\"cap:a%2Fb%20%C3%A9\";r=7;t="), "{left}");
}

/// Of two exhausted rates, the one that is blocked longer is tighter. A long poll that times out
/// has the headers too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headers_report_the_longest_blocked_rate() {
    let node = harness::single_node().await;
    let bucket = |key: &str, per_seconds: u64| {
        json!({"type": "rate", "key": key, "count": 1, "per_seconds": per_seconds,
               "style": "sliding", "mode": "wait"})
    };
    let limits = json!([bucket("short", 600), bucket("long", 6_000)]);
    let body = json!({"executor": "caller", "limits": limits});
    let target = "/v1/jobs?wait=start&timeout_s=0";
    for expected in [201, 202] {
        let response = node.post(target, body.clone()).await;
        assert_eq!(response.status, expected);
        let left = response.header("ratelimit").expect("a rate");
        assert!(left.starts_with("\"rate:long\";r=0;t="), "{left}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_poll_returns_when_the_job_reaches_the_state() {
    let node = harness::single_node().await;
    with_worker(&node).await;
    let event = json!({"limits": [{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]});
    assert_eq!(node.put("/v1/events/e", event).await.status, 200);
    let first = node
        .post("/v1/jobs?wait=start", json!({"id": "j1", "event": "e"}))
        .await;
    assert_eq!(
        (first.status, first.json()["state"].clone()),
        (201, json!("starting"))
    );

    let second = json!({"id": "j2", "event": "e"});
    let timed_out = node
        .post("/v1/jobs?wait=start&timeout_s=0", second.clone())
        .await;
    assert_eq!(
        (timed_out.status, &timed_out.json()["state"]),
        (202, &json!("queued"))
    );

    // The second job starts when the first ends. A repeated `POST` can wait for it too.
    let run = async {
        started(&node, "j1", 1).await;
        completed(&node, "j1", 1, 7).await;
    };
    let begun = Instant::now();
    let (ended, repeated, read, ()) = tokio::join!(
        node.get("/v1/jobs/j1?wait=end&timeout_s=20"),
        node.post("/v1/jobs?wait=start&timeout_s=20", second),
        node.get("/v1/jobs/j2?wait=start&timeout_s=20"),
        run
    );
    let took = begun.elapsed();
    assert!(
        took < Duration::from_secs(15),
        "before the timeout: {took:?}"
    );
    assert_eq!((ended.status, &ended.json()["code"]), (200, &json!(7)));
    assert_eq!(
        (repeated.status, &repeated.json()["state"]),
        (201, &json!("starting"))
    );
    assert_eq!((read.status, &read.json()["attempt"]), (200, &json!(1)));

    let begun = Instant::now();
    let waited = node.get("/v1/jobs/j2?wait=end&timeout_s=1").await;
    assert_eq!(waited.status, 202);
    assert!(begun.elapsed() >= Duration::from_millis(900), "it waited");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn submission_returns_immediately_at_the_long_poll_limit() {
    let config = Options {
        held_max: 1,
        ..Options::default()
    };
    let node = harness::single_node_with(config).await;
    let target = "/v1/jobs?wait=start&timeout_s=600";
    let url = format!("{}{target}", node.url);
    let first = tokio::spawn(async move {
        let body = r#"{"id": "a", "delay_s": 600}"#;
        harness::request(&harness::client(), Method::POST, &url, &[JSON], body).await
    });
    node.until_long_polls(1).await;
    let second = json!({"id": "b", "delay_s": 600});
    let response = node.post(target, second.clone()).await;
    assert_eq!(
        (response.status, &response.json()["state"]),
        (202, &json!("delayed")),
        "the job is still launched"
    );
    first.abort();
    node.until_long_polls(0).await;
    let url = format!("{}{target}", node.url);
    let again = tokio::spawn(async move {
        let body = second.to_string();
        harness::request(&harness::client(), Method::POST, &url, &[JSON], body).await
    });
    node.until_long_polls(1).await;
    again.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_poll_reports_a_later_abort() {
    let node = harness::single_node().await;
    let event = json!({"limits": [{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]});
    assert_eq!(node.put("/v1/events/e", event).await.status, 200);
    let held = node.post(
        "/v1/jobs?wait=end&timeout_s=20",
        json!({"id": "j", "event": "e"}),
    );
    let deleted = async {
        node.until("/v1/pools/event:e", |pool| pool["waiting"] == 1)
            .await;
        assert_eq!(node.delete("/v1/events/e").await.status, 204);
        // The head is checked again when a worker appears.
        with_worker(&node).await;
    };
    let (held, ()) = tokio::join!(held, deleted);
    assert_eq!(held.outcome(), (404, "event_missing".to_owned()));
    assert_eq!(held.json()["job"]["state"], "aborted");

    let jobs = json!({"jobs": [{"id": "x", "delay_s": 1}, {"id": "y", "event": "nobody"}, {"id": "z", "delay_s": 90}]});
    let batch = node.post("/v1/jobs?wait=start&timeout_s=2", jobs).await;
    assert_eq!(statuses(&batch), [201, 404, 202]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_ends_long_polls() {
    let mut node = harness::single_node().await;
    let path = "/v1/jobs?wait=start&timeout_s=600";
    let url = node.url.clone();
    let client = harness::client();
    let submitted = tokio::spawn(async move {
        harness::request(
            &client,
            Method::POST,
            &format!("{url}{path}"),
            &[JSON],
            r#"{"id": "j", "delay_s": 600}"#,
        )
        .await
    });
    node.until("/v1/jobs", |page| page["items"][0]["id"] == "j")
        .await;
    node.stop_serving().await;
    let response = submitted.await.expect("a response");
    assert_eq!(
        (response.status, &response.json()["state"]),
        (202, &json!("delayed"))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_list_is_paginated_and_filtered() {
    let node = harness::single_node().await;
    let jobs: Vec<Value> = (0..5)
        .map(|number| {
            json!({"id": format!("j{number}"), "delay_s": 60 + number,
                   "limits": [{"type": "job", "amount": 1, "cap_key": format!("k/{}", number % 2)}]})
        })
        .collect();
    assert_eq!(
        node.post("/v1/jobs", json!({"jobs": jobs})).await.status,
        200
    );
    let mut seen = Vec::new();
    let mut target = "/v1/jobs?limit=2".to_owned();
    loop {
        let page = node.get(&target).await.json();
        let items = page["items"].as_array().expect("items").clone();
        seen.extend(
            items
                .iter()
                .map(|job| job["id"].as_str().expect("an id").to_owned()),
        );
        let Some(after) = page["after"].as_str() else {
            break;
        };
        target = format!("/v1/jobs?limit=2&after={after}");
    }
    assert_eq!(seen, ["j0", "j1", "j2", "j3", "j4"]);
    let page = node
        .get("/v1/jobs?pool=cap:k%2F1&state=delayed")
        .await
        .json();
    assert_eq!(page["items"].as_array().map(Vec::len), Some(2));
    let page = node.get("/v1/jobs?state=active").await.json();
    assert_eq!(page, json!({"items": []}));
}
