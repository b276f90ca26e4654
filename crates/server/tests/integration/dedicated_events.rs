//! What users see of an event that a worker has named, and how an admin undoes it (S218).

use http::Method;
use serde_json::json;

use crate::harness;

#[tokio::test]
async fn waiting_job_names_the_release_that_starts_it() {
    let node = harness::single_node().await;
    node.call(200, "PUT /v1/events/alert", json!({})).await;
    node.call(200, "PUT /v1/servers/s1", json!({})).await;
    node.poll(json!({})).await;
    let notifying = json!({"notify": "alert"});
    let stock = node
        .call(200, "PUT /v1/events/stock", notifying.clone())
        .await;
    assert!(stock["warnings"].to_string().contains("has no --event"));

    let (registration, filter) = ([("prefer", "ephemeral")], json!({"events": ["alert"]}));
    node.json(Method::PUT, "/v1/servers/mailer", &registration, filter)
        .await;
    assert_eq!(node.delete("/v1/servers/mailer").await.status, 204);
    let stock = node.call(200, "PUT /v1/events/stock", notifying).await;
    assert_eq!(stock.get("warnings"), None);
    let job = node
        .call(201, "POST /v1/jobs", json!({"id": "j", "event": "alert"}))
        .await;
    assert_eq!(job["state"], "queued");

    let event = node
        .get("/v1/events/alert?status=true&condition=true")
        .await
        .json();
    let why = node.get("/v1/jobs/j/why").await.json();
    assert_eq!(event["dedicated"], true);
    let limited =
        json!({"event": "alert", "limits": [{"type": "job", "amount": 1, "cap_key": "k"}]});
    let aborted = node.call(503, "POST /v1/jobs", limited).await;
    for message in [
        &event["condition"],
        &why["cause"]["message"],
        &aborted["detail"],
    ] {
        assert!(
            message.to_string().contains("fermata event release alert"),
            "{message}"
        );
    }
    assert_eq!(
        node.post("/v1/events/alert/release", json!({}))
            .await
            .status,
        204
    );
    assert_eq!(node.get("/v1/jobs/j").await.json()["state"], "starting");
    node.call(404, "POST /v1/events/other/release", json!({}))
        .await;
}
