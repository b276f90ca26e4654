//! Reading, writing, listing and deleting definitions, pools, windows and overrides.

use crate::harness;
use axum::body::Body;
use http::Method;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn event_writes_check_the_revision() {
    let node = harness::single_node().await;
    let first = node
        .put("/v1/events/e", json!({"title": "one", "priority": true}))
        .await;
    assert_eq!((first.status, first.header("etag")), (200, Some("\"1\"")));
    assert_eq!(first.json()["priority"], 1);
    // The body of a `GET` is valid in a `PUT`.
    let mut event = node.get("/v1/events/e").await.json();
    event["title"] = json!("two");
    let second = node.put("/v1/events/e", event.clone()).await;
    assert_eq!(
        (second.status, &second.json()["revision"]),
        (200, &json!(2))
    );
    let late = node.put("/v1/events/e", event).await;
    assert_eq!(late.outcome(), (412, "revision_conflict".to_owned()));
    assert!(
        late.json()["detail"]
            .as_str()
            .is_some_and(|detail| detail.contains("revision 2"))
    );
    let guard = |revision: &'static str| [("if-match", revision)];
    let late = node
        .json(Method::PUT, "/v1/events/e", &guard("\"1\""), json!({}))
        .await;
    assert_eq!(late.outcome(), (412, "revision_conflict".to_owned()));
    let new = node
        .json(Method::PUT, "/v1/events/f", &guard("\"0\""), json!({}))
        .await;
    assert_eq!(new.status, 200, "revision 0 means absent");
    let absent = [("if-none-match", "*")];
    for (event, expected) in [("e", 412), ("g", 200)] {
        let path = format!("/v1/events/{event}");
        let put = node.json(Method::PUT, &path, &absent, json!({})).await;
        assert_eq!(put.status, expected, "{event}");
    }
    let response = node
        .send(
            Method::DELETE,
            "/v1/events/e",
            &guard("\"1\""),
            Body::empty(),
        )
        .await;
    assert_eq!(response.outcome(), (412, "revision_conflict".to_owned()));
    let response = node
        .send(
            Method::DELETE,
            "/v1/events/e",
            &guard("\"2\""),
            Body::empty(),
        )
        .await;
    assert_eq!(response.status, 204);
    assert_eq!(node.get("/v1/events/e").await.status, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_are_paginated() {
    let node = harness::single_node().await;
    for id in ["a", "b", "c"] {
        assert_eq!(
            node.put(&format!("/v1/events/{id}"), json!({}))
                .await
                .status,
            200
        );
        assert_eq!(
            node.put(&format!("/v1/servers/{id}"), json!({}))
                .await
                .status,
            200
        );
        assert_eq!(
            node.put(&format!("/v1/categories/{id}"), json!({}))
                .await
                .status,
            200
        );
    }
    for list in ["events", "servers", "categories"] {
        let page = node.get(&format!("/v1/{list}?limit=2")).await.json();
        assert_eq!(
            (&page["items"][1]["id"], &page["after"]),
            (&json!("b"), &json!("b")),
            "{list}"
        );
        let page = node
            .get(&format!("/v1/{list}?limit=2&after=b"))
            .await
            .json();
        assert_eq!(
            (&page["items"][0]["id"], page.get("after")),
            (&json!("c"), None),
            "{list}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn put_replaces_all_settings() {
    let node = harness::single_node().await;
    let before = node.get("/v1/settings").await.json();
    assert_eq!(before["server_timeout_s"], 30);
    let response = node
        .put("/v1/settings", json!({"lease_s": 9, "universal_limits": {"default": [{"type": "time", "duration": 60}]}}))
        .await;
    assert_eq!(
        (response.status, &response.json()["lease_s"]),
        (200, &json!(9))
    );
    let job = node
        .post("/v1/jobs", json!({"id": "j", "delay_s": 60}))
        .await
        .json();
    assert_eq!(job["limits"][0]["source"], "universal");
    let stale = node.put("/v1/settings", before.clone()).await;
    assert_eq!(
        stale.outcome(),
        (412, "revision_conflict".to_owned()),
        "a stale copy cannot undo a later edit"
    );
    let mut before = before;
    before["revision"] = json!(1);
    let back = node.put("/v1/settings", before).await;
    assert_eq!(
        (back.status, &back.json()["lease_s"], back.header("etag")),
        (200, &json!(30), Some("\"2\""))
    );
    assert_eq!(node.put("/v1/settings", json!({})).await.status, 200);
}

/// Checks that a resource at revision 2 can be deleted only with that revision.
async fn assert_delete_checks_revision(node: &harness::Node, path: &str) {
    for (revision, status) in [("\"1\"", 412), ("\"2\"", 204), ("\"2\"", 404)] {
        let guard = [("if-match", revision)];
        let response = node.send(Method::DELETE, path, &guard, Body::empty()).await;
        assert_eq!(response.status, status, "{revision}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn category_writes_check_the_revision() {
    let node = harness::single_node().await;
    let first = node.put("/v1/categories/c", json!({"title": "one"})).await;
    assert_eq!((first.status, first.header("etag")), (200, Some("\"1\"")));
    let read = node.get("/v1/categories/c").await;
    assert_eq!(read.header("etag"), Some("\"1\""));
    let again = node.put("/v1/categories/c", read.json()).await;
    assert_eq!((again.status, &again.json()["revision"]), (200, &json!(2)));
    let late = node.put("/v1/categories/c", read.json()).await;
    assert_eq!(late.outcome(), (412, "revision_conflict".to_owned()));
    assert_delete_checks_revision(&node, "/v1/categories/c").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_writes_check_the_revision() {
    let node = harness::single_node().await;
    let first = node.put("/v1/servers/s", json!({"revision": 0})).await;
    assert_eq!((first.status, first.header("etag")), (200, Some("\"1\"")));
    let late = node.put("/v1/servers/s", json!({"revision": 0})).await;
    assert_eq!(late.outcome(), (412, "revision_conflict".to_owned()));
    let drained = node.post("/v1/servers/s/drain", json!({})).await;
    assert_eq!(drained.json()["revision"], 2, "it is disabled now");
    let late = node.put("/v1/servers/s", json!({"revision": 1})).await;
    assert_eq!(late.outcome(), (412, "revision_conflict".to_owned()));
    assert_eq!(node.get("/v1/servers/s").await.json()["enabled"], false);
    assert_delete_checks_revision(&node, "/v1/servers/s").await;
}

/// Each key has its own pool, which can be read, overridden and reset (F38).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusual_capacity_keys_are_distinct_and_addressable() {
    let node = harness::single_node().await;
    let longest = "k".repeat(128);
    let keys = [
        "a/b", "a", "a ", "a@b", "..", ".", "a%2Fb", "é", "🎼", "a?b#c", "a:b", "+", &longest,
    ];
    for (number, key) in keys.iter().enumerate() {
        let limit = json!([{"type": "job", "amount": 1, "cap_key": key}]);
        let body = json!({"id": format!("j{number}"), "delay_s": 60, "limits": limit});
        assert_eq!(node.post("/v1/jobs", body).await.status, 201, "{key}");
    }
    for key in keys {
        let name = format!("cap:{key}");
        let path = |template: &str| fermata_api::routes::path(template, &name);
        let pool = node.get(&path(fermata_api::routes::POOL)).await;
        assert_eq!(
            (pool.status, &pool.json()["id"]),
            (200, &json!(name)),
            "{key}"
        );
        assert_eq!(pool.json()["delayed"], 1, "{key}");
        let sizes = json!({"amount": 0, "note": "hold"});
        let response = node.put(&path(fermata_api::routes::OVERRIDE), sizes).await;
        assert_eq!(
            (response.status, &response.json()["id"]),
            (200, &json!(name)),
            "{key}"
        );
        let read = node.get(&path(fermata_api::routes::OVERRIDE)).await;
        assert_eq!(read.json(), response.json(), "{key}");
        assert_eq!(
            node.delete(&path(fermata_api::routes::WINDOW)).await.status,
            204,
            "{key}"
        );
        let listed = format!("/v1/jobs?pool={}", fermata_api::routes::encode(&name));
        assert_eq!(
            node.get(&listed).await.json()["items"]
                .as_array()
                .map(Vec::len),
            Some(1),
            "{key}"
        );
    }
    let overrides = node.get("/v1/overrides").await.json();
    assert_eq!(
        overrides["items"].as_array().map(Vec::len),
        Some(keys.len())
    );
    let path = fermata_api::routes::path(fermata_api::routes::OVERRIDE, "cap:a/b");
    assert_eq!(node.delete(&path).await.status, 204);
    assert_eq!(
        node.get("/v1/pools/cap:a%2Fb").await.json().get("override"),
        None
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_window_is_shown_and_reset() {
    let node = harness::single_node().await;
    let rate = json!([
        {"type": "job", "rate": 2, "window": 86_400, "align": "utc", "cap_key": "k"},
        {"type": "queue", "amount": 9},
    ]);
    let submit = |id: &str| json!({"id": id, "executor": "caller", "limits": rate});
    for id in ["a", "b", "c"] {
        assert_eq!(node.post("/v1/jobs", submit(id)).await.status, 201);
    }
    let windows = node.get("/v1/windows").await.json();
    let window = &windows["items"][0];
    assert_eq!(
        (
            &window["id"],
            &window["event"],
            &window["count"],
            &window["max"]
        ),
        (&json!("cap:k"), &Value::Null, &json!(2), &json!(2))
    );
    assert_eq!(
        (&window["window_s"], &window["style"]),
        (&json!(86_400), &json!("fixed"))
    );
    assert!(
        window["expires_in_ms"]
            .as_u64()
            .is_some_and(|left| left <= 86_400_000)
    );
    let one = node.get("/v1/windows/cap:k").await.json();
    assert_eq!((&one["id"], &one["count"]), (&json!("cap:k"), &json!(2)));
    let pool = node.get("/v1/pools/cap:k").await.json();
    assert_eq!((&pool["waiting"], &pool["head"]), (&json!(1), &json!("c")));
    assert_eq!(pool["waits_for"], json!({"gate": "window"}));
    assert_eq!(pool["limits"]["rate"]["count"], 2);
    assert_eq!(pool["limits"]["queue"], 9);

    assert_eq!(node.delete("/v1/windows/cap:k").await.status, 204);
    assert_eq!(node.get("/v1/jobs/c").await.json()["state"], "starting");
    assert_eq!(node.delete("/v1/windows/cap:k").await.status, 204);
    assert_eq!(
        node.delete("/v1/windows/cap:k").await.status,
        204,
        "also without an open window"
    );
    assert_eq!(node.delete("/v1/windows").await.status, 204);
    assert_eq!(node.get("/v1/windows").await.json(), json!({"items": []}));
    let limits = node.get("/v1/pools/cap:k").await.json()["limits"].clone();
    assert_eq!(
        (&limits["rate"]["count"], &limits["queue"]),
        (&json!(2), &json!(9)),
        "without a queue or window, the limits are those of the newest job"
    );

    let stats = node.get("/v1/stats").await.json();
    assert_eq!(
        (
            &stats["launched"],
            &stats["started"],
            &stats["jobs"]["starting"]
        ),
        (&json!(3), &json!(3), &json!(3))
    );
    assert_eq!(node.delete("/v1/stats").await.status, 204);
    assert_eq!(node.get("/v1/stats").await.json()["launched"], 0);
}

/// A pool shows its effective limits, including overrides (S33).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn override_with_nonstandard_window_aligns_to_utc() {
    let node = harness::single_node().await;
    let limits = json!([
        {"type": "job", "rate": 1, "window": 60, "cap_key": "k"},
        {"type": "queue", "amount": 9},
    ]);
    let request = json!({"limits": limits, "executor": "caller"});
    for _ in 0..2 {
        node.post("/v1/jobs", request.clone()).await;
    }
    let align = async || {
        let pool = node.get("/v1/pools/cap:k").await.json();
        pool["limits"]["rate"]["align"].clone()
    };
    assert_eq!(align().await, "local");
    for (window_s, expected) in [(7, "utc"), (3_600, "local")] {
        let body = json!({"window_s": window_s});
        assert_eq!(node.put("/v1/overrides/cap:k", body).await.status, 200);
        assert_eq!(align().await, expected, "{window_s}");
    }
}

/// Its events would lose the limits that they inherit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn category_in_use_cannot_be_deleted() {
    let node = harness::single_node().await;
    assert_eq!(node.put("/v1/categories/c", json!({})).await.status, 200);
    let event = json!({"category": "c"});
    assert_eq!(node.put("/v1/events/e", event).await.status, 200);
    let rejected = node.delete("/v1/categories/c").await;
    assert_eq!(rejected.outcome(), (409, "in_use".to_owned()));
    assert_eq!(rejected.json()["detail"], "still in use by e");
    assert_eq!(node.put("/v1/events/e", json!({})).await.status, 200);
    assert_eq!(node.delete("/v1/categories/c").await.status, 204);
}

/// An override closed the pool and nothing runs, so "all slots are taken" alone would mislead.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejection_names_the_override() {
    let node = harness::single_node().await;
    let closed = json!({"amount": 0, "note": "vendor is down"});
    assert_eq!(node.put("/v1/overrides/cap:k", closed).await.status, 200);
    let limits = json!([{"type": "job", "amount": 3, "cap_key": "k"}]);
    let request = json!({"executor": "caller", "limits": limits});
    let rejected = node.post("/v1/jobs", request).await;
    assert_eq!(rejected.outcome(), (429, "concurrency_limited".to_owned()));
    let detail = rejected.json()["detail"].to_string();
    assert!(
        detail.contains("an override gives cap:k a max of 0 until it is cleared (vendor is down)"),
        "{detail}"
    );
}

/// A job whose event was deleted stays queued until it is aborted (S10).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn why_reports_a_deleted_event() {
    let node = harness::single_node().await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 5}]);
    assert_eq!(
        node.put("/v1/events/e", json!({"limits": limits}))
            .await
            .status,
        200
    );
    for id in ["runs", "head", "next"] {
        let request = json!({"id": id, "event": "e", "executor": "caller"});
        assert_eq!(node.post("/v1/jobs", request).await.status, 201);
    }
    for (deleted, reason) in [(false, Value::Null), (true, json!("event_missing"))] {
        if deleted {
            assert_eq!(node.delete("/v1/events/e").await.status, 204);
        }
        for id in ["head", "next"] {
            let why = node.get(&format!("/v1/jobs/{id}/why")).await.json();
            assert_eq!((&why["state"], &why["reason"]), (&json!("queued"), &reason));
        }
    }
}

/// Only its caller can execute a workflow.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workflow_rejects_worker_executor() {
    let node = harness::single_node().await;
    let workflow = json!({"type": "workflow", "nodes": [{"id": "n"}]});
    assert!(node.put("/v1/events/w", workflow).await.status < 300);
    let request = json!({"event": "w", "executor": "server"});
    let rejected = node.post("/v1/jobs", request).await;
    assert_eq!(rejected.outcome(), (400, "invalid_request".to_owned()));
    assert_eq!(rejected.json()["field"], "executor");
    for request in [
        json!({"event": "w"}),
        json!({"event": "w", "executor": "caller"}),
    ] {
        let submitted = node.post("/v1/jobs", request).await;
        assert_eq!(submitted.json()["executor"], "caller");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_status_probes_and_metrics_respond() {
    let node = harness::single_node().await;
    let cluster = node.get("/v1/cluster").await.json();
    assert_eq!(
        (&cluster["node"], &cluster["leader"], &cluster["has_quorum"]),
        (&json!(1), &json!(1), &json!(true))
    );
    assert_eq!(cluster["nodes"][0]["role"], "leader");
    assert_eq!(cluster["nodes"][0]["client_url"], json!(node.url));
    let id = cluster["cluster_id"].as_str().expect("an id");
    for (expected_id, status) in [(id, 200), ("another", 421)] {
        let headers = [("fermata-cluster", expected_id)];
        let response = node.send(Method::GET, "/v1/jobs", &headers, Body::empty());
        let response = response.await;
        assert_eq!(response.status, status, "for {expected_id}");
        assert_eq!(response.header("fermata-cluster"), Some(id));
    }
    assert_eq!(node.get("/livez").await.status, 200);
    assert_eq!(node.get("/readyz").await.status, 200);
    let metrics = node.get("/metrics").await;
    let text = String::from_utf8_lossy(&metrics.bytes).into_owned();
    assert!(text.contains("\nfermata_raft_is_leader 1\n"), "{text}");
    assert!(
        text.contains("fermata_jobs_ended_total{result=\"rate_limited\"} 0"),
        "{text}"
    );
    let alone = node.post("/v1/cluster/transfer", json!({})).await;
    assert_eq!(alone.outcome(), (409, "membership_conflict".to_owned()));
    let head = node
        .send(Method::HEAD, "/v1/stats", &[], Body::empty())
        .await;
    assert_eq!((head.status, head.bytes.len()), (200, 0));
    let stale = node.get("/v1/stats?consistency=stale").await;
    assert!(
        stale
            .header("fermata-age-ms")
            .is_some_and(|age| age.parse::<u64>().is_ok())
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_event_pool_names_the_pool_that_the_event_uses() {
    let node = harness::single_node().await;
    let keyed = json!({"limits": [{"type": "job", "amount": 1, "cap_key": "salesforce"}]});
    assert_eq!(
        node.put("/v1/categories/c", keyed.clone()).await.status,
        200
    );
    let shared = r#"event "sync" uses pool "cap:salesforce""#;
    let idle = "a pool exists while it has jobs, a window or an override";
    for (event, hint) in [
        (keyed, shared),
        (json!({"category": "c"}), shared),
        (json!({}), idle),
    ] {
        assert_eq!(node.put("/v1/events/sync", event).await.status, 200);
        let missing = node.get("/v1/pools/event:sync").await;
        assert_eq!(missing.outcome(), (404, "unknown_pool".to_owned()));
        let detail = format!(r#"pool "event:sync" not found; {hint}"#);
        assert_eq!(missing.json()["detail"], detail);
    }
}
