//! A completion with `take_next` confirms its worker's next job (S238).

use serde_json::{Value, json};

use crate::harness::{self, Node};

const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// The worker `s1` has one place. The job `first` is active there, and `next` waits.
async fn node() -> Node {
    let node = harness::single_node().await;
    let worker = node.put("/v1/servers/s1", json!({"max_jobs": 1})).await;
    assert_eq!(worker.status, 200);
    node.poll(json!({"number": 1})).await;
    for job in ["first", "next"] {
        let limits = json!([{"type": "job", "rate": 9, "window": 604_800, "align": "utc"},
            {"type": "queue", "amount": 9}]);
        let item = json!({"path": "/v1/jobs", "body": {"id": job, "limits": limits}, "traceparent": TRACE});
        let response = node.post("/v1/batch", json!({"requests": [item]})).await;
        assert_eq!(response.json()["responses"][0]["status"], 201);
    }
    node.poll(json!({"number": 2, "holds": held("first"), "started": held("first")}))
        .await;
    node
}

fn held(job: &str) -> Value {
    json!([{"job": job, "attempt": 1}])
}

fn report(number: impl Into<Value>) -> Value {
    let completed = json!([{"job": "first", "attempt": 1, "code": 0, "take_next": true}]);
    json!({"number": number.into(), "holds": held("first"), "completed": completed})
}

/// Each offered job, and whether it is confirmed.
fn offers(response: &Value) -> Value {
    let offers = response["launches"].as_array().expect("a list").iter();
    offers
        .map(|it| json!([it["job"], it["confirmed"] == true]))
        .collect()
}

async fn next(node: &Node) -> Value {
    let job = node.get("/v1/jobs/next").await.json();
    json!([job["state"], job["reason"]])
}

async fn refunds(node: &Node) -> bool {
    let stats = node.get("/v1/stats").await.json();
    stats.to_string().contains(r#""server_draining":1"#)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_job_is_offered_until_a_poll_lists_it() {
    let node = node().await;
    let response = node.poll(report(4)).await;
    assert_eq!(offers(&response), json!([["next", true]]));
    assert!(response["traceparents"]["next"].is_string(), "{response}");
    assert_eq!(offers(&node.poll(json!({"number": 3})).await), json!([]));

    // The responses are lost. An attempt that the worker had confirmed would now be missing.
    for body in [report(5), json!({"number": 6}), json!({"number": 7})] {
        assert_eq!(offers(&node.poll(body).await), json!([["next", true]]));
    }
    let response = node.poll(json!({"number": 8, "holds": held("next")})).await;
    assert_eq!(offers(&response), json!([]));
    assert_eq!(next(&node).await, json!(["active", null]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_next_job_is_offered_for_a_confirmation_that_stops_it() {
    let node = node().await;
    node.poll(report(3)).await;
    assert_eq!(
        node.post("/v1/jobs/next/cancel", json!({})).await.status,
        200
    );
    assert_eq!(
        offers(&node.poll(report(4)).await),
        json!([["next", false]])
    );
    let body = json!({"number": 5, "holds": held("next"), "started": held("next")});
    assert_eq!(node.poll(body).await["stop"][0]["reason"], "cancelled");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drain_refunds_only_a_next_job_that_it_does_not_list() {
    let node = node().await;
    node.poll(report(3)).await;
    node.poll(json!({"number": 4, "draining": true, "holds": held("next")}))
        .await;
    assert_eq!(next(&node).await, json!(["active", null]));

    let response = node.poll(json!({"number": 5, "draining": true})).await;
    assert_eq!(offers(&response), json!([]));
    assert_eq!(next(&node).await, json!(["queued", null]));
    assert!(refunds(&node).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaving_refunds_a_next_job_only_if_holds_omits_it() {
    for (body, is_refunded) in [
        (json!({"incarnation": 1, "holds": []}), true),
        (json!({"incarnation": 1, "holds": held("next")}), false),
        (json!({"incarnation": 1}), false),
    ] {
        let node = node().await;
        node.poll(report(3)).await;
        assert_eq!(node.post("/v1/servers/s1/leave", body).await.status, 200);
        let expected = if is_refunded {
            json!(["queued", null])
        } else {
            json!(["aborted", "server_lost"])
        };
        assert_eq!(
            (next(&node).await, refunds(&node).await),
            (expected, is_refunded)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn poll_without_a_number_takes_nothing() {
    let node = node().await;
    let response = node.poll(report(Value::Null)).await;
    assert_eq!(offers(&response), json!([["next", false]]));
    assert_eq!(next(&node).await, json!(["starting", null]));
}
