//! A lenient completion, and one in a poll, ends its attempt whatever its details.

use serde_json::{Value, json};

use super::{assert_says, define, hourly, node, ok, permit, used};

fn invalid_details() -> Value {
    json!({
        "attempt": 1, "code": 3, "description": "x".repeat(20_000) + "the cause",
        "cost": {"tokens": 7, "No unit": 1, "requests": 5_000_000_000_000_u64},
    })
}

#[tokio::test]
async fn lenient_completion_keeps_its_valid_details() {
    let node = node().await;
    define(&node, "q", json!({"rates": [hourly("tokens", 100)]})).await;
    ok(permit(&node, "a", json!({"cost": {"tokens": 50}})).await);
    let mut report = invalid_details();
    report["cost"]["images"] = json!(1);
    report["usage_id"] = json!("");
    report["vendor"] = json!([{"unit": "No unit", "limit": 5}]);
    let path = "/v1/jobs/a/completed";
    assert_eq!(node.post(path, report.clone()).await.status, 400);

    report["lenient"] = json!(true);
    let batch = json!({"requests": [{"path": path, "body": report}]});
    let job = &ok(node.post("/v1/batch", batch).await)["responses"][0]["body"];
    assert_eq!(
        (&job["state"], &job["code"]),
        (&json!("complete"), &json!(3))
    );
    assert!(
        job["description"]
            .as_str()
            .is_some_and(|it| it.ends_with("the cause"))
    );
    for detail in [
        "description",
        "No unit",
        "requests",
        "images",
        "usage_id",
        "vendor",
    ] {
        assert_says(&job["warnings"], detail);
    }
    assert_eq!(used(&node, "q").await, [7]);
}

#[tokio::test]
async fn completion_in_a_poll_is_repaired_with_warnings() {
    let node = node().await;
    define(&node, "q", json!({"rates": [hourly("tokens", 100)]})).await;
    ok(node.post("/v1/servers/s1/register", json!({})).await);
    node.poll(json!({})).await;
    ok(node
        .post("/v1/jobs", json!({"id": "a", "quota": "q"}))
        .await);
    let holds = json!([{"job": "a", "attempt": 1}]);
    node.poll(json!({"holds": holds, "started": holds})).await;
    let mut report = invalid_details();
    report["job"] = json!("a");
    for unit in 0..100 {
        report["cost"][format!("unit{unit}")] = json!(1);
    }
    let response = node
        .poll(json!({"holds": holds, "completed": [report]}))
        .await;
    let result = &response["completed"][0];
    assert_eq!(result["state"], "complete", "{result}");
    for detail in ["description", "No unit", "requests", "at most 16"] {
        assert_says(&result["warnings"], detail);
    }
    assert_eq!(used(&node, "q").await, [7]);
}
