//! Invalid reports from workers are rejected and change nothing.

use crate::harness::{self, JSON, Node, Response};
use http::Method;
use serde_json::{Value, json};

/// Two workers that poll; `s1` has `starting` and `active`, `s2` has `theirs`.
async fn node() -> Node {
    let node = harness::single_node().await;
    for worker in ["s1", "s2"] {
        let path = format!("/v1/servers/{worker}");
        assert_eq!(node.put(&path, json!({})).await.status, 200);
        assert_eq!(poll(&node, worker, json!({})).await.status, 200);
    }
    for (job, worker) in [("active", "s1"), ("starting", "s1"), ("theirs", "s2")] {
        let request = json!({"id": job, "targets": [worker]});
        assert_eq!(node.post("/v1/jobs", request).await.status, 201);
    }
    for (job, worker) in [("active", "s1"), ("theirs", "s2")] {
        let one = json!([{"job": job, "attempt": 1}]);
        let response = poll(&node, worker, json!({"holds": one, "started": one})).await;
        assert_eq!(response.json()["started"][0]["state"], "active");
    }
    node
}

async fn poll(node: &Node, worker: &str, mut body: Value) -> Response {
    if body.get("incarnation").is_none() {
        body["incarnation"] = json!(1);
    }
    body["wait_ms"] = json!(0);
    node.post(&format!("/v1/servers/{worker}/poll"), body).await
}

/// The job fields that a rejected report must not change.
async fn job_states(node: &Node) -> Value {
    let mut rows = Vec::new();
    for job in ["active", "starting", "theirs"] {
        let job = node.get(&format!("/v1/jobs/{job}")).await.json();
        rows.push(json!([
            job["id"],
            job["state"],
            job["attempt"],
            job["server"],
            job["meta"]
        ]));
    }
    json!(rows)
}

/// The attempts that `s1` holds. One that a poll omits counts as missing.
fn holds() -> Value {
    json!([{"job": "active", "attempt": 1}])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn poll_rejects_each_invalid_report_separately() {
    let node = node().await;
    let before = job_states(&node).await;
    let reports = [
        // An earlier and a later attempt than the current one.
        ("started", "starting", 0, "stale_attempt"),
        ("started", "starting", 2, "stale_attempt"),
        ("completed", "active", 2, "stale_attempt"),
        // Another worker's job.
        ("started", "theirs", 1, "stale_attempt"),
        ("completed", "theirs", 1, "stale_attempt"),
        // Completed before it was confirmed.
        ("completed", "starting", 1, "not_active"),
        // An unknown job.
        ("started", "nobody", 1, "unknown_job"),
        ("completed", "nobody", 1, "unknown_job"),
    ];
    for (kind, job, attempt, code) in reports {
        let mut report = json!({"job": job, "attempt": attempt});
        if kind == "completed" {
            report["code"] = json!(0);
        }
        let response = poll(&node, "s1", json!({"holds": holds(), kind: [report]})).await;
        assert_eq!(response.status, 200, "{:?}", response.json());
        assert_eq!(
            response.json()[kind][0]["error"],
            code,
            "{kind} {job} {attempt}"
        );
    }
    // The worker must stop the attempts that are not its own. Their owner keeps them.
    let claims = json!([{"job": "active", "attempt": 1}, {"job": "theirs", "attempt": 1},
        {"job": "nobody", "attempt": 1}]);
    let response = poll(&node, "s1", json!({"holds": claims})).await.json();
    let stale = json!([{"job": "nobody", "attempt": 1, "reason": "stale"},
        {"job": "theirs", "attempt": 1, "reason": "stale"}]);
    assert_eq!(response["stop"], stale);
    assert_eq!(job_states(&node).await, before);
}

/// The same reports through the routes for a single job, which any executor may use.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_routes_reject_invalid_reports() {
    let node = node().await;
    let before = job_states(&node).await;
    for (path, body, outcome) in [
        (
            "starting/started",
            json!({"attempt": 7}),
            (409, "stale_attempt"),
        ),
        (
            "starting/completed",
            json!({"attempt": 1, "code": 0}),
            (409, "not_active"),
        ),
        (
            "active/completed",
            json!({"attempt": 2, "code": 0}),
            (409, "stale_attempt"),
        ),
        (
            "active/heartbeat",
            json!({"attempt": 2}),
            (409, "stale_attempt"),
        ),
        (
            "nobody/started",
            json!({"attempt": 1}),
            (404, "unknown_job"),
        ),
        (
            "nobody/completed",
            json!({"attempt": 1, "code": 0}),
            (404, "unknown_job"),
        ),
        (
            "active/completed",
            json!({"attempt": 1}),
            (400, "invalid_request"),
        ),
        (
            "active/completed",
            json!({"attempt": -1, "code": 0}),
            (400, "invalid_request"),
        ),
        (
            "active/completed",
            json!({"attempt": 1, "code": 1_u64 << 40}),
            (400, "invalid_request"),
        ),
        (
            "active/completed",
            json!({"attempt": 1, "code": 0, "x": 1}),
            (400, "unknown_field"),
        ),
    ] {
        let response = node.post(&format!("/v1/jobs/{path}"), body.clone()).await;
        let expected = (outcome.0, outcome.1.to_owned());
        assert_eq!(
            response.outcome(),
            expected,
            "{path} {body}: {:?}",
            response.json()
        );
        if outcome.1 == "stale_attempt" {
            let given = &body["attempt"];
            let detail = format!("got attempt {given}, but the current attempt is 1");
            assert_eq!(response.json()["detail"], detail, "{path}");
            assert_eq!(response.json()["job"]["attempt"], 1, "{path}");
        }
    }
    assert_eq!(job_states(&node).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_polls_are_rejected() {
    let node = node().await;
    let before = job_states(&node).await;
    let one = json!({"job": "active", "attempt": 1});
    let too_many: Vec<Value> = (0..100_001)
        .map(|n| json!({"job": format!("j{n}"), "attempt": 1}))
        .collect();
    for (body, code, field) in [
        (json!({"holds": too_many}), "invalid_request", "holds"),
        (
            json!({"started": [{"job": "../s2", "attempt": 1}]}),
            "invalid_request",
            "started[0].job",
        ),
        (
            json!({"started": [{"job": "a b", "attempt": 1}]}),
            "invalid_request",
            "started[0].job",
        ),
        (
            json!({"started": [one, 5]}),
            "invalid_request",
            "started[1]",
        ),
        (json!({"holds": {"active": 1}}), "invalid_request", "holds"),
        (
            json!({"incarnation": "7"}),
            "invalid_request",
            "incarnation",
        ),
        (json!({"incarnation": -7}), "invalid_request", "incarnation"),
        (json!({"ended": [one]}), "unknown_field", "ended"),
        (json!({"draining": "yes"}), "invalid_request", "draining"),
    ] {
        let response = poll(&node, "s1", body).await;
        assert_eq!(
            response.outcome(),
            (400, code.to_owned()),
            "{:?}",
            response.json()
        );
        assert_eq!(response.json()["field"], field, "{:?}", response.json());
    }
    let garbage = [
        ("", "invalid_json"),
        ("{\"incarnation\": 1", "invalid_json"),
        ("\u{0}\u{1}", "invalid_json"),
        ("[]", "invalid_request"),
        ("null", "invalid_request"),
    ];
    for (body, code) in garbage {
        let response = node
            .send(Method::POST, "/v1/servers/s1/poll", &[JSON], body)
            .await;
        assert_eq!(response.outcome(), (400, code.to_owned()), "{body:?}");
    }
    // A description of 9 MiB exceeds the body limit.
    let end = json!({"job": "active", "attempt": 1, "code": 0, "description": "x".repeat(9 << 20)});
    let huge = poll(&node, "s1", json!({"completed": [end]})).await;
    assert_eq!(huge.outcome(), (413, "body_too_large".to_owned()));
    assert_eq!(job_states(&node).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_workers_and_old_incarnations_change_nothing() {
    let node = node().await;
    let end = json!([{"job": "active", "attempt": 1, "code": 0}]);
    let response = poll(&node, "s9", json!({"completed": end})).await;
    assert_eq!(response.outcome(), (404, "unknown_server".to_owned()));
    let response = poll(&node, "a%20b", json!({})).await;
    assert_eq!(response.outcome(), (400, "invalid_request".to_owned()));
    let leave = node
        .post("/v1/servers/s1/leave", json!({"incarnation": 7}))
        .await;
    assert_eq!(
        leave.outcome(),
        (409, "superseded".to_owned()),
        "not the current incarnation"
    );
    let before = job_states(&node).await;

    let response = poll(&node, "s1", json!({"incarnation": 2})).await;
    assert_eq!(response.status, 200);
    let taken_over = job_states(&node).await;
    assert_ne!(
        taken_over, before,
        "the new incarnation ends the old one's attempts"
    );
    for body in [
        json!({"completed": end}),
        json!({"started": holds()}),
        json!({"draining": true}),
    ] {
        let response = poll(&node, "s1", body).await;
        assert_eq!(response.outcome(), (409, "superseded".to_owned()));
    }
    let leave = node
        .post("/v1/servers/s1/leave", json!({"incarnation": 1}))
        .await;
    assert_eq!(leave.outcome(), (409, "superseded".to_owned()));
    assert_eq!(job_states(&node).await, taken_over);
    let worker = node.get("/v1/servers/s1").await.json();
    assert_eq!(
        (&worker["online"], &worker["draining"]),
        (&json!(true), &json!(false))
    );
}
