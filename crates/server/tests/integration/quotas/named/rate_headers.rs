//! The `RateLimit` fields follow the IETF draft.

use super::*;
use crate::batch::{keyed_item, send, statuses};

const TAKE: &str = "/v1/quotas/llm/take";

fn parameter(response: &Response, name: &str) -> u64 {
    let field = response.header("ratelimit").expect("the field");
    let mut values = field
        .split(';')
        .filter_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    values
        .next()
        .and_then(|it| it.parse().ok())
        .expect("a number")
}

fn retry_after_s(response: &Response) -> u64 {
    let field = response.header("retry-after").expect("the field");
    field.parse().expect("seconds")
}

#[tokio::test]
async fn denied_take_names_its_unit_and_agrees_with_retry_after() {
    let bucket = json!({"unit": "tokens", "count": 1000, "per_seconds": 3600, "style": "token_bucket",
                        "burst": 1000});
    let node = node_with(json!({"rates": [bucket]})).await;
    ok(node.post(TAKE, tokens(900)).await);
    let denied = node.post(TAKE, tokens(300)).await;
    assert_eq!(
        denied.header("ratelimit-policy"),
        Some(r#""cap:llm";q=1000;w=3600;qu="tokens""#)
    );
    let retry_after = retry_after_s(&denied);
    assert!((690..=720).contains(&retry_after), "{retry_after}");
    assert!((retry_after - 5..=retry_after).contains(&parameter(&denied, "t")));

    // A take that could be repeated is told when the next token comes.
    let granted = node.post(TAKE, tokens(10)).await;
    assert!(parameter(&granted, "t") <= 4);
}

#[tokio::test]
async fn reset_does_not_exceed_retry_after_behind_waiting_work() {
    let rates = json!([{"count": 10, "per_seconds": 3600},
                       {"unit": "tokens", "count": 1000, "per_seconds": 300}]);
    let node = node_with(json!({"rates": rates})).await;
    ok(node.post(TAKE, tokens(900)).await);
    let waiting = keyed_item("quotas/llm/take?timeout_s=600", "w", tokens(200));
    assert_eq!(statuses(&send(&node, [waiting]).await), json!([202]));

    // Both rates allow this take. The tightest is that of requests, which resets in an hour.
    let denied = node.post(TAKE, tokens(1)).await;
    assert_eq!((denied.status, parameter(&denied, "r")), (429, 9));
    assert!(retry_after_s(&denied) <= 300);
    assert_eq!(parameter(&denied, "t"), retry_after_s(&denied));
}

#[tokio::test]
async fn rate_of_batch_item_matches_headers() {
    for (cost, unit, status) in [
        (1, "requests", 200),
        (300, "tokens", 200),
        (600, "tokens", 429),
    ] {
        let (first, second) = (node_with(llm()).await, node_with(llm()).await);
        for node in [&first, &second] {
            ok(node.post(TAKE, tokens(500)).await);
        }
        let alone = first.post(TAKE, tokens(cost)).await;
        let item = &send(&second, [keyed_item("quotas/llm/take", "k", tokens(cost))]).await[0];
        assert_eq!((alone.status, &item["status"]), (status, &json!(status)));

        let (rate, policy) = (&item["rate"], alone.header("ratelimit-policy").unwrap());
        assert_fields(
            rate,
            &json!({"unit": unit, "remaining": parameter(&alone, "r")}),
        );
        assert!(
            policy.contains(&format!(";q={};", rate["limit"])),
            "{policy}"
        );
        assert_eq!(policy.ends_with(r#";qu="tokens""#), unit == "tokens");
    }
}
