//! Retries (S49): long polls, retention and counters see only the final attempt's result.

use crate::harness::{self, Node};
use serde_json::{Value, json};

/// Waits for the attempt, confirms it and ends it with the code.
async fn execute(node: &Node, attempt: u32, code: i32) {
    harness::until("an offer", || async {
        let response = node.poll(json!({"wait_ms": 1_000})).await;
        (response["launches"][0]["attempt"] == attempt).then_some(())
    })
    .await;
    let held = json!([{"job": "j", "attempt": attempt}]);
    let response = node.poll(json!({"holds": held, "started": held})).await;
    assert_eq!(response["started"][0]["state"], "active");
    let end = json!([{"job": "j", "attempt": attempt, "code": code, "description": "said"}]);
    let response = node.poll(json!({"holds": held, "completed": end})).await;
    assert_eq!(response["completed"][0].get("error"), None, "{response}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_final_attempt_finishes_the_job() {
    let node = harness::single_node().await;
    let settings = node.get("/v1/settings").await.json();
    let mut kept_briefly = settings.clone();
    kept_briefly["retention_s"] = json!(3_600);
    kept_briefly["finished_max"] = json!(1);
    assert_eq!(node.put("/v1/settings", kept_briefly).await.status, 200);
    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    node.poll(json!({})).await;
    let limits = json!([{"type": "retry", "amount": 2, "duration": 1, "backoff": 2}]);
    let request = json!({"id": "j", "limits": limits});
    let waiting = node.post("/v1/jobs?wait=end&timeout_s=25", request);
    let failing = async {
        for attempt in [1, 2] {
            execute(&node, attempt, 3).await;
            let job = node.get("/v1/jobs/j").await.json();
            assert_eq!(job["state"], "delayed");
            assert_eq!(
                (&job["code"], &job["ended_at"]),
                (&Value::Null, &Value::Null)
            );
            let stats = node.get("/v1/stats").await.json();
            assert_eq!(stats["failed"], 0, "not finished yet: {stats}");
            // Another job takes the only retention slot. `j` survives, because it has not finished.
            let other = format!("other-{attempt}");
            node.post("/v1/jobs", json!({"id": other, "delay_s": 60}))
                .await;
            node.post(&format!("/v1/jobs/{other}/cancel"), json!({}))
                .await;
            assert_eq!(node.get("/v1/jobs/j").await.status, 200);
            // Repeating the completion of a retried attempt is stale, and does not finish the job.
            let held = json!([{"job": "j", "attempt": attempt}]);
            let end = json!([{"job": "j", "attempt": attempt, "code": 3}]);
            let response = node.poll(json!({"holds": held, "completed": end})).await;
            assert_eq!(response["completed"][0]["error"], "stale_attempt");
        }
        execute(&node, 3, 4).await;
    };
    let (response, ()) = tokio::join!(waiting, failing);
    let job = response.json();
    assert_eq!(response.status, 201, "{job}");
    assert_eq!(
        json!([
            job["state"],
            job["code"],
            job["attempt"],
            job["description"]
        ]),
        json!(["complete", 4, 3, "said"])
    );
    let meta = job["meta"].to_string();
    assert!(
        meta.contains("retry 1") && meta.contains("attempt 2 failed: code 3: said"),
        "{meta}"
    );
    assert_eq!(node.get("/v1/stats").await.json()["failed"], 1);
    assert_eq!(
        node.get("/v1/jobs/other-2").await.status,
        404,
        "only one is kept"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_job_is_not_retried() {
    let node = harness::single_node().await;
    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    node.poll(json!({})).await;
    let limits = json!([{"type": "retry", "amount": 5, "duration": 0}]);
    node.post("/v1/jobs", json!({"id": "j", "limits": limits}))
        .await;
    let held = json!([{"job": "j", "attempt": 1}]);
    node.poll(json!({"holds": held, "started": held})).await;
    node.post("/v1/jobs/j/cancel", json!({})).await;
    let end = json!([{"job": "j", "attempt": 1, "code": 143}]);
    node.poll(json!({"holds": held, "completed": end})).await;
    let job = node.get("/v1/jobs/j").await.json();
    assert_eq!(
        (&job["state"], &job["reason"]),
        (&json!("aborted"), &json!("cancelled"))
    );
}
