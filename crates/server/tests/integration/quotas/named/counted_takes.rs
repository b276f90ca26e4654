//! Takes with a `count` (S114).

use super::*;
use crate::batch::{item, keyed_item, log_index, send, statuses};

const TAKE: &str = "quotas/llm/take";

fn counted(count: u32) -> Value {
    json!({"cost": {"tokens": 150}, "count": count})
}

#[tokio::test]
async fn as_many_as_fit_are_granted_once() {
    let node = node_with(llm()).await;
    let items = || {
        [
            keyed_item(TAKE, "all", counted(4)),
            keyed_item(TAKE, "some", counted(5)),
            keyed_item(TAKE, "none", counted(2)),
        ]
    };
    for _ in 0..2 {
        let responses = send(&node, items()).await;
        assert_eq!(statuses(&responses), json!([200, 200, 429]));
        assert_eq!(responses[0]["body"], json!({"granted": 4}));
        assert_eq!(responses[1]["body"], json!({"granted": 2}));
        assert_eq!(used(&node).await, json!([6, 900]));
    }
    let changed = send(&node, [keyed_item(TAKE, "all", counted(3))]).await;
    assert_eq!(statuses(&changed), json!([409]));

    let before = log_index(&node);
    let denied = send(&node, [item(TAKE, counted(2))]).await;
    assert_eq!(
        (statuses(&denied), log_index(&node)),
        (json!([429]), before)
    );
}

#[tokio::test]
async fn a_count_needs_no_key_and_allows_no_timeout() {
    let node = node_with(llm()).await;
    let take = async |query: &str, count: u32| {
        let (path, body) = (format!("/v1/{TAKE}{query}"), json!({"count": count}));
        node.json(Method::POST, &path, &[], body).await
    };
    for (query, count) in [("", 0), ("", 1_001), ("?timeout_s=1", 2)] {
        let response = take(query, count).await;
        assert_eq!(response.status, 400);
        assert_eq!(response.json()["field"], "count");
    }
    assert_eq!(take("", 1_000).await.json()["granted"], 10);
    assert_eq!(used(&node).await, json!([10, 10]));
}
