//! Clusters on older formats.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn every_feature_needs_format_2() {
    let node = Node::start_held(1, Start::Bootstrap, FORMAT_LATEST).await;
    ok(launch(
        &node,
        "j",
        json!({"limits": [rate("k", 9, "wait")], "inherit_rates": true}),
    )
    .await);
    activate(&node, "j", 1).await;
    ok(node
        .put("/v1/overrides/cap:p", json!({"count": 1_000_000}))
        .await);
    let tenant = json!({"executor": "caller", "tenant": "a"});
    let large = json!({"executor": "caller", "limits": [rate("l", 1_000_001, "wait")]});
    let requests = [
        ("POST jobs", tenant.clone()),
        ("POST jobs", json!({"jobs": [tenant]})),
        ("POST jobs", large.clone()),
        ("POST jobs?dry_run=true", tenant),
        ("POST jobs?dry_run=true", json!({"jobs": [large]})),
        (
            "POST jobs/j/completed",
            json!({"attempt": 1, "code": 0, "cost": {"rate:k": 2}}),
        ),
        ("POST rates/k/take", json!({"count": 9, "per_seconds": 1})),
        ("POST windows/rate:b/backoff", json!({"for_s": 1})),
        ("DELETE windows/rate:b/backoff", json!({})),
        ("GET backoffs", json!({})),
        ("GET pools/cap:p/tenants", json!({})),
        ("PUT events/e", json!({"inherit_rates": false})),
        ("PUT overrides/cap:p", json!({"count": 1_000_001})),
    ];
    let send = async |(request, body): &(&str, Value)| {
        let (method, path) = request.split_once(' ').expect("METHOD path");
        let (method, path) = (method.parse().expect("a method"), format!("/v1/{path}"));
        node.json(method, &path, &[], body.clone()).await
    };
    for request in &requests {
        let response = send(request).await;
        assert_eq!(response.status, 409, "{request:?}");
        assert_says(&response.json(), "needs format 2");
    }
    ok(node.post("/v1/cluster/upgrade", json!({})).await);
    for request in &requests {
        ok(send(request).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poll_drops_its_report_and_keeps_the_lease() {
    let node = Node::start_held(1, Start::Bootstrap, FORMAT_LATEST).await;
    ok(node.put("/v1/servers/s1", json!({})).await);
    node.poll(json!({})).await;
    ok(node.post("/v1/jobs", json!({"id": "j"})).await);
    node.poll(json!({"started": [{"job": "j", "attempt": 1}]}))
        .await;
    let ended = json!({"job": "j", "attempt": 1, "code": 0, "throttled": {"retry_after_s": 9}});
    node.poll(json!({"completed": [ended]})).await;
    assert_eq!(get(&node, "jobs/j").await["code"], 75);
}

#[tokio::test]
async fn format_2_stores_every_attribute() {
    let node = node_on(2).await;
    let event = json!({"limits": [rate("k", 100, "wait")], "inherit_rates": false});
    assert_eq!(
        ok(node.put("/v1/events/e", event).await)["inherit_rates"],
        false
    );
    let large = json!({"count": 9_000_000_000_u64});
    let put = ok(node.put("/v1/overrides/cap:p", large.clone()).await);
    assert_eq!(put["override"], large);
    let body = json!({"event": "e", "tenant": "a", "cost": {"rate:k": 60}});
    assert_eq!(ok(launch(&node, "j", body).await)["tenant"], "a");
    activate(&node, "j", 1).await;
    ok(complete(&node, "j", 1, json!({"cost": {"rate:k": 10}})).await);
    assert_eq!(get(&node, "windows/rate:k").await["count"], 10);
}
