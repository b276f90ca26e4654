//! Rate checks without a job (S72).

use super::*;

const TAKE: &str = "/v1/rates/k/take";

fn taking(cost: u64) -> Value {
    json!({"count": 10, "per_seconds": 3600, "style": "sliding", "cost": cost})
}

#[tokio::test]
async fn a_take_is_charged_or_denied_without_a_log_entry() {
    let node = node().await;
    let taken = node.post(TAKE, taking(7)).await;
    assert_eq!(
        taken.header("ratelimit-policy"),
        Some("\"rate:k\";q=10;w=3600")
    );
    assert_eq!(
        ok(taken),
        json!({"id": "rate:k", "cost": 7, "remaining": 3})
    );

    let before = *node.replica.applied().borrow();
    for _ in 0..20 {
        let denied = node.post(TAKE, taking(4)).await;
        assert_eq!(denied.outcome(), (429, "rate_limited".to_owned()));
        assert!(denied.header("retry-after").is_some());
        assert!(denied.json()["retry_after_ms"].as_u64() > Some(3_000_000));
    }
    // The leader may write entries of its own.
    assert!(*node.replica.applied().borrow() < before + 10);
    assert_eq!(ok(node.post(TAKE, taking(3)).await)["remaining"], 0);
    assert_eq!(get(&node, "jobs").await["items"], json!([]));
}

#[tokio::test]
async fn a_take_does_not_delay_a_job() {
    let node = node().await;
    ok(node.post(TAKE, taking(5)).await);
    let job = json!({"limits": [rate("k", 10, "wait")], "cost": {"rate:k": 10}});
    assert_eq!(ok(submit(&node, "j", job).await)["state"], "queued");
    let denied = node.post(TAKE, taking(1)).await;
    assert_says(&denied.json(), "in use by waiting jobs");
    assert!(denied.header("retry-after").is_some());
}

#[tokio::test]
async fn a_take_that_an_override_blocks_has_no_retry_time() {
    let node = node().await;
    ok(node.put("/v1/overrides/rate:k", json!({"count": 0})).await);
    let denied = node.post(TAKE, taking(1)).await;
    assert_eq!((denied.status, denied.header("retry-after")), (429, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_takes_on_all_nodes_stay_within_the_limit() {
    let nodes = harness::three_nodes().await;
    let takes = nodes
        .iter()
        .cycle()
        .take(30)
        .map(|node| node.post(TAKE, taking(1)));
    let answers = futures_util::future::join_all(takes).await;
    let count = |status| answers.iter().filter(|it| it.status == status).count();
    // An election leaves some outcomes unknown.
    assert!(
        count(200) <= 10 && count(200) + count(503) >= 10,
        "{answers:?}"
    );
    assert_eq!(count(200) + count(429) + count(503), 30);
}

#[tokio::test]
async fn an_invalid_take_names_its_field() {
    let node = node().await;
    for (field, value) in [
        ("cost", json!(0)),
        ("cost", json!(11)),
        ("count", json!(0)),
        ("per_seconds", json!(604_801)),
        ("burst", json!(5)),
        ("style", json!("leaky")),
        ("mode", json!("wait")),
    ] {
        let mut body = taking(1);
        body[field] = value;
        assert_invalid(&node.post(TAKE, body).await, field);
    }
    assert_invalid(&node.post("/v1/rates/%00/take", taking(1)).await, "id");
    assert_eq!(get(&node, "windows").await["items"], json!([]));
}
