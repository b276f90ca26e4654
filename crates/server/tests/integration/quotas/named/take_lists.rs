//! Takes with `tenants` and `costs` (S167).

use super::*;
use crate::batch::{item, keyed_item, log_index, send, statuses};

const TAKE: &str = "quotas/llm/take";

fn list(tenants: &[Option<&str>], tokens: &[u64]) -> Value {
    json!({"tenants": tenants, "costs": {"tokens": tokens}})
}

fn failures(body: &Value) -> Value {
    let failures = body["failures"].as_array().expect("failures").iter();
    failures
        .map(|failure| {
            json!([
                failure["index"],
                failure["status"],
                failure["body"]["field"]
            ])
        })
        .collect()
}

#[tokio::test]
async fn takes_pass_or_fail_alone_and_a_repeat_gets_the_same() {
    let node = node_with(llm()).await;
    let body = list(
        &[Some("a"), Some(""), Some("b"), None, None, None],
        &[600, 1, 600, 1001, u64::MAX, 300],
    );
    for _ in 0..2 {
        let items = [
            keyed_item(TAKE, "k", body.clone()),
            keyed_item(TAKE, "after", tokens(10)),
        ];
        let responses = send(&node, items).await;
        assert_eq!(statuses(&responses), json!([200, 200]));
        let body = &responses[0]["body"];
        assert_eq!(
            failures(body),
            json!([
                [1, 400, "tenant"],
                [2, 429, null],
                [3, 400, "cost.tokens"],
                [4, 400, "cost.tokens"]
            ])
        );
        assert!(body["failures"][1]["body"]["retry_after_ms"].as_u64() > Some(3_000_000));
        assert_eq!(body["granted"], 2);
        assert_eq!(
            body["rates"]["remaining"],
            json!([90, null, 90, 90, null, 90])
        );
        assert_eq!(used(&node).await, json!([3, 910]));
    }
    let items = [
        keyed_item(TAKE, "k", list(&[None; 2], &[1, 1])),
        item(TAKE, tokens(1)),
    ];
    assert_eq!(statuses(&send(&node, items).await), json!([409, 200]));
    node.until("/v1/usage/cap:llm", |usage| usage["total"]["denials"] == 1)
        .await;
}

#[tokio::test]
async fn list_without_a_grant_is_a_denial_and_writes_nothing() {
    let node = node_with(llm()).await;
    let (path, body) = (
        format!("/v1/{TAKE}"),
        json!({"tenants": ["a", "b"], "cost": {"tokens": 500}}),
    );
    assert_fields(
        &node.post(&path, body.clone()).await.json(),
        &json!({"quota": "llm", "granted": 2}),
    );
    let (before, began) = (log_index(&node), std::time::Instant::now());
    for headers in [&[][..], &[("idempotency-key", "k")]] {
        let response = node.json(Method::POST, &path, headers, body.clone()).await;
        assert_eq!(
            (response.status, &response.json()["code"]),
            (429, &json!("rate_limited"))
        );
        assert!(response.header("retry-after").is_some());
        assert_eq!(
            failures(&response.json()),
            json!([[0, 429, null], [1, 429, null]])
        );
    }
    // Only the sum of the denials is written, every 2 seconds.
    assert!(log_index(&node) <= before + began.elapsed().as_secs() / 2);
}

#[tokio::test]
async fn malformed_list_names_its_field() {
    let node = node_with(llm()).await;
    for (query, body, field) in [
        ("", json!({"tenants": []}), "tenants"),
        ("", json!({"tenants": vec!["a"; 1001]}), "tenants"),
        ("", json!({"costs": {"tokens": [1]}}), "costs"),
        ("", list(&[None; 2], &[1]), "costs"),
        ("", json!({"tenants": ["a"], "tenant": "a"}), "tenant"),
        ("", json!({"tenants": ["a"], "count": 1}), "count"),
        (
            "",
            json!({"tenants": ["a"], "cost": {"tokens": 1}, "costs": {"tokens": [1]}}),
            "cost",
        ),
        ("?timeout_s=1", json!({"tenants": ["a"]}), "timeout_s"),
    ] {
        let response = node.post(&format!("/v1/{TAKE}{query}"), body).await;
        assert_eq!(
            (response.status, &response.json()["field"]),
            (400, &json!(field))
        );
    }
    let requests = vec![item(TAKE, json!({"tenants": vec!["a"; 700]})); 3];
    assert_eq!(
        node.post("/v1/batch", json!({"requests": requests}))
            .await
            .json()["field"],
        "requests"
    );
    assert_eq!(used(&node).await, json!([0, 0]));
}

#[tokio::test]
async fn repeat_explains_a_denial_whose_cause_is_gone() {
    let node = node_with(llm()).await;
    let items = [keyed_item(TAKE, "k", list(&[None; 2], &[600, 600]))];
    send(&node, items.clone()).await;
    ok(node.put(QUOTA, json!({"units": ["tokens"]})).await);
    let body = &send(&node, items).await[0]["body"];
    assert_eq!(failures(body), json!([[1, 429, null]]));
    assert!(
        body["failures"].to_string().contains("new idempotency key"),
        "{body}"
    );
}
