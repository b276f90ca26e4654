//! Preconditions, round trips, safe retries and the details of rejections.

use fermata_server::member::FORMAT_LATEST;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{self, Node};

async fn until_upgraded(node: &Node) {
    let is_latest = || node.replica.read(|state| state.format()) == FORMAT_LATEST;
    harness::until("the latest format", || async { is_latest().then_some(()) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn if_match_accepts_a_star_and_lists() {
    let node = harness::single_node().await;
    for path in [
        "/v1/events/x",
        "/v1/categories/x",
        "/v1/servers/x",
        "/v1/settings",
    ] {
        let put = async |tags: &[&str]| {
            let headers: Vec<_> = tags.iter().map(|tag| ("if-match", *tag)).collect();
            node.json(Method::PUT, path, &headers, json!({}))
                .await
                .status
        };
        let etag = async || node.get(path).await.header("etag").unwrap().to_owned();
        let exists = path == "/v1/settings";
        assert_eq!(put(&["*"]).await, if exists { 200 } else { 412 }, "{path}");
        assert_eq!(put(&[]).await, 200);
        assert_eq!(put(&["*"]).await, 200);
        assert_eq!(
            put(&[&format!("\"98\", \"x\", {}", etag().await)]).await,
            200
        );
        assert_eq!(put(&["\"98\"", &etag().await]).await, 200);
        assert_eq!(put(&[&format!("\"98\", W/{}", etag().await)]).await, 200);
        assert_eq!(put(&["W/\"98\""]).await, 412);
        let deleted = node
            .send(Method::DELETE, path, &[("if-match", "*")], "")
            .await;
        assert_eq!(deleted.status, if exists { 405 } else { 204 });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn get_response_is_a_valid_put_body() {
    let node = harness::single_node().await;
    until_upgraded(&node).await;
    let limits = json!({"limits": [{"type": "job", "rate": 2, "window": 60}]});
    for (path, body) in [
        ("/v1/servers/s1", json!({"groups": ["g"], "max_jobs": 3})),
        ("/v1/events/e", limits.clone()),
        ("/v1/categories/c", limits),
        ("/v1/overrides/cap:a%2Fb", json!({"amount": 1, "note": "n"})),
        ("/v1/settings", json!({"lease_s": 7})),
        ("/v1/settings/memory", json!({"budget_bytes": 1 << 30})),
    ] {
        assert_eq!(node.put(path, body).await.status, 200, "{path}");
        node.poll(json!({})).await;
        let mut read = node.get(path).await.json();
        let mut written = node.put(path, read.clone()).await.json();
        for field in ["typo", "id"] {
            let mut wrong = written.clone();
            wrong[field] = json!("other");
            assert_eq!(node.put(path, wrong).await.status, 400, "{path} {field}");
        }
        for field in ["revision", "seen_at"] {
            (read[field], written[field]) = (Value::Null, Value::Null);
        }
        assert_eq!(written, read);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quoted_key_equals_the_bare_one_unless_a_job_has_the_quotes() {
    let node = harness::single_node().await;
    let id = async |key: &str| {
        let headers = [("idempotency-key", key)];
        let job = node
            .json(Method::POST, "/v1/jobs", &headers, json!({"delay_s": 600}))
            .await;
        job.json()["id"].as_str().unwrap().to_owned()
    };
    // The ID that the first release gave to the key in quotes.
    let old = id(r#""\"old\"""#).await;
    assert_eq!(old, id("\"old\"").await);
    for bare in ["new", r#"a"b\c"#, &"k".repeat(128)] {
        assert_eq!(id(&format!("{bare:?}")).await, id(bare).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_outcome_names_the_generated_ids() {
    let nodes = harness::three_nodes().await;
    let job = json!({"delay_s": 600});
    for node in &nodes[..2] {
        until_upgraded(node).await;
        for (body, pointer) in [
            (job.clone(), "/job_id"),
            (json!({"jobs": vec![&job; 20]}), "/job_ids/19"),
        ] {
            // Searches for a deadline that falls between the proposal and its commit.
            let timeout_ms = std::cell::Cell::new(1_u64);
            let submitted = harness::until("a job with the reported id", || async {
                let tried = timeout_ms.replace(timeout_ms.get() * 3 / 2 + 1);
                let text = tried.to_string();
                let headers = [("fermata-timeout-ms", text.as_str())];
                let response = node
                    .json(Method::POST, "/v1/jobs", &headers, body.clone())
                    .await;
                if response.outcome().1 != "unknown_outcome" {
                    timeout_ms.set(tried / 2);
                    return None;
                }
                let problem = response.json();
                let id = problem.pointer(pointer).unwrap().as_str().unwrap();
                node.post("/v1/jobs", job.clone()).await;
                let found = node.get(&format!("/v1/jobs/{id}")).await;
                (found.status == 200).then(|| found.json())
            })
            .await;
            let retry = json!({"id": submitted["id"], "delay_s": 600});
            let retried = node.post_until_known("/v1/jobs", retry).await.json();
            assert_eq!(retried["launch_number"], submitted["launch_number"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_skipped_job_names_its_rate_and_the_headers_agree() {
    let node = harness::single_node().await;
    let job = json!({"executor": "caller", "limits": [
        {"type": "rate", "key": "other", "count": 99, "per_seconds": 60, "mode": "wait"},
        {"type": "rate", "key": "mail", "count": 5, "per_seconds": 60, "style": "token_bucket"},
    ]});
    node.post("/v1/jobs", json!({"jobs": vec![&job; 5]})).await;
    let skipped = node.post("/v1/jobs", job).await;
    let after_s: u64 = skipped.header("retry-after").unwrap().parse().unwrap();
    assert!(after_s <= 12);
    let expected = format!("\"rate:mail\";r=0;t={after_s}");
    assert_eq!(skipped.header("ratelimit"), Some(expected.as_str()));
    assert_eq!(
        skipped.json()["job"]["meta"][0]["text"],
        "limit reached: rate:mail allows 5 starts per 60 s"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_about_params_name_the_limit_in_force() {
    let node = harness::single_node().await;
    node.put("/v1/settings", json!({"params_bytes_max": 100}))
        .await;
    for bytes in [101, 100_000] {
        let body = json!({"params": "x".repeat(bytes - 2)});
        let expected = format!("got {bytes} bytes, expected at most 100 bytes (the setting");
        for response in [
            node.post("/v1/jobs", body.clone()).await,
            node.post("/v1/jobs?dry_run=true", body.clone()).await,
            node.post("/v1/jobs", json!({"jobs": [body]})).await,
            node.put("/v1/events/e", body.clone()).await,
        ] {
            assert!(
                response.json().to_string().contains(&expected),
                "{response:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_time_limits_accept_abort() {
    let node = harness::single_node().await;
    let put = async |limit: Value| {
        node.put("/v1/events/e", json!({"limits": [limit]}))
            .await
            .json()
    };
    for abort in [true, false] {
        let given = put(json!({"type": "time", "duration": 5, "abort": abort})).await;
        let plain = put(json!({"type": "time", "duration": 5, "enabled": abort})).await;
        assert_eq!(given["limits"][0]["duration"], 5);
        assert_eq!(given["limits"], plain["limits"]);
    }
    let wrong = put(json!({"type": "job", "abort": true})).await;
    assert_eq!(wrong["field"], "limits[0].abort");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_cancel_takes_bounded_steps_and_leaves_newer_jobs() {
    let node = harness::single_node().await;
    node.put("/v1/events/e", json!({})).await;
    let job = json!({"event": "e", "delay_s": 600});
    for count in [1_000, 5] {
        node.post("/v1/jobs", json!({"jobs": vec![&job; count]}))
            .await;
    }
    assert_eq!(node.post("/v1/cancel", json!({})).await.status, 400);
    let step = node.post("/v1/cancel", json!({"event": "e"})).await.json();
    assert_eq!(step["cancelled"], 1_000);
    node.post("/v1/jobs", job).await;
    let next = json!({"event": "e", "before": step["before"]});
    assert_eq!(
        node.post("/v1/cancel", next).await.json(),
        json!({"cancelled": 5, "newest": 5})
    );
    assert_eq!(node.get("/v1/stats").await.json()["jobs"]["delayed"], 1);
}
