//! The `RateLimit` fields follow the IETF draft.

use super::*;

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
    let retry_after: u64 = denied
        .header("retry-after")
        .and_then(|it| it.parse().ok())
        .expect("seconds");
    assert!((690..=720).contains(&retry_after), "{retry_after}");
    assert!((retry_after - 5..=retry_after).contains(&parameter(&denied, "t")));

    // A take that could be repeated is told when the next token comes.
    let granted = node.post(TAKE, tokens(10)).await;
    assert!(parameter(&granted, "t") <= 4);
}

#[tokio::test]
async fn batch_item_reports_the_rate_of_the_field() {
    let node = node_with(llm()).await;
    let alone = node.post(TAKE, tokens(300)).await;
    assert_eq!(parameter(&alone, "r"), 700);
    let batch = json!({"requests": [{"path": TAKE, "body": tokens(300)}]});
    let rate = &ok(node.post("/v1/batch", batch).await)["responses"][0]["rate"];
    assert_fields(
        rate,
        &json!({"unit": "tokens", "limit": 1000, "remaining": 400}),
    );
}
