//! Backoff of pools and buckets (S66).

use super::*;
use crate::stream::first;

async fn back_off(node: &Node, id: &str, for_s: u64) -> Response {
    let path = format!("/v1/windows/{id}/backoff");
    node.post(&path, json!({"for_s": for_s})).await
}

#[tokio::test]
async fn a_backoff_only_extends_until_it_is_cleared() {
    let node = node().await;
    let job = |mode| json!({"limits": [rate("k", 100, mode)]});
    ok(submit(&node, "a", job("wait")).await);
    let hold = ok(node.put("/v1/overrides/rate:k", json!({"count": 50})).await);
    let until = ok(back_off(&node, "rate:k", 600).await)["until"].take();
    let shorter = ok(back_off(&node, "rate:k", 1).await);
    assert_eq!(shorter["until"], until);
    assert!(shorter["remaining_ms"].as_u64() > Some(500_000));
    assert_eq!(get(&node, "windows/rate:k").await["backoff_until"], until);

    let skipped = submit(&node, "b", job("skip")).await;
    assert_says(&skipped.json(), "rate:k is backing off until");
    assert!(skipped.json()["retry_after_ms"].as_u64() > Some(500_000));
    assert!(
        skipped
            .header("ratelimit")
            .expect("a header")
            .contains(";r=0;")
    );
    assert_eq!(ok(submit(&node, "c", job("wait")).await)["state"], "queued");
    assert_eq!(
        get(&node, "jobs/c/why").await["gates"][1]["backoff_until"],
        until
    );

    assert_eq!(node.delete("/v1/windows/rate:k/backoff").await.status, 204);
    assert_eq!(get(&node, "jobs/c").await["state"], "starting");
    assert_eq!(get(&node, "overrides/rate:k").await, hold);
    let record = get(&node, "audit?values=true").await["items"][0].take();
    assert_eq!(record["operation"], "clear_backoff");
    assert_eq!(record["before"]["expires_at"], until);
    assert_says(&record["change"], "backoff cleared");
}

#[tokio::test]
async fn a_pool_without_a_rate_backs_off() {
    let node = node().await;
    let until = ok(back_off(&node, "cap:p", 600).await)["until"].take();
    let pool = json!({"type": "job", "cap_key": "p"});
    let skipped = submit(&node, "a", json!({"limits": [pool]})).await;
    assert_says(&skipped.json(), "cap:p is backing off until");
    ok(submit(
        &node,
        "b",
        json!({"limits": [pool, {"type": "queue", "amount": 5}]}),
    )
    .await);
    assert_eq!(get(&node, "pools/cap:p").await["backoff_until"], until);
    let gate = get(&node, "jobs/b/why").await["gates"][1].take();
    assert_eq!(
        (&gate["max"], &gate["backoff_until"]),
        (&json!(0), &until),
        "{gate}"
    );
}

#[tokio::test]
async fn backoffs_are_listed_streamed_and_counted() {
    let node = node().await;
    ok(back_off(&node, "rate:b", 600).await);
    let until = ok(back_off(&node, "rate:a%2Fb", 600).await)["until"].take();
    let page = get(&node, "backoffs?limit=1").await;
    assert_eq!(
        (&page["items"][0]["until"], &page["after"]),
        (&until, &json!("rate:a/b"))
    );
    assert_eq!(
        get(&node, "backoffs?after=rate:a%2Fb").await["items"][0]["id"],
        "rate:b"
    );
    assert_eq!(
        first(&node, "pools", "").await["rows"][0]["backoff_until"],
        until
    );
    let metrics = node.get("/metrics").await.bytes;
    assert!(String::from_utf8_lossy(&metrics).contains("\nfermata_backoffs 2\n"));
}

#[tokio::test]
async fn an_invalid_backoff_is_rejected() {
    let node = node().await;
    assert_invalid(&back_off(&node, "rate:k", 0).await, "for_s");
    assert_invalid(&back_off(&node, "rate:k", 32 * 86_400 + 1).await, "for_s");
    assert_invalid(&back_off(&node, "k", 1).await, "id");
    assert_eq!(get(&node, "backoffs").await["items"], json!([]));
}
